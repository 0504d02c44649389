"""The attribute writes of one daemon that the log has not confirmed yet. They wait here while there is no quorum."""

from collections.abc import Collection

from msgspec import Struct
from msgspec.structs import replace

from standfast.cluster.attributes.facts import AttributesWritten, AttributeWrite, write_attribute
from standfast.cluster.attributes.values import get_attribute_key, list_attributes, list_lasting_attributes
from standfast.cluster.entry import Observation
from standfast.cluster.participant_events import AttributeSubmitted
from standfast.cluster.replication.replica import Session, has_epoch_begun
from standfast.wire.attributes import NodeAttribute


class WriteQueue(Struct, frozen=True):
    """The latest unconfirmed write of each attribute, oldest first, and the last number that was assigned."""

    pending: tuple[AttributeWrite, ...] = ()
    last_number: int = 0


def enqueue_write(queue: WriteQueue, session: Session, event: AttributeSubmitted) -> WriteQueue:
    """Queue a write, unless it would change nothing."""
    key = get_attribute_key(event.attribute), event.ends_damping
    others = tuple(w for w in queue.pending if (get_attribute_key(w.attribute), w.ends_damping) != key)
    state = session.state if has_epoch_begun(session) else None
    is_only_write = len(others) == len(queue.pending) and not event.ends_damping
    if is_only_write and state is not None and write_attribute(state, event.attribute) is state:
        return queue
    write = AttributeWrite(queue.last_number + 1, event.attribute, event.ends_damping)
    return WriteQueue((*others, write), write.number)


def report_pending_writes(queue: WriteQueue, session: Session) -> tuple[WriteQueue, tuple[Observation, ...]]:
    """Drop the confirmed writes, and return the report that should be in flight for the others."""
    state, me = session.state, session.me
    member = None if state is None else state.member(me.nodeid)
    if state is None or member is None or member.incarnation != me.incarnation:
        return queue, ()
    queue = replace(queue, pending=tuple(w for w in queue.pending if w.number > member.attribute_writes))
    if not queue.pending or not session.quorate or session.evicted:
        return queue, ()
    return queue, (Observation(incarnation=me.incarnation, fact=AttributesWritten(queue.pending)),)


def list_local_attributes(
    queue: WriteQueue, session: Session, unsent: Collection[NodeAttribute] = ()
) -> tuple[NodeAttribute, ...]:
    """Return all attributes as this node's agents see them, which includes their own unconfirmed writes."""
    if session.state is None:
        known = (*list_lasting_attributes(session.config, session.store), *session.me.attributes)
    else:
        known = list_attributes(session.state)
    if not queue.pending and not unsent:
        return known
    written = (write.attribute for write in queue.pending if not write.ends_damping)
    latest = {get_attribute_key(attribute): attribute for attribute in (*known, *written, *unsent)}
    return tuple(attribute for attribute in latest.values() if attribute.value is not None)
