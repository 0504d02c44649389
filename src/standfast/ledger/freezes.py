"""The periods during which services were frozen, and therefore not monitored."""

from collections.abc import Iterable

from msgspec import Struct

from standfast.ledger.log_continuity import LogContinuityTracker, is_from_new_log
from standfast.wire.ledger import LedgerLine


class FreezePeriod(Struct, frozen=True):
    """`line` is the ledger line that froze the service. `until_ms` is None while it is still frozen."""

    line: LedgerLine
    from_ms: int
    until_ms: int | None = None


def find_freezes(lines: Iterable[LedgerLine]) -> list[FreezePeriod]:
    """Return all freeze periods in the ordered lines.

    A restart of the whole cluster ends every period. A freeze that survives the restart is logged again.
    """
    log = LogContinuityTracker()
    ended: list[FreezePeriod] = []
    active: dict[str, FreezePeriod] = {}
    expired: dict[str, LedgerLine] = {}
    for line in lines:
        if line.told_by:
            continue
        is_restart = log.advance_position(line)
        if is_restart or log.has_view_changed:
            for service, period in list(active.items()):
                if is_restart or is_from_new_log(line, period.line):
                    ended.append(FreezePeriod(period.line, period.from_ms, line.at_ms))
                    expired[service] = active.pop(service).line
        if log.has_returned:  # another partition had kept the earlier state
            active = {name: FreezePeriod(first, line.at_ms) for name, first in expired.items()} | active
            expired = {}
        if line.event == "service.frozen":
            active.setdefault(line.subject, FreezePeriod(line, line.at_ms))
        elif line.event in ("service.unfrozen", "service.forgotten"):
            expired.pop(line.subject, None)
            if (last := active.pop(line.subject, None)) is not None:
                ended.append(FreezePeriod(last.line, last.from_ms, line.at_ms))
        elif line.event == "service.starting":
            expired.pop(line.subject, None)
    return [*ended, *active.values()]


def list_active_freezes(lines: Iterable[LedgerLine]) -> list[LedgerLine]:
    """Return the `service.frozen` lines that are still in effect after the ordered lines."""
    return [period.line for period in find_freezes(lines) if period.until_ms is None]


def find_maintenance_periods(lines: Iterable[LedgerLine]) -> list[FreezePeriod]:
    """Return the periods of maintenance mode, in which all services are as if frozen."""
    periods: list[FreezePeriod] = []
    for line in lines:
        is_on = bool(periods) and periods[-1].until_ms is None
        if line.event == "maintenance.on" and not is_on:
            periods.append(FreezePeriod(line, line.at_ms))
        elif is_on and line.event in ("maintenance.off", "service.starting"):  # a start shows a missed end
            periods[-1] = FreezePeriod(periods[-1].line, periods[-1].from_ms, line.at_ms)
    return periods
