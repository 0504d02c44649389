"""Reduces old events to those that still define service locations and node membership, possibly years later."""

from collections.abc import Sequence

from standfast.ledger.freezes import find_maintenance_periods, list_active_freezes
from standfast.ledger.migration import read_events
from standfast.ledger.service_state import STATES
from standfast.ledger.split_brain import exclude_discarded_events
from standfast.wire.ledger import STANDBY_EVENTS, LedgerLine, merge_log_lines

_FORGOTTEN = "service.forgotten"
_UP_EVENTS = frozenset({"service.started", "member.online"})
_STATE_CHANGE_EVENTS = STATES | {"member.lost", "member.left"}


def find_last_states(before: Sequence[LedgerLine], data: bytes, until_ms: int) -> list[LedgerLine]:
    """Return the state-defining events among `before` and the events in `data` that are older than `until_ms`.

    For each service or node, that is its last start or online event, plus the first and last state change since. A
    freeze, standby or maintenance that is still in effect is kept too.
    """
    texts = (
        text
        for text in data.split(b"\n")
        if b'"service.' in text or b'"member.' in text or b'"maintenance.' in text or b'drained"' in text
    )
    older = (line for line in read_events(b"\n".join(texts)) if line.at_ms < until_ms)
    kept: dict[str, tuple[LedgerLine, ...]] = {}
    ordered = exclude_discarded_events(merge_log_lines((*before, *older)))
    for line in ordered:
        if line.event == _FORGOTTEN:
            kept.pop(line.subject, None)
        elif line.event in _UP_EVENTS:
            kept[line.subject] = (line,)
        elif line.event in _STATE_CHANGE_EVENTS:
            kept[line.subject] = (*kept.get(line.subject, ())[:2], line)
    last_standby = {line.subject: line for line in ordered if line.event in STANDBY_EVENTS}
    standbys = [line for line in last_standby.values() if line.event == "node.drained"]
    maintenance = [period.line for period in find_maintenance_periods(ordered) if period.until_ms is None]
    return merge_log_lines(
        line
        for lines in (*kept.values(), list_active_freezes(ordered), standbys, maintenance)
        for line in lines
    )
