"""Forecasts for shared storage: what pauses until fencing, and what the loss of a disk affects."""

from uuid import UUID

from msgspec.structs import replace

from standfast.cluster.forecast.failure_forecast import NO_FENCE_DISKS, forecast_node_failure
from standfast.cluster.state import ClusterState
from standfast.cluster.tests.test_failure_forecast import of_kind, with_device
from standfast.cluster.tests.test_request_forecast import ONE, known_after
from standfast.conf.model import FenceMethod, FenceStep
from standfast.wire.control.forecast import FailureKind
from standfast.wire.storage import StorageItem

IMPORT = StorageItem(kind="iscsi", name="san", condition="ok", devices=("/dev/sdb",))
GROUP = StorageItem(kind="volume-group", name="vg", condition="ok", devices=("/dev/sdb",), lockspace="lvm_vg")
SPACE = StorageItem(kind="lockspace", name="web", condition="ok")
WEB = StorageItem(kind="gfs2", name="/web", condition="ok", volume_group="vg", lockspace="web")
MAIL = StorageItem(kind="gfs2", name="/mail", condition="ok", devices=("/dev/sdc",), lockspace="mail")


def build_state(*conditions: str, nodes: int = 2) -> ClusterState:
    """Return a cluster with fence disks in these conditions. The first node has not mounted /mail."""
    state = known_after("two_node", "begin 1 2") if nodes == 2 else known_after("begin")
    disks = [
        StorageItem(kind="fence-disk", name=f"/dev/f{n}", identity=str(UUID(int=n)), condition=condition)
        for n, condition in enumerate(conditions)
    ]
    arguments = ("devices", ",".join(d.name for d in disks)), ("uuids", ",".join(d.identity for d in disks))
    method = FenceMethod(name="1", steps=(FenceStep(device="disk", agent="fence_disk", arguments=arguments),))
    items = (*disks, IMPORT, GROUP, SPACE, WEB)
    return replace(
        state,
        config=replace(
            state.config, nodes=tuple(replace(n, methods=(method,)) for n in state.config.nodes[:nodes])
        ),
        members=tuple(
            replace(m, storage=items if m.nodeid == ONE else (*items, MAIL)) for m in state.members
        ),
    )


def test_only_what_the_lost_node_used_pauses() -> None:
    (failure,) = forecast_node_failure(build_state("ok"), ONE, missed_ms=5000).failures
    assert (
        failure.pause_text == "paused until fencing, for 25 s or more: GFS2 file system /web, volume group vg"
    )
    (failure,) = forecast_node_failure(
        with_device(build_state("ok"), "fence_manual"), ONE, missed_ms=0
    ).failures
    assert "needs an operator" in failure.pause_text


def test_data_disk_takes_the_layers_above_it() -> None:
    failures = of_kind(build_state("ok"), FailureKind.DATA_DISK)
    assert [failure.subject for failure in failures] == ["disk of GFS2 file system /mail", "iSCSI disk san"]
    assert "lose GFS2 file system /web, volume group vg," in failures[1].text


def test_one_of_three_fence_disks_can_be_spared() -> None:
    assert [f.text for f in of_kind(build_state("ok", "ok", "ok"), FailureKind.FENCE_DISK)] == [""] * 3
    failures = of_kind(build_state("ok", "failed", "ok"), FailureKind.FENCE_DISK)
    assert [f.subject for f in failures if NO_FENCE_DISKS in f.text] == ["/dev/f0", "/dev/f2"]


def test_survivors_without_fence_disks_reset_unless_they_are_a_majority() -> None:
    (failure,) = forecast_node_failure(build_state("failed"), ONE, missed_ms=0).failures
    assert failure.text == NO_FENCE_DISKS
    (failure,) = forecast_node_failure(build_state("failed", nodes=3), ONE, missed_ms=0).failures
    assert "could not be fenced" in failure.text
