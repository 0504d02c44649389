"""Reads what an adoption must know from Patroni's command line, its configuration and its copy of the shared settings.

Pure. Source: the Patroni documentation, "Patroni configuration", "YAML Configuration Settings" and "Dynamic
Configuration Settings".
"""

import re
from collections.abc import Sequence
from pathlib import PurePath

from msgspec import Struct

from standfast.decoding import from_json
from standfast.wire.steps.postgresql_steps import ExistingSlot

CONFIG_BYTES_MAX = 65536

_Flag = bool | int | str | None
_COMMENT = re.compile(r"(?:^|[ \t])#.*", re.MULTILINE)
# Every section that has a key named data_dir or listen.
_SECTION = re.compile(r"""(?<![\w./-])(postgresql|raft|restapi)["']?[ \t]*:(?=[\s{])""")
_TRUE = {"1", "on", "true", "yes"}
_UNTRANSLATED = ("nofailover", "nosync", "noloadbalance", "failover_priority", "callbacks")


class LocalConfig(Struct, frozen=True):
    """The relevant parts of a node's own configuration."""

    data_dir: str  # "" unless it is spelled out
    rest_port: int
    untranslated: tuple[str, ...]  # the tags and hooks in use, which the cluster does not take over


class _SlotMatcher(Struct, frozen=True):
    name: str | None = None
    type: str | None = None
    database: str | None = None
    plugin: str | None = None

    def matches(self, slot: ExistingSlot) -> bool:
        kind = self.type or ("logical" if self.database or self.plugin else "")
        return self.name in {None, slot.name} and kind in {"", "logical" if slot.is_logical else "physical"}


class DynamicConfig(Struct, frozen=True):
    """The relevant parts of patroni.dynamic.json, which Patroni writes once it has applied them."""

    pause: _Flag = None
    synchronous_mode: _Flag = None
    synchronous_mode_strict: _Flag = None
    standby_cluster: dict[str, object] | None = None
    slots: dict[str, object] | None = None
    permanent_slots: dict[str, object] | None = None
    permanent_replication_slots: dict[str, object] | None = None
    ignore_slots: tuple[_SlotMatcher, ...] | None = None

    @property
    def is_paused(self) -> bool:
        """Whether Patroni leaves the server alone, even when it exits."""
        return _is_true(self.pause)

    @property
    def is_strict(self) -> bool:
        """Whether writes block without a synchronous standby."""
        is_synchronous = _is_true(self.synchronous_mode) or str(self.synchronous_mode).lower() == "quorum"
        return is_synchronous and _is_true(self.synchronous_mode_strict)

    @property
    def is_standby_cluster(self) -> bool:
        """Whether the leader replicates from elsewhere."""
        return any((self.standby_cluster or {}).get(key) for key in ("host", "port", "restore_command"))

    def owns_slot(self, slot: ExistingSlot, *, is_primary: bool) -> bool:
        """Return whether a slot is useless without Patroni, which drops every slot that it does not know."""
        if any(matcher.matches(slot) for matcher in self.ignore_slots or ()):
            return False
        permanent = self.permanent_replication_slots or self.permanent_slots or self.slots or {}
        return not (is_primary and (slot.is_logical or slot.name in permanent))


def parse_dynamic_config(text: str) -> DynamicConfig:
    """Decode patroni.dynamic.json. Raises UnreadableError."""
    return from_json(text, DynamicConfig, bytes_max=CONFIG_BYTES_MAX)


def parse_local_config(text: str) -> LocalConfig:
    """Search YAML or JSON for a few keys, each of which belongs to the last known section before it."""
    text = _COMMENT.sub("", text[:CONFIG_BYTES_MAX])
    directory = _find_setting("postgresql", "data_dir", text)
    port = re.search(r":([0-9]{1,5})$", _find_setting("restapi", "listen", text))
    tags = (tag for tag in _UNTRANSLATED[:3] if any(map(_is_true, _find_values(tag, text))))
    others = (key for key in _UNTRANSLATED[3:] if _find_values(key, text))
    return LocalConfig(
        "" if directory.startswith(("*", "&")) else directory,
        int(port[1]) if port else 0,
        (*tags, *others),
    )


def find_arguments(words: Sequence[str]) -> Sequence[str] | None:
    """Return Patroni's own arguments, or None if this is the command line of another program."""
    names = [PurePath(word).name for word in words]
    for index, name in enumerate(names):
        if name in {"patroni", "patroni.py"}:
            return words[index + 1 :]
        if not (name.startswith("python") if index == 0 else words[index].startswith("-")):
            break
    return None


def _find_setting(section: str, key: str, text: str) -> str:
    """Return the last value of a key in a section, or "". Later files override earlier ones."""
    parts = _SECTION.split(text)
    bodies = (body for name, body in zip(parts[1::2], parts[2::2], strict=True) if name == section)
    return ["", *_find_values(key, "\n".join(bodies))][-1]


def _find_values(key: str, text: str) -> list[str]:
    pattern = rf"""\b{key}["']?[ \t]*:[ \t]*(?:"([^"\n]*)"|'([^'\n]*)'|([^\s,}}]*))"""
    return ["".join(groups) for groups in re.findall(pattern, text)]


def _is_true(value: _Flag) -> bool:
    return str(value).lower() in _TRUE
