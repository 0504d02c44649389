"""Submits this node's attribute writes, awaits their confirmation, and ends damping periods."""

import asyncio
from contextlib import suppress
from typing import Protocol

from msgspec.structs import replace

from standfast.cluster.attributes.facts import describe_exceeded_limit
from standfast.cluster.attributes.values import get_attribute_key
from standfast.cluster.attributes.write_queue import list_local_attributes
from standfast.cluster.participant import Participant
from standfast.cluster.participant_events import AttributeSubmitted
from standfast.cluster.replication.replica import get_coordinator
from standfast.cluster.store.store_replication import is_store_durable
from standfast.conf.syntax.attribute_syntax import describe_invalid_attribute
from standfast.conf.syntax.values import read_integer
from standfast.errors import RefusedError
from standfast.node.files.attribute_file import SavedAttributes, read_saved_attributes, save_attributes
from standfast.node.files.node_paths import NodePaths
from standfast.wire.attributes import CLUSTER, AttributeKind, NodeAttribute

UNCONFIRMED_MAX = 1024
_TRANSIENT_KINDS = (AttributeKind.TRANSIENT, AttributeKind.PRIVATE)


class Dispatcher(Protocol):
    """The daemon's access to its state machine."""

    participant: Participant

    @property
    def is_closed(self) -> bool:
        """Whether the daemon is exiting and processes no more events."""

    def dispatch(self, event: AttributeSubmitted) -> None:
        """Queue an event."""

    async def wait_until_idle(self) -> None:
        """Wait until all queued events have been processed."""


class AttributeWriter:
    """This node's access to the attributes."""

    def __init__(self, dispatcher: Dispatcher, paths: NodePaths) -> None:
        self._dispatcher = dispatcher
        self._paths = paths
        self._me = dispatcher.participant.session.me
        self._saved = read_saved_attributes(paths, self._me.boot_id)
        self._local: dict[tuple[str, ...], NodeAttribute] = {}  # writes that are not sent to the cluster
        self._changed = asyncio.Event()
        self._last_inputs: object = None
        self._damping_timers: dict[tuple[str, str], asyncio.TimerHandle] = {}

    def resubmit_saved_writes(self) -> None:
        """Submit the writes that the previous daemon could not replicate."""
        for attribute in self._saved.unconfirmed:
            self._dispatcher.dispatch(AttributeSubmitted(attribute))

    def list_attributes(self) -> tuple[NodeAttribute, ...]:
        """Return all attributes, including this node's writes that are not replicated."""
        node = self._dispatcher.participant
        return list_local_attributes(node.attribute_queue, node.session, self._local.values())

    def read_own_number(self, name: str) -> int | None:
        """Return this node's transient attribute of that name, if it is a whole number."""
        own = filter(self._is_own_transient, self.list_attributes())
        return read_integer(next((attribute.value or "" for attribute in own if attribute.name == name), ""))

    def describe_obstacle(self) -> str:
        """Return why no write can be replicated now, or "" if one can."""
        node = self._dispatcher.participant
        if self._dispatcher.is_closed or node.ended:
            return "the daemon is exiting"
        if node.session.quorate is False:
            return "this node has no quorum"
        if node.session.state is None or node.session.evicted:
            return "this node is not a cluster member"
        return ""

    def submit(self, attribute: NodeAttribute) -> None:
        """Begin a write, which local reads then include. Raises RefusedError if it is invalid.

        Of the writes of an isolated node, only those to its own transient attributes are replicated later. Any other
        could overwrite what the quorate nodes have written meanwhile.
        """
        self._validate(attribute)
        is_exiting = self._dispatcher.is_closed or self._dispatcher.participant.ended
        if is_exiting or (self.describe_obstacle() and not self._is_own_transient(attribute)):
            self._local[get_attribute_key(attribute)] = attribute
            self._save()
        else:
            self._dispatcher.dispatch(AttributeSubmitted(attribute))

    async def write(self, attribute: NodeAttribute, timeout_s: float) -> str:
        """Submit a write. Return "" once it is replicated, and stored if it is durable; otherwise the reason."""
        self.submit(attribute)
        await self._dispatcher.wait_until_idle()
        with suppress(TimeoutError):
            async with asyncio.timeout(timeout_s):
                while not (obstacle := self.describe_obstacle()) and not self._is_confirmed(attribute):
                    if attribute.kind is AttributeKind.DURABLE and (errors := self._describe_store_errors()):
                        return errors
                    self._changed.clear()
                    await self._changed.wait()
                self._validate(attribute)  # a concurrent write may have used up the space
                return obstacle
        return f"too few nodes have confirmed it within {timeout_s:g} s"

    def handle_state_change(self) -> None:
        """Wake waiting writes, and update the saved values and the damping timers."""
        self._changed.set()
        if self._local and not self.describe_obstacle():
            self._local.clear()
        node = self._dispatcher.participant
        attributes = () if node.session.state is None else node.session.state.attributes
        is_coordinator = get_coordinator(node.session) == self._me.nodeid
        inputs = attributes, node.attribute_queue, node.session.evicted, is_coordinator
        if inputs != self._last_inputs:
            self._last_inputs = inputs
            self._save()
            self._update_damping_timers(attributes if is_coordinator else ())

    def discard_own_attributes(self) -> None:
        """Delete this node's transient attributes at exit. The next daemon tells the cluster, should it still have them."""
        for attribute in filter(self._is_own_transient, self.list_attributes()):
            self._local[get_attribute_key(attribute)] = replace(attribute, value=None)
        self._save()

    def _validate(self, attribute: NodeAttribute) -> None:
        node = self._dispatcher.participant
        text = describe_invalid_attribute(attribute.name, attribute.value)
        if attribute.kind is AttributeKind.STATIC:
            text = "static attributes cannot be written; change them in cluster.conf"
        elif attribute.node == CLUSTER and attribute.kind is not AttributeKind.DURABLE:
            text = "a cluster-wide attribute must be durable"
        elif len(self._local) + len(node.attribute_queue.pending) > UNCONFIRMED_MAX:
            text = "too many attribute writes are waiting for the cluster; see: standfast status"
        elif not text and node.session.state is not None:
            text = describe_exceeded_limit(node.session.state, attribute)
        if text:
            raise RefusedError(text, code="value-refused")

    def _is_own_transient(self, attribute: NodeAttribute) -> bool:
        return attribute.node == self._me.name and attribute.kind in _TRANSIENT_KINDS

    def _is_confirmed(self, attribute: NodeAttribute) -> bool:
        node, key = self._dispatcher.participant, get_attribute_key(attribute)
        state = node.session.state
        if state is None or any(get_attribute_key(w.attribute) == key for w in node.attribute_queue.pending):
            return False
        return attribute.kind is not AttributeKind.DURABLE or is_store_durable(state)

    def _describe_store_errors(self) -> str:
        """Return the members' disk errors, once all of them have reported on the latest write."""
        node = self._dispatcher.participant
        state = node.session.state
        if (
            state is None
            or node.attribute_queue.pending
            or any(m.store_index < state.store_index for m in state.members)
        ):
            return ""
        return ", ".join(
            f"{state.name_of(m.nodeid)}: {m.store_error}" for m in state.members if m.store_error
        )

    def _save(self) -> None:
        node, saved = self._dispatcher.participant, SavedAttributes(self._me.boot_id)
        if not node.session.evicted:
            queued = (write.attribute for write in node.attribute_queue.pending if not write.ends_damping)
            saved = replace(
                saved,
                values=tuple(filter(self._is_own_transient, self.list_attributes())),
                unconfirmed=tuple(filter(self._is_own_transient, (*queued, *self._local.values()))),
            )
        if saved != self._saved:
            self._saved = saved
            save_attributes(self._paths, saved)

    def _update_damping_timers(self, attributes: tuple[NodeAttribute, ...]) -> None:
        damped = {(a.node, a.name): a for a in attributes if a.damped_value is not None}
        for key in self._damping_timers.keys() - damped.keys():
            self._damping_timers.pop(key).cancel()
        for key in damped.keys() - self._damping_timers.keys():
            self._damping_timers[key] = asyncio.get_running_loop().call_later(
                damped[key].damping_ms / 1000, self._end_damping, damped[key]
            )

    def _end_damping(self, attribute: NodeAttribute) -> None:
        del self._damping_timers[attribute.node, attribute.name]
        self._dispatcher.dispatch(AttributeSubmitted(attribute, ends_damping=True))
