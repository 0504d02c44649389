"""Read the memory and CPU usage of processes on a lab machine. Source: proc(5)."""

import os
import time
from collections.abc import Callable
from pathlib import Path

from msgspec import Struct

from standfast.lab.cluster import Node

_TICKS = os.sysconf("SC_CLK_TCK")


class Usage(Struct, frozen=True, kw_only=True):
    """Of some processes together, without their children: CPU time since they began, and resident memory."""

    at_s: float
    processor_s: float
    memory_mb: float

    def share_since(self, before: Usage) -> float:
        """The part of one processor that they took since then, in percent."""
        return 100 * (self.processor_s - before.processor_s) / (self.at_s - before.at_s)


def is_corosync(command_line: str) -> bool:
    """Return whether a process is corosync."""
    return Path(command_line.split(maxsplit=1)[0]).name == "corosync"


def processes(node: Node, is_meant: Callable[[str], bool]) -> list[int]:
    """Return a machine's processes that are meant, by their command lines."""
    lines = node.run(["ps", "-ww", "-eo", "pid=,args="], check=True).stdout.splitlines()
    return [int(pid) for pid, words in (line.split(None, 1) for line in lines) if is_meant(words)]


def usage(node: Node, pids: list[int]) -> Usage:
    """Return what these processes of a machine have taken."""
    assert pids, f"no such process on {node.name}"
    lines = node.run(["cat", *(f"/proc/{pid}/stat" for pid in pids)], check=True).stdout.splitlines()
    fields = [line.rpartition(")")[2].split() for line in lines]  # from the third one on
    return Usage(
        at_s=time.monotonic(),
        processor_s=sum(int(one[11]) + int(one[12]) for one in fields) / _TICKS,
        memory_mb=sum(int(one[21]) for one in fields) * os.sysconf("SC_PAGESIZE") / 1e6,
    )
