"""Changes of node attributes in the replicated state.

Part of `apply`.
"""

from bisect import bisect_left
from collections.abc import Iterable
from operator import attrgetter

from msgspec import Struct
from msgspec.structs import replace

from standfast.cluster.attributes.values import build_stored_record, list_attributes
from standfast.cluster.state import ClusterState, Member
from standfast.cluster.store.durable_store import ATTRIBUTE, get_record
from standfast.cluster.store.store_replication import write_record
from standfast.conf.syntax.attribute_syntax import NODE_BYTES_MAX, measure_attribute
from standfast.ids import NodeId
from standfast.wire.attributes import AttributeKind, NodeAttribute

DURABLE_NAMES_MAX = 16384  # in the cluster, including the deleted ones that the store remembers

_key = attrgetter("node", "name")


class AttributeWrite(Struct, frozen=True):
    """A change, numbered by the daemon that sends it.

    With `ends_damping`, nothing is written: the current values of that name take effect, on all nodes at once.
    """

    number: int
    attribute: NodeAttribute
    ends_damping: bool = False


class AttributesWritten(Struct, frozen=True, tag=True):
    """Reports all unconfirmed writes of a daemon in order, so a lost or repeated report cannot reorder them."""

    writes: tuple[AttributeWrite, ...]


def apply_attribute_writes(state: ClusterState, fact: AttributesWritten, sender: Member) -> ClusterState:
    """Apply the writes that are new, and confirm them in the sender's member record."""
    writes = [write for write in fact.writes if write.number > sender.attribute_writes]
    if not writes:
        return state
    for write in writes:
        if write.ends_damping:
            state = _end_damping(state, write.attribute.name)
        elif not describe_exceeded_limit(state, write.attribute):
            state = write_attribute(state, write.attribute)
    confirmed = replace(sender, attribute_writes=writes[-1].number)
    return replace(state, members=tuple(confirmed if m is sender else m for m in state.members))


def write_attribute(state: ClusterState, new: NodeAttribute) -> ClusterState:
    """Set or delete an attribute. Return the same state object if that changes nothing."""
    if new.kind is AttributeKind.DURABLE:
        record = build_stored_record(new)
        is_same = get_record(state.store, ATTRIBUTE, record.name).permanent == record.permanent
        return state if is_same else write_record(state, record)
    at = bisect_left(state.attributes, _key(new), key=_key)
    old = tuple(found for found in state.attributes[at : at + 1] if _key(found) == _key(new))
    if old and new.damping_ms:
        in_effect = old[0].value if old[0].damped_value is None else old[0].damped_value
        new = replace(new, damped_value=None if in_effect == new.value else in_effect)
    written = () if new.value is None else (new,)
    if written == old:
        return state
    return replace(state, attributes=(*state.attributes[:at], *written, *state.attributes[at + len(old) :]))


def describe_exceeded_limit(state: ClusterState, new: NodeAttribute) -> str:
    """Return why the state has no space for an attribute, or "" if it has."""
    if new.value is None:
        return ""
    if new.kind is AttributeKind.DURABLE:
        name = build_stored_record(new).name
        used = sum(r.kind == ATTRIBUTE and r.name != name for r in state.store)
        if used >= DURABLE_NAMES_MAX:
            return (
                f"the cluster has used {DURABLE_NAMES_MAX} durable attribute names; "
                "delete some while standfast status shows every node online"
            )
    others = (
        a for a in list_attributes(state) if a.node == new.node and (a.name, a.kind) != (new.name, new.kind)
    )
    if sum(measure_attribute(a.name, a.value) for a in (*others, new)) > NODE_BYTES_MAX:
        return f"the attributes of {new.node or 'the cluster'} would exceed {NODE_BYTES_MAX // 1024} KiB; delete some"
    return ""


def reset_transient_attributes(
    state: ClusterState, nodeid: NodeId, restored: Iterable[NodeAttribute] = ()
) -> ClusterState:
    """Replace all transient attributes of a node with `restored`."""
    node = state.name_of(nodeid)
    kept = [a for a in state.attributes if a.node != node] + [a for a in restored if a.node == node]
    attributes = tuple(sorted(kept, key=_key))
    return state if attributes == state.attributes else replace(state, attributes=attributes)


def _end_damping(state: ClusterState, name: str) -> ClusterState:
    attributes = (replace(a, damped_value=None) if a.name == name else a for a in state.attributes)
    return replace(state, attributes=tuple(attributes))
