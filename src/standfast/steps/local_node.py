"""Reads the local node's name, cluster and configuration version from cluster.conf, without the daemon."""

from pathlib import Path

from msgspec import Struct

from standfast.conf.load import load
from standfast.conf.own_node import find_own_node
from standfast.conf.syntax.parse import BYTES_MAX
from standfast.linux.files import read_file


class LocalNode(Struct, frozen=True):
    """The local node according to cluster.conf. `cluster` is "" without the file; `fault` describes an invalid file."""

    nodename: str
    cluster: str = ""
    config_version: int = 0
    fault: str = ""


class LocalNodeReader:
    """Reads cluster.conf and reloads it when it changes."""

    def __init__(self, path: Path, wanted: str, hostname: str) -> None:
        """`wanted` is the name that the operator gave this node, "" for none."""
        self._path = path
        self._wanted = wanted
        self._hostname = hostname
        self._seen: tuple[int, ...] | None = None
        self._found = self._make_unconfigured_node("")

    def read_current(self) -> LocalNode:
        """Return the local node according to the current file."""
        try:
            status = self._path.stat()
            seen = (status.st_ino, status.st_size, status.st_mtime_ns)
            if seen != self._seen:
                self._found = self._read(read_file(self._path, BYTES_MAX))
                self._seen = seen
        except OSError as failure:
            self._seen = None
            is_there = not isinstance(failure, FileNotFoundError)
            self._found = self._make_unconfigured_node(
                f"{self._path}: {failure.strerror or failure}" if is_there else ""
            )
        return self._found

    def _read(self, data: bytes) -> LocalNode:
        loaded = load(str(self._path), data)
        if loaded.cluster is None:
            return self._make_unconfigured_node(
                next(iter(loaded.lines), f"{self._path}: the file is invalid")
            )
        node = find_own_node(loaded.cluster, self._wanted, self._hostname)
        name = self._make_unconfigured_node("").nodename if node is None else node.name
        return LocalNode(name, loaded.cluster.name, loaded.cluster.config_version)

    def _make_unconfigured_node(self, fault: str) -> LocalNode:
        return LocalNode(self._wanted or self._hostname, fault=fault)
