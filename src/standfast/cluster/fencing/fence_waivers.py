"""Decides which services may fail over from a lost node that has not been fenced, and whether anything else waits.

A service with requires="quorum" accepts that it may run twice, so it is *released* from a lost node without fencing
(service_release.py). The active configuration alone cannot say which services those are: an operator could give a
database that attribute after the loss, or move its disk into a service that has it, while the lost node still runs it.
The durable store therefore has a *waiver* for each node: the service names and the resources that it can hold only under
requires="quorum". A waiver is *total* if the node can hold nothing that requires fencing.

Invariant: a node never holds, under requires="fencing", a service or resource that its waiver lists. An instance is
released only if it has requires="quorum" now, and the waiver is total or lists its name and all its resources. So
nothing that the lost node protects by fencing starts elsewhere before that node has been fenced.

Why it holds (cluster/store/stored_waivers.py maintains the waivers):

1. A waiver narrows before its node can act on a stricter configuration: as soon as that is staged. The update is
   activated only after the narrower waivers are durable, so a restart of all daemons cannot bring the old ones back.
2. A waiver widens only after its node has written the new file and stopped all removed resources, or is known to run
   nothing.
3. While a node is lost, its waiver does not widen, whatever the others configure. A node without a waiver has waived
   nothing; only a new cluster with config_version 1 gives a node a waiver before it has joined.

The opposite change is guarded too: a service or resource cannot begin to require fencing while a lost node may still
run a released instance of it (cluster/config/waiver_withdrawal.py).

Example, with three nodes. vip has requires="quorum", and db requires fencing. Node c runs both, and its waiver lists vip
and vip's address. Then c is lost, and its fence device fails.

- vip starts on another node, and db waits.
- An operator gives db requires="quorum". The update is accepted, but db still waits, since c's waiver lacks it.
- An operator adds a second address to vip. That change waits for the fencing too: c may hold that address in a
  service that requires fencing.
- An operator gives vip requires="fencing". The update is rejected, because c may still have the address.

Had db not existed, c's waiver would be total. Nothing would wait for c, and it would count as merely offline, unless
locks or the DLM are in use (`list_blocking_victims`).

With an *arbiter* (two-node mode, a quorum device or another tiebreaker), an absent node can start alone from its old
disk, even after it was fenced. A waiver then widens only while its node is a member and not the only one. Keys that
are removed from a waiver stay in `revoked` until every node has stored the removal.

See docs/dev/decisions/requires-quorum.md for the alternatives and the costs.
"""

from collections.abc import Mapping
from hashlib import sha256

from msgspec import Struct, json

from standfast.cluster.state import ClusterState
from standfast.cluster.store.durable_store import WAIVER, decode_value, get_record
from standfast.conf.instances import get_configured_name
from standfast.conf.model import Cluster
from standfast.fencing.domain import Victim
from standfast.ids import NodeId, ServiceName
from standfast.services.identity_cache import cache_by_identity
from standfast.services.instance_index import index_instances
from standfast.services.state.handover import collect_identifiers
from standfast.services.state.restart_needed import resolve_definitions


class Waiver(Struct, frozen=True, omit_defaults=True):
    """What may start elsewhere before a node has been fenced. The default is nothing."""

    keys: frozenset[str] = frozenset()  # of services with requires="quorum"; see `index_service_keys`
    is_total: bool = False  # the node holds nothing that requires fencing
    revoked: frozenset[str] = frozenset()  # with an arbiter: what an older copy on some disk may still waive


NO_WAIVER = Waiver()


@cache_by_identity
def index_service_keys(config: Cluster) -> Mapping[ServiceName, frozenset[str]]:
    """Return each service's name and resource identifiers. The latter are hashed, since commands may have secrets."""
    return {
        name: frozenset(
            {
                name,
                *(
                    sha256(json.encode(identifier)).hexdigest()[:16]
                    for identifier in collect_identifiers(tree)
                ),
            }
        )
        for name, tree in resolve_definitions(config.rm).items()
    }


@cache_by_identity
def build_waiver(config: Cluster) -> Waiver:
    """Return the waiver of a node that runs nothing but the services of this configuration."""
    names = [service.name for service in config.rm.services if not service.requires_fencing]
    keys = frozenset(key for name in names for key in index_service_keys(config)[name])
    return Waiver(keys, is_total=len(names) == len(config.rm.services))


def has_quorum_services(config: Cluster) -> bool:
    """Return True if any service has requires="quorum"."""
    return bool(build_waiver(config).keys)


def requires_fencing(config: Cluster, name: ServiceName) -> bool:
    """Return True unless the service or instance is configured with requires="quorum"."""
    return get_configured_name(name) not in build_waiver(config).keys


def read_waiver(state: ClusterState, nodeid: NodeId) -> Waiver:
    """Return a node's stored waiver."""
    return decode_value(get_record(state.store, WAIVER, state.name_of(nodeid)), Waiver) or NO_WAIVER


def list_releasable_services(state: ClusterState, nodeid: NodeId) -> list[ServiceName]:
    """Return the instances that may be running on a node, and need not wait for its fencing once it is lost."""
    waiver = _read_effective_waiver(state, nodeid)
    if not (waiver.keys or waiver.is_total):
        return []

    def is_waived(name: ServiceName) -> bool:
        service, configured = index_instances(state.config).get(name), get_configured_name(name)
        if service is None:
            return waiver.is_total or configured in waiver.keys
        return not service.requires_fencing and (
            waiver.is_total or index_service_keys(state.config)[configured] <= waiver.keys
        )

    return [r.name for r in state.services if nodeid in r.may_run_on and is_waived(r.name)]


def is_node_fencing_required(state: ClusterState, nodeid: NodeId) -> bool:
    """Return True if a service, a lock or shared storage requires the fencing of this node once it is lost."""
    return is_fencing_in_use(state) or not _read_effective_waiver(state, nodeid).is_total


def is_fencing_in_use(state: ClusterState) -> bool:
    """Return True if a lock, shared storage or a service of the active configuration requires fencing."""
    return (
        not build_waiver(state.config).is_total
        or state.config.dlm is not None
        or any(member.uses_locks or member.uses_dlm for member in state.members)
    )


def list_blocking_victims(state: ClusterState) -> tuple[Victim, ...]:
    """Return the victims whose fencing something requires. The others are merely offline."""
    return tuple(victim for victim in state.fence.victims if is_node_fencing_required(state, victim.nodeid))


def _read_effective_waiver(state: ClusterState, nodeid: NodeId) -> Waiver:
    """Return a node's waiver, unless requires="quorum" is not in use: a cluster without services fences as usual.

    With an arbiter, a node that was last seen without services may have created any since then.
    """
    waiver = read_waiver(state, nodeid)
    is_used = waiver.keys or (has_quorum_services(state.config) and not state.ballot.table.arbiter)
    return waiver if is_used else NO_WAIVER
