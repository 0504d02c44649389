"""Looks from outside, twenty times a second, at all processes of some machines: does a server ever run twice?

One run of a server is a process with all that it forks, also once it has ended itself. It counts from its first moment if it
ever listens: the same programs also check files and pass on signals.
"""

import os
import threading
from collections import defaultdict
from collections.abc import Collection, Iterator, Mapping
from contextlib import suppress
from itertools import combinations
from pathlib import Path
from typing import NamedTuple

LOOK_S = 0.05
_LISTEN = "0A"


class Seen(NamedTuple):
    """One process."""

    name: str
    machine: str
    pid: int
    began: int


class ServerWatch:
    """Watches while it is entered."""

    def __init__(self, tables: Mapping[str, Path], names: Collection[str]) -> None:
        """`tables`: the /proc of each machine; `names`: those of the servers' processes."""
        self._tables, self._names = tables, names
        self._firsts: dict[Seen, Seen] = {}  # of the run to which a process belongs
        self._listeners: set[Seen] = set()
        self._together: set[tuple[Seen, Seen]] = set()
        self._taken: set[tuple[Seen, Seen]] = set()
        self._is_over = threading.Event()
        self._thread = threading.Thread(target=self._watch)

    def __enter__(self) -> ServerWatch:
        self._thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._is_over.set()
        self._thread.join()

    def counts(self, machine: str, pid: int) -> bool:
        """Tell whether a process belongs to a run that counts."""
        firsts = self._firsts.copy().items()
        return any(
            (one.machine, one.pid) == (machine, pid) and first in self._listeners for one, first in firsts
        )

    def take_overlaps(self) -> list[tuple[Seen, Seen]]:
        """Return the runs that were there at the same time, but for those that were returned before."""
        assert self._thread.is_alive()
        found = [pair for pair in self._together.copy() - self._taken if self._listeners.issuperset(pair)]
        self._taken.update(found)
        return sorted(found)

    def _watch(self) -> None:
        before: set[Seen] = set()
        while not self._is_over.wait(LOOK_S):
            now = {first for machine in self._tables for first in self._runs(machine)}
            lasting = defaultdict(list)  # a look takes time; all of these were there between the two
            for first in sorted(now & before):
                lasting[first.name].append(first)
            self._together.update(pair for runs in lasting.values() for pair in combinations(runs, 2))
            before = now

    def _runs(self, machine: str) -> Iterator[Seen]:
        parents = dict(self._processes(machine))
        by_pid = {(one.name, one.pid): one for one in parents}
        for one in sorted(parents, key=lambda one: (one.began, one.pid)):
            parent = by_pid.get((one.name, parents[one]), one)
            first = self._firsts.setdefault(one, self._firsts.get(parent, one))
            if first not in self._listeners and _listens(self._tables[machine] / str(one.pid)):
                self._listeners.add(first)
            yield first

    def _processes(self, machine: str) -> Iterator[tuple[Seen, int]]:
        table = self._tables[machine]
        with suppress(OSError):  # it is off
            for pid in filter(str.isdigit, os.listdir(table)):  # noqa: PTH208
                with suppress(OSError), open(f"{table}/{pid}/stat", "rb", buffering=0) as file:  # noqa: PTH123
                    head, _, tail = file.read(1024).decode(errors="replace").rpartition(") ")
                    name, fields = head.partition("(")[2], tail.split()
                    if name in self._names and fields[0] not in "ZX":
                        yield Seen(name, machine, int(pid), int(fields[19])), int(fields[1])


def _listens(process: Path) -> bool:
    with suppress(OSError):
        own = {str(link.readlink()) for link in (process / "fd").iterdir()}
        lines = (
            line for name in ("tcp", "tcp6") for line in (process / "net" / name).read_text().splitlines()
        )
        return any(row[3] == _LISTEN and f"socket:[{row[9]}]" in own for row in map(str.split, lines))
    return False
