"""Health checks of fence devices: scheduling, each node's latest report, and warnings.

A device that failed its check is still tried, unless it reported a running node as off (device_trust.py).
"""

from collections.abc import Collection

from msgspec import Struct
from msgspec.structs import replace

from standfast.conf.model import Cluster, ClusterNode, FenceStep
from standfast.fencing.device_trust import DeviceEvidence
from standfast.ids import NodeId
from standfast.wire.control.fencing import FencePath, Proof

DEVICE_CHECK_INTERVAL_S = 3_600  # interval between automatic device checks on each node
DEVICE_RECHECK_INTERVAL_S = 300  # shorter interval while a device is failing, to notice a repair
SLOT_S = 20  # each node checks in its own time slot, because some devices allow only one session
PATHS_MAX = 1_000  # limit for all reports together, since they are sent to every joining node


class CheckReport(Struct, frozen=True, kw_only=True):
    """The result of a node's latest check of all fence devices that it may need.

    `round` is the number of the last check requested by an operator, and `version` is the configuration version.
    `at_s` is the Unix time of the check. `joined_s` is the Unix time at which a node last joined; that node may
    have come back with one power supply still off. `is_physical` means that node `by` is not a virtual machine.
    """

    by: NodeId
    round: int
    version: int
    at_s: int
    joined_s: int = 0
    paths: tuple[FencePath, ...] = ()
    evidence: tuple[DeviceEvidence, ...] = ()
    is_physical: bool = False


DeviceChange = tuple[NodeId, str, int]
"""A node, one of its fence devices, and the configuration version that last changed the device's parameters."""


def record_device_changes(
    changes: tuple[DeviceChange, ...], old: Cluster, new: Cluster
) -> tuple[DeviceChange, ...]:
    """Return the changes after `new` has replaced `old`. A device that is added counts, since it may have been removed."""
    before, versions = _group_steps_by_device(old), {change[:2]: change[2] for change in changes}
    found = (
        (*key, versions.get(key, 0) if before.get(key) == steps else new.config_version)
        for key, steps in _group_steps_by_device(new).items()
    )
    return tuple(sorted(change for change in found if change[2]))


def _group_steps_by_device(config: Cluster) -> dict[tuple[NodeId, str], list[FenceStep]]:
    steps: dict[tuple[NodeId, str], list[FenceStep]] = {}
    for node in config.nodes:
        for method in node.methods:
            for step in method.steps:
                steps.setdefault((node.nodeid, step.device), []).append(step)
    return steps


def replace_check_report(reports: tuple[CheckReport, ...], report: CheckReport) -> tuple[CheckReport, ...]:
    """Return the reports with `report` replacing the previous one from the same node."""
    others = (r for r in reports if r.by != report.by)
    return tuple(sorted((*others, report), key=lambda r: r.by))


def truncate_check_results(paths: Collection[FencePath], nodes: int) -> tuple[FencePath, ...]:
    """Deduplicate the paths and limit them to one node's share of PATHS_MAX, keeping the worst results."""
    once = tuple(dict.fromkeys(paths))
    limit = PATHS_MAX // nodes
    return (
        once if len(once) <= limit else tuple(sorted(once, key=lambda p: p.proof is not Proof.FAILED)[:limit])
    )


def is_check_due(last: CheckReport | None, *, asked: int, version: int, now_s: int, joined_s: int) -> bool:
    """Return True if the node must check its fence devices.

    A check is due if none has run, an operator requested one, the configuration changed, a node joined, or the
    interval has elapsed.
    """
    if last is None or last.round < asked or last.version != version or last.joined_s != joined_s:
        return True
    return (
        not 0
        <= now_s - last.at_s
        < (DEVICE_RECHECK_INTERVAL_S if has_failed_device(last) else DEVICE_CHECK_INTERVAL_S)
    )


def has_failed_device(report: CheckReport) -> bool:
    """Return True if any device in the report failed its check."""
    return any(path.proof is Proof.FAILED for path in report.paths)


def compute_next_check_delay_s(me: NodeId, nodes: Collection[NodeId], now_s: float) -> float:
    """Return the time until this node's next check slot, always above 0. Nodes take turns based on Unix time."""
    order = sorted({me, *nodes})
    round_s = SLOT_S * len(order)
    return round_s - (now_s - SLOT_S * order.index(me)) % round_s


def filter_current_reports(
    nodes: tuple[ClusterNode, ...],
    present: Collection[NodeId],
    reports: tuple[CheckReport, ...],
    changes: tuple[DeviceChange, ...],
) -> tuple[CheckReport, ...]:
    """Return the reports of the nodes that are present, without the paths that cluster.conf has changed since."""
    found: list[CheckReport] = []
    for report in reports:
        if report.by in present:
            places = _list_configured_fence_paths(nodes, report.by)
            changed = {change[:2] for change in changes if change[2] > report.version}
            paths = tuple(
                path
                for path in report.paths
                if _get_path_key(path) in places and (path.victim, path.device) not in changed
            )
            found.append(replace(report, paths=paths))
    return tuple(found)


def find_slowest_response_ms(reports: tuple[CheckReport, ...]) -> int | None:
    """Return the longest response time of a working device in any report, or None if none was queried."""
    return max((p.ms for r in reports for p in r.paths if p.proof is not Proof.FAILED and p.ms), default=None)


def is_report_complete(nodes: tuple[ClusterNode, ...], report: CheckReport) -> bool:
    """Return True if the report covers every configured device or has reached its size limit."""
    known = {_get_path_key(path) for path in report.paths}
    return len(report.paths) >= PATHS_MAX // len(nodes) or known.issuperset(
        _list_configured_fence_paths(nodes, report.by)
    )


_PathKey = tuple[NodeId, str, str, str]


def _get_path_key(path: FencePath) -> _PathKey:
    return path.victim, path.method, path.device, path.agent


def _list_configured_fence_paths(nodes: tuple[ClusterNode, ...], by: NodeId) -> frozenset[_PathKey]:
    return frozenset(
        (node.nodeid, method.name, step.device, step.agent)
        for node in nodes
        if node.nodeid != by
        for method in node.methods
        for step in method.steps
    )


def describe_failing_devices(
    nodes: tuple[ClusterNode, ...], reports: tuple[CheckReport, ...]
) -> dict[tuple[str, str, str, str], str]:
    """Return the warnings for failed device checks, keyed by target node, method, device and error text."""
    names = {node.nodeid: node.name for node in nodes}
    found: dict[tuple[str, str, str, str], str] = {}
    for node in nodes:
        bad: dict[tuple[str, str, str], list[str]] = {}
        for report in reports:
            for path in report.paths:
                if path.victim == node.nodeid and path.proof is Proof.FAILED and report.by in names:
                    bad.setdefault((path.method, path.device, path.text), []).append(names[report.by])
        for (method, device, text), by in bad.items():
            found[node.name, method, device, text] = (
                f'fence device "{device}" failed its check on {", ".join(by)} ({text}); '
                f"{_describe_remaining_methods(node, reports)}"
            )
    return found


def _describe_remaining_methods(node: ClusterNode, reports: tuple[CheckReport, ...]) -> str:
    """Say whether a node has a fence method whose checks have all passed."""
    paths = [path for report in reports for path in report.paths if path.victim == node.nodeid]
    working = {path.method for path in paths} - {path.method for path in paths if path.proof is Proof.FAILED}
    if working:
        return f'{node.name} can still be fenced by method "{min(working)}"'
    return f"fencing {node.name} may fail"
