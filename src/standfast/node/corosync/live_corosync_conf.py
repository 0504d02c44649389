"""This node's corosync.conf while corosync runs: made from a cluster.conf, compared, and replaced as a whole."""

import re
import threading
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path

from standfast.conf.corosync.cmap_check import Value, wanted_map, wanted_mark
from standfast.conf.corosync.corosync_conf import render_corosync_conf
from standfast.conf.model import Cluster
from standfast.errors import EngineError
from standfast.ids import NodeId
from standfast.node.corosync.corosync_process import check_key, check_local, key_file, resolve_addresses
from standfast.node.files.files import read_file, remove_file, replace_file, replace_file_durably, sync_folder

_FALLBACK = re.compile(r"^\s*allow_knet_handle_fallback:\s*yes\s*$", re.MULTILINE)


class CorosyncFile:
    """The file at `conf`; everything here may wait long for the resolver or the disk."""

    def __init__(self, conf: Path, cluster_conf: Path, nodeid: NodeId) -> None:
        """`cluster_conf` is named in messages."""
        self._conf = conf
        self._proposed = conf.with_name(f".{conf.name}.proposed")
        self._where = str(cluster_conf)
        self._nodeid = nodeid
        self._turn = threading.Lock()  # of those who write

    def check(self, cluster: Cluster) -> None:
        """Raise StandfastError where no corosync.conf can be made from this cluster.conf here."""
        self._render(cluster)

    def propose(self, cluster: Cluster) -> None:
        """Put the file for a proposed cluster.conf beside the one in use, so that taking it needs no room.

        Raises StandfastError.
        """
        text, _ = self._render(cluster)
        with self._turn, self._told():
            replace_file(self._proposed, text.encode(), mode=0o644, sync=True)

    def withdraw(self) -> None:
        """Remove what was proposed, if it is there still."""
        remove_file(self._proposed)

    def put(self, cluster: Cluster) -> Mapping[str, Value]:
        """Write the file, unless it is there as it should be, and return what corosync's map holds once it is read.

        Raises StandfastError; then the file is as it was.
        """
        text, wanted = self._render(cluster)
        with self._turn, self._told():
            self._replace(text)
        return wanted

    def _replace(self, text: str) -> None:
        if self._read() == text:
            return
        if self._proposed.exists() and read_file(self._proposed).decode(errors="replace") == text:
            self._proposed.replace(self._conf)
            sync_folder(self._conf.parent)
        else:
            replace_file_durably(self._conf, text.encode(), mode=0o644)

    @contextmanager
    def _told(self) -> Iterator[None]:
        """Turn what the disk refuses into a sentence."""
        try:
            yield
        except OSError as failure:
            raise EngineError(
                f"{self._conf}: cannot be written: {failure.strerror or failure}; make room, or mend its folder",
                code="corosync-conf-not-written",
            ) from failure

    def _render(self, cluster: Cluster) -> tuple[str, Mapping[str, Value]]:
        key = key_file(cluster)
        check_key(key)
        addresses = resolve_addresses(cluster, self._where)
        (me,) = [node for node in cluster.nodes if node.nodeid == self._nodeid]
        check_local(addresses[me.nodeid], me.name)
        # What this machine needed when corosync was started, it still needs.
        fallback = _FALLBACK.search(self._read()) is not None
        text = render_corosync_conf(cluster, addresses, keyfile=str(key), allow_knet_handle_fallback=fallback)
        return text, {**wanted_map(cluster, addresses), **wanted_mark(text)}

    def _read(self) -> str:
        try:
            return read_file(self._conf).decode(errors="replace")
        except OSError:
            return ""
