"""Stands between `etcdutl` and `ssh`, and runs a command just before one request reaches the machine.

    INTERRUPT_AT='HOST OPERATION' INTERRUPT_WITH=COMMAND interrupt.py SSH ARGUMENT...

The command finds the process of `etcdutl` in $ETCDUTL. The checks of `install.sh` count as the operation `check`.
"""

import contextlib
import os
import subprocess
import sys

host, operation = os.environ["INTERRUPT_AT"].split()
if host not in sys.argv:
    os.execv(sys.argv[1], sys.argv[1:])
variables = {**os.environ, "ETCDUTL": str(os.getppid())}
source = sys.stdin.buffer
with contextlib.suppress(BrokenPipeError), subprocess.Popen(sys.argv[1:], stdin=subprocess.PIPE) as ssh:
    assert ssh.stdin
    # The machine's program comes first.
    for line in source:
        ssh.stdin.write(line)
        if line == b"}\n":
            break
    ssh.stdin.flush()
    while head := source.readline():
        name, count, length = head.decode().split()
        arguments = b"".join(source.readline() for _ in range(int(count)))
        if ("check" if b"--check" in arguments else name) == operation:
            operation = ""
            interruption = ["bash", "-c", os.environ["INTERRUPT_WITH"]]
            subprocess.run(interruption, env=variables, stdin=subprocess.DEVNULL, stdout=sys.stderr, check=False)
        ssh.stdin.write(head + arguments + source.read(int(length)))
        ssh.stdin.flush()
