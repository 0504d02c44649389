"""Installs, reads and removes a node's cluster.conf and cluster key together, on behalf of a console."""

import os
from base64 import b64decode, b64encode
from binascii import Error as Base64Error
from pathlib import Path

from standfast.conf.load import load
from standfast.conf.messaging import KEYFILE_DEFAULT
from standfast.conf.model import Cluster
from standfast.errors import ConfError, RefusedError
from standfast.node.corosync.corosync_process import KEY_BYTES_LEAST, KEY_BYTES_MOST
from standfast.node.files.cluster_conf import write_config
from standfast.node.files.conf_versions import read_archived_config
from standfast.node.files.files import read_file, remove_file, replace_file_durably, sync_directory
from standfast.node.files.lock import take_lock
from standfast.node.files.node_paths import NodePaths
from standfast.wire.paths import paths_under
from standfast.wire.ricci import ClusterFiles, FoundCluster, Right


def install_cluster_files(place: NodePaths, call: FoundCluster, nodename: str) -> Cluster:
    """Write cluster.conf and the key, and return the cluster. On StandfastError or OSError, nothing has changed."""
    conf = place.cluster_conf
    if os.path.lexists(conf):
        text = f"{conf} already exists; remove this node from its current cluster first"
        raise RefusedError(text, code="ricci-has-cluster")
    loaded = load(conf.name, call.cluster_conf.encode())
    if (cluster := loaded.cluster) is None:
        raise ConfError("\n".join(loaded.lines), code="conf-invalid")
    key, path = decode_key(call.key), find_key_path(place, cluster)
    before = read_file(path) if path.exists() else None
    if before not in (None, key) and cluster.messaging.keyfile:
        text = (
            f"the keyfile {path} in cluster.conf already exists with different contents; choose another path"
        )
        raise RefusedError(text, code="key-exists")
    conf.parent.mkdir(mode=0o755, parents=True, exist_ok=True)
    if before != key:
        path.parent.mkdir(mode=0o755, parents=True, exist_ok=True)
        if before is not None:  # left over from another cluster, or made here and never used
            replace_file_durably(path.with_name(f"{path.name}.old"), before, mode=0o400)
        replace_file_durably(path, key, mode=0o400)
    if fault := write_config(conf, call.cluster_conf, cluster.config_version, nodename):
        if before is None:
            remove_file(path)
        elif before != key:
            replace_file_durably(path, before, mode=0o400)
        raise RefusedError(fault, code="conf-not-written")
    return cluster


def read_files(place: NodePaths, rights: frozenset[Right], version: int | None = None) -> ClusterFiles:
    """Return the cluster files that these permissions allow reading. Raises RefusedError, OSError.

    If `version` is archived on this node, it replaces the current cluster.conf.
    """
    if not rights & {Right.CONFIG, Right.MEMBERSHIP}:
        raise RefusedError(
            f'the "{Right.CONFIG}" or "{Right.MEMBERSHIP}" permission is required', code="ricci-right"
        )
    data = read_file(place.cluster_conf)
    cluster = load(place.cluster_conf.name, data).cluster
    if version is not None:
        data = read_archived_config(Path(paths_under(place.prefix).versions), version) or data
    key = b""
    if Right.MEMBERSHIP in rights and (path := find_key_path(place, cluster)).exists():
        key = read_file(path, KEY_BYTES_MOST)
        if not _looks_like_key(key):
            text = f"{path} looks like text, not like a cluster key; copy it to the other node manually"
            raise RefusedError(text, code="key-unusable")
    try:
        return ClusterFiles(cluster_conf=data.decode(), key=b64encode(key).decode())
    except UnicodeDecodeError as failure:
        text = f"{place.cluster_conf}: the file is not valid UTF-8; fix it on the node"
        raise RefusedError(text, code="conf-invalid") from failure


def remove_cluster_files(place: NodePaths) -> None:
    """Remove cluster.conf and the key while no daemon is running or can start. Raises RefusedError, OSError."""
    if not os.path.lexists(place.cluster_conf):
        return
    place.run_dir.mkdir(mode=0o755, parents=True, exist_ok=True)
    lock = take_lock(place.lock)
    try:
        cluster = load(place.cluster_conf.name, read_file(place.cluster_conf)).cluster
        key = find_key_path(place, cluster)
        if key.exists() and _looks_like_key(read_file(key, KEY_BYTES_MOST)):
            key.unlink()
        place.cluster_conf.rename(place.cluster_conf.with_name(f"{place.cluster_conf.name}.old"))
        sync_directory(place.cluster_conf.parent)
    finally:
        os.close(lock)


def find_key_path(place: NodePaths, cluster: Cluster | None) -> Path:
    """Return the key's path, or the default path if cluster.conf names none or is unreadable."""
    named = None if cluster is None else cluster.messaging.keyfile
    return Path(named or f"{place.prefix}{KEYFILE_DEFAULT}")


def _looks_like_key(data: bytes) -> bool:
    """Whether data looks like a key. cluster.conf can name any file as the key, and other files must not leak."""
    try:
        data.decode()
    except UnicodeDecodeError:
        return True
    return False


def decode_key(text: str) -> bytes:
    """Decode a base64 key. Raises RefusedError if corosync would reject it."""
    try:
        key = b64decode(text, validate=True)
    except (Base64Error, ValueError):
        key = b""
    if not KEY_BYTES_LEAST <= len(key) <= KEY_BYTES_MOST:
        text = (
            f"the key has {len(key)} bytes, but corosync requires {KEY_BYTES_LEAST} to {KEY_BYTES_MOST}; "
            "send another"
        )
        raise RefusedError(text, code="key-unusable")
    return key
