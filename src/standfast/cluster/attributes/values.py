"""Reads node attributes from the configuration, the durable store and the replicated state."""

from collections.abc import Iterator, Mapping

from standfast.cluster.directories.ownership import index_unusable_copies
from standfast.cluster.replicas.availability import assess_standbys, find_stall
from standfast.cluster.replicas.clone_view import index_replicated_clones
from standfast.cluster.state import ClusterState
from standfast.cluster.store.durable_store import ATTRIBUTE, Store, StoredRecord, select_kind
from standfast.conf.model import Cluster
from standfast.ids import NodeId
from standfast.services.clones.promotion_score import make_replica_score_name
from standfast.services.clones.standby_condition import make_condition_name, make_noread_name, make_stall_name
from standfast.services.scheduler.bans import make_unusable_copy_name
from standfast.wire.attributes import AttributeKind, NodeAttribute

PlacementAttributes = Mapping[NodeId, Mapping[str, str]]


def get_attribute_key(attribute: NodeAttribute) -> tuple[str, str, AttributeKind]:
    """Return what identifies an attribute. Private and transient attributes share their names."""
    kind = AttributeKind.TRANSIENT if attribute.kind is AttributeKind.PRIVATE else attribute.kind
    return attribute.node, attribute.name, kind


def build_stored_record(attribute: NodeAttribute) -> StoredRecord:
    """Return the store record of a durable attribute. A leading "=" tells an empty value from a deleted one."""
    value = "" if attribute.value is None else f"={attribute.value}"
    return StoredRecord(ATTRIBUTE, f"{attribute.node} {attribute.name}", permanent=value)


def list_lasting_attributes(config: Cluster, store: Store) -> Iterator[NodeAttribute]:
    """Yield the static attributes, then the durable ones."""
    for node in config.nodes:
        for name, value in node.attributes:
            yield NodeAttribute(node.name, name, value, AttributeKind.STATIC)
    for record in select_kind(store, ATTRIBUTE):
        if record.permanent:
            owner, _, name = record.name.rpartition(" ")
            yield NodeAttribute(owner, name, record.permanent[1:], AttributeKind.DURABLE)


def list_attributes(state: ClusterState) -> tuple[NodeAttribute, ...]:
    """Return all attributes. Each comes after those that it overrides."""
    return (*list_lasting_attributes(state.config, state.store), *state.attributes)


def build_placement_attributes(state: ClusterState, last: PlacementAttributes) -> PlacementAttributes:
    """Return the values that placement uses, reusing `last` and its per-node mappings where they are unchanged."""
    nodeids = {node.name: node.nodeid for node in state.config.nodes}
    found: dict[NodeId, dict[str, str]] = {}
    for attribute in list_attributes(state):
        value = attribute.value if attribute.damped_value is None else attribute.damped_value
        if attribute.kind is not AttributeKind.PRIVATE and attribute.node in nodeids and value is not None:
            found.setdefault(nodeids[attribute.node], {})[attribute.name] = value
    for clone, replicas in state.replicas.items():
        for node in sorted(replicas.scores.keys() & nodeids.keys()):
            found.setdefault(nodeids[node], {})[make_replica_score_name(clone)] = str(replicas.scores[node])
    for (clone, node), condition in assess_standbys(state).items():
        found.setdefault(nodeids[node], {})[make_condition_name(clone)] = condition
        if stall := find_stall(state.replicas[clone], node):
            found[nodeids[node]][make_stall_name(clone)] = stall
    for clone, replicated in index_replicated_clones(state.config).items():
        for node in sorted(nodeids.keys() & replicated.settings.noread):
            found.setdefault(nodeids[node], {})[make_noread_name(clone)] = "1"
    for (service, nodeid), text in index_unusable_copies(state).items():
        found.setdefault(nodeid, {})[make_unusable_copy_name(service)] = text
    if found == last:
        return last
    return {nodeid: last[nodeid] if last.get(nodeid) == new else new for nodeid, new in found.items()}
