"""Helpers of the TLS suites: create certificates with openssl, and run commands."""

import os
import pathlib
import shutil
import socket
import subprocess
import tempfile

from harness import Failed

TIMEOUT = 60


class Authority:
    """A directory of certificates that one CA signs."""

    def __init__(self, directory, name="ca"):
        self.dir = pathlib.Path(directory)
        self.dir.mkdir(parents=True, exist_ok=True)
        self.name = name
        # Python refuses a CA that does not name the uses of its key.
        run("openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-keyout",
            self.file(f"{name}.key"), "-out", self.file(f"{name}.pem"), "-days", "30", "-subj", f"/CN={name}",
            "-addext", "keyUsage=critical,keyCertSign,cRLSign")
        self.revoked = []

    def file(self, name):
        return str(self.dir / name)

    @property
    def ca(self):
        return self.file(f"{self.name}.pem")

    def issue(self, name, cn=None, san="IP:127.0.0.1,DNS:localhost", curve="P-256"):
        """Makes name.pem and name.key, both at once, as an operator's tool would replace them."""
        scratch = tempfile.mkdtemp(dir=self.dir)
        new = lambda suffix: os.path.join(scratch, name + suffix)
        run("openssl", "req", "-newkey", "ec", "-pkeyopt", f"ec_paramgen_curve:{curve}", "-nodes", "-keyout", new(".key"),
            "-out", new(".csr"), "-subj", f"/CN={cn or name}")
        with open(new(".ext"), "w") as file:
            file.write("extendedKeyUsage=serverAuth,clientAuth\n" + (f"subjectAltName={san}\n" if san else ""))
        run("openssl", "x509", "-req", "-in", new(".csr"), "-CA", self.ca, "-CAkey", self.file(f"{self.name}.key"),
            "-CAcreateserial", "-days", "30", "-extfile", new(".ext"), "-out", new(".pem"))
        for suffix in (".key", ".pem"):
            os.replace(new(suffix), self.file(name + suffix))
        shutil.rmtree(scratch)
        return self.file(f"{name}.pem"), self.file(f"{name}.key")

    def crl(self, revoked, path=None):
        """Writes a revocation list with these certificates."""
        index, config = self.file("index.txt"), self.file("ca.conf")
        with open(index, "w") as file:
            for name in revoked:
                serial = run("openssl", "x509", "-noout", "-serial", "-in", self.file(f"{name}.pem")).split("=")[1].strip()
                file.write(f"R\t300101000000Z\t260101000000Z\t{serial}\tunknown\t/CN={name}\n")
        with open(config, "w") as file:
            file.write(f"[ca]\ndefault_ca=d\n[d]\ndatabase={index}\ndefault_md=sha256\ndefault_crl_days=30\n")
        path = path or self.file("crl.pem")
        run("openssl", "ca", "-config", config, "-gencrl", "-keyfile", self.file(f"{self.name}.key"), "-cert", self.ca,
            "-out", path + ".new")
        os.replace(path + ".new", path)
        return path


def run(*words, check=True, env=None, timeout=TIMEOUT):
    done = subprocess.run(words, capture_output=True, text=True, env=env, timeout=timeout)
    if check and done.returncode != 0:
        raise Failed(f"{' '.join(words)}: {done.returncode}\n{done.stdout}{done.stderr}")
    return done.stdout


def outcome(*words, env=None, timeout=TIMEOUT):
    """Returns the exit code and the whole output."""
    done = subprocess.run(words, capture_output=True, text=True, env=env, timeout=timeout)
    return done.returncode, done.stdout + done.stderr


def connect(port):
    return socket.create_connection(("127.0.0.1", port), timeout=TIMEOUT)
