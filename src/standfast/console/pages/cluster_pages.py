"""The dashboard and the status pages of each cluster."""

from collections.abc import Mapping

from msgspec.structs import replace
from starlette.responses import Response

from standfast.alerting.problem_causes import find_agent_failure
from standfast.console.cluster_picture import ClusterPicture, NodePicture
from standfast.console.http_errors import NodeError, NotFoundError
from standfast.console.pages.badges import SILENT_MS, count_badges
from standfast.console.pages.cached_queries import get_config_outline, get_node_forecast
from standfast.console.pages.config_outline import ConfigOutline
from standfast.console.pages.consequences import build_plan_effects
from standfast.console.pages.diagram import build_diagram
from standfast.console.pages.page_rendering import get_requested_cluster, list_visible_clusters, render_page
from standfast.console.pages.paging import select_page
from standfast.console.pages.service_table import (
    DEFAULT_SORT,
    PAGE_SIZE,
    ServiceEntry,
    filter_services,
    list_service_entries,
    read_service_filter,
    read_sort_order,
    sort_services,
)
from standfast.console.pages.template_functions import summarize_cluster_sizes, summarize_health
from standfast.console.permissions import AccessRequirement
from standfast.console.web.request_context import RequestContext
from standfast.console.work.query_cache import CachedResult
from standfast.wire.capacity import describe_capacity
from standfast.wire.control import ServiceStatus
from standfast.wire.forecast import FailureKind
from standfast.wire.status_rows import collect_node_attributes, list_all_rows
from standfast.wire.storage import DISK_KINDS, StorageKind
from standfast.wire.storage_overview import StorageOverview, build_storage_overview

_DRAWN_KINDS = DISK_KINDS | {StorageKind.VOLUME_GROUP, StorageKind.GFS2}
NODE_SERVICES = 10  # the most urgent ones, on a node's page


def show_dashboard(visit: RequestContext, layout: str) -> Response:
    """Show the problems of all visible clusters, worst first, and a summary of each cluster."""
    clusters = list_visible_clusters(visit)
    return render_page(
        visit,
        "dashboard.html",
        layout=layout,
        clusters=clusters,
        boot_servers=visit.console.boot_servers.all() if visit.has_permission(AccessRequirement.ADD) else (),
        mail_fault=visit.console.mail.state.fault
        if visit.has_permission(AccessRequirement.ADMINISTRATOR)
        else "",
        worst=summarize_health(clusters),
        summary=summarize_cluster_sizes(clusters),
    )


def show_overview(visit: RequestContext, layout: str) -> Response:
    """Show the cluster overview. The parameter `fail` names a node whose failure is forecast on the diagram."""
    cluster, failing = get_requested_cluster(visit), visit.request.query_params.get("fail", "")
    outline = get_config_outline(visit, cluster).value or ConfigOutline()
    if all(node.name != failing for node in cluster.nodes):
        failing = ""
    result = get_node_forecast(visit, cluster, failing) if failing else CachedResult()
    failures = result.value.failures if result.value else ()
    forecast = next((one for one in failures if one.kind is FailureKind.NODE), None)
    is_stale = cluster.status is not None and visit.console.clock_ms() - cluster.seen_ms > SILENT_MS
    return _render_cluster_page(
        visit,
        "cluster.html",
        layout,
        "Overview",
        diagram=build_diagram(cluster, outline.link_count, forecast, is_stale=is_stale),
        failing=failing,
        forecast=forecast,
        forecast_result=result,
        forecast_notes=build_plan_effects(result.value).notes if result.value else (),
    )


def show_services(visit: RequestContext, layout: str) -> Response:
    """Show one page of the services that match the filter."""
    cluster, query = get_requested_cluster(visit), visit.request.query_params
    entries = _list_services(visit, cluster)
    wanted, order = read_service_filter(query), read_sort_order(query.get("sort", ""))
    matching = sort_services(filter_services(cluster, entries, wanted), order)
    return _render_cluster_page(
        visit,
        "services.html",
        layout,
        "Services",
        page=select_page(matching, query.get("page", ""), PAGE_SIZE),
        total=len(entries),
        wanted=wanted,
        order=order,
        parameters={**wanted.parameters, "sort": "" if order == DEFAULT_SORT else order},
        states=count_badges(entry.badge for entry in entries),
    )


def resolve_selected_services(visit: RequestContext, fields: Mapping[str, str]) -> set[str]:
    """Return the services that the table's form selects: the ticked ones, or with `all`, those that match its filter."""
    if not fields.get("all"):
        return {name.removeprefix("on:") for name in fields if name.startswith("on:")}
    cluster = get_requested_cluster(visit)
    matching = filter_services(cluster, _list_services(visit, cluster), read_service_filter(fields))
    return {entry.service.name for entry in matching}


def _list_services(visit: RequestContext, cluster: ClusterPicture) -> list[ServiceEntry]:
    return list_service_entries(cluster, get_config_outline(visit, cluster).value or ConfigOutline())


def show_nodes(visit: RequestContext, layout: str) -> Response:
    """Show the table of nodes."""
    return _render_cluster_page(visit, "nodes.html", layout, "Nodes")


def show_storage(visit: RequestContext, layout: str) -> Response:
    """Show the shared disks, mounts and application locks."""
    cluster = get_requested_cluster(visit)
    storage = StorageOverview() if cluster.status is None else build_storage_overview(cluster.status)
    return _render_cluster_page(
        visit,
        "storage.html",
        layout,
        "Storage",
        storage=storage,
        drawn=[shared for shared in storage.items if shared.kind in _DRAWN_KINDS],
    )


def show_service(visit: RequestContext, layout: str) -> Response:
    """Show one service, clone or instance."""
    try:
        service = get_requested_service(visit)
    except NodeError:
        return _show_unreported_service(visit, layout)
    entries = _list_services(visit, get_requested_cluster(visit))
    entry = next((one for one in entries if one.service.name == (service.service or service.name)), None)
    return _render_cluster_page(
        visit,
        "service.html",
        layout,
        "Services",
        service=service,
        entry=entry,
        failure=find_agent_failure(service.because)
        if service.state != "started" or service.partial
        else None,
    )


def _show_unreported_service(visit: RequestContext, layout: str) -> Response:
    """Show a service's last known state, if there is one, while no node reports services."""
    name, last = visit.path_params["service"], visit.console.clusters.find_last_service_report(visit.cluster)
    rows = list_all_rows(last.status) if last and last.status else ()
    return _render_cluster_page(
        visit,
        "service_unreported.html",
        layout,
        "Services",
        name=name,
        service=next((row for row in rows if row.name == name), None),
        reported_ms=last.heard_ms if last else 0,
    )


def show_node(visit: RequestContext, layout: str) -> Response:
    """Show one node and its most urgent services."""
    node, cluster = get_requested_node(visit), get_requested_cluster(visit)
    status = cluster.status
    local = [
        replace(entry, instances=tuple(one for one in entry.instances if one.owner == node.name))
        for entry in _list_services(visit, cluster)
        if node.name in entry.nodes
    ]
    return _render_cluster_page(
        visit,
        "node.html",
        layout,
        "Nodes",
        node=node,
        attributes={} if status is None else collect_node_attributes(status, node.name),
        capacity="" if status is None else describe_capacity(status.capacity, node.name),
        services=select_page(sort_services(local), "", NODE_SERVICES),
    )


async def show_help(visit: RequestContext) -> Response:
    """Explain the states and terms that the console uses."""
    return render_page(visit, "help.html", here="help")


def get_requested_service(visit: RequestContext) -> ServiceStatus:
    """Return the service named in the URL; raises NotFoundError, or NodeError if no node reports services."""
    name, cluster = visit.path_params["service"], get_requested_cluster(visit)
    for found in cluster.rows:
        if found.name == name:
            return found
    if cluster.status is None or cluster.status.services is None:
        raise NodeError(
            f"{cluster.name}: no node is reporting service status; try again shortly",
            code="services-untold",
        )
    raise NotFoundError(f'service "{name}" does not exist', code="service-gone")


def get_requested_node(visit: RequestContext) -> NodePicture:
    """Return the node that the address names; raises NotFoundError."""
    name = visit.path_params["node"]
    for found in get_requested_cluster(visit).nodes:
        if found.name == name:
            return found
    raise NotFoundError(f'node "{name}" does not exist', code="node-gone")


def _render_cluster_page(
    visit: RequestContext, template: str, layout: str, tab: str, **values: object
) -> Response:
    cluster = get_requested_cluster(visit)
    return render_page(
        visit,
        template,
        layout=layout,
        here="clusters",
        cluster=cluster,
        tab=tab,
        **values,
    )
