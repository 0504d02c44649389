"""The layout of standfast status on a terminal: health, problems, nodes, and one row for each service.

Pure, except that it reads the time zone.
"""

import shlex
from collections import Counter
from collections.abc import Iterator, Sequence

from msgspec.structs import replace

from standfast.alerting.problem_builder import shorten_service_name
from standfast.alerting.service_summary import (
    CopySummary,
    ServiceSummary,
    summarize_services,
)
from standfast.cli.services.status_problem import format_short_time, render_problem
from standfast.cli.services.status_verdict import (
    BOLD,
    GREEN,
    RED,
    TEXT_WIDTH_MIN,
    YELLOW,
    SummaryStyle,
    list_shown_nodes,
    render_health,
    wrap_text,
)
from standfast.errors import StandfastError
from standfast.operations.services.selection import require_services, select_services
from standfast.text import format_bytes, format_duration, replace_unprintable
from standfast.wire.bans import Ban
from standfast.wire.control.capacity import describe_capacity
from standfast.wire.control.protocol import NodeStatus, Status
from standfast.wire.control.status_rows import collect_node_attributes, list_resource_parts
from standfast.wire.endpoints import EndpointCondition
from standfast.wire.health import (
    CauseKind,
    NodeCondition,
    ServiceCondition,
)
from standfast.wire.replica_agent import ReplicaState
from standfast.wire.storage_overview import list_storage_states

PROBLEMS_MAX = 8
SERVICES_MAX = 30  # a larger cluster shows only the services that need attention
NAME_WIDTH_MAX = 28  # a longer name gets a line of its own
_COLOURS = {
    **dict.fromkeys(("running", "online"), GREEN),
    **dict.fromkeys(("starting", "stopping", "waiting", "unknown", "standby", "maintenance"), YELLOW),
    **dict.fromkeys(("stopped", "failed", "lost", "offline"), RED),
}
_ROUTINE_REPLICA_STATES = frozenset({ReplicaState.PRIMARY, ReplicaState.STREAMING})


def render_summary(status: Status, style: SummaryStyle) -> str:
    """Return the summary of a status. Raises StandfastError if `style` names an unknown service."""
    if style.services and status.services is not None:
        return _render_selected_services(status, style)
    services, problems = summarize_services(status), status.problems or ()
    shown = problems if style.shows_all else problems[:PROBLEMS_MAX]
    omitted = len(problems) - len(shown)
    sections = [
        render_health(status, services, style),
        *(render_problem(problem, status, style) for problem in shown),
        wrap_text(f"Problems not listed: {omitted}; list them with --all" if omitted else "", style.columns),
        _render_nodes(status, services, style),
        _render_services(services, status, style),
        _render_table(("STORAGE", "STATE"), list_storage_states(status.storage, status.locks), style),
        _render_table(("RESOURCE", "STATE"), list_resource_parts(status) if style.shows_all else (), style),
        wrap_text(_describe_votes(status) if style.shows_all else "", style.columns),
    ]
    return "\n\n".join("\n".join(lines) for lines in sections if lines) + "\n"


def _describe_votes(status: Status) -> str:
    if (votes := status.election) is None:
        return ""
    device = f" (quorum device: {votes.device_votes} of {votes.device_votes_expected})"
    expected = "two-node mode" if votes.two_node else f"{votes.expected_votes} expected"
    present = f"{votes.total_votes} present{device if votes.device_votes_expected else ''}"
    return f"Votes: {present}, {votes.quorum} needed for quorum, {expected}"


def _render_selected_services(status: Status, style: SummaryStyle) -> str:
    """Return the rows of some services, their problems, and those of their nodes and of the whole cluster."""
    for node in status.nodes:
        if (name := f"service:{node.name}") in style.services and not select_services(status, [name]):
            raise StandfastError(
                f"{node.name} is a node; see: standfast why {node.name}", code="service-unknown"
            )
    require_services(status, style.services)
    rows = select_services(status, style.services)
    names = {row.service or row.name for row in rows}
    related = {name for row in rows for name in (row.name, row.service, row.owner) if name}
    problems = (
        problem
        for problem in status.problems or ()
        if not problem.subject or not related.isdisjoint((*problem.subjects, *problem.affected))
    )
    sections = [
        _render_services(
            [service for service in summarize_services(status) if service.name in names], status, style
        ),
        *(render_problem(problem, status, style) for problem in problems),
        _render_table(
            ("RESOURCE", "STATE"), list_resource_parts(replace(status, services=tuple(rows))), style
        ),
    ]
    return "\n\n".join("\n".join(lines) for lines in sections if lines) + "\n"


def _render_nodes(status: Status, services: Sequence[ServiceSummary], style: SummaryStyle) -> list[str]:
    counts = Counter(
        node
        for service in services
        if service.is_clone or service.condition in (ServiceCondition.RUNNING, ServiceCondition.UNKNOWN)
        for node in service.nodes
    )
    rows = [
        (
            node.name,
            node.condition,
            "-" if status.services is None or not node.online else str(counts[node.name]),
            "; ".join(filter(None, _list_node_notes(node, status, style))),
        )
        for node in list_shown_nodes(status)
    ]
    return _render_table(("NODE", "STATE", "SERVICES", "NOTES"), rows, style)


def _list_node_notes(node: NodeStatus, status: Status, style: SummaryStyle) -> Iterator[str]:
    if node.local:
        yield "this node"
    if node.impairment:
        yield "impaired"
    if node.estranged:
        yield "not in cluster.conf"
    if node.condition == NodeCondition.ONLINE and status.quorate and not node.manager:
        yield "its daemon is not ready"
    if node.online:
        yield describe_capacity(status.capacity, node.name)
    if style.shows_all:
        values = collect_node_attributes(status, node.name)
        yield " ".join(f"{name}={shlex.quote(value)}" for name, value in values.items())


def _render_services(services: Sequence[ServiceSummary], status: Status, style: SummaryStyle) -> list[str]:
    shown, descriptions = services, status.descriptions if style.shows_all else {}
    if len(services) > SERVICES_MAX and not style.shows_all:
        shown = sorted(filter(_rate_urgency, services), key=_rate_urgency, reverse=True)[:SERVICES_MAX]
    rows = [
        (
            summary.label,
            summary.condition,
            _format_location(summary),
            "; ".join(
                filter(None, (*_list_service_notes(summary, status.time_s), descriptions.get(summary.name)))
            ),
        )
        for summary in shown
    ]
    lines = _render_table(("SERVICE", "STATE", "RUNS ON", "NOTES"), rows, style)
    omitted = Counter(service.condition for service in services) - Counter(
        summary.condition for summary in shown
    )
    if omitted:
        counts = ", ".join(f"{count} {condition}" for condition, count in omitted.most_common())
        lines += wrap_text(f"Services not listed: {counts}; list them with --all", style.columns)
    return lines


def _rate_urgency(service: ServiceSummary) -> int:
    """Return how urgently a service needs attention, or 0 if nothing is remarkable about it."""
    tests = (
        service.condition == ServiceCondition.FAILED,
        service.condition in (ServiceCondition.STOPPED, ServiceCondition.WAITING, ServiceCondition.UNKNOWN),
        any(endpoint.condition != EndpointCondition.ANSWERS for endpoint in service.endpoints),
        any(resource.problem for resource in service.resources),
        service.degraded or service.condition in (ServiceCondition.STARTING, ServiceCondition.STOPPING),
        service.frozen or bool(service.bans),
        service.condition == ServiceCondition.DISABLED or bool(service.preferred_node),
    )
    return len(tests) - tests.index(True) if any(tests) else 0


def _format_location(service: ServiceSummary) -> str:
    if service.is_clone and service.condition != ServiceCondition.DISABLED:
        return f"{service.copy_count} nodes"
    return ", ".join(service.nodes) or "-"


def _list_service_notes(service: ServiceSummary, time_s: int) -> Iterator[str]:
    if service.frozen:
        yield "frozen (not recovered)"
    if service.planned and service.condition != ServiceCondition.DISABLED:
        yield "planned"
    if service.condition in (ServiceCondition.STARTING, ServiceCondition.STOPPING) and service.since_s:
        yield f"for {_format_age(time_s - service.since_s)}"
    if service.condition == ServiceCondition.WAITING and (cause := service.cause):
        awaited = {
            CauseKind.FENCING.value: f"the {'lost node' if service.requires == 'quorum' else 'fencing of'} {cause.node}",
            CauseKind.ADDRESS.value: "its address",
            CauseKind.IMPAIRMENT.value: f"the impaired node {cause.node}",
            CauseKind.PROBE.value: "the first probe",
            CauseKind.STARTUP.value: "other services",
        }
        yield f"for {awaited.get(cause.kind, shorten_service_name(cause.service))}"
    if service.is_clone and service.condition != ServiceCondition.DISABLED:
        yield from _describe_copies(service)
    elif service.degraded:
        yield "a resource is stopped"
    elif service.condition == ServiceCondition.RUNNING and service.cause:
        yield "restarted after repeated failures"
    for endpoint in service.endpoints:
        if endpoint.condition != EndpointCondition.ANSWERS:
            yield (
                f"{endpoint.headline} on {endpoint.checks[0].node}" if service.is_clone else endpoint.headline
            )
    yield from dict.fromkeys(resource.summary for resource in service.resources if resource.summary)
    if service.preferred_node:
        yield f"off its preferred node {service.preferred_node}"
    if service.requires == "quorum":
        yield "fails over without fencing"
    yield from (_describe_ban(ban, time_s) for ban in service.bans)


def _describe_copies(clone: ServiceSummary) -> Iterator[str]:
    groups: dict[str, list[str]] = {"primary": [], "secondary": [], ServiceCondition.RUNNING: []}
    for copy in clone.copies:
        if not copy.idle:
            groups.setdefault(copy.role or copy.condition, []).append(_describe_copy(copy, clone))
    if clone.primaries_wanted and not clone.primaries:
        yield "no primary"
    for word, nodes in groups.items():
        if nodes:
            yield f"{'' if word == ServiceCondition.RUNNING else f'{word} '}on {', '.join(nodes)}"


def _describe_copy(copy: CopySummary, clone: ServiceSummary) -> str:
    report = copy.replica.report if copy.replica and copy.role else None
    details = (
        copy.frozen and not clone.frozen and "frozen",
        report
        and report.state not in _ROUTINE_REPLICA_STATES
        and ("not streaming" if report.state is ReplicaState.STANDBY else report.state.value),
        report and report.progress is not None and f"{report.progress}%",
        copy.lag is not None and f"lag {format_bytes(copy.lag)}",
    )
    text = ", ".join(detail for detail in details if isinstance(detail, str))
    return f"{copy.node} ({text})" if text else copy.node


def _describe_ban(ban: Ban, time_s: int) -> str:
    text = f"{'primary ' if ban.service.startswith('primary') else ''}banned from {ban.node}"
    return f"{text} until {format_short_time(ban.until_s, time_s)}" if ban.until_s else text


def _render_table(titles: Sequence[str], rows: Sequence[Sequence[str]], style: SummaryStyle) -> list[str]:
    """Return a table whose second column is a state. The last column wraps, or moves below a row that is too wide."""
    if not rows:
        return []
    if not any(row[-1] for row in rows):
        return _render_table(titles[:-1], [row[:-1] for row in rows], style)
    table = [[replace_unprintable(cell) for cell in row] for row in (titles, *rows)]
    widths = [
        max(len(cell) for cell in column if len(cell) <= NAME_WIDTH_MAX) + 2
        for column in list(zip(*table, strict=True))[:-1]
    ]
    is_stacked = style.columns - sum(widths) < TEXT_WIDTH_MIN
    indent = " " * (2 if is_stacked else sum(widths))
    lines = []
    for number, (*cells, last) in enumerate(table):
        if len(cells[0]) > NAME_WIDTH_MAX:
            lines += wrap_text(cells[0], style.columns)
            cells[0] = ""
        is_below = is_stacked or any(len(cell) > NAME_WIDTH_MAX for cell in cells)
        padded = [f"{cell}  ".ljust(width) for cell, width in zip(cells, widths, strict=True)]
        if len(cells) > 1:
            padded[1] = padded[1].replace(cells[1], style.paint(cells[1], _COLOURS.get(cells[1], "")), 1)
        wrapped = wrap_text(last, style.columns - len(indent))
        line = ("".join(padded) + ("" if is_below or not wrapped else wrapped.pop(0))).rstrip()
        lines.append(line if number else style.paint(line, BOLD))
        lines += (indent + wrapped_line for wrapped_line in wrapped if number)
    return lines


def _format_age(seconds: int) -> str:
    return f"{max(0, seconds)} s" if seconds < 60 else format_duration(seconds // 60 * 60_000)
