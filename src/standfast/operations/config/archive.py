"""Reads this node's stored versions of cluster.conf: from the files, or from the daemon if they are not readable."""

import errno
import os
from collections.abc import Mapping
from functools import partial
from pathlib import Path

from msgspec import Struct

from standfast.conf.syntax.parse import BYTES_MAX
from standfast.errors import StandfastError, UnreachableError
from standfast.operations.daemon_client import ANSWER_S_MAX, Ask, make_daemon_client
from standfast.this_machine.conf_file import (
    DamagedVersionError,
    list_archived_versions,
    read_archived_version,
    read_file,
)
from standfast.wire.control.config import LOCAL_FILE, GetConfig, StoredConfig
from standfast.wire.control.protocol import Failure
from standfast.wire.paths import PREFIX_VARIABLE, VERSION_SUFFIX, paths_under


class StoredVersion(Struct, frozen=True):
    """The content of a cluster.conf. `is_masked` means that the caller may not read its secrets."""

    data: bytes
    is_masked: bool = False

    def require_secrets(self) -> bytes:
        """Return the unmasked content. Raises StandfastError if the caller may not have it."""
        if self.is_masked:
            raise StandfastError(
                "permission denied; only root and members of the group standfast may change the "
                "configuration or read its secrets",
                code="permission-denied",
            )
        return self.data


class ConfigArchive(Struct, frozen=True):
    """The node's cluster.conf, and the directory of the versions that were active."""

    ask: Ask
    cluster_conf: Path
    versions: Path

    def get_path(self, version: int) -> Path:
        """Return the file of a version, or of LOCAL_FILE."""
        return self.cluster_conf if version == LOCAL_FILE else self.versions / f"{version}{VERSION_SUFFIX}"

    def read(self, version: int) -> StoredVersion:
        """Return a version, or LOCAL_FILE. Raises OSError, or StandfastError if the daemon refuses."""
        path = str(self.get_path(version))
        read = read_file if version == LOCAL_FILE else read_archived_version
        try:
            return StoredVersion(read(path, BYTES_MAX))
        except DamagedVersionError as damage:
            try:
                stored = self._fetch(version, damage)  # the daemon has the active version in memory
            except StandfastError:
                raise damage from None
        except PermissionError as denied:
            stored = self._fetch(version, denied)
        if stored.document is None:
            raise FileNotFoundError(errno.ENOENT, os.strerror(errno.ENOENT), path)
        return StoredVersion(stored.document.encode(), stored.is_masked)

    def list_versions(self) -> dict[int, int]:
        """Return the Unix time at which each version was stored, oldest first. Raises OSError, StandfastError."""
        try:
            return list_archived_versions(self.versions)
        except PermissionError as denied:
            return self._fetch(LOCAL_FILE, denied).versions

    def _fetch(self, version: int, denied: OSError) -> StoredConfig:
        """Ask the daemon. If it is not running, raise `denied`."""
        try:
            answer = self.ask(GetConfig(version))
        except UnreachableError:
            raise denied from None
        if isinstance(answer, StoredConfig):
            return answer
        if isinstance(answer, Failure):
            raise StandfastError(answer.text, code=answer.code)
        raise denied


def open_archive(environ: Mapping[str, str], *, timeout_s: float = ANSWER_S_MAX) -> ConfigArchive:
    """Return the archive of the node that the environment selects."""
    paths = paths_under(environ.get(PREFIX_VARIABLE, ""))
    ask = partial(make_daemon_client(environ), timeout_s=timeout_s)
    return ConfigArchive(ask, Path(paths.cluster_conf), Path(paths.versions))


def read_file_or_local_conf(file: str | None, environ: Mapping[str, str]) -> bytes:
    """Return a file, by default this node's cluster.conf with its secrets. Raises OSError."""
    if file is not None:
        return read_file(file, BYTES_MAX)
    try:
        return open_archive(environ).read(LOCAL_FILE).require_secrets()
    except StandfastError as error:
        raise PermissionError(errno.EACCES, os.strerror(errno.EACCES)) from error
