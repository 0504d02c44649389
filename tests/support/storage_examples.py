"""Storage reports for the tests of the views: vapp3 awaits fencing, and vapp2 has lost a fence disk."""

from msgspec.structs import replace

from standfast.node.daemon.storage.storage_watch import list_storage_warnings
from standfast.wire.control.locks import LockSummary
from standfast.wire.control.protocol import Status
from standfast.wire.health import HealthWarning
from standfast.wire.storage import NodeStorage, StorageItem

FENCE_DISK = StorageItem(kind="fence-disk", name="/dev/sdc", condition="ok", identity="a1", timeout_ms=20_000)
FAILED_DISK = replace(FENCE_DISK, condition="failed", detail="Input/output error")
GROUP = StorageItem(
    kind="volume-group", name="shared", condition="ok", devices=("/dev/sdd",), size_bytes=50 << 30
)
MOUNT = StorageItem(
    kind="gfs2", name="/srv/<b>", condition="ok", volume_group="shared", lockspace="web", journals=3
)
BLOCKED_MOUNT = replace(MOUNT, condition="blocked", waits_for=("vapp3",))
REPORTS = (
    NodeStorage(node="vapp1", items=(BLOCKED_MOUNT, FENCE_DISK, GROUP)),
    NodeStorage(node="vapp2", items=(FAILED_DISK, BLOCKED_MOUNT, GROUP)),
)


def add_storage(status: Status) -> Status:
    """Return the status with these reports, their warnings, and some locks."""
    health = tuple(
        HealthWarning(node=report.node, check=check, text=fields.text, fields=fields)
        for report in REPORTS
        for check, fields in list_storage_warnings(report.items)
    )
    locks = LockSummary(held=2, waiting=1, blocked="vapp3 has not been fenced")
    return replace(
        status, storage=REPORTS, health=health, worries=tuple(one.line for one in health), locks=locks
    )
