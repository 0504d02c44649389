"""How all clusters are, for Prometheus and whoever else reads its text.

Source: Prometheus, "Exposition formats".
"""

from collections import Counter
from collections.abc import Iterable, Iterator

from starlette.responses import Response

from standfast.console.cluster_picture import ClusterPicture, Severity
from standfast.console.rights import Need
from standfast.console.web.endpoint import Description, Endpoint
from standfast.console.web.visit import Visit
from standfast.wire.ricci import Right

MEDIA_TYPE = "text/plain; version=0.0.4; charset=utf-8"

_MEANINGS = {
    "standfast_cluster_quorate": "1 while the cluster has quorum",
    "standfast_cluster_seen_seconds": "Unix time of what is known of the cluster",
    "standfast_cluster_problems": "what is not well, by how bad it is",
    "standfast_node_member": "1 while the node takes part",
    "standfast_service_started": "1 while the service runs",
}


def render_metrics(clusters: Iterable[ClusterPicture]) -> str:
    """Return the text, each metric with its meaning first."""
    found: dict[str, list[str]] = {name: [] for name in _MEANINGS}
    for cluster in clusters:
        for name, labels, value in _samples(cluster):
            marks = ",".join(
                f'{key}="{_escaped(text)}"' for key, text in {"cluster": cluster.name, **labels}.items()
            )
            found[name].append(f"{name}{{{marks}}} {value}\n")
    return "".join(
        f"# HELP {name} {_MEANINGS[name]}\n# TYPE {name} gauge\n{''.join(lines)}"
        for name, lines in found.items()
    )


def _samples(cluster: ClusterPicture) -> Iterator[tuple[str, dict[str, str], int]]:
    yield "standfast_cluster_quorate", {}, int(cluster.quorate)
    yield "standfast_cluster_seen_seconds", {}, cluster.seen_ms // 1000
    bad = Counter(problem.severity for problem in cluster.problems)
    for severity in Severity:
        yield "standfast_cluster_problems", {"severity": severity.name.lower()}, bad[severity]
    for node in cluster.nodes:
        yield "standfast_node_member", {"node": node.name}, int(node.state in {"member", "drained"})
    for service in cluster.services:
        yield "standfast_service_started", {"service": service.name}, int(service.state == "started")


def _escaped(text: str) -> str:
    return text.replace("\\", "\\\\").replace('"', '\\"').replace("\n", "\\n")


async def _metrics(visit: Visit) -> Response:
    shown = (cluster for cluster in visit.console.pictures() if visit.may(Right.VIEW, cluster.id))
    return Response(render_metrics(shown), media_type=MEDIA_TYPE)


ENDPOINTS = (
    Endpoint(
        "GET",
        "/api/metrics",
        Need.ACCOUNT,
        _metrics,
        Description("All clusters that you may see, for Prometheus.", gives=str, media_type="text/plain"),
    ),
)
