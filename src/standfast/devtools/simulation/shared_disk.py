"""A shared disk in virtual time, with a separate path from each node that can fail, hang or be slow."""

from collections import Counter
from collections.abc import Callable
from enum import StrEnum
from random import Random

from standfast.devtools.simulation.timeline import Timeline

LATENCY_MS = (0, 5)  # each way
SLOW_LATENCY_MS = (0, 1_500)


class PathFault(StrEnum):
    """What is wrong with a node's path to the disk."""

    FAIL = "fail"
    FAIL_READS = "fail-reads"
    FAIL_WRITES = "fail-writes"
    HANG = "hang"  # requests are executed when the fault ends, even if their node has died meanwhile
    HANG_REPLIES = "hang-replies"  # requests are executed, and their results arrive when the fault ends
    SLOW = "slow"


class SharedDisk[Block]:
    """Numbered blocks. Callers must ignore or defer the callbacks of dead and frozen machines."""

    def __init__(self, time: Timeline, rng: Random, blocks: dict[int, Block]) -> None:
        self.blocks = blocks
        self._time, self._rng = time, rng
        self._faults: Counter[tuple[int, PathFault]] = Counter()
        self._held: list[Callable[[], None]] = []

    def inject_fault(self, node: int, fault: PathFault, ms: int) -> None:
        """Impair a node's path for a while."""
        self._faults[node, fault] += 1
        self._time.call_in(ms, lambda: self._end_faults(Counter({(node, fault): 1})))

    def repair(self) -> None:
        """End all faults."""
        self._end_faults(self._faults.copy())

    def is_healthy(self, node: int) -> bool:
        """Return whether a node's path has no fault."""
        return all(impaired != node for impaired, _ in self._faults)

    def read(self, node: int, done: Callable[[dict[int, Block] | None], None]) -> None:
        """Read all blocks. `done` receives None after an I/O error."""

        def execute() -> None:
            blocks = None if self._fails(node, PathFault.FAIL_READS) else dict(self.blocks)
            self._transfer(node, PathFault.HANG_REPLIES, lambda: done(blocks))

        self._transfer(node, PathFault.HANG, execute)

    def write(self, node: int, number: int, block: Block, done: Callable[[bool], None]) -> None:
        """Write one block. `done` receives False after an I/O error."""

        def execute() -> None:
            if succeeds := not self._fails(node, PathFault.FAIL_WRITES):
                self.blocks[number] = block
            self._transfer(node, PathFault.HANG_REPLIES, lambda: done(succeeds))

        self._transfer(node, PathFault.HANG, execute)

    def _fails(self, node: int, fault: PathFault) -> bool:
        return (node, fault) in self._faults or (node, PathFault.FAIL) in self._faults

    def _transfer(self, node: int, hang: PathFault, arrive: Callable[[], None]) -> None:
        if (node, hang) in self._faults:
            self._held.append(lambda: self._transfer(node, hang, arrive))
        else:
            latency = SLOW_LATENCY_MS if (node, PathFault.SLOW) in self._faults else LATENCY_MS
            self._time.call_in(self._rng.randint(*latency), arrive)

    def _end_faults(self, faults: Counter[tuple[int, PathFault]]) -> None:
        self._faults -= faults
        held, self._held = self._held, []
        for retry in held:
            retry()
