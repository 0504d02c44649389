"""Finds a primary's unlogged data, which a switchover or restart would lose.

It reads directories first, so that it connects only to the databases that have such data.
Source: the PostgreSQL documentation, "The Initialization Fork".
"""

import os
import time
from collections.abc import Collection, Iterator
from contextlib import suppress
from pathlib import Path

from msgspec.structs import replace

from standfast.agents.contract import OperationError
from standfast.agents.postgresql import sql
from standfast.agents.postgresql.instance import Instance, is_recent
from standfast.wire.replica_agent import ReplicaReport, ReplicaState
from standfast.wire.replica_slots import NAMES_MAX
from standfast.wire.steps.postgresql_losses import UNLOGGED_QUERY, abbreviate_names

INTERVAL_S = 30
QUICK_SCAN_S_MAX = 0.02  # of CPU time, which is 1% of the interval between two reports
SCAN_S_MAX = 0.5  # the copy's report waits for it
NAMING_S_MAX = 2.0  # likewise

_RESULT = "unlogged"  # in the agent's directory; a line with the names, if the last scan found any data
_SLOW_MARK = "unlogged-slow"  # likewise; touched by a scan that was not quick


def add_unlogged_data(instance: Instance, report: ReplicaReport) -> ReplicaReport:
    """Return the report of a primary with the result of a recent scan."""
    result = instance.work / _RESULT
    with suppress(OSError):  # a full disk must not hide the copy's position
        if report.state is ReplicaState.PRIMARY:
            if not instance.order.is_switchover and _is_scan_due(instance):
                _scan(instance)
            line = result.read_bytes().decode(errors="replace")
            return replace(report, has_unlogged_data=bool(line), unlogged_tables=line.strip())
        result.unlink()
    return report


def _is_scan_due(instance: Instance) -> bool:
    """Commands rely on a report without unlogged data, so only a slow scan is not repeated for every such report."""
    result = instance.work / _RESULT
    if not is_recent(result, INTERVAL_S):
        return True
    return not result.stat().st_size and not is_recent(instance.work / _SLOW_MARK, INTERVAL_S)


def _scan(instance: Instance) -> None:
    began_s = time.process_time()
    oids = set(_scan_databases(instance))
    if time.process_time() - began_s > QUICK_SCAN_S_MAX:
        (instance.work / _SLOW_MARK).touch()
    result = instance.work / _RESULT
    if oids or not is_recent(result, INTERVAL_S):
        result.write_bytes(f"{_name_tables(instance, oids)}\n".encode() if oids else b"")


def _name_tables(instance: Instance, oids: Collection[str]) -> str:
    """Return the names of the unlogged tables with data in these databases, or "" unless all of them answer in time."""
    deadline, names = time.monotonic() + NAMING_S_MAX, list[str]()
    select = f"select datname from pg_database where oid in ({', '.join(oids)}) order by 1"
    with suppress(OperationError):
        for database in sql.query(instance, select, limit_s=NAMING_S_MAX).splitlines():
            conninfo = f"{sql.build_local_conninfo(instance)} dbname={sql.quote_value(database)}"
            names += sql.run_sql(instance, UNLOGGED_QUERY, conninfo, deadline - time.monotonic()).splitlines()
        return abbreviate_names(names, NAMES_MAX)
    return ""


def _scan_databases(instance: Instance) -> Iterator[str]:
    """Yield the database's OID for each relation that is larger than the initialization fork to which a start resets it."""
    deadline, data = time.monotonic() + SCAN_S_MAX, instance.data
    for database in (
        *data.glob("base/[0-9]*"),
        *data.glob(f"pg_tblspc/*/PG_{instance.read_version()}_*/[0-9]*"),
    ):
        with os.scandir(database) as entries:
            for entry in entries:
                if time.monotonic() > deadline:
                    return
                if entry.name.endswith("_init") and database.name.isdecimal():
                    with suppress(FileNotFoundError):  # it is being dropped
                        if Path(entry.path.removesuffix("_init")).stat().st_size > entry.stat().st_size:
                            yield database.name
