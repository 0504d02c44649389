"""Describes an incident with the names that the user chose: its cause, its effects and its timeline. Pure."""

import re
from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from itertools import groupby, pairwise

from standfast.conf.instances import get_configured_name, is_copy
from standfast.ids import ServiceName
from standfast.ledger.absences import Absence
from standfast.ledger.causes import NODE_RETURNS
from standfast.ledger.frozen_texts import is_operator_decision
from standfast.ledger.incidents import GAP_MS, Incident
from standfast.ledger.line_fields import is_missing_fence_method
from standfast.ledger.partial_periods import PartialPeriod
from standfast.ledger.report import (
    Fencing,
    NewConfig,
    OperatorAction,
    Outage,
    QuorumLoss,
    Step,
    is_selected,
    select_write_loss,
)
from standfast.ledger.sentences import describe_event, describe_step
from standfast.ledger.service_state import FAILURE_EVENTS
from standfast.ledger.split_brain import Overlap
from standfast.ledger.unknown_time import UNSURE_MS
from standfast.messages.instance_names import label_instance, shorten_names
from standfast.text import format_duration
from standfast.wire import ledger
from standfast.wire.health import REBOOT_S_MAX

REPLAN_MS_MAX = 3000
DEFERRAL_MS_MAX = 60_000  # for this long, a command asks again for the restart of a busy daemon
_STEP_COMMAND = "standfast node step"  # run by a command for several nodes, and not by its user
NAMES_MAX = 6  # further services or nodes are only counted
_SERVICE_EVENTS = (FAILURE_EVENTS - {ledger.FAILED_ALONE}) | {
    *(
        f"service.{state}"
        for state in ("stopping", "started", "failed", "disabled", "forgotten", "partial", "whole")
    ),
    *(ledger.PARTS_STOP, ledger.PARTS_RUN, ledger.STOPPED_ALONE, ledger.WAIT_BEGAN, ledger.ENDPOINT_CHECKED),
}
PRELUDE_MS = 60_000  # a timeline includes the warnings of this long before the incident
_WARNING_EVENTS = frozenset(
    {
        *(
            "link.down",
            "link.up",
            "health.degraded",
            "health.restored",
            "attribute.changed",
            "daemon.stalled",
            "watchdog.expiring",
        ),
        *(
            "fence.would-fail",
            "fence.ready",
            "fence.left-off",
            "clock.differs",
            "config.drifted",
            "rollout.stopped",
        ),
        *("replication.changed", "role.unexpected", "agent.slow", "lock.lost", "lock.killed", ledger.FOLDED),
    }
)
_SECTIONS = re.compile(r"(?:^|(?<=; ))(?:rm/(?:failoverdomains/|resources/)?|clusternodes/|fencedevices/)")
_NODE_EVENTS = frozenset(
    {
        *(f"member.{state}" for state in ("lost", "left", "away", "online")),
        *("fence.failed", "fence.done", "quorum.lost", "quorum.regained", "daemon.ended", ledger.WOKE),
    }
)


def summarize_incident(incident: Incident, service: str = "") -> str:
    """Return the cause and the effects of an incident as one line. The downtime of `service` comes first."""
    return "; ".join((describe_incident_cause(incident), *_list_effects(incident, service)))


def describe_incident_cause(incident: Incident) -> str:
    """Return the root cause of an incident as one clause."""
    match root := incident.root:
        case Outage():
            text = _describe_outage_cause(root, incident)
        case Absence():
            text = _describe_absence_cause(root, incident)
            if others := _list_joint_losses(root, incident):
                text += f"; {join_names(others)} went offline too"
        case PartialPeriod():
            text = f"{root.service} lost a resource on {root.node}: {root.why}"
        case Fencing():
            text = f"{root.node} had to be fenced: {root.why}"
        case QuorumLoss():
            text = f"{root.node} lost quorum: {root.text}"
        case _:
            text = f"{root.text} on {join_names(sorted(incident.nodes))}"
    return shorten_names(text)


def describe_change(change: NewConfig) -> str:
    """Return the version of a configuration change, with its author if that is known."""
    return f"version {change.version}{change.caller and f' by {change.caller}'}"


def describe_differences(change: NewConfig) -> str:
    """Return a colon and what a version changed, or "" if that is not recorded."""
    return change.changes and f": {change.summary or _SECTIONS.sub('', change.changes)}"


def describe_user(action: OperatorAction) -> str:
    """Return who made a request, without an address."""
    return f"{action.user} (in the console)" if "by the console" in action.origin else action.user


def describe_request(action: OperatorAction) -> str:
    """Return who asked for what, as a short clause."""
    operation = action.operation.removesuffix(" of cluster.conf")
    if operation == f"let {action.subject} leave":
        operation = f"stop {action.subject}"
    return shorten_names(f"{describe_user(action)} asked to {operation}")


def describe_action(action: OperatorAction, *, has_reason: bool = True) -> str:
    """Return who made a request, the command, and whether it failed."""
    is_typed = action.command not in ("", _STEP_COMMAND)
    what = f"ran: {action.command}" if is_typed else shorten_names(f"asked to {action.operation}")
    if action.was_running:
        return f"{action.requester} {what} (it was already running)"
    failure = f"; failed: {shorten_names(action.failure)}" if has_reason else " (failed)"
    return f"{action.requester} {what}{failure if action.refusal else ''}"


def omit_further_requests(actions: Sequence[OperatorAction]) -> list[OperatorAction]:
    """Return the first request of each command, and its configuration changes. One command can make several requests."""
    retried = {  # a command plans its change again if the cluster's state has changed meanwhile
        action.request
        for action, later in pairwise(actions)
        if action.refusal
        and later.is_config_change
        and later.at_ms - action.at_ms < REPLAN_MS_MAX
        and (action.requester, action.command) == (later.requester, later.command)
    }
    previous: dict[tuple[str, str], OperatorAction] = {}
    for action in actions:
        before = previous.get(key := (action.requester, action.command))
        if (
            before
            and before.error_code == "daemon-at-work"
            and action.at_ms - before.at_ms <= DEFERRAL_MS_MAX
        ):
            retried.add(before.request)
        previous[key] = action
    kept = (action for action in actions if action.request not in retried)
    runs = (list(run) for _, run in groupby(kept, describe_action))
    return [action for run in runs for action in run if action.text == run[0].text or action.is_config_change]


def is_warning(line: ledger.LedgerLine) -> bool:
    """Return True for an event of interest that is no request, and interrupts no service by itself."""
    return line.event in _WARNING_EVENTS and not is_operator_decision(line.text)


def describe_warning(line: ledger.LedgerLine) -> str:
    """Describe an event for which `is_warning` is True."""
    return shorten_names(describe_event(line).removeprefix(f"{line.event} "))


def describe_fencing(fencing: Fencing, name: str) -> str:
    """Return the result of a fencing. `name` is how the clause refers to the node."""
    count = len(fencing.attempts)
    failures = f" after {count} failed attempt{'s' * (count > 1)}" if count else ""
    if fencing.ended_ms is None:
        return f"{name} is not yet known to be fenced{failures}"
    if fencing.is_cancelled:
        return (
            f"the fencing of {fencing.node} failed {format_count(count)}; {fencing.how}"
            if count
            else fencing.how
        )
    by = fencing.by and f" by {fencing.by}"
    return f"{name} was {'confirmed off' if fencing.is_confirmed else 'fenced'}{by}{failures}"


def list_write_losses(incident: Incident) -> list[str]:
    """Return for each replicated database that has changed its primary whether writes were lost."""
    statements: dict[str, list[str]] = {}
    for outage in (outage for outage in incident.outages if outage.write_loss):
        statements.setdefault(get_configured_name(ServiceName(outage.service)), []).append(outage.write_loss)
    return [f"{label_instance(name)}: {select_write_loss(texts)}" for name, texts in statements.items()]


def describe_overlap(overlap: Overlap) -> str:
    """Return which service ran on two nodes at once, and for how long."""
    name, nodes = label_instance(overlap.service), " and ".join(overlap.nodes)
    if overlap.until_ms is None:
        return f"{name} was started on both {nodes}, and may still run on both"
    return f"{name} ran on both {nodes} for {format_duration(overlap.until_ms - overlap.from_ms)}"


def format_count(count: int) -> str:
    """Return how often something happened."""
    return "once" if count == 1 else f"{count} times"


def find_ending_request(incident: Incident, outage: Outage) -> OperatorAction | None:
    """Return the request that made a service run again, unless it is the one that began the incident."""
    return next((action for action in incident.actions if action.request == outage.end_request), None)


def build_timeline(incident: Incident, lines: Sequence[ledger.LedgerLine], service: str = "") -> list[Step]:
    """Return the failures, retries, requests and recoveries of an incident, in order.

    With `service`, the events of the other services are omitted, unless one of them is the origin.
    """
    late_starts = {line.id for line in lines if line.event == ledger.STARTED_ALONE}
    steps = [
        Step(request.at_ms, describe_action(request, has_reason=False))
        for request in omit_further_requests(
            [action for action in (incident.request, *incident.actions) if action]
        )
    ]
    steps += (  # the cluster records these starts after the outage has ended
        Step(outage.until_ms, f"{label_instance(outage.service)} runs on {outage.target}")
        for outage in incident.outages
        if outage.until_ms and outage.last_id in late_starts and is_selected(outage.service, service)
    )
    steps += (
        Step(absence.from_ms - absence.isolated_ms, f"{absence.node} stopped answering")
        for absence in incident.absences
        if absence.is_unresponsive
    )
    periods: tuple[Outage | PartialPeriod, ...] = (*incident.outages, *incident.degraded, *incident.partial)
    ends: dict[str, int | None] = {}  # later events of a service belong to another incident
    for period in sorted(periods, key=lambda period: (not period.until_ms, period.until_ms or 0)):
        name = get_configured_name(ServiceName(period.service))
        if service in ("", name) or name == incident.origin:
            ends[name] = period.until_ms
    nodes, items = incident.nodes, {period.item for period in incident.storage}
    for line in _omit_repeated_missing_methods(lines):
        if line.event == "config.activated" and incident.change and line.at_ms == incident.change.at_ms:
            steps.append(Step(line.at_ms, f"{describe_change(incident.change)} was activated"))
        elif is_warning(line):
            is_near = incident.from_ms - PRELUDE_MS <= line.at_ms <= (incident.until_ms or line.at_ms)
            if is_near and (line.subject in nodes or line.subject in ends):
                steps.append(Step(line.at_ms, describe_warning(line)))
        elif line.event in _NODE_EVENTS and line.subject in nodes:
            if incident.is_open_at(line.at_ms) or incident.is_open_at(line.at_ms + GAP_MS):
                steps.append(Step(line.at_ms, shorten_names(describe_event(line))))
        elif incident.is_open_at(line.at_ms):
            end_ms = ends.get(get_configured_name(ServiceName(line.subject)), -1)
            is_own = line.event in _SERVICE_EVENTS and (end_ms is None or line.at_ms <= end_ms)
            if line.event == ledger.PARTS_STOP and is_own:
                stopped = line.text if line.detail == ledger.REQUESTED_RESTART else "its changed resources"
                steps.append(Step(line.at_ms, f"{label_instance(line.subject)} stops {stopped}"))
            elif (is_own and not (line.wait and is_copy(line.subject))) or line.subject in items:
                steps.append(Step(line.at_ms, shorten_names(describe_step(line, ""))))
    return sorted(steps, key=lambda step: step.at_ms)


def _omit_repeated_missing_methods(lines: Iterable[ledger.LedgerLine]) -> Iterator[ledger.LedgerLine]:
    """Yield the lines with at most one report of a missing fence method for each loss of a node."""
    reported: set[str] = set()
    for line in lines:
        if line.event in ("fence.victim", "fence.awaited"):
            reported.discard(line.subject)
        elif is_missing_fence_method(line):
            if line.subject in reported:
                continue
            reported.add(line.subject)
        yield line


def _list_other_absences(root: Absence, incident: Incident) -> list[Absence]:
    """Return the absences of other nodes that are recorded with a different reason."""
    return [absence for absence in incident.absences if absence.why != root.why and absence.node != root.node]


def _list_joint_losses(root: Absence, incident: Incident) -> list[str]:
    """Return the nodes of `_list_other_absences` that failed with the first one, or before quorum was lost."""
    last_ms = max((root.from_ms, *(loss.from_ms for loss in incident.quorum_losses[:1]))) + GAP_MS
    others = _list_other_absences(root, incident)
    return [
        absence.node
        for absence in others
        if not absence.is_planned and absence.from_ms - absence.unsure_ms <= last_ms
    ]


def _describe_absence_cause(root: Absence, incident: Incident) -> str:
    nodes = sorted({absence.node for absence in incident.absences if absence.why == root.why})
    if incident.request:
        return describe_request(incident.request)
    if root.is_daemon_only:
        return f"the daemon of {root.node} exited, while the node stayed reachable"
    if len(nodes) > 1 and root.is_unresponsive:
        return f"{join_names(nodes)} stopped answering"
    if not root.is_unresponsive:
        return f"{join_names(nodes)} went offline: {root.why}"
    if root.stalled_ms:
        return f"{root.node} stalled for {format_duration(root.stalled_ms)}"
    return f"{root.node} {'was cut off, but still running' if root.isolated_ms else 'stopped answering'}"


def _describe_outage_cause(root: Outage, incident: Incident) -> str:
    name = label_instance(root.service)
    if root.is_failure:
        periods = incident.degraded if root.wanted else incident.outages
        failures = [period for period in periods if period.is_failure and period.service == root.service]
        counts = Counter(node for failure in failures for node in (failure.source, *failure.failed_starts))
        what = f"failed {counts.total()} times" if counts.total() > 1 else "failed"
        starts = counts.total() - sum(not failure.start_error for failure in failures)
        if starts == counts.total():
            what = what.replace("failed", "failed to start")
        elif starts:
            what += f" ({starts} while starting)"
        nodes = join_names(f"{node} ({count})" if len(counts) > 1 else node for node, count in counts.items())
        after = f" after {describe_change(incident.change)}" if incident.change else ""
        error = root.start_error or root.resource_error or root.why
        return f"{name} {what}{'' if is_copy(root.service) else f' on {nodes}'}{after}: {error}"
    why = root.why
    if incident.change:
        why = f"{describe_change(incident.change)} was activated"
    elif incident.request:
        why = describe_request(incident.request)
    elif (
        root.root_event in NODE_RETURNS
        and root.is_planned
        and root.target not in ("", root.source)
        and not root.wanted
    ):
        why = f"failback to {root.target}"
    elif why.startswith(("it ", "its ")):
        why = f"{name}: {why}"
    if root.setback_event:
        return f"{why}, but {root.setback_event}"
    if root.is_planned or not root.shares or not root.shares[0].is_planned:
        return why
    return f"{why}, but {name} stayed down {next(share.why for share in root.shares if not share.is_planned)}"


def _list_effects(incident: Incident, service: str) -> list[str]:
    effects = [
        describe_fencing(fencing, fencing.node) for fencing in incident.fencings if fencing.was_attempted
    ]
    if isinstance(root := incident.root, Absence):
        joint = _list_joint_losses(root, incident)
        others = [
            absence.node for absence in _list_other_absences(root, incident) if absence.node not in joint
        ]
        effects[:0] = [f"{join_names(others)} went offline too"] if others else []
    if overdue := [absence.node for absence in incident.absences if absence.is_overdue]:
        effects.append(f"{join_names(overdue)} did not return within {REBOOT_S_MAX // 60} min")
    if incident.quorum_losses and not isinstance(incident.root, QuorumLoss):
        effects.append(_describe_quorum_losses(incident))
    downtimes = incident.downtimes
    for state, periods in (
        ("down", [outage for outage in downtimes if not outage.wanted]),
        ("degraded", [outage for outage in downtimes if outage.wanted]),
    ):
        totals = Counter[str]()
        for period in periods:
            totals[period.service] += period.ms
        lengths = (
            f"{label_instance(name)} {_describe_total(ms, [period for period in periods if period.service == name])}"
            for name, ms in sorted(totals.most_common(), key=lambda pair: not is_selected(pair[0], service))
        )
        effects += [f"{state}: {join_names(lengths)}"] if periods else []
    effects += list_write_losses(incident)
    effects += map(describe_overlap, incident.overlaps[:NAMES_MAX])
    if (omitted := len(incident.overlaps) - NAMES_MAX) > 0:
        effects.append(f"so did {omitted} more")
    endings = (find_ending_request(incident, outage) for outage in incident.outages)
    effects += dict.fromkeys(f"back after {describe_request(action)}" for action in endings if action)
    return effects


def _describe_quorum_losses(incident: Incident) -> str:
    """Return the nodes that lost quorum, with the longest time for which one that stayed online lacked it."""
    absent, totals = {absence.node for absence in incident.absences}, Counter[str]()
    for loss in incident.quorum_losses:
        if loss.until_ms and loss.node not in absent:
            totals[loss.node] += loss.until_ms - loss.from_ms
    has_ended = all(loss.until_ms for loss in incident.quorum_losses)
    length = f" for {format_duration(max(totals.values()))}" if totals and has_ended else ""
    return f"{join_names(loss.node for loss in incident.quorum_losses)} lost quorum{length}"


def _describe_total(ms: int, periods: Sequence[Outage]) -> str:
    if periods[-1].is_end_unknown:
        return f"at least {format_duration(ms)}" if ms >= UNSURE_MS else "for an unknown time"
    if periods[-1].until_ms is None:
        return f"{format_duration(ms)} so far"
    unsure_ms = sum(period.unsure_ms for period in periods)
    is_unsure = unsure_ms >= max(UNSURE_MS, ms // 5)
    return f"{format_duration(ms)} to {format_duration(ms + unsure_ms)}" if is_unsure else format_duration(ms)


def join_names(names: Iterable[str]) -> str:
    """Return the first few distinct names, and the number of the others."""
    unique = list(dict.fromkeys(names))
    more = f" and {len(unique) - NAMES_MAX} more" if len(unique) > NAMES_MAX else ""
    return ", ".join(unique[:NAMES_MAX]) + more
