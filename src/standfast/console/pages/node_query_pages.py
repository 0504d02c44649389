"""Pages that query a node: explanations, forecasts, history and configuration versions."""

import asyncio
from functools import partial

from msgspec.structs import replace
from starlette.responses import Response

from standfast.boot.server.boot_overview import BootStatus, list_recommended_actions
from standfast.cli.doctor.findings import Finding
from standfast.cli.ledger.why import ServiceExplanation
from standfast.conf.instances import get_configured_name
from standfast.console.composer.constraint_list import list_constraints
from standfast.console.composer.tree import list_resource_groups, shared_resources
from standfast.console.config.drafts import parse_draft_text
from standfast.console.http_errors import RequestError
from standfast.console.pages.badges import get_resource_badge
from standfast.console.pages.cluster_pages import get_requested_node, get_requested_service
from standfast.console.pages.fencing.fencing_sequence import FencingExplanation, list_fencing_steps
from standfast.console.pages.node_queries import (
    ANSWER_S,
    predict_consequences,
    run_json_query,
    run_read_only_command,
)
from standfast.console.pages.page_rendering import get_requested_cluster, render_cluster_tab, render_page
from standfast.console.pages.paging import select_page
from standfast.console.pages.timeline import (
    SPANS,
    TimelineReport,
    build_chart,
    describe_availability,
    prepare_report,
    select_serving_rows,
)
from standfast.console.pages.timeline_events import EVENTS_PER_PAGE, list_events
from standfast.console.web.request_context import RequestContext
from standfast.ids import ServiceName
from standfast.text import format_duration
from standfast.wire.control.protocol import History
from standfast.wire.control.service_logs import LOGS_CALL_S_MAX, LogsOutput

LOG_LENGTHS = ("50", "200", "1000")
INCIDENTS_MAX = 5  # on the page of a service
DOCTOR_S = 60.0  # some checks wait for timeouts
REPORT_S = 30.0  # a month of a busy cluster is long


async def explain_placement(visit: RequestContext) -> Response:
    """Say why a service is where it is, and why not elsewhere."""
    service = get_requested_service(visit)
    found, error = await run_json_query(
        visit, ("standfast", "why", service.name, "--json"), ServiceExplanation
    )
    alternatives: dict[tuple[bool, str], list[str]] = {}
    reasons = found.current_reasons if found else {}
    for place in found.not_on if found else ():
        current_reason = reasons.get(place.node, place.because)
        alternatives.setdefault((place.could, current_reason), []).append(place.node)
    return render_cluster_tab(
        visit, "why.html", "Services", service=service, why=found, alternatives=alternatives, error=error
    )


async def show_resources(visit: RequestContext) -> Response:
    """Show a service's resources according to the active configuration."""
    service, version = get_requested_service(visit), str(get_requested_cluster(visit).config_version)
    said = await run_read_only_command(visit, ("standfast", "config", "show", version))
    root, shared, rule_texts, error = None, {}, {}, said.error or said.errors.strip()
    if not error:
        document = parse_draft_text(said.output)
        groups = {f"{group.kind}:{group.label}": group for group in list_resource_groups(document)}
        root = groups.get(service.service or service.name)
        shared = {resource.name: resource for resource in shared_resources(document)}
        rule_texts = {row.key: row.text for row in list_constraints(document)}
    return render_cluster_tab(
        visit,
        "resources.html",
        "Services",
        service=service,
        root=root,
        shared=shared,
        rule_texts=rule_texts,
        get_resource_badge=partial(get_resource_badge, service),
        error=error,
    )


async def show_forecast(visit: RequestContext) -> Response:
    """Say what happens if a node dies now."""
    node = get_requested_node(visit)
    found = await predict_consequences(visit, ("standfast", "forecast", node.name, "--json"))
    return render_cluster_tab(visit, "forecast.html", "Nodes", node=node, found=found)


async def explain_fencing(visit: RequestContext) -> Response:
    """Say why a node was fenced last, and how that went."""
    node = get_requested_node(visit)
    command = ("standfast", "why", "--node", node.name, "--json")
    found, error = await run_json_query(visit, command, FencingExplanation)
    return render_cluster_tab(
        visit,
        "fenced.html",
        "Nodes",
        node=node,
        explanation=found,
        steps=list_fencing_steps(node.name, found) if found else (),
        format_duration=format_duration,
        error=error,
    )


async def show_agent_output(visit: RequestContext) -> Response:
    """Show the output of a service's last failed agent on each node, newest first."""
    service = get_requested_service(visit)
    nodes = [node.name for node in get_requested_cluster(visit).nodes if node.daemon is not None]
    command = ("standfast", "report", "--events", f"--output={service.name}", "--json")
    answers = await asyncio.gather(*(run_json_query(visit, command, History, node=name) for name in nodes))
    results = dict(zip(nodes, answers, strict=True))
    outputs = [(name, line) for name, (found, _) in results.items() if found for line in found.lines]
    return render_cluster_tab(
        visit,
        "agent_output.html",
        "Services",
        service=service,
        outputs=sorted(outputs, key=lambda pair: -pair[1].at_ms),
        errors={name: error for name, (found, error) in results.items() if found is None},
    )


async def show_service_logs(visit: RequestContext) -> Response:
    """Show the end of a service's logs, by default from the nodes that run it."""
    service, query = get_requested_service(visit), visit.request.query_params
    name, node, lines = (
        service.service or service.name,
        query.get("node", ""),
        query.get("lines", LOG_LENGTHS[0]),
    )
    if lines not in LOG_LENGTHS:
        raise RequestError(f'invalid number of lines "{lines}"; choose one on the page', code="form-field")
    command = (
        "standfast",
        "service",
        "logs",
        name,
        f"--lines={lines}",
        "--json",
        *([f"--node={node}"] if node else []),
    )
    found, error = await run_json_query(visit, command, LogsOutput, within_s=LOGS_CALL_S_MAX + ANSWER_S)
    return render_cluster_tab(
        visit,
        "service_logs.html",
        "Services",
        name=name,
        chosen_node=node,
        lines=lines,
        lengths=LOG_LENGTHS,
        found=found,
        error=error,
    )


async def show_diagnostics(visit: RequestContext) -> Response:
    """Run `standfast doctor` on a node and show its findings."""
    node = get_requested_node(visit)
    found, error = await run_json_query(
        visit, ("standfast", "doctor", "--json"), tuple[Finding, ...], node=node.name, within_s=DOCTOR_S
    )
    return render_cluster_tab(visit, "doctor.html", "Nodes", node=node, findings=found or (), error=error)


async def show_boot_status(visit: RequestContext) -> Response:
    """Show the boot progress of the diskless machines that this node serves."""
    node = get_requested_node(visit)
    found, error = await run_json_query(
        visit, ("standfast", "boot", "status", "--json"), BootStatus, node=node.name, within_s=REPORT_S
    )
    todo = list_recommended_actions(found) if found else ()
    return render_cluster_tab(visit, "boots.html", "Nodes", node=node, found=found, todo=todo, error=error)


async def show_service_history(visit: RequestContext) -> Response:
    """Show a service's availability in the last 30 days, and its latest incidents."""
    service = get_requested_service(visit)
    name = service.service or service.name
    report, error = await _fetch_report(visit, "30d")
    chart, availabilities, incidents = None, [], []
    if report is not None:
        rows = tuple(row for row in report.timeline if get_configured_name(ServiceName(row.name)) == name)
        chart = build_chart(replace(report, timeline=rows))
        availabilities = [describe_availability(report, row) for row in select_serving_rows(rows)]
        incidents = [event for event in list_events(report, service=name) if event.is_incident]
    return render_cluster_tab(
        visit,
        "service_history.html",
        "Services",
        name=name,
        report=report,
        error=error,
        chart=chart,
        availabilities=availabilities,
        incidents=incidents[:INCIDENTS_MAX],
    )


async def _fetch_report(visit: RequestContext, since: str) -> tuple[TimelineReport | None, str]:
    command = ("standfast", "report", "--json", "--since", since)
    report, error = await run_json_query(visit, command, TimelineReport, within_s=REPORT_S)
    return None if report is None else prepare_report(report, get_requested_cluster(visit).status), error


def show_timeline_header(visit: RequestContext, layout: str) -> Response:
    """Show the cluster's current health above a timeline, which the browser keeps as it was loaded."""
    cluster = get_requested_cluster(visit)
    return render_page(visit, "cluster_frame.html", layout=layout, cluster=cluster, tab="History")


async def show_timeline(visit: RequestContext) -> Response:
    """Show the cluster's timeline."""
    query = visit.request.query_params
    since, search = query.get("since", "24h"), query.get("q", "")
    if since not in dict(SPANS):
        raise RequestError(f'invalid time range "{since}"; choose one on the page', code="story-since")
    report, error = await _fetch_report(visit, since)
    events = sorted(list_events(report, search) if report else (), key=lambda event: not event.is_incident)
    return render_cluster_tab(
        visit,
        "timeline.html",
        "History",
        has_live_header=True,
        search=search,
        since=since,
        spans=SPANS,
        report=report,
        error=error,
        chart=build_chart(report, search) if report else None,
        events=select_page(events, query.get("page", ""), EVENTS_PER_PAGE),
    )
