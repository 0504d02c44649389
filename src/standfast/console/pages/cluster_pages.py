"""The dashboard and the status pages of each cluster."""

from starlette.responses import Response

from standfast.console.cluster_picture import ClusterPicture, NodePicture
from standfast.console.http_errors import NodeError, NotFoundError
from standfast.console.pages.diagram import lay_out_diagram
from standfast.console.pages.page_rendering import get_requested_cluster, list_visible_clusters, render_page
from standfast.console.pages.template_functions import summarize_cluster_sizes, summarize_health
from standfast.console.permissions import AccessRequirement
from standfast.console.web.request_context import RequestContext
from standfast.wire.capacity import describe_capacity
from standfast.wire.control import ServiceStatus
from standfast.wire.status_rows import collect_node_attributes
from standfast.wire.storage import DISK_KINDS, StorageKind
from standfast.wire.storage_overview import StorageOverview, build_storage_overview

_DRAWN_KINDS = DISK_KINDS | {StorageKind.VOLUME_GROUP, StorageKind.GFS2}
WIDE, NARROW = 4, 2  # nodes side by side in the drawing, on a screen and on a phone


def show_dashboard(visit: RequestContext, layout: str) -> Response:
    """Show the problems of all visible clusters, worst first, and a summary of each cluster."""
    clusters = list_visible_clusters(visit)
    problems = [(cluster, problem) for cluster in clusters for problem in cluster.problems]
    return render_page(
        visit,
        "dashboard.html",
        layout=layout,
        clusters=clusters,
        boot_servers=visit.console.boot_servers.all() if visit.has_permission(AccessRequirement.ADD) else (),
        mail_fault=visit.console.mail.state.fault
        if visit.has_permission(AccessRequirement.ADMINISTRATOR)
        else "",
        problems=sorted(problems, key=lambda pair: pair[1].severity),
        worst=summarize_health(clusters),
        summary=summarize_cluster_sizes(clusters),
    )


def show_overview(visit: RequestContext, layout: str) -> Response:
    """Show the cluster overview with its problems and diagram."""
    return _render_cluster_page(visit, "cluster.html", layout, "Overview")


def show_services(visit: RequestContext, layout: str) -> Response:
    """All services."""
    return _render_cluster_page(visit, "services.html", layout, "Services")


def show_nodes(visit: RequestContext, layout: str) -> Response:
    """All nodes."""
    return _render_cluster_page(visit, "nodes.html", layout, "Nodes")


def show_fencing(visit: RequestContext, layout: str) -> Response:
    """Show each node's fence devices and the fencing history."""
    return _render_cluster_page(visit, "fencing.html", layout, "Fencing")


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
    """One service."""
    return _render_cluster_page(
        visit, "service.html", layout, "Services", service=get_requested_service(visit)
    )


def show_node(visit: RequestContext, layout: str) -> Response:
    """One node."""
    node, status = get_requested_node(visit), get_requested_cluster(visit).status
    attributes = {} if status is None else collect_node_attributes(status, node.name)
    capacity = "" if status is None else describe_capacity(status.capacity, node.name)
    return _render_cluster_page(
        visit, "node.html", layout, "Nodes", node=node, attributes=attributes, capacity=capacity
    )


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
        **lay_out_diagrams(visit, cluster),
        **values,
    )


def lay_out_diagrams(visit: RequestContext, cluster: ClusterPicture) -> dict[str, object]:
    """Return the drawing for wide and for narrow screens."""
    now_ms = visit.console.clock_ms()
    return {
        "wide": lay_out_diagram(cluster, WIDE, now_ms),
        "narrow": lay_out_diagram(cluster, NARROW, now_ms),
    }
