"""The Prometheus metrics endpoint for all clusters."""

from collections.abc import Iterable

from starlette.responses import Response

from standfast.alerting import prometheus_format
from standfast.console.cluster_picture import ClusterPicture
from standfast.console.permissions import AccessRequirement
from standfast.console.web.endpoint import Endpoint, EndpointDocumentation
from standfast.console.web.request_context import RequestContext
from standfast.wire.management.ricci import Right


def render_metrics(clusters: Iterable[ClusterPicture]) -> str:
    """Render the metrics in the Prometheus text format, each preceded by its description."""
    samples = (
        sample
        for cluster in clusters
        for sample in prometheus_format.build_cluster_samples(
            cluster.name,
            cluster.status,
            seen_ms=cluster.seen_ms,
            problems=cluster.problems,
            nodes={node.name: node.state for node in cluster.nodes},
        )
    )
    return prometheus_format.render_exposition(prometheus_format.CLUSTER_METRICS, samples)


async def _serve_metrics(visit: RequestContext) -> Response:
    shown = (
        cluster
        for cluster in visit.console.list_cluster_statuses()
        if visit.has_permission(Right.VIEW, cluster.id)
    )
    return Response(render_metrics(shown), media_type=prometheus_format.MEDIA_TYPE)


ENDPOINTS = (
    Endpoint(
        "GET",
        "/api/metrics",
        AccessRequirement.ACCOUNT,
        _serve_metrics,
        EndpointDocumentation(
            "Get Prometheus metrics for your clusters.", gives=str, media_type="text/plain"
        ),
    ),
)
