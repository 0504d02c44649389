"""Describes an incident with the names that the user chose: its cause, its effects and its timeline. Pure."""

from collections import Counter
from collections.abc import Iterable, Sequence

from standfast.conf.instances import get_configured_name, is_copy
from standfast.ids import ServiceName
from standfast.ledger.absences import Absence
from standfast.ledger.incidents import GAP_MS, Incident
from standfast.ledger.instance_names import describe_instance, replace_instance_names
from standfast.ledger.report import Fencing, NewConfig, OperatorAction, Outage, QuorumLoss, Step
from standfast.ledger.sentences import describe_event, describe_event_for_service
from standfast.ledger.service_state import FAILURE_EVENTS
from standfast.ledger.storage_periods import StoragePeriod
from standfast.ledger.unknown_time import UNSURE_MS
from standfast.text import format_duration
from standfast.wire import ledger

NAMES_MAX = 4  # further services or nodes are only counted
_SERVICE_EVENTS = (FAILURE_EVENTS - {ledger.FAILED_ALONE}) | {
    *(f"service.{state}" for state in ("stopping", "started", "failed", "disabled", "forgotten")),
    *(ledger.PARTS_STOP, ledger.PARTS_RUN, ledger.STOPPED_ALONE, ledger.WAIT_BEGAN, ledger.ENDPOINT_CHECKED),
}
_NODE_EVENTS = frozenset(
    {
        *(f"member.{state}" for state in ("lost", "left", "away", "online")),
        *("fence.failed", "fence.done", "quorum.lost", "quorum.regained", "daemon.ended", ledger.WOKE),
    }
)


def shorten_names(text: str) -> str:
    """Return a text with the names that the user chose in place of the internal names of services."""
    return replace_instance_names(text, label_instance)


def label_instance(name: str) -> str:
    """Return a name such as "web" or "the primary of db"."""
    return describe_instance(name).replace("service:", "")


def summarize_incident(incident: Incident) -> str:
    """Return the cause and the effects of an incident as one line."""
    return "; ".join((describe_incident_cause(incident), *_list_effects(incident)))


def describe_incident_cause(incident: Incident) -> str:
    """Return the root cause of an incident as one clause."""
    match root := incident.root:
        case Outage():
            text = _describe_outage_cause(root, incident)
        case Absence():
            nodes = _join_names(sorted(one.node for one in incident.absences if one.why == root.why))
            text = f"{nodes} went offline: {root.why}"
        case Fencing():
            text = f"{root.node} had to be fenced: {root.why}"
        case QuorumLoss():
            text = f"{root.node} lost quorum: {root.text}"
        case StoragePeriod():
            text = f"{root.text} on {_join_names(sorted(incident.nodes))}"
    return shorten_names(text)


def describe_change(change: NewConfig) -> str:
    """Return the version of a configuration change, with its author if that is known."""
    return f"version {change.version}{change.caller and f' by {change.caller}'}"


def describe_action(action: OperatorAction) -> str:
    """Return who made a request, the command, and whether it failed."""
    what = f"ran: {action.command}" if action.command else shorten_names(f"asked to {action.operation}")
    return (
        f"{action.requester} {what}{shorten_names(f'; failed: {action.failure}') if action.refusal else ''}"
    )


def build_timeline(incident: Incident, lines: Sequence[ledger.LedgerLine]) -> list[Step]:
    """Return the failures, retries, requests and recoveries of an incident, in order."""
    steps = [Step(one.at_ms, describe_action(one)) for one in (incident.request, *incident.actions) if one]
    ends: dict[str, int | None] = {}  # later events of a service belong to another incident
    for one in sorted(
        (*incident.outages, *incident.degraded), key=lambda one: (not one.until_ms, one.until_ms)
    ):
        ends[get_configured_name(ServiceName(one.service))] = one.until_ms
    nodes, items = incident.nodes, {one.item for one in incident.storage}
    for line in lines:
        if line.event == "config.activated" and incident.change and line.at_ms == incident.change.at_ms:
            steps.append(Step(line.at_ms, describe_event(line)))
        elif line.event in _NODE_EVENTS and line.subject in nodes:
            if incident.is_open_at(line.at_ms) or incident.is_open_at(line.at_ms + GAP_MS):
                steps.append(Step(line.at_ms, shorten_names(describe_event(line))))
        elif incident.is_open_at(line.at_ms):
            end_ms = ends.get(get_configured_name(ServiceName(line.subject)), -1)
            is_own = line.event in _SERVICE_EVENTS and (end_ms is None or line.at_ms <= end_ms)
            if is_own or line.subject in items or line.event == "config.activated":
                steps.append(Step(line.at_ms, shorten_names(describe_event_for_service(line, ""))))
    return sorted(steps, key=lambda step: step.at_ms)


def _describe_outage_cause(root: Outage, incident: Incident) -> str:
    name = label_instance(root.service)
    if root.is_failure:
        periods = incident.degraded if root.wanted else incident.outages
        failures = [one for one in periods if one.is_failure and one.service == root.service]
        what = f"went down {len(failures)} times" if len(failures) > 1 else "failed"
        where = "" if is_copy(root.service) else f" on {_join_names(one.source for one in failures)}"
        after = f" after {describe_change(incident.change)}" if incident.change else ""
        return f"{name} {what}{where}{after}: {root.why}"
    why = f"{describe_change(incident.change)} was activated" if incident.change else root.why
    if root.setback_event:
        return f"{why}, but {root.setback_event}"
    if root.is_planned or not root.shares or not root.shares[0].is_planned:
        return why
    return f"{why}, but {name} stayed down {next(one.why for one in root.shares if not one.is_planned)}"


def _list_effects(incident: Incident) -> list[str]:
    effects = [_describe_fencing(one) for one in incident.fencings if not one.is_cancelled]
    if incident.quorum_losses and not isinstance(incident.root, QuorumLoss):
        effects.append(f"{_join_names(one.node for one in incident.quorum_losses)} lost quorum")
    downtimes = incident.downtimes
    for state, periods in (
        ("down", [one for one in downtimes if not one.wanted]),
        ("degraded", [one for one in downtimes if one.wanted]),
    ):
        totals = Counter[str]()
        for one in periods:
            totals[one.service] += one.ms
        lengths = (
            f"{label_instance(name)} {_describe_total(ms, [one for one in periods if one.service == name])}"
            for name, ms in totals.most_common()
        )
        effects += [f"{state}: {_join_names(lengths)}"] if periods else []
    return effects


def _describe_total(ms: int, periods: Sequence[Outage]) -> str:
    if periods[-1].is_end_unknown:
        return f"at least {format_duration(ms)}" if ms >= UNSURE_MS else "for an unknown time"
    if periods[-1].until_ms is None:
        return f"{format_duration(ms)} so far"
    unsure_ms = sum(one.unsure_ms for one in periods)
    is_unsure = unsure_ms >= max(UNSURE_MS, ms // 5)
    return f"{format_duration(ms)} to {format_duration(ms + unsure_ms)}" if is_unsure else format_duration(ms)


def _describe_fencing(fencing: Fencing) -> str:
    count = len(fencing.attempts)
    failures = f" after {count} failed attempt{'s' * (count > 1)}" if count else ""
    if fencing.ended_ms is None:
        return f"{fencing.node} is not yet known to be fenced{failures}"
    return f"{fencing.node} was {'confirmed off' if fencing.is_confirmed else 'fenced'}{failures}"


def _join_names(names: Iterable[str]) -> str:
    unique = list(dict.fromkeys(names))
    more = f" and {len(unique) - NAMES_MAX} more" if len(unique) > NAMES_MAX else ""
    return ", ".join(unique[:NAMES_MAX]) + more
