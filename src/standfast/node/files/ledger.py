"""The files of the ledger: a year of an ordinary cluster, one JSON object a line, readable without the daemon."""

import logging
from collections.abc import Iterable, Sequence
from contextlib import suppress
from itertools import groupby
from pathlib import Path

from msgspec import json

from standfast.ledger.last_states import last_states
from standfast.node.files.files import read_file, remove_file, replace_file
from standfast.wire.ledger import (
    DAY_MS,
    GAP_FILE,
    PART_BYTES_MAX,
    STATES_FILE,
    Gap,
    LedgerLine,
    encode_line,
    in_order,
    part_name,
    parts,
    read_gap,
    read_lines,
)

LEDGER_BYTES_MAX = 50 * 1024 * 1024  # of all files together; the oldest go first
_MODE = 0o755  # any local user may read what `standfast history` tells anyone

logger = logging.getLogger(__name__)


class Ledger:
    """The files of one node."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder
        self._is_failing = False
        self._is_torn = True  # a crash or a full disk may have left half a line
        self._open: dict[int, int] = {}  # for each day the number of the file that is written to

    def add(self, lines: Sequence[LedgerLine]) -> None:
        """Write lines; where the disk does not take them they are lost, and that is said once."""
        try:
            for day, group in groupby(lines, key=lambda line: line.at_ms // DAY_MS):
                self._write(day, b"".join(encode_line(line) for line in group))
        except OSError as failure:
            if not self._is_failing:
                fields = {"folder": str(self._folder), "reason": failure.strerror}
                logger.warning("ledger.not-written", extra=fields)
            self._is_failing = self._is_torn = True
        else:
            self._is_failing = False

    def read(self, since_ms: int, until_ms: int) -> list[LedgerLine]:
        """Return the lines of that time, oldest first."""
        found: list[LedgerLine] = []
        for day, number in parts(self._names(), since_ms, until_ms):
            try:
                found.extend(read_lines(read_file(self._folder / part_name(day, number))))
            except OSError:
                continue  # it was just removed, or is damaged: the others have their lines
        return in_order(line for line in found if since_ms <= line.at_ms <= until_ms)

    def newest(self, since_ms: int, until_ms: int, bytes_max: int) -> tuple[list[LedgerLine], bool]:
        """Return the last lines of that time, oldest first, as many as fit, and whether there are more before them."""
        found: list[LedgerLine] = []
        room = bytes_max
        days = sorted({day for day, _ in parts(self._names(), since_ms, until_ms)}, reverse=True)
        for day in days:
            end_ms = min(until_ms, (day + 1) * DAY_MS - 1)
            for line in reversed(self.read(max(since_ms, day * DAY_MS), end_ms)):
                room -= len(encode_line(line))
                if (
                    room < 0 and found and line.at_ms < found[-1].at_ms
                ):  # what happened at once stays together
                    return found[::-1], True
                found.append(line)
        return found[::-1], False

    def last_shared_ms(self) -> int:
        """Return the time of the last line that the whole cluster has, 0 where there is none."""
        for day in sorted({day for day, _ in parts(self._names())}, reverse=True):
            lines = self.read(day * DAY_MS, (day + 1) * DAY_MS - 1)
            shared = [line.at_ms for line in lines if not line.told_by]
            if shared:
                return shared[-1]
        return 0

    @property
    def gap(self) -> Gap | None:
        """What this node still lacks, None where it has everything."""
        try:
            return read_gap(read_file(self._folder / GAP_FILE))
        except OSError:
            return None

    def mark_gap(self, gap: Gap | None) -> None:
        """Remember what is lacking, also for whoever reads without the daemon."""
        path = self._folder / GAP_FILE
        if gap is None:
            remove_file(path)
            return
        try:
            self._folder.mkdir(mode=_MODE, exist_ok=True)
            replace_file(path, json.encode(gap), mode=0o644)
        except OSError as failure:
            logger.warning("ledger.not-written", extra={"file": str(path), "reason": failure.strerror})

    def _write(self, day: int, data: bytes) -> None:
        number = self._open.get(day)
        self._folder.mkdir(mode=_MODE, exist_ok=True)  # somebody may have removed it
        if number is None:
            number = max((n for d, n in parts(self._names()) if d == day), default=1)
            self._make_room()
        path = self._folder / part_name(day, number)
        with path.open("ab") as file:
            begun = file.tell()
            file.write(b"\n" + data if begun and self._is_torn else data)
        self._is_torn = False
        self._open[day] = number
        if begun + len(data) > PART_BYTES_MAX:
            self._open[day] = number + 1
            self._make_room()

    def _make_room(self) -> None:
        """Let the oldest files go when there is more than may be kept."""
        sizes = [(part, (self._folder / part_name(*part)).stat().st_size) for part in parts(self._names())]
        total = sum(size for _, size in sizes)
        for part, size in sizes:
            if total + PART_BYTES_MAX <= LEDGER_BYTES_MAX:
                return
            self._keep_states(*part)
            remove_file(self._folder / part_name(*part))
            total -= size

    def _keep_states(self, day: int, number: int) -> None:
        """Keep how things stood when a file ended: a service that has run ever since stands in no later one."""
        path = self._folder / STATES_FILE
        with suppress(OSError):  # on a full disk the file has to go all the same
            before = read_lines(read_file(path)) if path.exists() else []
            kept = last_states(before, read_file(self._folder / part_name(day, number)), (day + 1) * DAY_MS)
            replace_file(path, b"".join(encode_line(line) for line in kept), mode=0o644)

    def _names(self) -> Iterable[str]:
        try:
            return [path.name for path in self._folder.iterdir()]
        except OSError:
            return []
