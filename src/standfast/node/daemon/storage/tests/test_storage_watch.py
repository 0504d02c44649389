"""A node's storage report is bounded, survives broken probes, and is replicated."""

import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager

from msgspec.structs import replace

from standfast.cluster.apply import apply_observation
from standfast.cluster.entry import Observation
from standfast.cluster.health_entries import HealthReported
from standfast.cluster.tests.test_late_entries import state_after
from standfast.node.daemon.health.health_probes import ProbeContext
from standfast.node.daemon.storage.storage_watch import (
    CHARS_MAX,
    HUNG_AFTER_S,
    ITEMS_MAX,
    StorageProbe,
    StorageWatch,
    list_storage_warnings,
)
from standfast.wire.storage import Condition, StorageItem, StorageKind

MOUNT = StorageItem(kind=StorageKind.GFS2, name="/srv", condition=Condition.OK)


@contextmanager
def watch_probes(*probes: StorageProbe) -> Iterator[StorageWatch]:
    """Run the probes until one has reported. On exit, a configuration without storage ends their threads."""
    context = ProbeContext(
        cluster=state_after().config,
        document="storage",
        addresses={},
        nodename="a",
        prefix="",
        path="",
        has_corosync=False,
    )
    watch = StorageWatch(
        lambda: context, lambda now: zip(StorageKind, probes if now.document else (), strict=False)
    )
    watch.follow_configuration()
    deadline = time.monotonic() + 120
    while not watch.list_items(0):
        assert time.monotonic() < deadline
        time.sleep(0.01)
    yield watch
    context = replace(context, document="")
    watch.follow_configuration()
    assert watch.list_items(0) == ()


def test_hung_probe_delays_no_other_and_is_reported() -> None:
    released = threading.Event()
    with watch_probes(lambda _: [] if released.wait() else [MOUNT], lambda _: [MOUNT]) as watch:
        assert watch.list_items(0) == (MOUNT,)
        late = watch.list_items(time.monotonic() + HUNG_AFTER_S + 1)
        assert (StorageKind.ISCSI, Condition.UNKNOWN) in {(item.kind, item.condition) for item in late}
    released.set()


def test_failing_probe_causes_a_warning() -> None:
    def fail(_: ProbeContext) -> list[StorageItem]:
        raise OSError("no such device")

    with watch_probes(fail) as watch:
        assert [one.text for _, one in list_storage_warnings(watch.list_items(0))] == [
            "iSCSI disk status cannot be checked: no such device; see: standfast storage status"
        ]


def test_size_limit_keeps_problems() -> None:
    healthy = [replace(MOUNT, name=f"/a{number}") for number in range(500)]
    failed = replace(MOUNT, name="/z", condition=Condition.FAILED, detail="\x1b\n" + "x" * 10_000)
    with watch_probes(lambda _: [*healthy, failed]) as watch:
        items = watch.list_items(0)
    assert len(items) == ITEMS_MAX
    assert items[0].detail == "x" * (CHARS_MAX - 1) + "…"


def test_many_multipath_disks_hide_no_other_item() -> None:
    disk = replace(MOUNT, kind=StorageKind.MULTIPATH, condition=Condition.DEGRADED)
    quorum = replace(MOUNT, kind=StorageKind.QUORUM_DISK, condition=Condition.FAILED)
    with watch_probes(lambda _: [*(replace(disk, name=f"d{n}") for n in range(99)), quorum, MOUNT]) as watch:
        items = watch.list_items(0)
    assert MOUNT in items
    assert {one.storage_kind for _, one in list_storage_warnings(items)} == {disk.kind, quorum.kind}


def test_report_enters_the_state() -> None:
    state = state_after()
    member = state.members[0]
    entry = Observation(incarnation=member.incarnation, fact=HealthReported(remarks=(), storage=(MOUNT,)))
    assert apply_observation(state, entry, member.nodeid).members[0].storage == (MOUNT,)
