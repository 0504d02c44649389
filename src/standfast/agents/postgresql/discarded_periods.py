"""Records which times the restores of a database have discarded.

A recovery to such a time succeeds on the current timeline, but ends where the earlier restore did.
"""

import time
from contextlib import suppress

from msgspec import json, structs

from standfast.agents.postgresql.instance import JSON_BYTES_MAX, Instance, read_text, update_file
from standfast.decoding import UnreadableError, from_json
from standfast.wire.steps.replacements import DiscardedPeriod, ReplaceData

PERIODS_MAX = 100

_FILE = "standfast_discarded"  # in the data directory, so that seeds and rewinds copy it


def list_periods(instance: Instance) -> tuple[DiscardedPeriod, ...]:
    """Return the discarded periods of a copy's data, oldest restore first."""
    with suppress(UnreadableError):
        return from_json(
            read_text(instance.data / _FILE), tuple[DiscardedPeriod, ...], bytes_max=JSON_BYTES_MAX
        )
    return ()


def begin_period(live: Instance, staged: Instance, step: ReplaceData, start_s: float) -> None:
    """Record in recovered data that they lack the writes from `start_s` on."""
    # A recovery along a discarded timeline has brought back a part of its period.
    periods = [
        structs.replace(one, start_s=start_s) if one.timeline == step.recovery.timeline else one
        for one in list_periods(live)
    ]
    periods.append(DiscardedPeriod(step.timeline, start_s))
    update_file(staged.data / _FILE, json.encode(periods[-PERIODS_MAX:]).decode())


def end_period(instance: Instance) -> None:
    """Record that recovered data are the database from now on."""
    if periods := [structs.replace(one, end_s=one.end_s or time.time()) for one in list_periods(instance)]:
        update_file(instance.data / _FILE, json.encode(periods).decode())
