"""Converts the changes made by one log entry into event log (ledger) lines that are identical on every node."""

from collections.abc import Mapping

from msgspec.structs import replace

from standfast.cluster.entry import Decision, Entry, FenceResult, Observation, Request
from standfast.cluster.explanation.config_lines import build_config_lines, count_wanted_copies
from standfast.cluster.explanation.endpoint_events import add_endpoint_details
from standfast.cluster.explanation.local_ledger_lines import extract_agent_message
from standfast.cluster.explanation.recovery_lines import build_recovery_lines, find_run_outcome
from standfast.cluster.explanation.request_text import classify_request, describe_request, get_request_subject
from standfast.cluster.explanation.service_waits import build_wait_lines
from standfast.cluster.explanation.state_change_text import (
    StateChange,
    list_pending_fence_events,
    list_state_changes,
    list_stop_warnings,
)
from standfast.cluster.explanation.why_not_chosen import explain_rejected_nodes
from standfast.cluster.proposal import ActivateConfig, AdvanceMaintenance, Kill, Override, SetDrained, SetLock
from standfast.cluster.state import ClusterState
from standfast.conf.corosync.timers import DetectionDelay
from standfast.conf.instances import get_configured_name
from standfast.conf.policy_model import Constraint
from standfast.ids import NodeId, ServiceName
from standfast.ledger.line_fields import extract_stop_reason
from standfast.services.dependencies import (
    Dependency,
    build_dependency_graph,
    is_available,
    iter_dependencies,
)
from standfast.services.scheduler.constraints import describe_target
from standfast.services.scheduler.operator_advice import explain_failed_service
from standfast.services.state import proposal as service_proposal
from standfast.services.state.proposal import get_parent_request
from standfast.services.state.record import Goal, Intent, ServiceRecord, ServiceState, get_migration_target
from standfast.wire.ledger import Cause, CauseKind, LedgerLine, RejectedNode
from standfast.wire.operations import Code
from standfast.wire.reason_encoding import encode_reason
from standfast.wire.reasons import DAEMON_HUNG, Reason, ReasonCode

_SUCCESS_CODES = frozenset({Code.SUCCESS, Code.WARNING})
_RUNNING = (ServiceState.STARTED, ServiceState.MIGRATING)

_REPLICATED_EVENTS = frozenset(
    {
        "cluster.halting",
        "cluster.stays",
        "cluster.to-halt",
        "config.activated",
        "endpoint.checked",
        "endpoint.failed",
        "fence.awaited",
        "fence.began",
        "fence.done",
        "fence.failed",
        "fence.learned",
        "fence.left-off",
        "fence.ready",
        "fence.victim",
        "fence.would-fail",
        "maintenance.off",
        "maintenance.on",
        "member.away",
        "member.joined",
        "member.left",
        "member.lost",
        "member.online",
        "node.drained",
        "node.manager-started",
        "node.manager-stopped",
        "node.synced",
        "node.undrained",
        "replication.changed",
        "services.added",
        "services.locked",
        "services.unlocked",
        "stop.warning",
    }
)


def is_replicated_event(event: str) -> bool:
    """Return True if an event derives from the replicated log, so that every member at the time has recorded it."""
    return event in _REPLICATED_EVENTS or (event.startswith("service.") and event != "service.not-changed")


class AppliedEntry:
    """One applied log entry, with its sender and the states before and after it."""

    def __init__(self, before: ClusterState, after: ClusterState, sender: NodeId, entry: Entry) -> None:
        self.before = before
        self.after = after
        self.sender = sender
        self.entry = entry
        self.fact = entry.fact if isinstance(entry, Observation) else None
        self.requests = entry if isinstance(entry, Request) else None
        self.proposals = entry.proposals if isinstance(entry, Decision) else ()
        self.now_ms = entry.now_ms if isinstance(entry, Decision) else before.now_ms
        self.finished_requests = {
            proposal.service: proposal.request
            for proposal in self.proposals
            if isinstance(proposal, service_proposal.FinishOperation)
        }


def build_ledger_lines(applied: AppliedEntry, at_ms: int, late: DetectionDelay) -> tuple[LedgerLine, ...]:
    """Return the event log lines for an applied entry. `late` is the time needed to detect a dead node."""
    before, after = applied.before, applied.after
    if before is after:
        return ()
    changes = (*list_stop_warnings(before, applied.entry), *list_state_changes(before, after))
    passed = explain_rejected_nodes(before, applied.proposals, applied.now_ms) if changes else {}
    place = f"{after.epoch}.{after.begun_view}.{after.index}"
    lines = [
        *_build_request_lines(applied),
        *(_build_change_line(change, applied, passed, late) for change in changes),
    ]
    lines = [replace(line, id=f"{place}.{n}", at_ms=at_ms, has_fields=True) for n, line in enumerate(lines)]
    # A new kind of line belongs at the end, so that the others have the same IDs on nodes of the previous release.
    added = (
        *(() if before.config is after.config else build_config_lines(before.config, after.config)),
        *build_wait_lines(before, after, lines),
        *build_recovery_lines(before, after),
    )
    return (
        *lines,
        *(
            replace(added_line, id=f"{place}.{n}", at_ms=at_ms, has_fields=True)
            for n, added_line in enumerate(added, len(lines))
        ),
    )


def build_initial_lines(state: ClusterState, at_ms: int) -> tuple[LedgerLine, ...]:
    """Return the lines for a cluster's first state: absent nodes that must be fenced, and freezes restored from disk."""
    if state.index != 1:
        return ()
    place = f"{state.epoch}.{state.begun_view}.1"
    frozen = [StateChange("service.frozen", record.name) for record in state.services if record.frozen]
    if state.maintenance is not None:
        frozen.append(StateChange("maintenance.on", state.config.name))
    return tuple(
        LedgerLine(
            id=f"{place}.{number}",
            at_ms=at_ms,
            event=change.event,
            subject=change.subject,
            text=change.text,
            outcome=change.outcome,
            has_fields=True,
        )
        for number, change in enumerate((*list_pending_fence_events(state), *frozen))
    )


def _build_request_lines(applied: AppliedEntry) -> list[LedgerLine]:
    """Return the lines for new operator requests and for requests that were refused or failed."""
    before, after = applied.before, applied.after
    lines: list[LedgerLine] = []
    if before.requests is not after.requests and applied.requests is not None:
        request = applied.requests.request
        if any(r.id == request.id for r in after.requests):
            operation, target = classify_request(request, after)
            lines.append(
                LedgerLine(
                    id="",
                    at_ms=0,
                    event="operator.asked",
                    subject=get_request_subject(request, after),
                    text=describe_request(request, after),
                    node=after.name_of(request.asked_by),
                    request=request.id,
                    operator=applied.requests.operator,
                    requester=applied.requests.requester,
                    operation=operation,
                    target=target,
                )
            )
    if before.outcomes is not after.outcomes:
        known = {outcome.request for outcome in before.outcomes}
        asked = {request.id: request for request in before.requests if not get_parent_request(request.id)}
        for outcome in after.outcomes:
            request_before = asked.get(outcome.request)
            if outcome.request in known or outcome.code in _SUCCESS_CODES or request_before is None:
                continue
            subject = get_request_subject(request_before, before)
            lines.append(
                LedgerLine(
                    id="",
                    at_ms=0,
                    event="operator.refused",
                    subject=subject,
                    text=str(outcome.text) or outcome.code.name.lower().replace("_", " "),
                    node=after.name_of(outcome.asked_by),
                    request=outcome.request,
                    cause=Cause(CauseKind.REQUEST, outcome.request),
                    detail=_describe_failed_stop(subject, outcome.text, after),
                )
            )
    return lines


def _describe_failed_stop(service: str, refusal: Reason, state: ClusterState) -> str:
    """Return the failed stop that a refusal explains, without the remedies; "" for any other refusal."""
    names = {node.nodeid: node.name for node in state.config.nodes}
    for record in state.services:
        is_stuck = (
            record.failed_stop
            and record.may_run_on
            and service in (record.name, get_configured_name(record.name))
        )
        if is_stuck and refusal == explain_failed_service(record, names):
            where = ", ".join(map(state.name_of, record.may_run_on))
            failure = record.agent_failure
            is_quoted = failure is not None and failure.text in record.because.arguments.values()
            message = (is_quoted and extract_agent_message(failure)) or record.because
            return f"it may still run on {where}: {message}"
    return ""


def _build_change_line(
    change: StateChange,
    applied: AppliedEntry,
    passed: Mapping[ServiceName, tuple[RejectedNode, ...]],
    late: DetectionDelay,
) -> LedgerLine:
    line = LedgerLine(
        id="",
        at_ms=0,
        event=change.event,
        subject=change.subject,
        text=change.text,
        reason=encode_reason(change.reason),
        source=change.source,
        attempt=change.attempt,
        outcome=change.outcome,
        detail=change.detail,
    )
    kind = change.event.partition(".")[0]
    if kind == "service":
        return _add_service_details(line, applied, passed.get(ServiceName(change.subject), ()))
    if kind == "endpoint":
        return add_endpoint_details(line, applied.after)
    if kind == "fence":
        return _add_fencing_details(line, applied)
    if change.event == "member.lost":
        # There is no detection delay if only the daemon was missing and its host stayed reachable.
        is_silent = change.reason in (ReasonCode.UNRESPONSIVE(), DAEMON_HUNG)
        line = replace(line, silent_ms=late.ms, unsure_ms=late.unsure_ms) if is_silent else line
        return replace(line, cause=_find_request_cause(Kill, applied))
    if change.event == "member.away":  # the host may have rebooted before its loss was detected
        return replace(line, unsure_ms=late.ms + late.unsure_ms)
    if change.event == "config.activated":
        line = replace(
            line,
            version=applied.after.config.config_version,
            previous_version=applied.before.config.config_version,
        )
    decisions: dict[str, type[ActivateConfig | AdvanceMaintenance | SetLock | SetDrained]] = {
        "config.activated": ActivateConfig,
        "maintenance.on": AdvanceMaintenance,
        "maintenance.off": AdvanceMaintenance,
        "services.locked": SetLock,
        "services.unlocked": SetLock,
        "node.drained": SetDrained,
        "node.undrained": SetDrained,
    }
    decision = decisions.get(change.event)
    if decision is SetDrained and (cause := _find_request_cause(AdvanceMaintenance, applied)):
        return replace(line, cause=cause)
    return line if decision is None else replace(line, cause=_find_request_cause(decision, applied))


def _find_request_cause(
    kind: type[ActivateConfig | AdvanceMaintenance | Kill | Override | SetDrained | SetLock],
    applied: AppliedEntry,
) -> Cause | None:
    """Return the operator request that caused a proposal of this type, if any."""
    request = next((p.request for p in applied.proposals if isinstance(p, kind)), "")
    return Cause(CauseKind.REQUEST, request) if request else None


def _add_fencing_details(line: LedgerLine, applied: AppliedEntry) -> LedgerLine:
    name = line.subject
    line = replace(line, cause=_find_request_cause(Override, applied) or Cause(CauseKind.NODE, name))
    if isinstance(applied.fact, FenceResult):
        output = next((run.said for run in reversed(applied.fact.runs) if run.said), "")
        return replace(
            line, node=applied.after.name_of(applied.sender), words=output, took_ms=applied.fact.took_ms
        )
    return line


def _add_service_details(
    line: LedgerLine, applied: AppliedEntry, passed: tuple[RejectedNode, ...]
) -> LedgerLine:
    old, new = applied.before.service(line.subject), applied.after.service(line.subject)
    if new is None:
        return replace(line, cause=_name_config(applied.after))
    owner = get_migration_target(new) or new.owner or (None if old is None else old.owner)
    line = replace(
        line,
        node="" if owner is None else applied.after.name_of(owner),
        cause=_name_config(applied.after) if old is None else _find_service_cause(old, new, applied),
        outcome=find_run_outcome(old, new, applied.after) or line.outcome,
        passed=passed,
        wanted=0 if new.pinned_to is None else count_wanted_copies(new.name, applied.after.config),
        source=applied.after.name_of(new.owner) if new.owner is not None and new.owner != owner else "",
    )
    line = _add_report(line, new, applied)
    fact = applied.fact
    failure = (
        fact.agent_failure
        if line.words and isinstance(fact, service_proposal.FailureReport)
        else new.agent_failure
    )
    quoted = (line.words,) if line.words else extract_stop_reason(new.because).arguments.values()
    if failure is None or failure.text not in quoted:
        return line
    return replace(line, detail=extract_agent_message(failure), result=failure.public_text)


def _add_report(line: LedgerLine, new: ServiceRecord, applied: AppliedEntry) -> LedgerLine:
    """Add what the service's node has reported in this entry."""
    match applied.fact:
        case service_proposal.StartStopFinished(service=new.name, took_ms=took_ms, text=text):
            return replace(line, took_ms=took_ms, words=text)
        case service_proposal.StatusCheckFailed(service=new.name, text=text, unseen_ms=unseen_ms):
            return replace(line, words=text, unsure_ms=unseen_ms)
        case (
            service_proposal.ServiceMissing(service=new.name, text=text)
            | service_proposal.PartiallyStopped(service=new.name, text=text)
            | service_proposal.RepairFinished(service=new.name, text=text)
            | service_proposal.CleanupFailed(service=new.name, text=text)
        ):
            return replace(line, words=text)
        case _:
            return line


def _find_service_cause(old: ServiceRecord, new: ServiceRecord, applied: AppliedEntry) -> Cause | None:
    """Return the cause of a service's change, or None if the state has none, as after a restart of all daemons."""
    before, after = applied.before, applied.after
    freezing = (
        p for p in applied.proposals if isinstance(p, service_proposal.Freeze) and p.service == new.name
    )
    if (freeze := next(freezing, None)) is not None:
        return Cause(CauseKind.REQUEST, get_parent_request(freeze.request) or freeze.request)
    if old.frozen != new.frozen and (cause := _find_request_cause(AdvanceMaintenance, applied)):
        return replace(cause, subject=get_parent_request(cause.subject) or cause.subject)
    intent = new.intent or old.intent
    if intent is not None and intent.request is not None:
        return Cause(CauseKind.REQUEST, get_parent_request(intent.request) or intent.request)
    if request := applied.finished_requests.get(new.name):  # it took a single step, as for a stopped service
        return Cause(CauseKind.REQUEST, get_parent_request(request) or request)
    if old.owner is not None and new.owner != old.owner and _has_node_departed(old.owner, before, after):
        return Cause(CauseKind.NODE, before.name_of(old.owner))
    if old.state not in _RUNNING or (old.state is ServiceState.MIGRATING and applied.fact is not None):
        return None if old.is_new else Cause(CauseKind.PREVIOUS, "")
    if new.state is ServiceState.RECOVERABLE or new.because.code is ReasonCode.STOPPED_IN_MAINTENANCE:
        return Cause(CauseKind.FAILURE, "")
    if intent is None or applied.fact is not None or intent.tried:
        return None
    return _find_stop_cause(new, intent, after)


def _find_stop_cause(record: ServiceRecord, intent: Intent, state: ClusterState) -> Cause | None:
    """Return why the scheduler stops or migrates a running service that no operator has asked for."""
    reason = extract_stop_reason(record.because)
    origin, target = ("" if n is None else state.name_of(n) for n in (intent.origin, intent.target))
    match reason.code:
        case ReasonCode.DEPENDENCY_DOWN:
            return _find_rule_cause(record, reason, state)
        case ReasonCode.MUST_LEAVE:
            return _find_rule_cause(record, reason, state) or Cause(CauseKind.REQUIREMENT, origin)
        case ReasonCode.SURPLUS_COPY:
            return Cause(CauseKind.REQUIREMENT, origin)
        case ReasonCode.BETTER_NODE | ReasonCode.PREFERRED_NODE:
            return Cause(CauseKind.PREFERENCE, str(reason.arguments["node"]))
        case ReasonCode.HOME_UNDRAINED:
            return Cause(CauseKind.NODE, str(reason.arguments["node"]))
        case _:
            pass
    match intent.goal:
        case Goal.RELOCATE | Goal.MIGRATE if origin:
            return Cause(CauseKind.NODE, origin)
        case Goal.FAILBACK if target:
            return Cause(CauseKind.PREFERENCE, target)
        case Goal.RECONFIGURE | Goal.REMOVE:
            return _name_config(state)
        case _:
            return None


def _find_rule_cause(record: ServiceRecord, reason: Reason, state: ClusterState) -> Cause | None:
    """Return the instance that made a dependent or follower stop, or None if the reason names no other service."""
    inner = reason.arguments.get("reason")
    if isinstance(inner, Reason) and inner.code is ReasonCode.NEEDS_COLOCATION:
        reason = inner
    graph = build_dependency_graph(state.config, ())
    service, text = graph.services.get(record.name), reason.arguments.get("service")
    if service is None or text is None:
        return None
    rules: list[Dependency | Constraint] = [
        dependency for dependency in iter_dependencies(service) if str(dependency) == text
    ]
    rules += [
        rule for rule in service.rules if isinstance(rule, Constraint) and describe_target(rule) == text
    ]
    names = [name for rule in rules for name in graph.targets.list_instances(rule.service, rule.role)]
    origin = record.last_owner if record.intent is None else record.intent.origin
    is_local = any(isinstance(rule, Dependency) and rule.is_local for rule in rules) or reason is inner
    found = max(
        filter(None, map(state.service, names)),
        key=lambda other: (
            not is_available(other),
            is_local and origin in (other.owner, other.last_owner),
            other.transition_s,
        ),
        default=None,
    )
    if found is not None and found.interrupted:
        return _name_config(state)
    return None if found is None else Cause(CauseKind.SERVICE, found.name)


def _name_config(state: ClusterState) -> Cause:
    return Cause(CauseKind.CONFIG, str(state.config.config_version))


def _has_node_departed(nodeid: NodeId, before: ClusterState, after: ClusterState) -> bool:
    """Return True if the node was lost, was fenced or has left, as opposed to merely giving up a service."""
    return after.member(nodeid) is None or (
        before.fence.victim(nodeid) is not None and after.fence.victim(nodeid) is None
    )
