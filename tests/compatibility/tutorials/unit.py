"""Runs the service of a unit file as systemd would: environment files, user, directory, command line, and a socket on which the
service says that it is ready. It leaves out ExecStartPre, which tests/deployment/packages runs under systemd itself."""

import itertools
import os
import re
import resource
import socket
import struct

from process import TIMEOUT, Failed, Process, eventually

ESCAPES = {"n": "\n", "t": "\t", "s": " ", '"': '"', "'": "'", "\\": "\\"}
COUNT = itertools.count(1)


def parse(text):
    """Settings of a unit file; each has a list, because it may be repeated."""
    settings = {}
    for line in text.replace("\\\n", " ").splitlines():
        key, equals, value = line.partition("=")
        if equals and not line.startswith(("#", ";")):
            settings.setdefault(key.strip(), []).append(value.strip())
    return settings


def environment_file(text):
    """Parses an environment file. Skips lines without an assignment, such as [member]."""
    variables = {}
    for line in text.splitlines():
        key, equals, value = line.strip().partition("=")
        if equals and not key.startswith(("#", ";")):
            value = value.strip()
            variables[key.strip()] = value[1:-1] if value[:1] in ('"', "'") and value[-1:] == value[0] else value
    return variables


def words(line, environment):
    """Words of a command line by systemd.service(5): quotes, escapes; ${NAME} anywhere, $NAME as a word of its own."""
    found = []
    for match in re.finditer(r"""(?:"(?:\\.|[^"\\])*"|'(?:\\.|[^'\\])*'|\\.|[^\s"'\\])+""", line):
        word, quote = "", None
        for piece in re.findall(r"\\.|.", match[0]):
            if piece[0] == "\\":
                word += ESCAPES[piece[1]]
            elif quote is None and piece in "\"'":
                quote = piece
            elif piece == quote:
                quote = None
            else:
                word += piece
        if re.fullmatch(r"\$[A-Za-z_]\w*", word):
            found += environment.get(word[1:], "").split()
        else:
            found.append(re.sub(r"\$\$|\$\{(\w+)\}", lambda m: environment.get(m[1], "") if m[1] else "$", word))
    return found


class Service(Process):
    def __init__(self, machine, path):
        checked = machine.run(f"systemd-analyze verify --man=no {path}")
        if checked.status != 0 or checked.stdout + checked.stderr:
            raise Failed(str(checked))
        unit = parse(machine.read(path))

        def one(key, default=""):
            return unit.get(key, [default])[-1].replace("%H", machine.name)

        if one("Type") != "notify":
            raise Failed(f"{path}: only services with Type=notify are run here")
        user = one("User", "root")
        group = one("Group", user)
        home = machine.check(f"getent passwd {user}").split(":")[5]
        variables = {"PATH": machine.environment()["PATH"], "LANG": "C.UTF-8", "HOME": home, "USER": user, "LOGNAME": user}
        for value in unit.get("Environment", []):
            variables.update(word.split("=", 1) for word in words(value.replace("%H", machine.name), {}))
        for file in unit.get("EnvironmentFile", []):
            optional = "[ ! -e {0} ] || " if file.startswith("-") else ""
            variables.update(environment_file(machine.check(f"{optional}cat {{0}}".format(file.lstrip("-")))))
        command = words(one("ExecStart"), variables)
        directory = one("WorkingDirectory", "/").lstrip("-")
        variables["NOTIFY_SOCKET"] = f"/run/notify-{next(COUNT)}"
        self.ready = False
        self.notify = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
        self.notify.setsockopt(socket.SOL_SOCKET, socket.SO_PASSCRED, 1)
        outside = f"/proc/{machine.pid}/root{variables['NOTIFY_SOCKET']}"
        self.notify.bind(outside)
        os.chmod(outside, 0o666)
        # No more than this machine allows.
        files = min(int(one("LimitNOFILE", "1024")), resource.getrlimit(resource.RLIMIT_NOFILE)[1])
        super().__init__(f"service {path}", machine.enter(
            "prlimit", f"--nofile={files}", "setpriv", f"--reuid={user}", f"--regid={group}", "--init-groups",
            "env", "-i", f"--chdir={directory}", *(f"{key}={value}" for key, value in variables.items()), *command))

    def main_pid(self):
        with open(f"/proc/{self.child.pid}/task/{self.child.pid}/children", encoding="ascii") as children:
            return int(children.read().split()[0])

    def receive(self):
        """Receives one notification. Only the main process may send it, as with systemd's NotifyAccess=main."""
        self.notify.settimeout(0.1)
        try:
            said, rights, _, _ = self.notify.recvmsg(4096, socket.CMSG_SPACE(struct.calcsize("3i")))
        except TimeoutError:
            return
        (sender, _, _), = [struct.unpack("3i", data) for _, kind, data in rights if kind == socket.SCM_CREDENTIALS]
        if sender != self.main_pid():
            raise Failed(f"{self.command}: {said!r} came from {sender} and not from the main process")
        self.ready = self.ready or b"READY=1" in said.splitlines()

    def wait_ready(self, timeout=TIMEOUT):
        def ready():
            self.receive()
            if not self.ready and self.child.poll() is not None:
                raise Failed(f"{self.command} ended with {self.child.returncode}")
            return self.ready
        eventually(f"{self.command} is ready", ready, timeout)
