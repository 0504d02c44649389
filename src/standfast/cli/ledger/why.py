"""standfast why: explains a service's current or past placement, and why it is not on the other nodes."""

import shlex
from collections.abc import Mapping, Sequence
from contextlib import suppress
from heapq import merge
from operator import attrgetter

from msgspec import Struct, json
from msgspec.structs import replace

from standfast.alerting.conditions import is_on_probation
from standfast.cli.ledger import why_incidents
from standfast.cli.ledger.history import render_history
from standfast.cli.ledger.query_context import (
    ANSWER_S_MAX,
    DeletedServiceError,
    FactsAtTime,
    QueryContext,
    QueryError,
    elide_middle_lines,
    load_all_service_facts,
    load_service_facts,
    make_query_context,
    resolve_instances,
    resolve_node_name,
)
from standfast.cli.ledger.why_incidents import VERBOSE, get_logged_state_if_current
from standfast.cli.ledger.why_text import list_stopped_duplicates
from standfast.cli.service_state import qualify_service_name
from standfast.cli.times import TimeError, format_local_time, index_local_times
from standfast.command_line.declaration import JSON, Argument, Command, Invocation, Option
from standfast.conf.instances import get_configured_name, is_copy, make_copy_name
from standfast.errors import UnreachableError
from standfast.ids import ServiceName
from standfast.ledger.line_fields import describe_operation, find_start_node, get_requester_fields
from standfast.ledger.sentences import (
    describe_event,
    describe_event_for_service,
    describe_root_cause,
    describe_step,
    split_requester,
)
from standfast.ledger.service_location import (
    ServiceLocation,
    describe_state_cause,
    describe_wait,
    explain_not_on_node,
    find_freeze_requester,
    list_known_nodes,
    locate_service,
)
from standfast.ledger.split_brain import exclude_discarded_events
from standfast.messages.instance_names import replace_instance_names, shorten_names
from standfast.operations.daemon_client import DaemonRequestSender, make_daemon_client
from standfast.text import join_printable_lines, replace_unprintable
from standfast.wire.control import protocol as control
from standfast.wire.control.why_not_elsewhere import AlternativeNode, AlternativeNodes, GetAlternativeNodes
from standfast.wire.health import Problem, Severity
from standfast.wire.ledger import LedgerLine
lazy from standfast.cli.ledger import why_fenced

LINES_MAX = 2000  # as many as the daemon remembers
NODE_EVENTS = ("member.", "fence.", "node.", "daemon.")

_AT = Option(
    "--at <time>", 'Explain the state at a past time: 03:12 (the latest), "2026-12-22 22:00", 2h or 3d (ago)'
)
_EXIT_STATUS = (
    "0 on success, 1 if the question cannot be answered. Without a daemon or without quorum, the last known state is "
    "shown and the status is 1."
)


class CauseChainEvent(Struct, frozen=True):
    """One event in the chain of causes."""

    at_ms: int
    event: str
    subject: str
    text: str
    summary: str = (
        ""  # `text` in the words of today's commands, and without an operator's address and command
    )
    sentence: str = ""  # `text` in the words of today's commands


class CausingRequest(Struct, frozen=True, kw_only=True):
    """The operator's request that is the root cause. `origin` is how the user connected, such as "from 10.1.4.9"."""

    at_ms: int
    user: str
    origin: str
    node: str
    operation: str
    command: str


class ServiceExplanation(Struct, frozen=True, kw_only=True):
    """The answer of `standfast why`. `service` and `causes` keep their released form; `steps` reach the root cause.

    `at_ms` is the time that the answer applies to, and `is_past` is True unless that is now. `notes` are caveats.
    """

    service: control.ServiceStatus
    causes: tuple[control.HistoryLine, ...]
    at_ms: int
    is_past: bool
    sentence: str
    steps: tuple[CauseChainEvent, ...]
    not_on: tuple[AlternativeNode, ...]
    notes: tuple[str, ...]
    instances: dict[str, str] = {}  # for a clone: a sentence about each primary and copy
    times: dict[str, int] = {}  # Unix milliseconds of the local times in the sentences
    # The parts of `sentence`, for a page that lays them out.
    since_ms: int | None = None  # when the service entered its state
    cause: str = ""  # the root cause in one clause
    request: CausingRequest | None = None
    current_reasons: dict[str, str] = {}  # by node: its entry in `not_on`, without the choice at the start


@Command(
    "standfast why",
    Argument("[<service>]", "The service to explain (default: one line for each service)"),
    Argument("[<node>]", "Explain only why the service is not on this node"),
    _AT,
    VERBOSE,
    JSON,
    synopsis=("[<options>] [<service> [<node>]]", "[<options>] <node>"),
    description="Given a node instead of a service, explains why the node is offline or was fenced. If a service has "
    "the same name as the node, use --node.",
    exit_status=_EXIT_STATUS,
    getopt=True,
)
def main(args: Invocation, ask: DaemonRequestSender | None = None, here: QueryContext | None = None) -> int:
    """Explain where a service is, or why it is not on one node."""
    ask = ask or make_daemon_client(args.environ)
    here = here or make_query_context(args.environ)
    found: ServiceExplanation | dict[str, str]
    is_brief = why_incidents.is_brief_output(args)
    try:
        if args.service is None:
            known = load_all_service_facts(ask, here, args.at)
            found = summarize_services(known)
            text = join_printable_lines(_merge_clones(found, known.status))
            if is_brief and not known.status_error:
                text = why_incidents.explain_all_services(here, known, list(found))
        else:
            service = qualify_service_name(args.service)
            known = load_service_facts(ask, here, service, args.at)
            if args.node is None and (fenced := _find_node_instead_of_service(known, args.service)):
                args.values["node"] = fenced
                return why_fenced.main(args, ask, here)
            instances = resolve_instances(known, service, may_be_node=args.node is None)
            node = None if args.node is None else resolve_node_name(known, args.node)
            found = (
                explain_service(ask, known, service)
                if instances == [service]
                else explain_clone(ask, known, service, instances)
            )
            found = replace(
                found,
                not_on=tuple(alternative for alternative in found.not_on if node in (None, alternative.node)),
            )
            stopped = [
                f"at {format_local_time(line.at_ms)}, the cluster {line.text}"
                for line in list_stopped_duplicates(known.lines, service)
            ]
            found = replace(found, notes=(*found.notes, *stopped))
            texts = (
                found.sentence,
                *found.notes,
                *found.instances.values(),
                *(alternative.because for alternative in found.not_on),
            )
            found = replace(found, times=index_local_times(texts))
            text = render_explanation(found) if node is None else render_why_not(found, node)
            text += join_printable_lines(f"  {sentence}" for sentence in stopped)
            if is_brief and not known.status_error:
                others = [
                    replace(
                        alternative, because=found.current_reasons.get(alternative.node, alternative.because)
                    )
                    for alternative in found.not_on
                ]
                if node is None or not others:
                    text = why_incidents.explain_instances(here, known, instances, others)
                else:
                    text = render_why_not(replace(found, not_on=tuple(others)), node)
    except (TimeError, QueryError, UnreachableError) as error:
        args.print_error(replace_unprintable(replace_instance_names(str(error))))
        if is_brief and isinstance(error, DeletedServiceError):
            args.out.write(why_incidents.read_last_definition(args.environ, error))
        return 1
    if known.status_error:
        cause = why_incidents.explain_missing_state(known) if is_brief else known.status_error
        args.print_error(f"{replace_unprintable(cause)}; showing the last known state")
    text = shorten_names(text) if is_brief else replace_instance_names(text)
    args.out.write(json.encode(found).decode() + "\n" if args.json else text)
    if not args.json:
        args.err.write(join_printable_lines(f"{args.command_name}: {note}" for note in known.notes))
    return 1 if known.status_error else 0


def _find_node_instead_of_service(known: FactsAtTime, name: str) -> str | None:
    """Return the full name of the node that is called `name`, unless a service has that name too."""
    try:
        resolve_instances(known, qualify_service_name(name))
    except QueryError:
        with suppress(QueryError):
            return resolve_node_name(known, name)
    return None


def summarize_services(known: FactsAtTime) -> dict[str, str]:
    """Return for each service where it is, or was, and why."""
    lines = exclude_discarded_events(known.lines)
    if known.status is not None and known.status.services is not None:
        return {
            s.name: _describe_current_location(
                s, get_logged_state_if_current(s, locate_service(lines, s.name)), known
            )
            for s in known.status.services or ()
        }
    stood = (locate_service(lines, name) for name in known.services)
    last = {line.subject: line.event for line in lines if line.event.startswith("service.")}
    return {
        then.service: _describe_past_location(then, known)
        for then in stood
        if then is not None and last[then.service] != "service.forgotten"
    }


def _merge_clones(sentences: Mapping[str, str], status: control.Status | None) -> list[str]:
    """Return the sentences with one for each clone in the status, in place of those for its copies and primaries."""
    clones = {clone.name: _describe_clone(clone) for clone in (status.clones if status else ())}
    merged = (clones.get(get_configured_name(ServiceName(name)), text) for name, text in sentences.items())
    return list(dict.fromkeys(merged))


def _describe_clone(clone: control.ServiceStatus) -> str:
    return f"{clone.name} is {clone.condition or clone.state}: {clone.because}"


def _get_answer_ms(known: FactsAtTime, then: ServiceLocation) -> int:
    """Return the time of an answer from the event log. Without one in the query, it is the last at which it was true."""
    if known.is_past:
        return known.at_ms
    # What a node observes by itself after losing the cluster says nothing about the services elsewhere.
    shared_ms = next((line.at_ms for line in reversed(known.lines) if not line.told_by), 0)
    return max(shared_ms, then.since_ms, 0 if then.lost is None else then.lost.at_ms)


def explain_service(ask: DaemonRequestSender, known: FactsAtTime, name: str) -> ServiceExplanation:
    """Return the answer for one service. Raises QueryError where this node does not know."""
    then = locate_service(exclude_discarded_events(known.lines), name)
    status = known.status
    service = next((s for s in (status.services or () if status else ()) if s.name == name), None)
    if service is not None:
        if status and service.state == "stopping" and not service.remark:  # only its own node fills that in
            waits = (problem.state for problem in status.problems or () if problem.key == f"remark:{name}")
            service = replace(service, remark=next(waits, ""))
        history = ask(control.GetHistory(LINES_MAX), timeout_s=ANSWER_S_MAX)
        lines = history.lines if isinstance(history, control.History) else ()
        then = get_logged_state_if_current(service, then)
        answer = ask(GetAlternativeNodes(ServiceName(name)), timeout_s=ANSWER_S_MAX)
        places = answer.places if isinstance(answer, AlternativeNodes) else None
        found = ServiceExplanation(
            service=service,
            causes=list_events_since_prior_start(service, lines, known.lines),
            at_ms=known.at_ms,
            is_past=False,
            sentence=_add_remedy(_describe_current_location(service, then, known), name, status),
            steps=() if then is None else _build_cause_chain(then),
            not_on=_explain_other_nodes(places, service, known, then),
            current_reasons={place.node: place.because for place in places or ()},
            notes=known.notes,
        )
        return found if then is None else _add_cause_fields(found, then)
    if then is None:
        reasons = "; ".join((known.status_error, *known.notes) if known.status_error else known.notes)
        text = f"this node's event log does not record where {name} was at {format_local_time(known.at_ms)}"
        raise QueryError(f"{text}{f'; {reasons}' if reasons else ''}")
    found = ServiceExplanation(
        service=(service := _reconstruct_status(known.lines, then)),
        causes=list_events_since_prior_start(
            service, [_make_history_line(line) for line in known.lines], known.lines
        ),
        at_ms=_get_answer_ms(known, then),
        is_past=True,
        sentence=_describe_past_location(then, known),
        steps=_build_cause_chain(then),
        not_on=tuple(
            AlternativeNode(
                node, _format_dated_placement_reason(then, explain_not_on_node(known.lines, then, node))
            )
            for node in list_known_nodes(known.lines)
            if node != then.node
        ),
        notes=known.notes,
    )
    return _add_cause_fields(found, then)


def _add_cause_fields(found: ServiceExplanation, then: ServiceLocation) -> ServiceExplanation:
    root = then.steps[0]
    if root.event != "operator.asked":
        return replace(found, since_ms=then.since_ms, cause=describe_state_cause(then))
    user, origin = split_requester(root)
    request = CausingRequest(
        at_ms=root.at_ms,
        user=user,
        origin=origin,
        node=root.node,
        operation=describe_operation(root),
        command=get_requester_fields(root).command,
    )
    return replace(found, since_ms=then.since_ms, cause=_summarize_event(root, then.service), request=request)


def explain_clone(
    ask: DaemonRequestSender, known: FactsAtTime, name: str, instances: Sequence[str]
) -> ServiceExplanation:
    """Return the answer for a clone. Its causes and other nodes are those of the primary role, if it has one."""
    sentences = summarize_services(known)
    own = {instance: sentences[instance] for instance in instances if instance in sentences}
    found = explain_service(ask, known, next(iter(own), name))
    if is_copy(found.service.name):
        found = replace(found, causes=(), steps=(), not_on=(), since_ms=None, cause="", request=None)
    status = known.status
    clone = next((clone for clone in (status.clones if status else ()) if clone.name == name), None)
    if clone is None:
        sentence = f"the instances of {name} at {format_local_time(found.at_ms)}:"
        return replace(found, sentence=sentence, instances=own)
    return replace(
        found,
        service=clone,
        sentence=_add_remedy(_describe_clone(clone), name, status),
        not_on=tuple(
            alternative
            for alternative in found.not_on
            if alternative.node in clone.copies and alternative.node not in clone.primaries
        ),
        instances=own,
    )


def render_explanation(found: ServiceExplanation) -> str:
    """Format the summary, the chain of causes, and a line for each other node."""
    lines = [found.sentence, *([found.service.remark] if found.service.remark else [])]
    lines += [f"  {sentence}" for sentence in found.instances.values()]
    if found.steps:
        lines += [
            "",
            *elide_middle_lines(
                [f"  {format_local_time(step.at_ms)}  {step.sentence or step.text}" for step in found.steps]
            ),
        ]
    text = join_printable_lines(lines)
    if not found.steps:
        text += render_history(control.History(found.causes))
    own = found.service.because  # already in the summary
    where = "primary on" if found.instances else "on"
    others = [place for place in found.not_on if place.because != own]
    if not found.service.owner and len({place.because for place in others}) == 1:
        others = [replace(others[0], node=", ".join(place.node for place in others))]
    places = [f"  not {where} {place.node}: {place.because}" for place in others]
    return text + "".join(f"{replace_unprintable(line)}\n" for line in (["", *places] if places else []))


def render_why_not(found: ServiceExplanation, node: str) -> str:
    """Return why the service is not on this node, or that it is."""
    place = next((place for place in found.not_on if place.node == node), None)
    verb = "was" if found.is_past else "is"
    if found.instances:
        copy = found.instances.get(make_copy_name(get_configured_name(found.service.name), node))
        role = found.sentence if place is None else f"it {verb} not the primary: {place.because}"
        return join_printable_lines([copy or f"no copy is recorded on {node}", role])
    text = found.sentence if place is None else f"{found.service.name} {verb} not on {node}: {place.because}"
    return f"{replace_unprintable(text)}\n"


def render_service_summary(service: control.ServiceStatus) -> str:
    """Return one sentence: what the service does, where, and the last reason."""
    because = f": {service.because}" if service.because else ""
    return f"{_describe_state(service)}{because}"


def list_events_since_prior_start(
    service: control.ServiceStatus, lines: Sequence[control.HistoryLine], logged: Sequence[LedgerLine] = ()
) -> tuple[control.HistoryLine, ...]:
    """Return the events of the service and its nodes since its previous start. `logged` is the event log."""
    own = [number for number, line in enumerate(lines) if line.subject == service.name]
    started = [number for number in own if lines[number].event == "service.started"]
    if service.state == "started" and started:
        started = started[:-1]
    first = started[-1] if started else (own[0] if own else len(lines))
    before = find_start_node(logged, service.name, lines[first].at_ms, lines[first].text) if started else ""
    nodes = {before, service.owner, service.last_owner} - {"", None}
    return tuple(
        line
        for line in lines[first:]
        if line.subject == service.name
        or line.event in ("services.locked", "services.unlocked")
        or (line.subject in nodes and line.event.startswith(NODE_EVENTS))
    )


def _describe_state(service: control.ServiceStatus) -> str:
    where = "" if service.owner is None else f" on {service.owner}"
    state = service.condition or service.state
    return f"{service.name} is {state}{where}{', frozen by an operator' if service.frozen else ''}"


def _add_remedy(sentence: str, name: str, status: control.Status | None) -> str:
    """Add the command that the status gives for a service that has failed or waits for one, unless it is there."""
    for problem in (status.problems if status else None) or ():
        if problem.remedy and not problem.planned and _is_concerned(problem, name):
            command = shlex.join(problem.remedy.command)
            if "standfast " in sentence or problem.remedy.node:
                return sentence
            advice = problem.advice or "fix the cause"
            subject = "" if name in problem.subjects else f" ({problem.headline})"
            return f"{sentence}{subject}; {advice}, then run: {command}"
    return sentence


def _is_concerned(problem: Problem, name: str) -> bool:
    return problem.severity is Severity.DOWN and name in (*problem.subjects, *problem.affected)


def _describe_current_location(
    service: control.ServiceStatus, then: ServiceLocation | None, known: FactsAtTime
) -> str:
    if then is None or then.lost is not None or service.state != "started":
        return render_service_summary(service)
    by = find_freeze_requester(known.lines, service.name) or "an operator"
    frozen = f"; {by} has frozen it" if service.frozen else ""
    partial = f"; it runs only partly: {service.because}" if service.partial else ""
    starting = "; it is still starting, and not yet known to serve" if service.is_warming_up else ""
    if is_on_probation(service):
        starting = "; it was restarted after repeated failures"
    return (
        f"{service.name} has been running on {service.owner} since "
        f"{format_local_time(then.since_ms)}, because {describe_state_cause(then)}{frozen}{partial}{starting}"
    )


def _describe_past_location(then: ServiceLocation, known: FactsAtTime) -> str:
    at_ms = _get_answer_ms(known, then)
    where = f" on {then.node}" if then.node else ""
    frozen = f"; {by} had frozen it" if (by := find_freeze_requester(known.lines, then.service)) else ""
    if then.lost is None:
        state = "running" if then.state == "started" else then.state
        wait = describe_wait(known.lines, then)
        return (
            f"{then.service} was {state}{where} at {format_local_time(at_ms)} "
            f"(since {format_local_time(then.since_ms)}), because "
            f"{describe_state_cause(then)}{wait and f'; {wait}'}{frozen}"
        )
    is_unsure = then.lost.event == "member.lost" or at_ms < then.lost.at_ms - then.lost.silent_ms
    end = "perhaps still" if is_unsure else "stopped"
    return (
        f"{then.service} was {end}{where} at {format_local_time(at_ms)}: {describe_event(then.lost)}{frozen}"
    )


def _build_cause_chain(then: ServiceLocation) -> tuple[CauseChainEvent, ...]:
    steps = merge(then.steps, then.waits, key=attrgetter("at_ms"))
    lines = (*steps, *then.in_place, *(() if then.lost is None else (then.lost,)))
    return tuple(
        CauseChainEvent(
            line.at_ms,
            line.event,
            line.subject,
            _describe_logged_event(line, then.service),
            _summarize_event(line, then.service),
            f"{describe_step(line, then.service)}{_describe_command(line)}",
        )
        for line in lines
    )


def _summarize_event(line: LedgerLine, service: str) -> str:
    if line.event == "operator.asked":
        return f"{split_requester(line)[0]} asked to {describe_operation(line)}"
    return (
        describe_root_cause((line,))
        if line.event.startswith("node.")
        else describe_event_for_service(line, service)
    )


def _describe_logged_event(line: LedgerLine, service: str) -> str:
    """Describe an event, including the operator's command if there was one."""
    command = _describe_command(line)
    return f"{describe_event(line)}{command}" if command else describe_event_for_service(line, service)


def _describe_command(line: LedgerLine) -> str:
    command = get_requester_fields(line).command
    return command and f", on {line.node} with: {command}"


def _explain_other_nodes(
    places: Sequence[AlternativeNode] | None,
    service: control.ServiceStatus,
    known: FactsAtTime,
    then: ServiceLocation | None,
) -> tuple[AlternativeNode, ...]:
    if places is not None:
        return tuple(replace(place, because=_add_placement_reason(place, then)) for place in places)
    if then is None:
        return ()
    return tuple(  # the daemon has not answered
        AlternativeNode(
            node.name, _format_dated_placement_reason(then, explain_not_on_node(known.lines, then, node.name))
        )
        for node in (known.status.nodes if known.status else ())
        if node.name != service.owner
    )


def _add_placement_reason(place: AlternativeNode, then: ServiceLocation | None) -> str:
    """For an eligible node, add why another one was chosen when the service started."""
    chosen = [node.because for node in then.passed if node.node == place.node] if then and place.could else []
    return (
        f"{place.because}; when it started: {chosen[0]}" if chosen and not place.is_delayed else place.because
    )


def _format_dated_placement_reason(then: ServiceLocation, why: str) -> str:
    if not why:
        return "no reason is recorded"
    is_choice = any(node.because == why for node in then.passed)
    return f"when it started, {format_local_time(then.chosen_ms)}: {why}" if is_choice else why


def _reconstruct_status(lines: Sequence[LedgerLine], then: ServiceLocation) -> control.ServiceStatus:
    """Reconstruct the service's past status from the event log, as far as possible."""
    ran = [line.node for line in lines if line.subject == then.service and line.event == "service.started"]
    before = ran[:-1] if then.state == "started" else ran
    return control.ServiceStatus(
        name=ServiceName(then.service),
        state=then.state,
        owner=then.node or None,
        last_owner=before[-1] if before else None,
        restarts=0,
        transition_s=then.since_ms // 1000,
        because=describe_state_cause(then),
    )


def _make_history_line(line: LedgerLine) -> control.HistoryLine:
    return control.HistoryLine(at_ms=line.at_ms, event=line.event, subject=line.subject, text=line.text)
