"""Finds the standbys that no client could reach after a promotion.

A standby connects only outward, so it replicates even behind a firewall. The primary therefore connects to each one, and
the cluster passes the result to that standby in its order.
"""

import time
from collections.abc import Sequence
from contextlib import suppress

from msgspec.structs import replace

from standfast.agents.postgresql.instance import Instance, read_text
from standfast.linux.tcp_ports import find_connection_errors
from standfast.wire.replica_agent import ConditionKind, ReplicaCondition, ReplicaReport

INTERVAL_S = 30  # while all standbys are reachable
UNREACHABLE_S = 5

# Files in the agent's directory.
_REACHED = "reached-standbys"
_UNREACHABLE_MARK = "unreachable"  # keeps the condition through an election, when there is no primary


def add_reachability(instance: Instance, report: ReplicaReport) -> ReplicaReport:
    """Return a primary's report with the standbys that it cannot reach, and such a standby's with a condition."""
    order, mark = instance.order, instance.work / _UNREACHABLE_MARK
    is_unreachable = order.is_unreachable
    with suppress(OSError):  # a full disk must not hide the copy's position
        if is_unreachable:
            mark.touch()
        elif order.is_primary or order.may_rebuild:
            mark.unlink()
        else:
            is_unreachable = mark.exists()
    if not is_unreachable:
        nodes = sorted(link.node for link in report.links)
        return replace(report, unreachable=_list_unreachable(instance, nodes)) if nodes else report
    condition = ReplicaCondition(
        kind=ConditionKind.UNREACHABLE,
        text=f"the primary cannot connect to port {instance.port} on {order.node}, which a firewall may block",
        remedy="open that port; see: standfast cluster ports",
        grace_s=UNREACHABLE_S,
        prevents_promotion=True,
    )
    return replace(report, conditions=(*report.conditions, condition))


def _list_unreachable(instance: Instance, nodes: Sequence[str]) -> tuple[str, ...]:
    record, names = instance.work / _REACHED, " ".join(nodes)
    with suppress(OSError):
        if read_text(record) == names and 0 <= time.time() - record.stat().st_mtime < INTERVAL_S:
            return ()
    failed = find_connection_errors(nodes, int(instance.port))
    with suppress(OSError):
        record.write_text("" if failed else names)
    return tuple(sorted(failed))
