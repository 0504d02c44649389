"""A rollout stops at a diskless node that has come back unable to fence."""

import pytest

from standfast.cli.rollout.obstacles import describe_unfenceable_peer
from standfast.wire.control.fencing import FencePath, PathReport, Proof


def check(by: str, method: str, proof: Proof) -> PathReport:
    path = FencePath(
        victim=2, method=method, device="bmc", agent="fence_ipmilan", proof=proof, text="no password"
    )
    return PathReport(by=by, victim="b", at_s=0, path=path)


FAILED = check("a", "1", Proof.FAILED)


@pytest.mark.parametrize("others", [(), (check("c", "1", Proof.UNPROVEN),)])
def test_node_that_cannot_fence_is_reported(others) -> None:
    assert (
        describe_unfenceable_peer((FAILED, *others), "a", (1, 2))
        == 'it cannot fence b with the device "bmc": no password'
    )


@pytest.mark.parametrize(
    ("others", "members"),
    [((check("a", "2", Proof.UNPROVEN),), (2,)), ((check("c", "1", Proof.FAILED),), (2,)), ((), (1,))],
)
def test_second_method_a_broken_device_or_an_offline_peer_is_no_obstacle(others, members) -> None:
    assert describe_unfenceable_peer((FAILED, *others), "a", members) == ""
