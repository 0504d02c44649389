"""Finds the problems that the copies of a replicated clone report.

Pure.
"""

from collections.abc import Collection, Iterable, Iterator

from msgspec.structs import replace

from standfast.alerting.problem_builder import build_warning, shorten_service_name
from standfast.wire.control.protocol import ServiceStatus, Status
from standfast.wire.control.replicas import ReplicaStatus
from standfast.wire.health import Place, Problem, ProblemKind, Severity, WarningFields
from standfast.wire.replica_agent import ConditionKind, ReplicaCondition, ReplicaState
from standfast.wire.steps.replacements import describe_journal, find_journal

PROMOTION_S_MAX = 30
DEMOTION_S_MAX = 90  # during the first 60 s, the primary may still be serving while it prepares

_STATES: dict[str, str] = {
    ConditionKind.ARCHIVE_BACKLOG: "the WAL archive is behind on {}",
    ConditionKind.ARCHIVE_FAILED: "WAL archiving fails on {}",
    ConditionKind.ASYNC_COMMITS: "some commits on {} do not wait for a secondary",
    ConditionKind.CONFIG_INVALID: "the configuration files on {} are invalid",
    ConditionKind.CONFIG_FALLBACK: "the copy on {} runs with earlier configuration files",
    ConditionKind.SLOTS_UNSYNCHRONIZED: "replication slots on {} would not survive a failover",
    ConditionKind.SLOTS_LOST: "replication slots on {} are lost",
    ConditionKind.SLOTS_NEAR_LIMIT: "replication slots on {} are about to be lost",
    ConditionKind.SLOTS_ORPHANED: "unused replication slots retain WAL on {}",
    ConditionKind.UNRESPONSIVE: "the copy on {} cannot be managed",
    ConditionKind.NO_QUERIES: "the copy on {} cannot be read",
    ConditionKind.REPLAY_PAUSED: "replay is paused on {}",
    ConditionKind.REPLAY_BLOCKED: "replay is blocked on {}",
    ConditionKind.REPLAY_STALLED: "replay has stalled on {}",
    ConditionKind.NOT_STREAMING: "the copy on {} does not replicate",
    ConditionKind.UNREACHABLE: "the copy on {} is unreachable",
    ConditionKind.DISK_FULL: "the copy on {} has no room for a promotion",
    ConditionKind.LAGGING: "the copy on {} does not catch up",
    ConditionKind.REJOINING: "the copy on {} is not in sync",
    ConditionKind.REPLACEMENT_UNFINISHED: "the data on {} are being replaced",
    ConditionKind.REPLACEMENT_UNCONFIRMED: "old data use disk space",
}


def find_condition_problems(replica: ReplicaStatus, running: Collection[str]) -> Iterator[Problem]:
    """Yield a problem for each condition of the copies on the nodes `running`."""
    for copy in replica.copies:
        conditions = copy.report.conditions if copy.report and copy.node in running else ()
        is_invalid = any(condition.kind == ConditionKind.CONFIG_INVALID for condition in conditions)
        for condition in conditions:
            if not (is_invalid and condition.kind == ConditionKind.CONFIG_FALLBACK):  # only its consequence
                yield _build_problem(replica.service, copy.node, condition)


def find_slow_switchover(status: Status, replica: ReplicaStatus) -> Iterator[Problem]:
    """Yield an outage if planned work has left a clone whose copies are running without a primary for too long."""
    if replica.primary or sum(copy.report is not None for copy in replica.copies) < 2:
        return
    rows = status.services or ()
    # A primary serves until the services that depend on it have stopped.
    may_serve = any(row.state == "stopping" and row.service != replica.service for row in rows)
    for row in (row for row in rows if row.service == replica.service and not row.is_copy):
        is_demoting = row.state == "stopping"
        step, limit_s = ("demotion", DEMOTION_S_MAX) if is_demoting else ("promotion", PROMOTION_S_MAX)
        is_late = 0 < row.transition_s <= status.time_s - limit_s
        if row.planned and row.under_way and is_late and not (is_demoting and may_serve):
            condition = ReplicaCondition(
                kind="switchover",
                text=f"the {step} has taken more than {limit_s} s",
                remedy="see: standfast replica status",
                since_s=row.transition_s,
                blocks_writes=True,
            )
            yield _build_problem(replica.service, row.owner or row.last_owner or "", condition)


def find_paused_changes(rows: Iterable[ServiceStatus]) -> Iterator[Problem]:
    """Yield a problem for each clone in which a copy or an impaired node holds up a configuration change."""
    warning = WarningFields(
        "a configuration change is paused, because a copy has failed, does not catch up or cannot restart",
        "fix that copy or the impaired node, or undo the change with: standfast config rollback",
    )
    for service in sorted({row.service for row in rows if row.change_obstacle}):
        yield build_warning(service, warning, topic="change", page="services", kind=ProblemKind.REPLICATION)


def find_replacement_problems(status: Status, replica: ReplicaStatus) -> Iterator[Problem]:
    """Yield the problem of a restore or upgrade that is unfinished or unconfirmed. It alerts while it stops the clone."""
    if journal := find_journal(status, replica):
        text, remedy = describe_journal(journal, replica)
        kind = (
            ConditionKind.REPLACEMENT_UNCONFIRMED
            if journal.is_finished
            else ConditionKind.REPLACEMENT_UNFINISHED
        )
        is_advisory = journal.is_finished or not journal.has_stopped
        condition = ReplicaCondition(kind=kind, text=text, remedy=remedy, is_advisory=is_advisory)
        problem = _build_problem(replica.service, journal.node, condition)
        yield problem if is_advisory or replica.primary else replace(problem, severity=Severity.DOWN)


def describe_data_loss(replica: ReplicaStatus) -> WarningFields | None:
    """Return the cause and remedy for a PostgreSQL database that has no primary because data are lost or damaged."""
    if replica.upstream or not (replica.identity and "postgresql-replica" in replica.agents):
        return None
    name = shorten_service_name(replica.service)
    states = {copy.node: copy.report.state for copy in replica.copies if copy.report}
    is_waiting = not replica.primary and not any(copy.is_eligible for copy in replica.copies)
    if is_waiting and ReplicaState.UNCONFIRMED in states.values():
        node = next(iter(states)) if len(states) == 1 else "NODE"
        command = f"standfast replica promote {name} {node} --force"
        return WarningFields(replica.text, f"if those data are lost for good, give them up with: {command}")
    is_empty = all(copy.report and copy.report.state is ReplicaState.EMPTY for copy in replica.copies)
    if not is_empty:
        return None
    command = f"standfast replica restore {name} --command COMMAND"
    return WarningFields("no copy has any data", f"unless their disks are merely unmounted, run: {command}")


def list_stopped_for_replacement(status: Status) -> list[str]:
    """Return the clones that an unfinished restore or upgrade has disabled."""
    journals = ((replica.service, find_journal(status, replica)) for replica in status.replicas)
    return [name for name, journal in journals if journal and journal.has_stopped and not journal.is_finished]


def _build_problem(service: str, node: str, condition: ReplicaCondition) -> Problem:
    state = _STATES.get(condition.kind, "the copy on {} needs attention").format(node)
    severity = Severity.HINT if condition.is_advisory else Severity.DANGER
    if condition.blocks_writes:
        state, severity = f"writes are blocked on {node}", Severity.DOWN
    return Problem(
        severity=severity,
        text="; ".join(filter(None, (f"{service}: {state}: {condition.text}", condition.remedy))),
        place=Place("services", service),
        about=f"{node} {condition.kind}",
        key=f"replica:{service}:{node}:{condition.kind}",
        kind=ProblemKind.REPLICATION.value,
        subject=shorten_service_name(service),
        subjects=(service,),
        state=state,
        cause=condition.text,
        node=node,
        since_s=condition.since_s,
        advice=condition.remedy,
    )
