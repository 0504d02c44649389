"""Finds out whether a primary has unlogged data, which a switchover would lose.

It reads directories, because a query would need a connection to each database.
Source: the PostgreSQL documentation, "The Initialization Fork".
"""

import os
import time
from contextlib import suppress
from pathlib import Path

from msgspec.structs import replace

from standfast.agents.postgresql.instance import Instance, is_recent
from standfast.wire.replica_agent import ReplicaReport

INTERVAL_S = 30
SCAN_S_MAX = 0.5  # the copy's report waits for it

_RESULT = "unlogged"  # in the agent's directory; empty if the last scan found nothing


def add_unlogged_data(instance: Instance, report: ReplicaReport) -> ReplicaReport:
    """Return the report of a primary that has secondaries with the result of a recent scan."""
    result = instance.work / _RESULT
    with suppress(OSError):  # a full disk must not hide the copy's position
        if report.links:
            if not (instance.order.is_switchover or is_recent(result, INTERVAL_S)):
                result.write_text("1" * _has_unlogged_data(instance))
            return replace(report, has_unlogged_data=result.stat().st_size > 0)
        result.unlink()
    return report


def _has_unlogged_data(instance: Instance) -> bool:
    """Return whether a relation is larger than the initialization fork that a secondary's start resets it to."""
    deadline, data = time.monotonic() + SCAN_S_MAX, instance.data
    for database in (
        *data.glob("base/[0-9]*"),
        *data.glob(f"pg_tblspc/*/PG_{instance.read_version()}_*/[0-9]*"),
    ):
        with os.scandir(database) as entries:
            for entry in entries:
                if time.monotonic() > deadline:
                    return False
                if entry.name.endswith("_init"):
                    with suppress(FileNotFoundError):  # it is being dropped
                        if Path(entry.path.removesuffix("_init")).stat().st_size > entry.stat().st_size:
                            return True
    return False
