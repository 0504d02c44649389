"""A machine of the stories whose daemon is the real core of release 0.1.0, taken from the checkout's history."""

import importlib
import sys
from pathlib import Path
from types import ModuleType, SimpleNamespace
from typing import Any, get_args

import msgspec

from standfast.cluster import participant_effects
from standfast.cluster.entry import decode, encode
from standfast.cluster.participant_effects import Effect, Send
from standfast.cluster.participant_events import Delivered, Event
from standfast.cluster.state import digest
from standfast.cluster.tests.story_machine import Machine


def load_core(source: Path) -> dict[str, ModuleType]:
    """Return the modules of another release's core by their last names; ours stay what `standfast` means."""
    ours = {
        name: sys.modules.pop(name) for name in list(sys.modules) if name.partition(".")[0] == "standfast"
    }
    sys.path.insert(0, str(source / "src"))
    try:
        names = ("participant", "entry", "event", "session", "state")
        core = {name: importlib.import_module(f"standfast.cluster.{name}") for name in names}
        for kind in (core["participant"].Participant, core["entry"].Entry, *get_args(core["event"].Event)):
            msgspec.json.Decoder(kind)  # names in annotations are looked up now, and kept
        return core
    finally:
        sys.path.pop(0)
        for name in [name for name in sys.modules if name.partition(".")[0] == "standfast"]:
            del sys.modules[name]
        sys.modules.update(ours)


def converted(value: object, kind: Any) -> Any:
    """Return a record of one release as that of the other."""
    return msgspec.json.decode(msgspec.json.encode(value), type=kind)


class TwoReleases(Machine):
    """Runs the first release from its next start on while `core` is set, and else this one."""

    core: dict[str, ModuleType] | None = None
    _runs: dict[str, ModuleType] | None = None

    def begin(self) -> None:
        super().begin()
        self._runs = core = self.core
        if core is not None:
            session = self.daemon.session
            me = converted(session.me, core["session"].Identity)
            config = converted(session.config, core["participant"].Cluster)
            self._become(core["participant"].create(me, config, session.document))

    def step(self, event: Event, world_ms: int) -> tuple[Effect, ...]:
        core = self._runs
        if core is None:
            return super().step(event, world_ms)
        kind = getattr(core["event"], type(event).__name__, None)
        if kind is None:
            return ()  # nothing in that release tells its core of this
        if isinstance(event, Delivered):  # it has to read whatever is sent while it is there
            told = kind(sender=event.sender, entry=core["entry"].decode(encode(event.entry)))
        else:
            told = converted(event, kind)
        local_ms, wall_s = self.clock.local_ms(world_ms), 1_000_000 + world_ms // 1000
        node, effects = core["participant"].step(self.daemon.node, told, local_ms, wall_s)
        self._become(node)
        state = self.daemon.session.state
        assert state is None or core["state"].digest(state) == digest(state)
        return tuple(our_effect(effect, core) for effect in effects)

    def _become(self, node: Any) -> None:
        """The world looks into a daemon by today's names."""
        self.daemon = SimpleNamespace(node=node, session=node.session, own_work=node.labour)

    def wakes_at_ms(self, world_ms: int) -> int | None:
        if self._runs is None or self.daemon is None:
            return super().wakes_at_ms(world_ms)
        local_ms = self._runs["participant"].next_wake_ms(self.daemon.node, self.clock.local_ms(world_ms))
        return None if local_ms is None else max(world_ms + 1, self.clock.world_ms(local_ms))


def our_effect(effect: Any, core: dict[str, ModuleType]) -> Effect:
    if type(effect).__name__ == "Send":
        return Send(entry=decode(core["entry"].encode(effect.entry)))
    (kind,) = (
        kind for kind in get_args(participant_effects.Effect) if kind.__name__ == type(effect).__name__
    )
    return converted(effect, kind)
