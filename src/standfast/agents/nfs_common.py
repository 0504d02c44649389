"""Common code of the NFS agents: server selection, health check, state directory and file system release.

Source: nfsd(7), exportfs(8), RFC 5531.
"""

import socket
import struct
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path, PurePosixPath

from standfast.agents import contract
from standfast.agents.programs import run_program
from standfast.linux.process_table import list_other_pids, read_proc_file

PACKAGE = "nfs-kernel-server"
STATE = "/var/lib/nfs"  # of the kernel's server
PORT = 2049
ANSWER_S_MAX = 3.0

_MOUNTDS = frozenset(("rpc.mountd", "nfsv4.exportd"))
_UNLOCK = Path("/proc/fs/nfsd/unlock_filesystem")
_CALL_ID = 0x5374_666E
_CALL, _RPC_VERSION, _NFS_PROGRAM = 0, 2, 100_003
_LAST_FRAGMENT = 0x8000_0000


def build_nfs_agent(
    agent: str, kernel: Mapping[str, contract.Operation], ganesha: Mapping[str, contract.Operation]
) -> contract.Main:
    """Return an entry point that uses the operations for the server that the parameter `server` names."""
    return lambda operation, env, out: contract.perform_operation(
        agent, ganesha if contract.parameter(env, "server") == "ganesha" else kernel, operation, env, out
    )


def get_state_directory(env: Mapping[str, str]) -> Path:
    """Return the NFS server's state directory on the service's file system."""
    below = PurePosixPath(contract.parameter(env, "nfspath") or ".clumanager/nfs")
    return Path(contract.require_absolute_path(env, "path", "/srv/data")) / below


def drop_nfs_locks_and_caches(point: str) -> None:
    """Make the server drop its locks and caches for a file system, so that it can be unmounted.

    Differs from rgmanager, which restarts the whole server and so disturbs its other clients.
    """
    if not _UNLOCK.exists():
        return
    with suppress(OSError):
        _UNLOCK.write_text(f"{point}\n")
    with suppress(contract.OperationError):  # the unmount reports any remaining problem
        run_program(("exportfs", "-f"), package=PACKAGE)


def is_mountd_running() -> bool:
    """Return whether a mountd is available to answer the kernel's export authorization requests."""
    for pid in list_other_pids():
        with suppress(OSError):
            if read_proc_file(pid, "comm").decode(errors="replace").strip() in _MOUNTDS:
                return True
    return False


def is_nfs_responding(host: str = "127.0.0.1", *, limit_s: float = ANSWER_S_MAX) -> bool:
    """Return whether an NFS server answers a NULL call of version 4 or 3."""
    return any(_answers_null_call(host, version, limit_s) for version in (4, 3))


def _answers_null_call(host: str, version: int, limit_s: float) -> bool:
    # procedure 0, and no credentials
    body = struct.pack("!10I", _CALL_ID, _CALL, _RPC_VERSION, _NFS_PROGRAM, version, 0, 0, 0, 0, 0)
    try:
        with socket.create_connection((host, PORT), limit_s) as connection:
            connection.sendall(struct.pack("!I", _LAST_FRAGMENT | len(body)) + body)
            answer = connection.recv(64)
    except OSError:
        return False
    # Mark, id, "reply", "accepted", verifier (two words), "success".
    return len(answer) >= 28 and struct.unpack("!7I", answer[:28])[1:] == (_CALL_ID, 1, 0, 0, 0, 0)
