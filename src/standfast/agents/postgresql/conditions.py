"""Adds to a report why clients cannot write to a primary, or why a standby does not replicate."""

import os
import re
from contextlib import suppress
from pathlib import Path

from msgspec.structs import replace

from standfast.agents.contract import OperationError
from standfast.agents.postgresql.full_disk import track_full_disk
from standfast.agents.postgresql.instance import Instance, read_text
from standfast.agents.postgresql.login import LoginOutcome, attempt_login
from standfast.agents.postgresql.progress import read_stall_timeout_s
from standfast.agents.postgresql.sql import QUERY_S_MAX
from standfast.agents.postgresql.stalls import list_blocking_standbys
from standfast.wire.postgresql_names import derive_standby_name
from standfast.wire.replica_agent import ConditionKind, ReplicaCondition, ReplicaReport, ReplicaState

REJECTING_S = 5
COMMITS_WAITING_S = 15  # the cluster drops a disconnected standby after 10 s
NOT_STREAMING_S = 30
LOG_TAIL_BYTES = 16384
DROPPED_MARK = "dropped"  # in the agent's directory while the order has `is_dropped`
NOREAD_MARK = "noread"  # likewise, for `refuses_reads`
UNFENCED_MARK = "unfenced"  # likewise, for `requires_quorum`; every order renews it

_STANDBY_NAMES = re.compile(r"ANY ([0-9]{1,9}) \((.*)\)")
_RECEIVER_ERROR = re.compile(
    r"FATAL: +(?:[0-9A-Z]{5}: )?((?:(?:streaming replication receiver \S+ )?could not "
    r'(?:connect to the primary server|start WAL streaming|receive data from WAL stream|write to file "pg_wal/)'
    r"|terminating walreceiver due to timeout|highest timeline [0-9]+ of the primary is behind).*)"
)


def add_service_conditions(instance: Instance, report: ReplicaReport) -> ReplicaReport:
    """Return the report with the condition that keeps the copy from doing what its order says, if there is one.

    A standby that holds up commits is removed from a primary's links, so that the cluster drops it.
    """
    condition = None
    with suppress(OperationError, OSError):
        condition = track_full_disk(instance)
    with suppress(OperationError, OSError):
        if instance.order.is_primary:
            blocking = list_blocking_standbys(instance)
            report = replace(report, links=tuple(link for link in report.links if link.node not in blocking))
            condition = condition or _assess_primary(instance, report, blocking)
        elif instance.order.may_rebuild:
            condition = _assess_standby(instance, report)
    return replace(report, conditions=(*report.conditions, condition)) if condition else report


def count_awaited_standbys(instance: Instance) -> int:
    """Return how many confirmations a commit needs, according to the setting that the server has last shown."""
    setting = _STANDBY_NAMES.fullmatch(instance.state.loaded_standby_names)
    return int(setting[1]) if setting else 0


def find_receiver_error(log: str) -> str:
    """Return the last error of a WAL receiver in a server's log, or "" if there is none in English."""
    return " ".join(["", *_RECEIVER_ERROR.findall(log)][-1].split())


def _assess_primary(
    instance: Instance, report: ReplicaReport, blocking: list[str]
) -> ReplicaCondition | None:
    if report.state is ReplicaState.UNKNOWN:
        return _assess_login(instance)
    order, setting = instance.order, _STANDBY_NAMES.fullmatch(instance.state.loaded_standby_names)
    if report.state is not ReplicaState.PRIMARY or report.has_drifted or setting is None:
        return None
    connected = {derive_standby_name(link.node) for link in report.links} & set(setting[2].split(", "))
    # The cluster itself reports an order that names too few standbys.
    if len(connected) >= int(setting[1]) or len(order.wait_for) < order.wait_count:
        return None
    text = f"commits wait for synchronous secondaries, and {len(connected)} of {setting[1]} are connected"
    if awaited := ", ".join(node for node in blocking if node in order.wait_for):
        text = f"commits with remote_apply wait for the replay on {awaited}"
    return ReplicaCondition(
        kind=ConditionKind.COMMITS_WAITING,
        text=text,
        remedy="see: standfast replica status",
        grace_s=0 if awaited else COMMITS_WAITING_S,
        blocks_writes=True,
    )


def _assess_login(instance: Instance) -> ReplicaCondition | None:
    login, server = attempt_login(instance, QUERY_S_MAX), instance.find_postmaster()
    if login.error:
        text = f"every login fails: {login.error}"
        remedy = f"the cluster recovers the server after {read_stall_timeout_s(instance)} s; see: standfast replica status"
    elif login.outcome is LoginOutcome.REJECTED:
        activity = "shutting down" if server and server.status == "stopping" else "recovering from a crash"
        text, remedy = f"PostgreSQL rejects connections while it is {activity}", ""
    else:
        return None
    return ReplicaCondition(
        kind=ConditionKind.REJECTING,
        text=text,
        remedy=remedy,
        grace_s=REJECTING_S,
        prevents_promotion=True,
        blocks_writes=True,
    )


def _assess_standby(instance: Instance, report: ReplicaReport) -> ReplicaCondition | None:
    if report.state in {ReplicaState.STREAMING, ReplicaState.UNKNOWN}:
        return None
    text, remedy = report.problem, ""
    if report.state is ReplicaState.SEEDING and text.startswith(f"{ReplicaState.REWINDING} failed"):
        return None  # the seed is the remedy, and has not failed
    if not text and report.history:
        text = find_receiver_error(_read_log_tail(instance))
    if not text and report.state is ReplicaState.STANDBY:
        text, remedy = f"it receives no WAL from {instance.order.source}", "check the server's log"
    if not text:  # it is being rebuilt, or is replaying its own WAL
        return None
    return ReplicaCondition(
        kind=ConditionKind.NOT_STREAMING, text=text, remedy=remedy, grace_s=NOT_STREAMING_S
    )


def _read_log_tail(instance: Instance) -> str:
    """Return the end of the running server's log, or "" if that is not a file which its user can read."""
    if (server := instance.find_postmaster()) is None:
        return ""
    collected = re.search(r"^stderr (.+)$", read_text(instance.data / "current_logfiles"), re.MULTILINE)
    path = instance.data / collected[1] if collected else Path(f"/proc/{server.pid}/fd/2")
    with suppress(OSError):
        if path.is_file():
            with path.open("rb") as log:
                log.seek(max(0, log.seek(0, os.SEEK_END) - LOG_TAIL_BYTES))
                return log.read(LOG_TAIL_BYTES).decode(errors="replace")
    return ""
