"""Runs commands on the machines of a tutorial and captures their output."""

import os
import pathlib
import signal
import subprocess
import tempfile

from harness import TIMEOUT_SECS as TIMEOUT
from harness import Failed, eventually


def is_running(pid: int) -> bool:
    try:
        return pathlib.Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[0] != "Z"
    except (FileNotFoundError, ProcessLookupError):
        return False


class Result:
    """The output and exit status of a command."""

    def __init__(self, command, stdout, stderr, status):
        self.command, self.stdout, self.stderr, self.status = command, stdout, stderr, status

    def __str__(self):
        return f"$ {self.command}\n{self.stdout}{self.stderr}(status {self.status})"


class Process:
    """A background command. `text` collects its stdout and stderr."""

    def __init__(self, command, words, env=None):
        self.command = command
        self.said = tempfile.TemporaryFile()
        self.signalled: list[int] = []
        # A group of its own, so that a signal reaches the whole command line.
        self.child = subprocess.Popen(words, stdin=subprocess.DEVNULL, stdout=self.said, stderr=subprocess.STDOUT, env=env,
                                      start_new_session=True)

    @property
    def text(self):
        return os.pread(self.said.fileno(), os.fstat(self.said.fileno()).st_size, 0).decode(errors="replace")

    def wait_for(self, text, timeout=TIMEOUT):
        """Waits until the command prints `text`. Returns the output up to and including it."""
        def said():
            if text in self.text:
                return True
            if self.child.poll() is not None and text not in self.text:
                raise Failed(f"{self.command} ended with {self.child.returncode} without {text!r}")
            return False
        eventually(f"{self.command} says {text!r}", said, timeout)
        return self.text

    def wait(self, timeout=TIMEOUT):
        try:
            status = self.child.wait(timeout)
        except subprocess.TimeoutExpired:
            raise Failed(f"{self.command} is still running after {timeout}s") from None
        # A shell ends at a signal at once, while the server that it has started still writes its files.
        eventually(f"all processes of {self.command} end", lambda: not any(map(is_running, self.signalled)), timeout)
        return Result(self.command, self.text, "", status)

    def send(self, number):
        """Sends a signal to the command, but not to the wrapper that entered the machine and forwards the exit status."""
        for stat in pathlib.Path("/proc").glob("[0-9]*/stat"):
            try:
                pid, rest = int(stat.parent.name), stat.read_text().rpartition(")")[2].split()
                if int(rest[2]) == self.child.pid != pid:
                    os.kill(pid, number)
                    self.signalled.append(pid)
            except (FileNotFoundError, ProcessLookupError):
                continue

    def stop(self, number=signal.SIGTERM, timeout=TIMEOUT):
        if self.child.poll() is None:
            self.send(number)
        return self.wait(timeout)
