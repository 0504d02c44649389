"""Compares the decisions in a backup with those on the nodes, and returns the records with which a cluster is restored.

The nodes' decisions are the newer ones and stay, except about a service or node that was removed after the backup: its
records were cleared by the removal and not by an operator.
"""

from msgspec import Struct
from msgspec.structs import replace

from standfast.cluster.config.renames import find_renames
from standfast.cluster.store.decision_subjects import (
    describe_service_decision,
    find_record_node,
    find_record_service,
    rename_record,
)
from standfast.cluster.store.durable_store import (
    ATTRIBUTE,
    BACKUP_KINDS,
    BACKUP_VERSION,
    DRAIN,
    SERVICE,
    TOKENS,
    RecordVersion,
    Store,
    StoredRecord,
    get_record,
    put_record,
)
from standfast.conf.instances import get_configured_name
from standfast.conf.model import Cluster
from standfast.resources.data_attributes import is_data_attribute


class DecisionComparison(Struct, frozen=True):
    """The nodes' store after the restore. `restored` describes its changes, `kept` its differences from the backup."""

    store: Store
    restored: tuple[str, ...]
    kept: tuple[str, ...]


def compare_decisions(
    saved: Store, store: Store, backup: Cluster, current: Cluster | None
) -> DecisionComparison:
    """Combine the backup's records with the nodes' `store`. `current` is the nodes' configuration, if any has one."""
    renames = {} if current is None else find_renames(current, backup)
    moved = {(c.kind, c.name): c.permanent for r in store if (c := rename_record(r, renames))}
    keys = {(r.kind, r.name) for r in (*saved, *store) if r.kind in BACKUP_KINDS} | moved.keys()
    in_backup, in_both = _Subjects(backup), _Subjects(backup, current)
    restored, kept = [], []
    for key in sorted(keys):
        own, old = get_record(store, *key), get_record(saved, *key)
        if not in_backup.has_subject(own):
            continue
        if key in moved:
            value = moved[key]
        elif current is None:
            value = own.permanent or old.permanent
        elif in_both.has_subject(own):
            value = old.permanent if own.version == RecordVersion() else own.permanent
        elif own.kind == ATTRIBUTE and is_data_attribute(own.name.rpartition(" ")[2], backup):
            value = ""  # the node has missed all changes of the data since its removal
        else:
            value = old.permanent
        record = StoredRecord(*key, permanent=value)
        if value != own.permanent or (old.permanent and own.version == RecordVersion()):
            store = put_record(store, record, BACKUP_VERSION)
        if own.kind == TOKENS:
            continue
        text = _describe_record(record, backup)
        if text != _describe_record(own, backup):
            restored.append(text)
        elif text != _describe_record(old, backup):
            kept.append(f"{text}, although the backup says that {_describe_record(old, backup)}")
    return DecisionComparison(store, tuple(restored), tuple(kept))


class _Subjects:
    """The nodes and services of one configuration, or those that it has in common with another."""

    def __init__(self, config: Cluster, other: Cluster | None = None) -> None:
        other = other or config
        self._nodes = {"", *({n.name for n in config.nodes} & {n.name for n in other.nodes})}
        pairs = {(n.nodeid, n.name) for n in config.nodes} & {(n.nodeid, n.name) for n in other.nodes}
        self._nodeids = {str(nodeid) for nodeid, _ in pairs}
        self._services = {s.name for s in config.rm.services} & {s.name for s in other.rm.services}

    def has_subject(self, record: StoredRecord) -> bool:
        """Whether the node and the service of a record are among them."""
        if record.kind == DRAIN:
            return record.name in self._nodeids
        service = find_record_service(record)
        has_service = service is None or get_configured_name(service) in self._services
        return has_service and find_record_node(record) in self._nodes


def _describe_record(record: StoredRecord, config: Cluster) -> str:
    negation = "" if record.permanent else "not "
    if record.kind == DRAIN:
        node = next(node.name for node in config.nodes if str(node.nodeid) == record.name)
        return f"{node} is {negation}in standby"
    if record.kind == SERVICE and not record.permanent:
        return f"{record.name} follows its autostart setting"
    if service := find_record_service(record):
        return f"{service} is {negation}{describe_service_decision(replace(record, temporary=''))}"
    node, _, name = record.name.rpartition(" ")
    value = f'"{record.permanent[1:]}"' if record.permanent else "not set"
    return f"the attribute {name} of {node or 'the cluster'} is {value}"
