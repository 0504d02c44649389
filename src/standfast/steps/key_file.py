"""Finds and checks a node's cluster key."""

from pathlib import Path

from standfast.conf.messaging import KEYFILE_DEFAULT
from standfast.conf.model import Cluster
from standfast.errors import RefusedError
from standfast.node.corosync.corosync_process import KEY_BYTES_LEAST, KEY_BYTES_MOST
from standfast.node.files.node_paths import NodePaths


def find_key_path(paths: NodePaths, cluster: Cluster | None) -> Path:
    """Return the key's path, or the default path if cluster.conf names none or is unreadable."""
    named = None if cluster is None else cluster.messaging.keyfile
    return Path(named or f"{paths.prefix}{KEYFILE_DEFAULT}")


def looks_like_key(data: bytes) -> bool:
    """Whether data looks like a key. cluster.conf can name any file as the key, and other files must not leak."""
    try:
        data.decode()
    except UnicodeDecodeError:
        return True
    return False


def check_key_length(key: bytes) -> None:
    """Raise RefusedError if corosync would reject the key."""
    if not KEY_BYTES_LEAST <= len(key) <= KEY_BYTES_MOST:
        text = (
            f"the key has {len(key)} bytes, but corosync requires {KEY_BYTES_LEAST} to {KEY_BYTES_MOST}; "
            "send another"
        )
        raise RefusedError(text, code="key-unusable")
