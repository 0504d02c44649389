"""The CPU and memory usage that a node reports to consoles."""

from msgspec import Struct


class MachineLoad(Struct, frozen=True, kw_only=True):
    """A machine's load average over one minute, its number of CPUs, and its memory in bytes."""

    average: float
    cpus: int
    memory_used: int
    memory_total: int
