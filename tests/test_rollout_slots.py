"""A rollout names the replication slots that it would lose before it begins."""

from msgspec.structs import replace

from standfast.cli.rollout.obstacles import predict_switchover_losses
from standfast.wire.control.replicas import CopyStatus, FailoverRisk, ReplicaStatus
from standfast.wire.replica_agent import ReplicaReport

SLOTS = {"a": ("backup", "capture", "new"), "b": ("backup", "new"), "c": ("backup",)}
CLONE = ReplicaStatus(
    service="service:db",
    policy="degrade",
    identity="1",
    term=1,
    primary="a",
    failover=FailoverRisk.SAFE,
    text="",
    copies=(
        *(CopyStatus(node=node, report=ReplicaReport(slots=slots)) for node, slots in SLOTS.items()),
        CopyStatus(node="stopped"),
    ),
)


def test_slots_that_any_successor_lacks_are_named() -> None:
    assert list(predict_switchover_losses([CLONE], ["b", "a"])) == [
        "service:db: the replication slots capture, new would be lost when the primary leaves a"
    ]


def test_unlogged_data_are_named() -> None:
    primary = CopyStatus(
        node="a", report=ReplicaReport(has_unlogged_data=True, unlogged_tables="shop.public.cache")
    )
    assert list(predict_switchover_losses([replace(CLONE, copies=(primary,))], ["a"])) == [
        "service:db: the rows of unlogged tables (shop.public.cache) would be lost when the primary leaves a"
    ]


def test_rollout_that_skips_the_primary_loses_no_slot() -> None:
    assert not list(predict_switchover_losses([CLONE], ["b", "c"]))
