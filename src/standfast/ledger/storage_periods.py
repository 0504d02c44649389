"""Finds the periods in which a node's shared storage was degraded, blocked or failed."""

from collections.abc import Iterable

from msgspec import Struct
from msgspec.structs import replace

from standfast.wire.ledger import DAEMON_STARTED, LedgerLine
from standfast.wire.storage import EVENT_PREFIX, PROBLEM_CONDITIONS


class StoragePeriod(Struct, frozen=True, kw_only=True):
    """A period in which an item had a problem on one node. `until_ms` is None if it is ongoing."""

    item: str  # such as "quorum disk qd1"
    node: str
    condition: str
    from_ms: int
    until_ms: int | None = None
    why: str = ""

    @property
    def text(self) -> str:
        """The item, its condition and the reason."""
        return f"{self.item} {self.condition}{f' ({self.why})' if self.why else ''}"


def find_storage_periods(
    lines: Iterable[LedgerLine], since_ms: int, until_ms: int
) -> tuple[StoragePeriod, ...]:
    """Return the periods that overlap a time range. A period also ends when its node stops observing it."""
    ended: list[StoragePeriod] = []
    ongoing: dict[tuple[str, str], StoragePeriod] = {}
    for line in lines:
        if line.event.startswith(EVENT_PREFIX):
            key, condition = (line.node, line.subject), line.event.removeprefix(EVENT_PREFIX)
            if key in ongoing:
                ended.append(replace(ongoing.pop(key), until_ms=line.at_ms))
            if condition in PROBLEM_CONDITIONS:
                ongoing[key] = StoragePeriod(
                    item=line.subject,
                    node=line.node,
                    condition=condition,
                    from_ms=line.at_ms,
                    why=line.detail,
                )
        elif ongoing and _ends_observation(line):
            keys = [key for key in ongoing if key[0] == line.subject]
            ended.extend(replace(ongoing.pop(key), until_ms=line.at_ms) for key in keys)
    return tuple(
        period
        for period in sorted((*ended, *ongoing.values()), key=lambda period: period.from_ms)
        if period.from_ms <= until_ms and (period.until_ms is None or period.until_ms >= since_ms)
    )


def _ends_observation(line: LedgerLine) -> bool:
    if line.event == "fence.done":
        return line.outcome != "member"
    return line.event in {DAEMON_STARTED, "daemon.ended", "member.left"}
