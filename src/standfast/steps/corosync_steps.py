"""The node steps that replace the cluster key and prepare for a quorum server. They raise StandfastError, OSError."""

import shutil
import socket
from contextlib import suppress
from pathlib import Path

from standfast.engine.corosync.corosync_library import CorosyncError
from standfast.engine.corosync.corosync_settings import reload_configuration
from standfast.errors import RefusedError
from standfast.linux.diskless_node import is_diskless
from standfast.linux.file_replacement import replace_file_durably
from standfast.linux.files import read_file
from standfast.linux.programs import FULL_PATH
from standfast.linux.waiting import poll
from standfast.node.corosync.active_key import record_and_check_active_key
from standfast.node.corosync.corosync_conf import is_generated_conf
from standfast.node.corosync.corosync_process import CONF, read_cluster
from standfast.node.corosync.running_corosync import find_corosync_process
from standfast.node.files.node_paths import NodePaths
from standfast.steps.key_file import check_key_length, find_key_path
from standfast.wire.steps.node_steps import CERTIFICATE_FILES, CheckQuorumServer, compute_key_digest

RELOAD_S_MAX = 30.0
CONNECT_S_MAX = 10.0
POLL_S = 0.25
_CERTIFICATES = "/etc/corosync/qdevice/net/nssdb"


def check_key(paths: NodePaths) -> None:
    """Refuse if a new key would not survive a reboot of this node."""
    read_cluster(paths.cluster_conf)
    if is_diskless(paths.prefix):
        raise RefusedError(
            "a diskless node gets its key from the boot server; replace the key manually (docs/operate/clusters.md)",
            code="step-failed",
        )


def write_key(paths: NodePaths, key: bytes) -> bool:
    """Replace the key file, and return whether it differed."""
    check_key_length(key)
    path = find_key_path(paths, read_cluster(paths.cluster_conf))
    if path.exists() and read_file(path) == key:
        return False
    _uses_other_key(paths)  # records the old key as the active one
    replace_file_durably(path, key, mode=0o400)
    return True


def activate_key(paths: NodePaths, digest: str) -> bool:
    """Make corosync use the key file, and return whether that needed a reload, which applies to all connected nodes."""
    if compute_key_digest(read_file(find_key_path(paths, read_cluster(paths.cluster_conf)))) != digest:
        raise RefusedError("another command has replaced the key meanwhile", code="step-failed")
    has_reloaded = False
    for _ in poll(RELOAD_S_MAX, POLL_S):
        if not _uses_other_key(paths):
            return has_reloaded
        if not has_reloaded:
            with suppress(CorosyncError):  # another reload is in progress
                reload_configuration()
                has_reloaded = True
    raise RefusedError("corosync did not accept the new key; see: journalctl -u corosync", code="step-failed")


def check_quorum_server(paths: NodePaths, step: CheckQuorumServer) -> None:
    """Refuse unless this node has corosync-qdevice and can connect to the server."""
    if shutil.which("corosync-qdevice", path=FULL_PATH) is None:
        raise RefusedError(
            "corosync-qdevice is missing; install that package on every node", code="step-failed"
        )
    if step.needs_certificates and not Path(paths.prefix + _CERTIFICATES, CERTIFICATE_FILES[0]).exists():
        raise RefusedError(
            f"{_CERTIFICATES} has no certificate; omit --keep-certificates", code="step-failed"
        )
    try:
        socket.create_connection((step.host, step.port), CONNECT_S_MAX).close()
    except (OSError, UnicodeError, OverflowError) as error:
        text = f"cannot connect to {step.host} port {step.port} ({error}); start corosync-qnetd there, and open the port"
        raise RefusedError(text, code="step-failed") from error


def install_quorum_certificates(paths: NodePaths, files: dict[str, bytes]) -> None:
    """Replace the certificate database of corosync-qdevice, or remove it if there are no files."""
    if files and files.keys() != set(CERTIFICATE_FILES):
        raise RefusedError(f"expected the files {' and '.join(CERTIFICATE_FILES)}", code="step-failed")
    directory = Path(paths.prefix + _CERTIFICATES)
    if directory.exists():
        shutil.rmtree(directory)
    for name, data in files.items():
        directory.mkdir(mode=0o700, parents=True, exist_ok=True)
        replace_file_durably(directory / name, data)


def _uses_other_key(paths: NodePaths) -> bool:
    """Return True if this cluster's corosync runs with a key other than that in the key file."""
    if paths.prefix or not is_generated_conf(CONF) or (process := find_corosync_process()) is None:
        return False
    with process:
        try:
            return bool(record_and_check_active_key(read_cluster(paths.cluster_conf)))
        except CorosyncError as error:
            raise RefusedError(
                f"corosync does not respond ({error}); see: standfast doctor", code="step-failed"
            ) from error
