"""The real core of an earlier release, loaded beside the checkout's and driven with the checkout's records."""

import sys
from collections.abc import Iterator
from contextlib import contextmanager
from importlib import import_module
from pathlib import Path
from typing import Any, get_args

from msgspec import DecodeError, json
from msgspec.structs import fields, replace

from standfast.cluster import participant
from standfast.cluster.entry import decode, encode
from standfast.cluster.node_work import NodeWork
from standfast.cluster.participant import Participant
from standfast.cluster.participant_effects import Effect, Send
from standfast.cluster.participant_events import (
    EntryDelivered,
    Event,
)
from standfast.cluster.replication.releases import get_record_name
from standfast.cluster.replication.replica import Identity, Session
from standfast.cluster.state import ClusterState, digest
from standfast.conf.model import Cluster
from standfast.wire.protocol_versions import PROTOCOL_VERSION_MIN
from standfast.wire.reason_encoding import decode_reason_hook, encode_reason

EFFECTS = {get_record_name(kind): kind for kind in get_args(Effect)}
# The fields that the simulated worlds read, with their current types.
SESSION_FIELDS = {
    field.name: field.type
    for field in fields(Session)
    if field.type in (int, bool, str) or field.name in {"config", "view", "synced", "quorate", "evicted"}
}
WORK_FIELDS = {
    field.name: field.type
    for field in fields(NodeWork)
    if field.name in {"services", "staging", "writing", "keeping"}
}


class ReleasedParticipant(Participant, frozen=True, kw_only=True):
    """A participant of an earlier release (`real`), mirrored in the checkout's records."""

    real: Any


class ReleasedCore:
    """Offers `create`, `step` and `next_wake_ms` of an earlier release, like the module `participant`."""

    def __init__(self, source: Path) -> None:
        with _import_from(source / "src"):
            self._core, self._entry, self._state = (
                import_module(f"standfast.cluster.{name}") for name in ("participant", "entry", "state")
            )
            self._events = {get_record_name(kind): kind for kind in get_args(self._core.Event)}
            for kind in (self._core.Participant, self._entry.Entry, *self._events.values()):
                json.Decoder(kind)  # resolves and caches the annotations while their modules are importable
            self._reasons = import_module("standfast.wire.reason_encoding")
        self._protocol = self._state.PROTOCOL_VERSION

    def create(self, me: Identity, config: Cluster, document: str) -> Participant:
        ours = participant.create(me, config, document)
        real = self._core.create(
            self._to_released(me, self._core.Identity),
            self._to_released(config, self._core.Cluster),
            document,
        )
        session = replace(ours.session, **self._convert_changes(None, real.session, SESSION_FIELDS))
        return ReleasedParticipant(
            session=session, own_work=NodeWork(), engine_votes=ours.engine_votes, real=real
        )

    def can_read(self, event: EntryDelivered) -> bool:
        """Whether this release can decode a delivered entry."""
        return self._convert_event(event) is not None

    def step(
        self, node: Participant, event: Event, local_ms: int, wall_s: int
    ) -> tuple[Participant, tuple[Effect, ...]]:
        assert isinstance(node, ReleasedParticipant)
        theirs = self._convert_event(event)
        if theirs is None:
            return node, ()
        real, effects = self._core.step(node.real, theirs, local_ms, wall_s)
        return self._mirror(node, real), tuple(map(self._convert_effect, effects))

    def next_wake_ms(self, node: Participant, local_ms: int) -> int | None:
        assert isinstance(node, ReleasedParticipant)
        return self._core.next_wake_ms(node.real, local_ms)

    def _convert_event(self, event: Event) -> Any:
        """Return None for an event that the daemon of that release never passes to its core."""
        kind = self._events.get(get_record_name(type(event)))
        if kind is None:
            return None
        if not isinstance(event, EntryDelivered):
            return self._to_released(event, kind)
        try:
            return kind(sender=event.sender, entry=self._entry.decode(encode(event.entry)))
        except DecodeError:
            return None

    def _convert_effect(self, effect: Any) -> Effect:
        kind = EFFECTS[get_record_name(type(effect))]
        if kind is not Send:
            return self._to_current(effect, kind)
        return Send(entry=decode(self._entry.encode(effect.entry, self._protocol)))

    def _to_released(self, value: object, kind: Any) -> Any:
        data = json.encode(value, enc_hook=encode_reason)
        return json.decode(data, type=kind, dec_hook=self._reasons.decode_reason_hook)

    def _to_current(self, value: object, kind: Any) -> Any:
        data = json.encode(value, enc_hook=self._reasons.encode_reason)
        return json.decode(data, type=kind, dec_hook=decode_reason_hook)

    def _convert_changes(self, before: Any, now: Any, kinds: dict[str, Any]) -> dict[str, Any]:
        return {
            name: self._to_current(getattr(now, name), kind)
            for name, kind in kinds.items()
            if getattr(now, name, None) is not getattr(before, name, None)
        }

    def _mirror(self, node: ReleasedParticipant, real: Any) -> ReleasedParticipant:
        """Update the mirror. Unchanged parts keep their identity, which is how the worlds detect changes."""
        before, now = node.real.session, real.session
        changes = self._convert_changes(before, now, SESSION_FIELDS)
        if now.state is not before.state:
            state = self._to_current(now.state, ClusterState | None)
            if state is not None:
                is_supported = state.protocol >= PROTOCOL_VERSION_MIN
                assert not is_supported or digest(state) == self._state.digest(now.state), (
                    "the releases compute different digests"
                )
                if before.state is not None and before.state.config is now.state.config:
                    state = replace(state, config=node.session.state.config)
            changes["state"] = state
        work = self._convert_changes(node.real.own_work, real.own_work, WORK_FIELDS)
        return replace(
            node, session=replace(node.session, **changes), own_work=replace(node.own_work, **work), real=real
        )


@contextmanager
def _import_from(directory: Path) -> Iterator[None]:
    """Resolve the package `standfast` in another directory for the duration of the block."""

    def unload() -> dict[str, Any]:
        return {
            name: sys.modules.pop(name) for name in list(sys.modules) if name.partition(".")[0] == "standfast"
        }

    ours = unload()
    sys.path.insert(0, str(directory))
    try:
        yield
    finally:
        sys.path.pop(0)
        unload()
        sys.modules.update(ours)
