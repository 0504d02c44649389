"""The call by which a console reads a node's cluster.conf and key."""

from base64 import b64encode
from pathlib import Path

from standfast.conf.load import load
from standfast.errors import RefusedError
from standfast.linux.files import read_file
from standfast.node.corosync.corosync_process import KEY_BYTES_MOST
from standfast.node.files.conf_versions import read_archived_config
from standfast.node.files.node_paths import NodePaths
from standfast.steps.key_file import find_key_path, looks_like_key
from standfast.wire.management.ricci import ClusterFiles, Right
from standfast.wire.paths import paths_under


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
        if not looks_like_key(key):
            text = f"{path} looks like text, not like a cluster key; copy it to the other node manually"
            raise RefusedError(text, code="key-unusable")
    try:
        return ClusterFiles(cluster_conf=data.decode(), key=b64encode(key).decode())
    except UnicodeDecodeError as failure:
        text = f"{place.cluster_conf}: the file is not valid UTF-8; fix it on the node"
        raise RefusedError(text, code="conf-invalid") from failure
