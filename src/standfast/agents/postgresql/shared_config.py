"""Keeps the configuration files of the standbys equal to the primary's.

The primary publishes them as one file in its data directory. Seeds and rewinds copy it, and standbys poll it.
"""

import os
import re
from pathlib import Path

from msgspec import json

from standfast.agents.contract import Exit, OperationError
from standfast.agents.postgresql import settings, sql
from standfast.agents.postgresql.file_settings import read_setting
from standfast.agents.postgresql.instance import JSON_BYTES_MAX, Instance, read_text, update_file
from standfast.agents.postgresql.observation import BUNDLE
from standfast.decoding import UnreadableError, from_json

_AUTOMATIC = "postgresql.auto.conf"
_SHARED_INCLUDE = re.compile(r"conf\.d/[^/\0]+(?<!\.local)\.conf")


def publish_config(instance: Instance, loaded_at: float) -> None:
    """Publish the primary's files once it has loaded them. Raises OperationError if they are invalid."""
    paths = {name: path for name, path in _list_files(instance).items() if path.exists()}
    for name in paths:
        if not name.isprintable():
            raise OperationError(
                Exit.GENERIC, f"the file name {name!a} is not printable UTF-8; rename the file"
            )
    bundle = json.encode({name: path.read_bytes() for name, path in paths.items()}).decode()
    if bundle == read_text(instance.data / BUNDLE):
        return
    if any(path.stat().st_mtime > loaded_at for path in paths.values()):
        return
    if len(bundle) > JSON_BYTES_MAX:
        raise OperationError(Exit.GENERIC, "the configuration files exceed 3 MiB")
    read_setting(instance, "port")
    if line := sql.run_sql(
        instance, "select min(line_number) from pg_hba_file_rules where error is not null"
    ):
        raise OperationError(Exit.GENERIC, f"line {line} of {instance.state.hba_file} is invalid")
    update_file(instance.data / BUNDLE, bundle)


def receive_config(instance: Instance, bundle: bytes) -> None:
    """Store, install and load the files that the primary has published."""
    update_file(instance.data / BUNDLE, os.fsdecode(bundle))
    if install_config(instance):
        settings.reload_settings(instance)


def parse_bundle(bundle: str) -> dict[str, bytes]:
    """Return the published files by name. Raises OperationError if the bundle is damaged."""
    try:
        files = from_json(bundle, dict[str, bytes], bytes_max=JSON_BYTES_MAX)
    except UnreadableError:
        files = {}
    if "postgresql.conf" not in files:
        raise OperationError(Exit.GENERIC, f"the primary's {BUNDLE} is damaged; reload the primary")
    return files


def install_config(instance: Instance) -> bool:
    """Install the published files, and return whether one changed. The first version of each is kept."""
    if not (bundle := read_text(instance.data / BUNDLE)):
        return False
    files = parse_bundle(bundle)
    includes = {name: instance.config.parent / name for name in files if _SHARED_INCLUDE.fullmatch(name)}
    (instance.config.parent / "conf.d").mkdir(parents=True, exist_ok=True)
    has_changed = False
    for name, path in (_list_files(instance) | includes).items():
        text = os.fsdecode(files.get(name, b""))
        text = settings.remove_overrides(text) if name == _AUTOMATIC else text
        if text == read_text(path) and path.exists() == (name in files):
            continue
        original = instance.work / f"original-{path.name}"
        if path.exists() and not original.exists():
            update_file(original, read_text(path))
        if name in files:
            update_file(path, text)
        else:
            path.unlink()
        has_changed = True
    return has_changed


def list_local_includes(instance: Instance) -> list[Path]:
    """Return the configuration files that apply only to this node."""
    return sorted(instance.config.parent.glob("conf.d/*.local.conf"))


def _list_files(instance: Instance) -> dict[str, Path]:
    directory = instance.config.parent
    includes = (f"conf.d/{path.name}" for path in sorted(directory.glob("conf.d/*")))
    names = ("pg_hba.conf", "pg_ident.conf", *filter(_SHARED_INCLUDE.fullmatch, includes))
    return {
        "postgresql.conf": instance.config,
        _AUTOMATIC: instance.data / _AUTOMATIC,
        **{name: directory / name for name in names},
    }
