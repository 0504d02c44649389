"""The Prometheus text format, and the metrics that the console and the nodes export under the same names.

Pure. Source: Prometheus, "Exposition formats".
"""

from collections import Counter
from collections.abc import Iterable, Iterator, Mapping

from standfast.wire.control import CloneStatus, ServiceStatus
from standfast.wire.health import Problem, Severity

MEDIA_TYPE = "text/plain; version=0.0.4; charset=utf-8"

Sample = tuple[str, Mapping[str, str], float]
"""A metric's name, its labels and its value. One whose name ends with _total is a counter, any other a gauge."""

CLUSTER_METRICS = {
    "standfast_cluster_quorate": "1 if the cluster has quorum",
    "standfast_cluster_seen_seconds": "Unix time of the last cluster status",
    "standfast_cluster_problems": "number of current problems, by severity",
    "standfast_node_member": "1 if the node is an active member",
    "standfast_service_started": "1 if the service is running",
    "standfast_clone_copies": "number of started copies",
    "standfast_clone_copies_wanted": "number of copies that should be running",
    "standfast_clone_primaries": "number of promoted copies",
    "standfast_clone_primaries_wanted": "number of copies that should be promoted",
}


def build_cluster_samples(
    name: str,
    *,
    quorate: bool,
    seen_ms: int,
    problems: Iterable[Problem],
    nodes: Mapping[str, str],
    services: Iterable[ServiceStatus],
) -> Iterator[Sample]:
    """Yield the samples of CLUSTER_METRICS. `nodes` has the `node_state` of each node."""
    cluster = {"cluster": name}
    yield "standfast_cluster_quorate", cluster, quorate
    yield "standfast_cluster_seen_seconds", cluster, seen_ms // 1000
    bad = Counter(problem.severity for problem in problems)
    for severity in Severity:
        yield "standfast_cluster_problems", {**cluster, "severity": severity.name.lower()}, bad[severity]
    for node, state in nodes.items():
        yield "standfast_node_member", {**cluster, "node": node}, state in {"member", "drained"}
    for service in services:
        labels = {**cluster, "service": service.name}
        if not service.is_copy and not service.idle:
            yield "standfast_service_started", labels, service.state == "started"
        if isinstance(service, CloneStatus):
            yield "standfast_clone_copies", labels, len(service.copies)
            yield "standfast_clone_copies_wanted", labels, service.copies_wanted
            yield "standfast_clone_primaries", labels, len(service.primaries)
            yield "standfast_clone_primaries_wanted", labels, service.primaries_wanted


def render_exposition(meanings: Mapping[str, str], samples: Iterable[Sample]) -> str:
    """Render samples in the Prometheus text format, each metric preceded by its help text."""
    found: dict[str, list[str]] = {name: [] for name in meanings}
    for name, labels, value in samples:
        marks = ",".join(f'{key}="{_escape_label(text)}"' for key, text in labels.items())
        number = int(value) if isinstance(value, bool) else value
        found[name].append(f"{name}{{{marks}}} {number}\n" if marks else f"{name} {number}\n")
    return "".join(
        f"# HELP {name} {meanings[name]}\n# TYPE {name} {_get_metric_type(name)}\n{''.join(lines)}"
        for name, lines in found.items()
    )


def _get_metric_type(name: str) -> str:
    return "counter" if name.endswith("_total") else "gauge"


def _escape_label(text: str) -> str:
    return text.replace("\\", "\\\\").replace('"', '\\"').replace("\n", "\\n")
