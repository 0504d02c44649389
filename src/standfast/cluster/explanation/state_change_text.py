"""Describes state and quorum changes as log events, and tracks when each service last changed state.

Event names are for programs, texts for people.
"""

from collections.abc import Iterator, Mapping, Sequence

from msgspec import Struct
from msgspec.structs import replace

from standfast.cluster.entry import Entry, Observation
from standfast.cluster.explanation.endpoint_events import list_endpoint_events
from standfast.cluster.explanation.replica_status import describe_record, describe_write_loss
from standfast.cluster.explanation.service_cause import is_planned
from standfast.cluster.explanation.victim_text import (
    describe_fencing_remedy,
    describe_manual_fencing,
    is_due_without_method,
)
from standfast.cluster.fencing.offline_nodes import is_exempt_from_fencing
from standfast.cluster.participant_effects import LogEvent
from standfast.cluster.replication.replica import Session
from standfast.cluster.services.scheduler_input import build_scheduler_context
from standfast.cluster.state import ClusterState, MemberStatus
from standfast.conf.instances import make_primary_name
from standfast.fencing.device_checks import describe_failing_devices
from standfast.fencing.domain import Victim
from standfast.services.state.proposal import StartStopFinished
from standfast.services.state.record import Flag, ServiceRecord, ServiceState, get_migration_target
from standfast.services.state.sorted_records import find_changed_records, find_incremental_changes
from standfast.wire.control.fencing import NO_METHOD_TEXT, Result
from standfast.wire.control.maintenance import NOT_FENCED
from standfast.wire.ledger import EXEMPT, REPLICATION_CHANGED
from standfast.wire.reasons import NO_REASON, Reason

_TRANSITION_EVENTS = frozenset(
    f"service.{state.value}"
    for state in ServiceState
    if state not in (ServiceState.STARTED, ServiceState.MIGRATING)  # these keep the time of the start
)


STOP_WARNING = "stop.warning"  # a stop succeeded, but something was killed
ATTEMPTS_LOGGED_MAX = 10  # the number of initial fencing attempts that are logged individually
NEW_SERVICES_LOGGED_MAX = 1000  # more new services are summarized, so that they do not flood a node's history


class StateChange(Struct, frozen=True):
    """One log event: its name, the node or service concerned, and a message."""

    event: str
    subject: str
    text: str = ""
    reason: Reason = NO_REASON  # what `text` renders, if it comes from the replicated state
    # The values in `text`, as in LedgerLine:
    source: str = ""
    attempt: int = 0
    outcome: str = ""
    detail: str = ""


def list_log_events_since(before: ClusterState | None, session: Session) -> tuple[StateChange, ...]:
    """Return the events since the state `before`, in this order: local notes, members, fencing, services, configuration."""
    after, me = session.state, session.me
    own = (
        tuple([StateChange("cluster.note", me.name, text) for text in session.notes]) if session.notes else ()
    )
    if after is None or after is before:
        return own
    if before is None:
        synced = StateChange("node.synced", after.name_of(me.nodeid), f"synced with epoch {after.epoch}")
        return (*own, synced, *list_pending_fence_events(after))
    return own + list_state_changes(before, after)


def collapse_new_service_events(
    changes: tuple[StateChange, ...], before: ClusterState | None, after: ClusterState | None
) -> tuple[StateChange, ...]:
    """Replace the events of very many new services with one summary for the daemon's log. The event log keeps them all."""
    if len(changes) <= NEW_SERVICES_LOGGED_MAX or before is None or after is None:
        return changes
    added = {record.name for record in after.services}.difference(record.name for record in before.services)
    if len(added) <= NEW_SERVICES_LOGGED_MAX:
        return changes
    summary = StateChange(
        "services.added", after.config.name, f"{len(added)} services; see: standfast status"
    )
    return (summary, *(change for change in changes if change.subject not in added))


def list_pending_fence_events(state: ClusterState) -> tuple[StateChange, ...]:
    """Return events for the victims that already exist in a state that this node has just received or created."""
    unknown = replace(state, fence=replace(state.fence, victims=()))
    return tuple(
        replace(change, event="fence.awaited") if change.event == "fence.victim" else change
        for change in _list_fencing_changes(unknown, state)
    )


def list_state_changes(before: ClusterState, after: ClusterState) -> tuple[StateChange, ...]:
    """Return the events between two states, in this order: members, fencing, services, configuration."""
    lines: list[StateChange] = []
    if before.members is not after.members:
        lines.extend(_list_member_changes(before, after))
    if before.fence is not after.fence:
        lines.extend(_list_fencing_changes(before, after))
    if before.services is not after.services:
        lines.extend(_list_service_changes(before, after))
    if before.replicas is not after.replicas:
        lines.extend(_list_replication_changes(before, after))
    if before.config is not after.config:
        text = f"version {before.config.config_version} to {after.config.config_version}"
        lines.append(StateChange("config.activated", after.config.name, text))
    lines.extend(StateChange(*event) for event in list_endpoint_events(before, after))
    if bool(before.maintenance) != bool(after.maintenance):
        lines.append(
            StateChange("maintenance.on" if after.maintenance else "maintenance.off", after.config.name)
        )
    if before.locked is not after.locked:
        lines.append(
            StateChange("services.locked" if after.locked else "services.unlocked", after.config.name)
        )
    if before.drained != after.drained:
        old, new = ({d.nodeid for d in state.drained} for state in (before, after))
        lines.extend(StateChange("node.drained", after.name_of(n)) for n in sorted(new - old))
        lines.extend(StateChange("node.undrained", after.name_of(n)) for n in sorted(old - new))
    if (before.halt and before.halt.begun) != (after.halt and after.halt.begun):
        lines.append(_describe_full_cluster_stop(before, after))
    return tuple(lines)


def _list_replication_changes(before: ClusterState, after: ClusterState) -> Iterator[StateChange]:
    for name in sorted(before.replicas.keys() & after.replicas.keys()):
        old, new = before.replicas[name].record, after.replicas[name].record
        if old is not new and (text := describe_record(new)) != describe_record(old):
            loss = ""
            if role := after.service(make_primary_name(name)):
                is_switchover = is_planned(role, after, build_scheduler_context(after, after.now_ms))
                loss = describe_write_loss(before.replicas[name], new, is_planned=is_switchover)
            yield StateChange(REPLICATION_CHANGED, name, f"{text}; {loss}" if loss else text, detail=loss)


def list_stop_warnings(before: ClusterState | None, entry: Entry) -> tuple[StateChange, ...]:
    """Return a warning event if the entry reports a stop that succeeded with a warning."""
    fact = entry.fact if isinstance(entry, Observation) else None
    if before is None or not isinstance(fact, StartStopFinished) or fact.start or not (fact.ok and fact.text):
        return ()
    record = before.service(fact.service)
    if record is None or get_migration_target(record) is not None:  # a migration's text is not a warning
        return ()
    return (StateChange(STOP_WARNING, fact.service, fact.text),)


def _describe_full_cluster_stop(before: ClusterState, after: ClusterState) -> StateChange:
    if after.halt is None and before.halt is not None and before.halt.begun:
        return StateChange("cluster.stays", after.config.name, "an operator cancelled the full stop")
    if after.halt is None:
        return StateChange(
            "cluster.stays", after.config.name, "not every member could write the new configuration"
        )
    event = "cluster.halting" if after.halt.begun else "cluster.to-halt"
    return StateChange(event, after.config.name, f"for version {after.halt.version}")


def _list_member_changes(before: ClusterState, after: ClusterState) -> list[StateChange]:
    lines: list[StateChange] = []
    earlier = {member.nodeid: member for member in before.members}
    for member in after.members:
        old = earlier.pop(member.nodeid, None)
        status = None if old is None or old.incarnation != member.incarnation else old.status
        if status is not member.status:
            event = {
                MemberStatus.SYNCED: "member.joined",
                MemberStatus.ONLINE: "member.online",
                MemberStatus.AWAY: "member.away",
            }[member.status]
            lines.append(StateChange(event, after.name_of(member.nodeid)))
        if member.manager_stopped != (old is not None and old.manager_stopped):
            event = "node.manager-stopped" if member.manager_stopped else "node.manager-started"
            lines.append(StateChange(event, after.name_of(member.nodeid)))
    for nodeid in earlier:
        victim = after.fence.victim(nodeid)
        if victim is None:
            lines.append(StateChange("member.left", after.name_of(nodeid)))
        else:
            lines.append(StateChange("member.lost", after.name_of(nodeid), str(victim.reason), victim.reason))
    return lines


def _should_log_fence_attempt(attempts: int) -> bool:
    """Return True for the first fencing attempts and then the 16th, 32nd and so on, to avoid flooding the log."""
    return attempts <= ATTEMPTS_LOGGED_MAX or attempts & (attempts - 1) == 0


def _list_fence_check_events(before: ClusterState, after: ClusterState) -> list[StateChange]:
    """Return events for new results of the fence device checks."""
    old = describe_failing_devices(before.config.nodes, before.fence.reports)
    new = describe_failing_devices(after.config.nodes, after.fence.reports)
    lines = [StateChange("fence.would-fail", after.config.name, new[what]) for what in new if what not in old]
    if old and not new:
        lines.append(StateChange("fence.ready", after.config.name, "all fence devices are responding again"))
    return lines


def _list_fencing_changes(before: ClusterState, after: ClusterState) -> list[StateChange]:
    lines: list[StateChange] = []
    if before.fence.reports is not after.fence.reports:
        lines.extend(_list_fence_check_events(before, after))
    for victim in after.fence.victims:
        old = before.fence.victim(victim.nodeid)
        name = after.name_of(victim.nodeid)
        if old is None and is_exempt_from_fencing(after, victim.nodeid):
            text = f"{victim.reason}; nothing requires its fencing"
            lines.append(StateChange("fence.victim", name, text, outcome=EXEMPT))
        elif old is None:
            text = f"{victim.reason}{_describe_fence_delay(victim, after)}"
            lines.append(StateChange("fence.victim", name, text))
        if is_due_without_method(victim, after):
            if old is None or not is_due_without_method(old, before):
                text = f"{NO_METHOD_TEXT}; {describe_manual_fencing(name)}"
                lines.append(StateChange("fence.failed", name, text, detail=text))
            continue
        if not _should_log_fence_attempt(victim.attempts):
            continue
        if victim.attempt is not None and (old is None or old.attempt != victim.attempt):
            number, by = victim.attempt.number, after.name_of(victim.attempt.by)
            lines.append(
                StateChange("fence.began", name, f"attempt {number} by {by}", source=by, attempt=number)
            )
        if old is not None and victim.pause_ms and old.attempt is not None and victim.attempt is None:
            remedy = f"; {describe_fencing_remedy(name)}" if victim.attempts == 1 else ""
            number, failure = victim.attempts, f"{victim.last_failure}{remedy}"
            text = f"attempt {number}: {failure}"
            lines.append(StateChange("fence.failed", name, text, attempt=number, detail=failure))
    if before.fence.history is after.fence.history:
        return lines
    known = {(done.nodeid, done.generation): done for done in before.fence.history}
    for done in after.fence.history:
        earlier = known.get((done.nodeid, done.generation))
        text = f"{done.how} {done.text}".strip()
        if earlier is None:
            lines.append(
                StateChange(
                    "fence.done", after.name_of(done.nodeid), text, outcome=done.how, detail=done.text
                )
            )
        elif earlier.text != done.text:
            # The final agent results have arrived. They are harmless if they succeeded and the node had already rejoined.
            is_healthy = earlier.how == "member" and all(
                run.result is Result.SUCCESS for run in done.runs[-1:]
            )
            event = "fence.learned" if is_healthy else "fence.left-off"
            lines.append(
                StateChange(event, after.name_of(done.nodeid), text, outcome=done.how, detail=done.text)
            )
    return lines


def _describe_fence_delay(victim: Victim, after: ClusterState) -> str:
    """Return a clause that says when a victim will be fenced, so that an operator can still start it or intervene."""
    if after.maintenance is not None:
        return f"; {NOT_FENCED}"
    if victim.hold_until_ms is None:
        return "; fencing is deferred until it comes back"
    seconds = -(-(victim.hold_until_ms - after.now_ms) // 1000)
    return f"; it will be fenced in {seconds} s unless it comes back" if seconds > 0 else ""


def _list_service_changes(before: ClusterState, after: ClusterState) -> list[StateChange]:
    lines: list[StateChange] = []
    changes = find_incremental_changes(before.services, after.services)
    for record in find_changed_records(before.services, after.services) if changes is None else changes:
        old = before.service(record.name)
        if old is None or old.state is not record.state or old.owner != record.owner:
            text = _describe_location(record, after)
            lines.append(StateChange(f"service.{record.state.value}", record.name, text, record.because))
        elif record.running_definition != old.running_definition and old.state is ServiceState.STARTED:
            text = f"it runs as defined in version {record.running_definition} of cluster.conf"
            lines.append(StateChange("service.changed", record.name, text))
        elif old.flags != record.flags and (old.flags ^ record.flags) & Flag.PARTIAL:
            is_partial = bool(record.flags & Flag.PARTIAL)
            event = "service.partial" if is_partial else "service.whole"
            reason = record.because if is_partial else NO_REASON
            lines.append(StateChange(event, record.name, str(reason), reason))
        if (old is not None and old.frozen) is not record.frozen:
            lines.append(StateChange("service.frozen" if record.frozen else "service.unfrozen", record.name))
    if changes is None:
        lines += (
            StateChange("service.forgotten", r.name) for r in before.services if after.service(r.name) is None
        )
    return lines


def _describe_location(record: ServiceRecord, state: ClusterState) -> str:
    where = "" if record.owner is None else f"on {state.name_of(record.owner)}"
    destination = get_migration_target(record)
    if destination is not None and destination != record.owner:
        where = f"from {state.name_of(record.owner or destination)} to {state.name_of(destination)}"
    return f"{where}: {record.because}" if where and record.because else where or str(record.because)


def describe_quorum_change(
    session: Session, had_quorum: bool | None
) -> tuple[tuple[LogEvent, ...], bool | None]:
    """Return the log notes for a quorum change, and the new value of `had_quorum`, which is None after startup."""
    has, me = session.quorate, session.me.name
    if has is None or has is had_quorum or (has and had_quorum is None):
        return (), had_quorum if has is None else has
    if has:
        return (LogEvent(event="quorum.regained", subject=me, text="services may run here again"),), has
    reachable = () if session.view is None else session.view.members
    others = [node.name for node in session.config.nodes if node.nodeid in reachable and node.name != me]
    problem = f"it can reach {' and '.join(others) or 'no other node'}, which is not enough for quorum"
    if len(others) == len(session.config.nodes) - 1:  # the engine has no new view yet
        problem = "the nodes disagree on membership"
    if had_quorum is None:
        text = f"it can reach {' and '.join(others) or 'no other node'}, and is waiting for more nodes"
        return (LogEvent(event="quorum.awaited", subject=me, text=text),), has
    return (
        LogEvent(event="quorum.lost", subject=me, text=f"{problem}; services stop here", detail=problem),
    ), has


def update_transition_times(
    transition_times: Mapping[str, int], changes: Sequence[StateChange], wall_s: int
) -> Mapping[str, int]:
    """Return `transition_times`, updated for `changes` that occurred at Unix time `wall_s`."""
    times: dict[str, int] | None = None  # copied only on a change; there may be thousands
    for change in changes:
        if change.event in _TRANSITION_EVENTS or change.event == "service.forgotten":
            times = dict(transition_times) if times is None else times
            if change.event in _TRANSITION_EVENTS:
                times[change.subject] = wall_s
            else:
                times.pop(change.subject, None)
    return transition_times if times is None else times
