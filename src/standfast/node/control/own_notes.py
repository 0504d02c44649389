"""What this node alone notices, put into the status of the cluster.

Pure.
"""

from collections.abc import Mapping, Sequence

from msgspec.structs import replace

from standfast.ids import ServiceName
from standfast.wire.control import Status


def with_remarks(found: Status, remarks: Mapping[ServiceName, str]) -> Status:
    """Return the status with what an operator should know of services."""
    if not remarks or found.services is None:
        return found
    services = tuple(replace(s, remark=remarks.get(s.name, "")) for s in found.services)
    return replace(found, services=services)


def with_device_votes(found: Status, votes: int) -> Status:
    """Return the status with the votes of a quorum device, which only the engine knows."""
    if found.election is None:
        return found
    total = found.election.total_votes + votes
    return replace(found, election=replace(found.election, total_votes=total, device_votes=votes))


def with_notes(found: Status, notes: Sequence[str]) -> Status:
    """Return the status with these notes, as far as there are any, at this node's own line."""
    if not any(notes):
        return found
    nodes = (
        replace(n, note="; ".join(filter(None, (n.note, *notes)))) if n.local else n for n in found.nodes
    )
    return replace(found, nodes=tuple(nodes))
