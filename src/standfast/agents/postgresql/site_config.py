"""Keeps the configuration files of a standby cluster its own, although seeds and rewinds copy those of the upstream.

Only the first seed takes the upstream's files, and then without its archive.
"""

import math
import os
import re
from contextlib import suppress
from pathlib import Path

from standfast.agents.contract import OperationError, parameter
from standfast.agents.postgresql import sql
from standfast.agents.postgresql.access_rules import HBA, IDENT
from standfast.agents.postgresql.file_settings import AUTOMATIC
from standfast.agents.postgresql.instance import JSON_BYTES_MAX, Instance, read_text, update_file
from standfast.agents.postgresql.observation import BUNDLE
from standfast.agents.postgresql.shared_config import build_bundle, install_config
from standfast.wire.control.replicas import get_base_identity

# A copy at another site, or a clone, must neither write to its original's archive, nor follow the timelines there.
_ISOLATION = {
    "archive_mode": "off",
    **dict.fromkeys(
        (
            "archive_command",
            "archive_library",
            "archive_cleanup_command",
            "restore_command",
            "recovery_end_command",
        ),
        "",
    ),
}
_PATH_SETTING = re.compile(r"(?im)^[ \t]*(data_directory|hba_file|ident_file)\b.*\n?")


def isolate_archive(staged: Instance) -> None:
    """Turn off the archive that new data have inherited from their original."""
    overridden = re.compile(rf"(?im)^[ \t]*({'|'.join(_ISOLATION)})\b.*\n?")
    kept = overridden.sub("", read_text(staged.data / AUTOMATIC)).splitlines()
    lines = (*kept, *(f"{name} = '{value}'" for name, value in _ISOLATION.items()))
    update_file(staged.data / AUTOMATIC, "".join(f"{line}\n" for line in lines))


def save_files(instance: Instance) -> None:
    """Before a copy of a standby cluster is rebuilt, save its files for `install_files`. Raises OperationError."""
    has_files = instance.order.upstream and instance.has_recorded_lineage() and instance.config.exists()
    if has_files and (bundle := build_bundle(instance, math.inf)):
        update_file(_locate_saved_bundle(instance), bundle)


def install_files(staged: Instance) -> None:
    """Give data that have come from the upstream the files of this copy, of another one at this site, or else its own."""
    bundle = staged.data / BUNDLE
    if own := read_text(_locate_saved_bundle(staged)) or _fetch_peer_bundle(staged):
        update_file(bundle, own)
        install_config(staged)
        return
    install_config(staged)
    if bundle.exists() or staged.config.is_relative_to(staged.data):
        _localize_paths(staged)
    bundle.unlink(missing_ok=True)  # the other copies must not take it for this site's
    isolate_archive(staged)


def _locate_saved_bundle(instance: Instance) -> Path:
    return instance.work / f"site-config-{get_base_identity(instance.order.identity)}.json"


def _fetch_peer_bundle(instance: Instance) -> str:
    """Return the files that another copy has from this site's last primary or from its own rebuild, or ""."""
    select = f"select encode(pg_read_binary_file('{BUNDLE}', 0, {JSON_BYTES_MAX}, true), 'hex')"
    for node in instance.peers:
        with suppress(OperationError):
            if bundle := sql.query(instance, select, conninfo=sql.build_conninfo(instance, node)):
                return os.fsdecode(bytes.fromhex(bundle))
    return ""


def _localize_paths(staged: Instance) -> None:
    """Replace the paths in the upstream's postgresql.conf, whose directories may differ from those at this site."""
    if not staged.config.exists():  # the start reports that
        return
    paths = {
        "data_directory": parameter(staged.env, "directory"),  # Debian's tools read it
        "hba_file": staged.config.with_name(HBA),
        "ident_file": staged.config.with_name(IDENT),
    }
    lines = (f"{name} = {sql.quote_value(path)}\n" for name, path in paths.items())
    head = "" if staged.config.is_relative_to(staged.data) else "".join(lines)
    update_file(staged.config, head + _PATH_SETTING.sub("", read_text(staged.config)))
