"""Finds out which threads of a running program change which words atomically. Only for Linux on x86-64.

Taking a lock or adding to a counter needs an instruction with the prefix `lock`. The tracer replaces each such prefix with a
breakpoint. The instruction then runs without it, which is still atomic because the program is kept on one processor.
It sees neither `xchg` and plain stores, nor the C library.
"""

import ctypes
import os
import re
import signal
import subprocess
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

CONTINUE, GET_REGISTERS, SEIZE = 7, 12, 0x4206
TRACE_NEW_THREADS, KILL_AT_EXIT, ALL_THREADS = 0x8, 0x100000, 0x40000000
BREAKPOINT = b"\xcc"
# In the order of the kernel's `user_regs_struct`, which has ten more.
REGISTERS = ["r15", "r14", "r13", "r12", "rbp", "rbx", "r11", "r10", "r9", "r8", "rax", "rcx", "rdx", "rsi", "rdi", "orig_rax", "rip"]
OPERAND = re.compile(r"(-?0x\w+)?\((?:%(\w+))?(?:,%(\w+),(\d))?\)(?:\s+# (\w+))?")

ptrace = ctypes.CDLL(None, use_errno=True).ptrace
ptrace.argtypes = [ctypes.c_long] * 4


@dataclass
class Instruction:
    function: str
    # The address of the word is this plus each register times its factor. Without registers it is relative to the program.
    offset: int
    factors: list[tuple[int, int]]


@dataclass(frozen=True)
class Change:
    thread: int
    address: int
    function: str


def atomic_instructions(program: Path) -> dict[int, Instruction]:
    """By their addresses in the program, without those on the stack."""
    words = ["objdump", "--disassemble", "--demangle", "--no-show-raw-insn", str(program)]
    with subprocess.Popen(words, stdout=subprocess.PIPE) as listing:
        lines = subprocess.check_output(["grep", "-E", ">:$|:\tlock "], stdin=listing.stdout, text=True).splitlines()
    found, function = {}, ""
    for line in lines:
        if line.endswith(">:"):
            function = line[line.index("<") + 1 : -2]
        elif (operand := OPERAND.search(line)) and "%rsp" not in line:
            offset, base, index, scale, target = operand.groups()
            factors = [(REGISTERS.index(name), int(factor)) for name, factor in [(base, 1), (index, scale)] if name and not target]
            found[int(line.split(":")[0], 16)] = Instruction(function, int(target or offset or "0", 16), factors)
    return found


def threads_of(pid: int) -> dict[int, str]:
    return {int(task.name): (task / "comm").read_text().strip() for task in Path(f"/proc/{pid}/task").iterdir()}


def trace(pid: int, instructions: dict[int, Instruction], other: int) -> Iterator[Change]:
    """Reports the changes until the child process `other` ends, and then kills the program."""
    start = int(Path(f"/proc/{pid}/maps").read_text().split("-")[0], 16)
    for thread in threads_of(pid):
        os.sched_setaffinity(thread, {min(os.sched_getaffinity(0))})
        if ptrace(SEIZE, thread, 0, TRACE_NEW_THREADS | KILL_AT_EXIT):
            raise OSError(ctypes.get_errno(), f"cannot trace the thread {thread}")
    with open(f"/proc/{pid}/mem", "wb") as memory:
        for address in instructions:
            os.pwrite(memory.fileno(), BREAKPOINT, start + address)
    registers = (ctypes.c_uint64 * (len(REGISTERS) + 10))()
    while True:
        thread, status = os.waitpid(-1, ALL_THREADS)
        if not os.WIFSTOPPED(status):
            if thread == pid:
                return
            if thread == other:
                os.kill(pid, signal.SIGKILL)
            continue
        if status >> 8 == signal.SIGTRAP and not ptrace(GET_REGISTERS, thread, 0, ctypes.addressof(registers)):
            hit = instructions[registers[len(REGISTERS) - 1] - len(BREAKPOINT) - start]
            base = sum(registers[register] * factor for register, factor in hit.factors) if hit.factors else start
            yield Change(thread, (base + hit.offset) % 2**64, hit.function)
        ptrace(CONTINUE, thread, 0, 0 if os.WSTOPSIG(status) == signal.SIGTRAP else os.WSTOPSIG(status))
