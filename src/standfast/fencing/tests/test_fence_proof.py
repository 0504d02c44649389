"""What the checks of fence devices are worth: when they are made again, and what of them still counts."""

import pytest
from msgspec.structs import replace

from standfast.conf.model import ClusterNode, FenceMethod, FenceStep
from standfast.fencing.device_checks import (
    DEVICE_CHECK_INTERVAL_S,
    DEVICE_RECHECK_INTERVAL_S,
    PATHS_MAX,
    CheckReport,
    filter_current_reports,
    is_check_due,
    is_report_complete,
)
from standfast.ids import NodeId
from standfast.wire.control.fencing import FencePath, Proof

ONE, TWO = NodeId(1), NodeId(2)


def node(nodeid: int, device: str, agent: str = "fence_apc") -> ClusterNode:
    step = FenceStep(device=device, agent=agent, arguments=())
    method = FenceMethod(name="power", steps=(step,))
    return ClusterNode(name=f"vapp{nodeid}", nodeid=NodeId(nodeid), methods=(method,))


def path(device: str, proof: Proof = Proof.PROVEN) -> FencePath:
    return FencePath(victim=TWO, method="power", device=device, agent="fence_apc", proof=proof)


REPORT = CheckReport(by=ONE, round=1, version=1, at_s=1000, paths=(path("pdu"),))
FAILED = replace(REPORT, paths=(path("pdu", Proof.FAILED),))
NODES = (node(1, "pdu"), node(2, "pdu"))


@pytest.mark.parametrize(
    ("report", "every_s"), [(REPORT, DEVICE_CHECK_INTERVAL_S), (FAILED, DEVICE_RECHECK_INTERVAL_S)]
)
def test_device_that_would_fail_is_soon_looked_at_again(report: CheckReport, every_s: int) -> None:
    due = [
        is_check_due(report, asked=1, version=1, now_s=1000 + passed_s, joined_s=0)
        for passed_s in (every_s - 1, every_s)
    ]
    assert due == [False, True]


@pytest.mark.parametrize(
    ("now", "counts"),
    [(NODES, True), ((NODES[0], node(2, "ups")), False), ((NODES[0], node(2, "pdu", "fence_wti")), False)],
    ids=["as it was", "another device", "another agent"],
)
def test_report_is_about_what_cluster_conf_still_has(now: tuple[ClusterNode, ...], counts: bool) -> None:
    (report,) = filter_current_reports(now, {ONE, TWO}, (REPORT,), ())
    assert (report == REPORT, is_report_complete(now, report)) == (counts, counts)


def test_nobody_counts_on_what_a_lost_node_had_seen() -> None:
    assert filter_current_reports(NODES, {TWO}, (REPORT,), ()) == ()


def test_report_that_is_as_long_as_it_may_be_is_whole() -> None:
    many = tuple(node(n, f"pdu{n}") for n in range(1, PATHS_MAX + 1))
    assert is_report_complete(many, REPORT)
    assert not is_report_complete(many[:3], replace(REPORT, paths=()))
