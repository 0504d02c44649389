"""Tracks which key the running corosync uses.

corosync reads its key at startup and at each reload, and does not reveal it. So the daemon stores a fingerprint of the
key file in corosync's map. The entry survives a daemon restart, and disappears exactly when corosync reads the file
again, because a reload deletes unknown `totem.` entries. Source: exec/cfg.c of corosync 3.1.7.
"""

import hmac
from pathlib import Path

from standfast.conf.model import Cluster
from standfast.engine.corosync.corosync_settings import read_cmap, write_cmap
from standfast.linux.files import read_file
from standfast.node.corosync.corosync_process import get_key_path
from standfast.wire.health import WarningFields

_FINGERPRINT = "totem.standfast_key_fingerprint"
_BACKUP = "standfast.key_fingerprint"  # a failed reload deletes the entry above, but keeps the old key
_RELOAD_STATUS, _SUCCEEDED = "config.reload_status", 1


def compute_fingerprint(key: Path) -> str:
    """Return a one-way fingerprint of a key file. Raises OSError."""
    return hmac.digest(read_file(key), b"standfast key fingerprint 1", "sha256").hex()


def read_active_fingerprint() -> str:
    """Return the fingerprint of the key in use, or "" if it is unknown. Can block; raises CorosyncError."""
    found = read_cmap(_FINGERPRINT, _BACKUP, _RELOAD_STATUS)
    has_failed = found.get(_RELOAD_STATUS, _SUCCEEDED) != _SUCCEEDED
    return str(found.get(_BACKUP if has_failed else _FINGERPRINT, ""))


def record_and_check_active_key(cluster: Cluster) -> WarningFields | None:
    """Record the key if corosync has just read it; return a warning if the file differs from it.

    Can block; raises CorosyncError, OSError.
    """
    totem, key = cluster.messaging.totem, get_key_path(cluster)
    if totem.cipher == totem.hash == "none":
        return None
    active = read_active_fingerprint()
    try:
        stored = compute_fingerprint(key)
    except FileNotFoundError, IsADirectoryError:
        return WarningFields(
            f"the key {key} is missing, so corosync cannot restart", "copy it from another node"
        )
    if not active:
        write_cmap(_BACKUP, stored)
        write_cmap(_FINGERPRINT, stored)
    if active in {"", stored}:
        return None
    return WarningFields(
        f"{key} is not the key that corosync uses",
        "before any node restarts, restore the old key, or put the new "
        "one on every node and run on one: corosync-cfgtool -R",
    )
