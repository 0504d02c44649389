"""Keeps, over a restart of all daemons, which configuration added and which removed each service's resources.

Without these versions every resource counts as new, and a stopped service waits for all removed resources.
Part of `apply`.
"""

from collections.abc import Collection, Iterable

from msgspec import Struct, json
from msgspec.structs import replace

from standfast.cluster.state import ClusterState, digest_document
from standfast.cluster.store.durable_store import HANDOVERS, StoredRecord, decode_value, get_record
from standfast.ids import ServiceName
from standfast.services.state.handover import EARLIEST_VERSION, may_run_removed_resources
from standfast.services.state.record import ServiceRecord


class HandoverVersions(Struct, frozen=True, kw_only=True):
    """The values of `added_in` and `removed_in` at the activation of the cluster.conf that has this digest."""

    digest: str
    added: dict[ServiceName, int]
    removed: dict[ServiceName, int]


def build_handover_record(state: ClusterState) -> StoredRecord:
    """Return the store record for a configuration that has just become active; empty if no resource was removed."""
    removed = {r.name: r.removed_in for r in state.services if r.removed_in and may_run_removed_resources(r)}
    if not removed:
        return StoredRecord(HANDOVERS)
    added = {record.name: record.added_in for record in state.services if record.added_in}
    versions = HandoverVersions(digest=digest_document(state.document), added=added, removed=removed)
    return StoredRecord(HANDOVERS, temporary=json.encode(versions).decode())


def restore_addition_versions(state: ClusterState) -> ClusterState:
    """Replace the assumption of a new cluster state that every resource is new."""
    if (versions := _read_versions(state)) is None:
        return state
    services = (
        replace(r, added_in=versions.added.get(r.name, 0))
        if r.is_new and r.added_in == EARLIEST_VERSION
        else r
        for r in state.services
    )
    return replace(state, services=tuple(services))


def restore_removal_versions(
    state: ClusterState, records: Iterable[ServiceRecord], reported: Collection[ServiceName]
) -> list[ServiceRecord]:
    """Return the records, with the stored `removed_in` for the services that a joining node has reported."""
    removed = {} if (versions := _read_versions(state)) is None else versions.removed
    return [
        replace(r, removed_in=removed[r.name])
        if r.name in removed and r.name in reported and not r.removed_in
        else r
        for r in records
    ]


def _read_versions(state: ClusterState) -> HandoverVersions | None:
    versions = decode_value(get_record(state.store, HANDOVERS), HandoverVersions)
    return versions if versions and versions.digest == digest_document(state.document) else None
