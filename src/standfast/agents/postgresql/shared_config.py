"""Keeps the configuration files of the secondaries equal to the primary's.

The primary publishes them, with their includes, as one file in its data directory: the bundle. Seeds and rewinds copy
it, and secondaries poll it. A name in the bundle is absolute, or relative to the directory of postgresql.conf; that of
an included directory ends with a slash.
"""

import hashlib
import os
import re
from collections.abc import Mapping, Sequence
from contextlib import suppress
from pathlib import Path

from msgspec import json

from standfast.agents.contract import Exit, OperationError
from standfast.agents.postgresql import config_snapshots as snapshots
from standfast.agents.postgresql import settings, sql
from standfast.agents.postgresql.access_rules import HBA, IDENT, add_managed_lines
from standfast.agents.postgresql.config_includes import LOCAL_SUFFIX, ConfigReader, Line
from standfast.agents.postgresql.file_settings import AUTOMATIC, validate_settings
from standfast.agents.postgresql.instance import JSON_BYTES_MAX, Instance, read_text, update_file
from standfast.agents.postgresql.observation import BUNDLE
from standfast.decoding import UnreadableError, from_json

Changes = dict[str, str | None]
"""The text of each file by its name in the bundle, or None for a file to delete."""

_MAIN = "postgresql.conf"
_HAS_INCLUDES = ""  # a name that the bundles of release 580965e1 lack; they have only conf.d
_NOT_LOADED = b"not loaded"  # its value while the primary has not loaded the files
_REFUSAL = "refused-config"
_CONF_D = re.compile(r"conf\.d/[^/\0]+(?<!\.local)\.conf")
_PRIMARY_BUNDLE = f"""
    select encode(pg_read_binary_file('{BUNDLE}', 0, {JSON_BYTES_MAX}, true), 'hex') from pg_control_system()
    where not pg_is_in_recovery() and system_identifier::text = '{{}}'"""


def publish_config(instance: Instance, loaded_at: float) -> None:
    """Publish the primary's files unless they are invalid. Raises OperationError.

    Files that it has not loaded yet are published too, because its successor's would otherwise replace them.
    """
    bundle = build_bundle(instance, loaded_at)
    if bundle in {"", read_text(instance.data / BUNDLE)}:
        return
    if len(bundle) > JSON_BYTES_MAX:
        raise OperationError(Exit.GENERIC, "the configuration files exceed 3 MiB")
    if not (snapshots.check_settings(instance) or snapshots.check_access_files(instance)):
        update_file(instance.data / BUNDLE, bundle)


def build_bundle(instance: Instance, loaded_at: float) -> str:
    """Return the bundle of this copy's files, or "" if an include cannot be read. Raises OperationError."""
    paths = {name: _locate_file(instance, name) for name in _list_fixed_names(instance)}
    files = {name: read_text(path) for name, path in paths.items() if path.exists()}
    for name in files:
        _check_name(name)
    try:
        files |= _read_tree(instance, {})[0]
    except OperationError:  # the report names the file
        return ""
    encoded = {_check_name(name): os.fsencode(text) for name, text in files.items()}
    is_newer = any(
        _locate_file(instance, name).stat().st_mtime > loaded_at for name in files if name[-1] != "/"
    )
    return json.encode(encoded | {_HAS_INCLUDES: _NOT_LOADED if is_newer else b""}).decode()


def receive_config(instance: Instance, bundle: bytes) -> bool:
    """Install the primary's files if they are valid here, and load them once it has. Return whether one has changed."""
    if not bundle:
        return False
    try:
        files = parse_bundle(os.fsdecode(bundle))
        has_changed = _install_valid_files(instance, files)
    except (OperationError, OSError) as error:
        update_file(instance.work / _REFUSAL, str(error))
        return False
    is_new = update_file(instance.data / BUNDLE, os.fsdecode(bundle))
    (instance.work / _REFUSAL).unlink(missing_ok=True)
    if (has_changed or is_new) and files.get(_HAS_INCLUDES) != _NOT_LOADED:
        settings.reload_settings(instance)
    return has_changed


def fetch_config(instance: Instance, nodes: Sequence[str]) -> bool:
    """Receive the files of the first of these nodes that is this database's primary. Return whether one has changed."""
    with suppress(OperationError, OSError):
        return receive_config(instance, fetch_bundle(instance, nodes))
    return False


def fetch_bundle(instance: Instance, nodes: Sequence[str]) -> bytes:
    """Return the bundle of the first of these nodes that is this database's primary, or nothing if none answers."""
    select = _PRIMARY_BUNDLE.format(instance.read_control_file().identity.partition("/")[0])
    for node in nodes:
        with suppress(OperationError, OSError):
            if bundle := sql.query(instance, select, conninfo=sql.build_conninfo(instance, node)):
                return bytes.fromhex(bundle)
    return b""


def hash_bundle(instance: Instance) -> str:
    """Return a digest of the files that this copy has last published or installed."""
    return hashlib.sha256(os.fsencode(read_text(instance.data / BUNDLE))).hexdigest()[:16]


def read_refusal(instance: Instance) -> str:
    """Return why the last files that the primary has published were not installed, or ""."""
    return read_text(instance.work / _REFUSAL)


def parse_bundle(bundle: str) -> dict[str, bytes]:
    """Return the published files by name. Raises OperationError if the bundle is damaged."""
    try:
        files = from_json(bundle, dict[str, bytes], bytes_max=JSON_BYTES_MAX)
    except UnreadableError:
        files = {}
    if _MAIN not in files or any("\0" in name for name in files):
        raise OperationError(Exit.GENERIC, f"the primary's {BUNDLE} is damaged; reload the primary")
    return files


def install_config(instance: Instance) -> None:
    """Install the bundle of a directory that a seed or rewind has prepared. The start validates the files.

    Files outside the directory of postgresql.conf are left to the start too, since their paths may lead into the old data.
    """
    if bundle := read_text(instance.data / BUNDLE):
        changes = _plan_changes(instance, parse_bundle(bundle))
        _apply_changes(instance, {name: text for name, text in changes.items() if not _is_outside(name)})


def list_local_includes(instance: Instance) -> list[Path]:
    """Return the configuration files that apply only to this node."""
    return sorted(instance.config.parent.glob(f"conf.d/*{LOCAL_SUFFIX}"))


def _install_valid_files(instance: Instance, files: Mapping[str, bytes]) -> bool:
    changes = _plan_changes(instance, files)
    before = {name: _read_file(instance, name) for name in changes}
    if changes == before:
        return False
    validate_settings(instance, _read_tree(instance, changes)[1])
    _apply_changes(instance, changes)
    # Only a server can validate pg_hba.conf, and only in its place. An invalid one is never loaded.
    server = instance.find_postmaster()
    if server and server.status == "ready" and (problem := snapshots.check_access_files(instance)):
        _apply_changes(instance, before)
        raise OperationError(Exit.GENERIC, problem)
    return True


def _plan_changes(instance: Instance, files: Mapping[str, bytes]) -> Changes:
    """Return what this copy should have, for the files that the server reads and that its user can replace."""
    offered: Changes = {
        name: os.fsdecode(data) for name, data in files.items() if name and _is_replaceable(instance, name)
    }
    fixed = {*_list_fixed_names(instance), *filter(_CONF_D.fullmatch, files)}
    changes: Changes = {name: offered.get(name) for name in sorted(fixed)}
    for name in (HBA, IDENT):
        if (text := changes[name]) is not None or name == IDENT:
            changes[name] = add_managed_lines(instance, name, text or "")
    if main := changes[_MAIN]:
        changes[_MAIN] = settings.include_guard(instance, main)
    changes[AUTOMATIC] = snapshots.remove_overrides(changes[AUTOMATIC] or "")
    reader = ConfigReader(instance.config.parent, offered | _rename_main(instance, changes))
    with suppress(OperationError):  # the validation reports it
        reader.expand_settings(instance.config.name)
    for name in (HBA, IDENT):
        with suppress(OperationError):
            reader.expand_rules(name)
    for name in reader.shared.keys() - changes.keys() - {instance.config.name}:
        is_deleted = _HAS_INCLUDES in files and name not in files and name[-1] != "/"
        if name in offered or (is_deleted and _is_replaceable(instance, name)):
            changes[name] = offered.get(name)
    return changes


def _read_tree(instance: Instance, changes: Changes) -> tuple[dict[str, str], list[Line]]:
    """Return the shared includes and all settings, as they would be after some changes. Raises OperationError."""
    reader = ConfigReader(instance.config.parent, _rename_main(instance, changes))
    lines = reader.expand_settings(instance.config.name)
    for name in (HBA, IDENT):
        if changes.get(name, _read_file(instance, name)) is not None:
            reader.expand_rules(name)
    if changes.get(AUTOMATIC):
        lines += ConfigReader(instance.data, changes).expand_settings(AUTOMATIC)
    return {name: text for name, text in reader.shared.items() if name != instance.config.name}, lines


def _apply_changes(instance: Instance, changes: Changes) -> None:
    """Write the files, includes first, and delete last. The first and the previous version of each are kept."""
    (instance.config.parent / "conf.d").mkdir(parents=True, exist_ok=True)
    for name in sorted(changes, key=lambda name: (changes[name] is None, name in {_MAIN, HBA, IDENT}, name)):
        path, text, old = _locate_file(instance, name), changes[name], _read_file(instance, name)
        if text == old:
            continue
        if name[-1] == "/":
            path.mkdir(parents=True, exist_ok=True)
            continue
        original = instance.work / f"original-{path.name}"
        if old is not None:
            update_file(instance.work / f"replaced-{path.name}" if original.exists() else original, old)
        if text is None:
            path.unlink()
        else:
            path.parent.mkdir(parents=True, exist_ok=True)
            update_file(path, text)


def _list_fixed_names(instance: Instance) -> list[str]:
    """Return the files that are shared whether or not anything includes them."""
    includes = (f"conf.d/{path.name}" for path in sorted(instance.config.parent.glob("conf.d/*")))
    return [_MAIN, AUTOMATIC, HBA, IDENT, *filter(_CONF_D.fullmatch, includes)]


def _rename_main(instance: Instance, changes: Changes) -> Changes:
    return {instance.config.name if name == _MAIN else name: text for name, text in changes.items()}


def _locate_file(instance: Instance, name: str) -> Path:
    special = {_MAIN: instance.config, AUTOMATIC: instance.data / AUTOMATIC}
    return special.get(name, instance.config.parent / name)


def _read_file(instance: Instance, name: str) -> str | None:
    """Return a file's text, "" for an included directory, or None if it does not exist."""
    path = _locate_file(instance, name)
    return None if not path.exists() else read_text(path) if path.is_file() else ""


def _is_outside(name: str) -> bool:
    return name.startswith(("/", "../"))


def _is_replaceable(instance: Instance, name: str) -> bool:
    """Return False for a file in another directory that the database's user cannot write to, such as /etc."""
    if not _is_outside(name):
        return True
    parents = Path(os.path.realpath(_locate_file(instance, name))).parents
    parent = next(filter(os.path.exists, parents), Path("/"))
    return os.access(parent, os.W_OK, effective_ids=True)


def _check_name(name: str) -> str:
    if not name.isprintable():
        raise OperationError(Exit.GENERIC, f"the file name {name!a} is not printable UTF-8; rename the file")
    return name
