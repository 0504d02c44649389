"""What is still true of old lines: where each service is, and whether each node takes part. That may last for years.

Pure.
"""

from collections.abc import Sequence

from standfast.ledger.service_state import STATES
from standfast.wire.ledger import LedgerLine, in_order, read_lines

_FORGOTTEN = "service.forgotten"
_TURNS = STATES | {_FORGOTTEN, "member.online", "member.lost", "member.left"}


def last_states(before: Sequence[LedgerLine], data: bytes, until_ms: int) -> list[LedgerLine]:
    """Return the last line about the state of each, of those `before` and of a file's that are older than `until_ms`."""
    texts = (text for text in data.split(b"\n") if b'"service.' in text or b'"member.' in text)
    older = (line for line in read_lines(b"\n".join(texts)) if line.at_ms < until_ms)
    last = {line.subject: line for line in in_order((*before, *older)) if line.event in _TURNS}
    return in_order(line for line in last.values() if line.event != _FORGOTTEN)
