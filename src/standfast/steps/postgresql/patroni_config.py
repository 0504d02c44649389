"""Reads what an adoption must know from Patroni's command line, its configuration and its copy of the shared settings.

Pure. Source: the Patroni documentation, "Patroni configuration", "YAML Configuration Settings" and "Dynamic
Configuration Settings".
"""

import re
from collections.abc import Mapping, Sequence
from pathlib import PurePath

from msgspec import Struct

from standfast.decoding import UnreadableError, from_json
from standfast.wire.steps.postgresql_steps import ExistingSlot

CONFIG_BYTES_MAX = 65536

_Flag = bool | int | str | None
_TRUE = {"1", "on", "true", "yes"}
_FLAG_TAGS = ("nofailover", "nosync", "noloadbalance", "nostream", "clonefrom")
_TAG_NAME = re.compile(r"[\w.-]{1,60}")  # others are not fit for a message

LocalSettings = Mapping[tuple[str, object], _Flag]
"""The values of one file by section and key. Of a nested value, it only tells whether it is empty."""


class LocalConfig(Struct, frozen=True):
    """The relevant parts of a node's own configuration."""

    data_dir: str  # "" if it is not set
    rest_port: int
    features: tuple[str, ...]  # the tags and hooks in use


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


def parse_local_settings(text: str) -> LocalSettings:
    """Return the relevant sections of one YAML file. Raises UnreadableError, without quoting the file's passwords."""
    import yaml  # only a takeover needs it, and every node step imports this module

    if len(text) > CONFIG_BYTES_MAX:
        raise UnreadableError(f"it is longer than {CONFIG_BYTES_MAX} bytes")
    try:
        document = yaml.safe_load(text) or {}
    except (yaml.YAMLError, RecursionError, ValueError, LookupError, AttributeError, OverflowError) as error:
        mark = getattr(error, "problem_mark", None)  # the other errors come from the conversion of a value
        raise UnreadableError(f"{f'line {mark.line + 1}' if mark else 'it'} is not valid YAML") from error
    if not isinstance(document, dict):
        raise UnreadableError("it is not a mapping")
    return {
        (name, key): value if isinstance(value, int | str | None) else bool(value)
        for name in ("postgresql", "restapi", "tags")
        if isinstance(section := document.get(name), dict)
        for key, value in section.items()
    }


def build_local_config(files: Sequence[LocalSettings], environ: Mapping[str, str]) -> LocalConfig:
    """Combine a node's settings. Later files override earlier ones, and the environment overrides them all."""
    values = {key: value for file in files for key, value in file.items()}
    directory = environ.get("PATRONI_POSTGRESQL_DATA_DIR") or values.get(("postgresql", "data_dir"))
    address = environ.get("PATRONI_RESTAPI_LISTEN") or values.get(("restapi", "listen"))
    port = re.search(r":([0-9]{1,5})$", str(address))
    used = {
        str(tag): _is_true(value) if tag in _FLAG_TAGS else value is not None and value is not False
        for (section, tag), value in values.items()
        if section == "tags" and _TAG_NAME.fullmatch(str(tag))
    }
    for priority, flag in (("failover_priority", "nofailover"), ("sync_priority", "nosync")):
        # The flag takes precedence, even if it is false.
        if values.get(("tags", flag)) is None and re.fullmatch(
            "0|-[0-9]+", str(values.get(("tags", priority)))
        ):
            used[flag], used[priority] = True, False
    used["callbacks"] = bool(values.get(("postgresql", "callbacks")))
    return LocalConfig(
        directory if isinstance(directory, str) and "\0" not in directory else "",
        int(port[1]) if port else 0,
        tuple(name for name, is_used in used.items() if is_used),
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


def _is_true(value: _Flag) -> bool:
    return str(value).lower() in _TRUE
