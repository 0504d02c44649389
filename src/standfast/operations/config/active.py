"""Reads this node's stored copy of the configuration version that the daemon reports as active."""

from functools import partial
from pathlib import Path

from standfast.conf.edit.refusals import make_edit_error
from standfast.conf.nodes import read_config_version
from standfast.conf.syntax.document import Document
from standfast.conf.syntax.parse import BYTES_MAX, parse
from standfast.errors import ConfError, StandfastError
from standfast.linux.waiting import retry
from standfast.operations.config.archive import ConfigArchive, StoredVersion
from standfast.operations.config.documents import CONF_NAME
from standfast.operations.daemon_client import ANSWER_S_MAX, Ask, extract_status
from standfast.operations.operation import Context
from standfast.this_machine.conf_file import read_file
from standfast.wire.control.config import LOCAL_FILE
from standfast.wire.control.protocol import GetStatus
from standfast.wire.paths import PREFIX_VARIABLE, Paths, paths_under

STORE_S_MAX = 5.0  # how long a node may take to store a version that has just become active


class NotRunningError(StandfastError):
    """The active configuration cannot be read or edited. Follow the message, or specify a file."""


def read_config(context: Context, file: str | None = None, *, for_edit: bool = False) -> Document:
    """Return a file, or by default the active configuration. Raises StandfastError.

    `for_edit` refuses the active configuration if the local cluster.conf has edits that an update would overwrite.
    """
    try:
        data = (
            _await_stored_config(context, for_edit=for_edit) if file is None else read_file(file, BYTES_MAX)
        )
    except OSError as error:
        remedy = "; run this command as root" if isinstance(error, PermissionError) else ""
        raise make_edit_error(f"cannot read {error.filename}: {error.strerror}{remedy}") from error
    return parse(file or CONF_NAME, data)


def get_node_paths(context: Context) -> Paths:
    """Return the files of the local node."""
    return paths_under(context.environ.get(PREFIX_VARIABLE, ""))


def read_running_conf(ask: Ask, paths: Paths) -> bytes:
    """Return the active configuration, masked if the caller may not change it. Raises StandfastError, OSError."""
    return _read_active_version(ConfigArchive(ask, Path(paths.cluster_conf), Path(paths.versions)))[0].data


def read_editable_conf(ask: Ask, paths: Paths) -> bytes:
    """Return the active configuration with its secrets. Refuse if the local cluster.conf has been modified since."""
    archive = ConfigArchive(ask, Path(paths.cluster_conf), Path(paths.versions))
    active, version = _read_active_version(archive)
    if active.require_secrets() != archive.read(LOCAL_FILE).data:
        text = (
            f"{paths.cluster_conf} was edited and differs from the active configuration (version {version})"
        )
        raise _make_not_running_error(
            f"{text}; activate it with: standfast config apply --auto-version {paths.cluster_conf}"
        )
    return active.data


def _await_stored_config(context: Context, *, for_edit: bool) -> bytes:
    ask, paths = partial(context.ask, timeout_s=ANSWER_S_MAX), get_node_paths(context)
    extract_status(ask(GetStatus()))
    read = partial(read_editable_conf if for_edit else read_running_conf, ask, paths)
    return retry(read, lambda failure: isinstance(failure, NotRunningError), STORE_S_MAX, 0.1)


def _read_active_version(archive: ConfigArchive) -> tuple[StoredVersion, int]:
    try:
        status = extract_status(archive.ask(GetStatus()))
    except StandfastError as error:
        raise _make_not_running_error(str(error)) from error
    version = status.config_version
    try:
        return archive.read(version), version
    except FileNotFoundError:
        return _read_if_version_matches(archive, version), version


def _read_if_version_matches(archive: ConfigArchive, version: int) -> StoredVersion:
    """Return the local cluster.conf if it has the active version number. Used until the daemon stores a copy."""
    path, local = str(archive.cluster_conf), archive.read(LOCAL_FILE)
    try:
        found = read_config_version(parse(path, local.data).root.get("config_version") or "")
    except ConfError as error:
        raise _make_not_running_error(str(error)) from error
    if found != version:
        raise _make_not_running_error(
            f"version {version} is active, but the file has been changed to version {found}; activate it "
            f"with: standfast config apply {path}"
        )
    return local


def _make_not_running_error(text: str) -> NotRunningError:
    return NotRunningError(text, code="conf-not-running")
