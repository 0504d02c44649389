"""The Prometheus text format, and the metrics that the console and the nodes export under the same names.

Pure. Source: Prometheus, "Exposition formats".
"""

from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence

from standfast.alerting.conditions import is_caused_by, is_started
from standfast.wire.control.protocol import CloneStatus, Status
from standfast.wire.control.status_rows import list_all_rows
from standfast.wire.health import CauseKind, Problem, ServiceCondition, Severity

MEDIA_TYPE = "text/plain; version=0.0.4; charset=utf-8"

Sample = tuple[str, Mapping[str, str], float]
"""A metric's name, its labels and its value. One whose name ends with _total is a counter, any other a gauge."""

CLUSTER_METRICS = {
    "standfast_cluster_quorate": "1 if the cluster has quorum",
    "standfast_cluster_seen_seconds": "Unix time of the last cluster status",
    "standfast_cluster_problems": "number of current problems, by severity",
    "standfast_problem": "always 1; the labels give a current problem's key, kind and severity, and whether it is planned",
    "standfast_node_condition": "always 1; the condition label is online, offline, lost, standby or maintenance",
    "standfast_service_condition": "always 1; the condition label says what the service is doing, as in standfast status",
    "standfast_node_member": "1 if the node is an active member",
    "standfast_service_started": "1 if the service is running; 0 also if its node is lost, or if a clone has no primary",
    "standfast_clone_copies": "number of running copies",
    "standfast_clone_copies_wanted": "number of copies that should be running",
    "standfast_clone_primaries": "number of promoted copies",
    "standfast_clone_primaries_wanted": "number of copies that should be promoted",
}


def build_cluster_samples(
    name: str, status: Status | None, *, seen_ms: int, problems: Sequence[Problem], nodes: Mapping[str, str]
) -> Iterator[Sample]:
    """Yield the samples of CLUSTER_METRICS. `nodes` has the node states."""
    cluster = {"cluster": name}
    yield "standfast_cluster_quorate", cluster, status is not None and status.quorate
    yield "standfast_cluster_seen_seconds", cluster, seen_ms // 1000
    bad = Counter(problem.severity for problem in problems)
    for severity in Severity:
        yield "standfast_cluster_problems", {**cluster, "severity": severity.name.lower()}, bad[severity]
    for problem in problems:
        labels = {"problem": problem.key, "kind": problem.kind, "severity": problem.severity.name.lower()}
        yield "standfast_problem", {**cluster, **labels, "planned": str(problem.planned).lower()}, 1
    for node, state in nodes.items():
        yield "standfast_node_member", {**cluster, "node": node}, state in {"member", "drained"}
    if status is not None:
        yield from _build_condition_samples(status, cluster)


def _build_condition_samples(status: Status, cluster: Mapping[str, str]) -> Iterator[Sample]:
    """Yield what the nodes and services are doing. A service whose condition is unknown has no other samples."""
    for node in status.nodes:
        yield "standfast_node_condition", {**cluster, "node": node.name, "condition": node.condition}, 1
    for name in status.unknown_services:
        yield (
            "standfast_service_condition",
            {**cluster, "service": name, "condition": ServiceCondition.UNKNOWN},
            1,
        )
    for service in list_all_rows(status):
        labels = {**cluster, "service": service.name}
        if not service.idle:
            yield "standfast_service_condition", {**labels, "condition": service.condition}, 1
        if service.condition == ServiceCondition.UNKNOWN:
            continue
        if not service.is_copy and not service.idle:
            # It stays 0 until the recovery is confirmed, so that a rule's delay also expires in a crash loop.
            is_recovering = service.is_warming_up and is_caused_by(service, CauseKind.FAILURE)
            yield "standfast_service_started", labels, is_started(service) and not is_recovering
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
