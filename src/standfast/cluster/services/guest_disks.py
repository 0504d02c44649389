"""What a guest's owner reports about its disks: their images, which the service's record keeps, and I/O errors."""

from collections.abc import Iterable

from msgspec.structs import replace

from standfast.cluster.state import ClusterState
from standfast.ids import NodeId, ServiceName
from standfast.services.state.sorted_records import upsert_record
from standfast.wire.guest_disks import merge_disk_history
from standfast.wire.resource_state import ResourceState


def index_paused_guests(state: ClusterState) -> dict[ServiceName, ResourceState]:
    """Return the reports of the guests that an I/O error has paused, by service."""
    return {
        report.service: report
        for member in state.members
        for report in member.resources
        if report.is_outage and report.resource.startswith("vm:")
    }


def record_guest_disks(state: ClusterState, sender: NodeId, reports: Iterable[ResourceState]) -> ClusterState:
    """Return the state with the disks of the guests that `sender` owns; the same object if they are known."""
    for report in reports:
        if (
            report.disks is None
            or (record := state.service(report.service)) is None
            or record.owner != sender
        ):
            continue
        seen, guests = replace(report.disks, nodeid=sender), {disks.guest: disks for disks in record.disks}
        guests[seen.guest] = merge_disk_history(guests.get(seen.guest, seen), seen)
        if (merged := tuple(guests.values())) != record.disks:
            state = replace(state, services=upsert_record(state.services, replace(record, disks=merged)))
    return state
