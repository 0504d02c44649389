"""`stall_tolerance`: the shortest corosync timers with which a node survives a stall of a given length.

This is the inverse of `timers.compute_stall_tolerance_ms`. See docs/dev/decisions/default-timers.md.
"""

import re

from msgspec import Struct

from standfast.conf.corosync.timers import HOLD_MS, KNET_TICK_MS, ONE_LINK_TIMEOUT_TOKENS, PONGS
from standfast.conf.messaging import Totem

TOLERANCE_S_MIN = 2  # gives a token timeout of 1 s; with less, one lost ping takes a redundant link down
TOLERANCE_S_MAX = 120

_DURATION = re.compile(r"([0-9]{1,9}(?:\.[0-9]{1,3})?) ?(ms|s|m|)")
_UNITS_MS = {"ms": 1, "s": 1000, "": 1000, "m": 60_000}


class DerivedTimers(Struct, frozen=True, kw_only=True):
    """The timers that depend on the stall tolerance. None selects the value that follows from the token timeout."""

    token_ms: int
    consensus_ms: int | None
    ping_timeout_ms: int | None


def parse_stall_tolerance_ms(text: str) -> int | None:
    """Return a duration such as "3", "2.5s" or "2500ms"; None if it is malformed or out of range."""
    if (match := _DURATION.fullmatch(text.strip().lower())) is None:
        return None
    tolerance_ms = round(float(match[1]) * _UNITS_MS[match[2]])
    return tolerance_ms if TOLERANCE_S_MIN <= tolerance_ms / 1000 <= TOLERANCE_S_MAX else None


def derive_timers(tolerance_ms: int, *, node_count: int, link_count: int) -> DerivedTimers:
    """Return timers whose token and consensus timeouts together just outlast the stall."""
    # The token may have been held before the stall, and the node must exchange join messages after it.
    total_ms = HOLD_MS + tolerance_ms + Totem().join_ms
    if link_count > 1:
        total_ms += PONGS * KNET_TICK_MS  # redundant links go down during the stall
    # Two nodes divide the time as their defaults do. More nodes need a consensus timeout of 1.2 tokens.
    token_ms = total_ms * 5 // 8 if node_count == 2 else -(-total_ms * 10 // 22)
    return DerivedTimers(
        token_ms=token_ms,
        consensus_ms=total_ms - token_ms if node_count == 2 else None,
        ping_timeout_ms=int(ONE_LINK_TIMEOUT_TOKENS * token_ms) if link_count == 1 else None,
    )
