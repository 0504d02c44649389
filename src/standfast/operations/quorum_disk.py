"""Initializes and finds quorum disks. All disk I/O runs in a child process, so a hung disk cannot block the exit."""

from msgspec import Struct

from standfast.linux import quorum_disk_device
from standfast.linux.child_call import call_in_child
from standfast.operations.operation import Context


class InitializeQuorumDisk(Struct, frozen=True, kw_only=True):
    """Write a label and empty status blocks to a device. It needs no daemon, and therefore no context."""

    device: str
    label: str

    def plan(self, _context: Context | None = None) -> None:
        """Raise StandfastError unless the label is valid and unique, and the device is empty or a quorum disk."""
        call_in_child(lambda: quorum_disk_device.check_can_format(self.device, self.label))

    def execute(self, _context: Context | None = None, _plan: None = None) -> None:
        """Format the device, unless a node is writing to it. Raises StandfastError."""
        call_in_child(lambda: quorum_disk_device.format_quorum_disk(self.device, self.label))


def find_quorum_disks(label: str = "") -> quorum_disk_device.DiskScan:
    """Return this machine's quorum disks, or only those with this label. Raises StandfastError."""
    return call_in_child(lambda: quorum_disk_device.scan_disks(label))
