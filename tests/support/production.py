"""The production configuration: what `etcdutl init` writes for a cluster with an archive.

It has mutual TLS on both ports, users and the autopilot. This module runs that command and turns its settings into flags, so the tests
follow each change of it. testkit/src/production.rs does the same for the tests in Rust.
"""

import functools
import json
import ssl
from collections.abc import Iterator
from enum import Enum
from pathlib import Path

from harness import Word, attempt, check, output

HOST = "127.0.0.1"
# These say who and where a member is, and which cluster it founds or joins. The test decides that.
SETTINGS_OF_TEST = ("name", "data-dir", "listen-", "advertise-", "initial-", "join", "cluster-size")


class Part(Enum):
    """A part that a scenario can leave out. The value has the beginnings of its flags."""

    CLIENT_TLS = ("--cert-file", "--key-file", "--trusted-ca-file", "--client-cert-auth")
    PEER_TLS = ("--peer-",)
    USERS = ("--enable-auth", "--root-password-file")
    AUTOPILOT = ("--autopilot",)
    ARCHIVE = ("--archive-",)
    COMPACTION = ("--auto-compaction-",)


class Production:
    """The settings, certificates and secrets of one cluster. All members have the same address, so they share their certificates."""

    def __init__(self, ours: Path, folder: Path) -> None:
        self._folder = folder
        self._archive_count = 0
        self.left_out: set[Part] = set()
        # Without this variable, the command would add the cluster to the contexts of whoever runs the test.
        variables = {"XDG_CONFIG_HOME": str(folder)}
        output(attempt(ours / "etcdutl", "init", folder / "production", HOST, "--archive-to", self._new_archive(), variables=variables))
        self._flags = dict(_read_flags(folder / "production/members" / HOST))
        self._operator = folder / "production/operator"
        self.root_password = (self._operator / "root-password").read_text().strip()
        # The JSON gateway refuses a certificate with a user's name, such as that of root. A member's certificate has no such name.
        self.gateway_tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        self.gateway_tls.load_verify_locations(self._operator / "ca.pem")
        self.gateway_tls.load_cert_chain(self._flags["--cert-file"], self._flags["--key-file"])

    def member_flags(self, program: Word) -> list[str]:
        """etcd gets the flags that it knows. Quorate gets all, so that it refuses a setting that was translated wrongly."""
        known = _known_flags(program)
        is_quorate = "--autopilot" in known
        unwanted = tuple(beginning for part in self.left_out for beginning in part.value)
        names = {flag: flag if is_quorate else _name_in_etcd(flag, known) for flag in self._flags if not flag.startswith(unwanted)}
        return [f"{name}={self._flags[flag]}" for flag, name in names.items() if name]

    def tls_flags(self) -> list[str]:
        """The flags with which etcdctl, etcdutl and curl connect as the user root."""
        files = {"--cacert": "ca.pem", "--cert": "client.pem", "--key": "client-key.pem"}
        return [word for flag, file in files.items() for word in (flag, str(self._operator / file))]

    def proxy_tls_flags(self) -> list[str]:
        """The flags with which `etcd grpc-proxy` connects. Like the JSON gateway, it needs a certificate without a user's name."""
        return [f"--cacert={self._operator / 'ca.pem'}", f"--cert={self._flags['--cert-file']}", f"--key={self._flags['--key-file']}"]

    def archive_key(self) -> Path:
        return self._operator / "archive.key"

    def move_archive(self) -> None:
        self._flags["--archive-to"] = str(self._new_archive())

    def _new_archive(self) -> Path:
        self._archive_count += 1
        archive = self._folder / f"production-archive-{self._archive_count}"
        archive.mkdir()
        return archive


def _read_flags(directory: Path) -> Iterator[tuple[str, str]]:
    """The flags and their values for the settings in a member's directory.

    Python's library can't read YAML. The file needs little of it: each line is a comment, the title of a section, or a setting.
    """
    section = ""
    for line in (directory / "etcd.yml").read_text().splitlines():
        if not line.strip() or line.lstrip().startswith("#"):
            continue
        key, colon, value = (text.strip() for text in line.partition(":"))
        check(colon, f"etcd.yml has a line that is no setting: {line}")
        if not line.startswith(" "):
            section = key
        if not value or key.startswith(SETTINGS_OF_TEST):
            continue
        prefix = "peer-" if section == "peer-transport-security" else ""
        text = json.loads(value) if value.startswith('"') else value
        yield f"--{prefix}{key}", str(directory / text) if key.endswith("-file") else text


def _name_in_etcd(flag: str, known: set[str]) -> str | None:
    """Older releases of etcd have some flags only as experimental ones."""
    experimental = flag.replace("--", "--experimental-", 1)
    return next((name for name in (flag, experimental) if name in known), None)


@functools.cache
def _known_flags(program: Word) -> set[str]:
    done = attempt(program, "--help")
    output(done)
    # Releases of etcd differ in where they print their help.
    return {line.split()[0] for line in (done.stdout + done.stderr).splitlines() if line.strip()}
