"""The data for the "Fencing" page: each node's fence devices and their latest check results.

Pure.
"""

from msgspec import Struct
from msgspec.structs import replace

from standfast.console.cluster_picture import ClusterPicture
from standfast.console.pages.badges import PROOFS, TONES, Badge
from standfast.wire.control.fencing import FenceRecord, FenceReport, FenceRow, PathReport, Proof
from standfast.wire.control.protocol import Status
from standfast.wire.health import ProblemKind

LATELY_S = 24 * 3600
_FAILED_TO_FENCE = Badge("bad", "failed to fence")
_NOT_NEEDED = Badge("off", "not needed")
_NEEDS_DRILL = "It answers. To prove it, put the node in standby and run a fence drill."
_POWERED_OFF = frozenset({"agent", "external", "override"})  # the others came back by themselves, or had left


class FenceDeviceStatusRow(Struct, frozen=True, kw_only=True):
    """One fence device of a node with its worst check result. `by` lists the nodes that reported that result."""

    node: str
    badge: Badge
    device: str = ""
    agent: str = ""
    by: str = ""
    at_s: int = 0
    text: str = ""


def fence_rows(report: FenceReport, status: Status | None = None) -> tuple[FenceDeviceStatusRow, ...]:
    """Return a row for each device, and for each node that has none.

    A failure that `status` reports overrides the checks, which may be older. Its cause is left to the problem.
    """
    failing = _find_failing_devices(status) if status else {}
    found: dict[tuple[str, str], list[PathReport]] = {}
    for path in report.paths:
        found.setdefault((path.victim, path.path.device), []).append(path)
    bare = [row for row in report.nodes if not row.has_methods]
    unasked = [row for row in report.nodes if row.has_methods and row.name not in {n for n, _ in found}]
    return (
        *(
            FenceDeviceStatusRow(
                node=row.name, badge=_NOT_NEEDED if row.is_exempt else Badge("bad", "cannot be fenced")
            )
            for row in bare
        ),
        *(_build_unchecked_row(row, report) for row in unasked),
        *(
            _apply_failure(_build_device_row(*key, paths), failing.get(key))
            for key, paths in sorted(found.items())
        ),
    )


def summarize_fencing(cluster: ClusterPicture) -> Badge:
    """Return the state of fencing in the whole cluster, which is that of its worst node or device."""
    if cluster.status and cluster.status.maintenance:
        return Badge("hint", "Suspended")
    if cluster.lost_nodes:
        return Badge("bad", f"{len(cluster.lost_nodes)} pending")
    rows = fence_rows(cluster.fencing, cluster.status) if cluster.fencing else ()
    if len(cluster.nodes) == 1 or {row.badge for row in rows} == {_NOT_NEEDED}:
        return Badge("off", "Not needed")
    if not rows:
        return Badge("unknown", "Not checked yet")
    worst = min((row.badge for row in rows), key=lambda badge: TONES.index(badge.tone))
    if worst.tone == "good":
        return Badge("good", "Ready")
    return Badge(worst.tone, f"{sum(row.badge == worst for row in rows)} {worst.word}")


def list_recent_fencings(cluster: ClusterPicture, now_ms: int) -> list[FenceRecord]:
    """Return the fencings of the past day, newest first, so that they remain visible after recovery."""
    history = cluster.fencing.history if cluster.fencing else ()
    since_s = now_ms // 1000 - LATELY_S
    return [
        record for record in reversed(history) if record.how in _POWERED_OFF and record.ended_s >= since_s
    ]


def _find_failing_devices(status: Status) -> dict[tuple[str, str], Badge]:
    """Return the state of each node's devices that have failed their check or, at a known time, a real fencing."""
    found = {
        (problem.node, problem.about): _FAILED_TO_FENCE if problem.since_s else PROOFS[Proof.FAILED]
        for problem in status.problems or ()
        if problem.kind == ProblemKind.FENCE_DEVICE_FAILED
    }
    return found | {
        (node.name, node.fencing.device): _FAILED_TO_FENCE for node in status.nodes if node.fencing
    }


def _apply_failure(row: FenceDeviceStatusRow, failure: Badge | None) -> FenceDeviceStatusRow:
    if failure == _FAILED_TO_FENCE:  # the nodes and the time of the last check say nothing about that
        row = replace(row, by="", at_s=0)
    return row if failure is None else replace(row, badge=failure, text="")


def _build_unchecked_row(node: FenceRow, report: FenceReport) -> FenceDeviceStatusRow:
    """Return the row of a node without results. The report has only those that other online nodes obtained."""
    if any(member != node.nodeid for member in report.members):
        return FenceDeviceStatusRow(node=node.name, badge=Badge("unknown", "not checked yet"))
    return FenceDeviceStatusRow(
        node=node.name, badge=Badge("unknown", "unknown"), text="A check requires another online node"
    )


def _build_device_row(node: str, device: str, paths: list[PathReport]) -> FenceDeviceStatusRow:
    order = list(PROOFS)
    worst = min((path.path.proof for path in paths), key=order.index)
    those = [path for path in paths if path.path.proof is worst]
    return FenceDeviceStatusRow(
        node=node,
        badge=PROOFS[worst],
        device=device,
        agent=those[0].path.agent,
        by=", ".join(path.by for path in those),
        at_s=min(path.at_s for path in those),
        text=those[0].path.text or (_NEEDS_DRILL if worst is Proof.UNPROVEN else ""),
    )
