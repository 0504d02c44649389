"""Common code of the NFS agents: server selection, health check, state directory and file system release.

Source: nfsd(7), exportfs(8), RFC 5531.
"""

import socket
import struct
from collections.abc import Collection, Mapping
from contextlib import suppress
from pathlib import Path, PurePosixPath

from standfast.agents import contract
from standfast.agents.programs import run_program
from standfast.linux.process_table import list_other_pids, read_proc_file

PACKAGE = "nfs-kernel-server"
STATE = "/var/lib/nfs"  # of the kernel's server
CONTROL = Path("/proc/fs/nfsd")
LOCK_GRACE = Path("/proc/fs/lockd/nlm_end_grace")  # Y once the grace period of NFSv3 locks has ended
PORT = 2049
ANSWER_S_MAX = 3.0

_LOCAL_SERVER = ("127.0.0.1", PORT)
_MOUNTDS = frozenset(("rpc.mountd", "nfsv4.exportd"))
_UNLOCK = CONTROL / "unlock_filesystem"
_CALL_ID = 0x5374_666E
_CALL, _REPLY, _RPC_VERSION, _NFS_PROGRAM = 0, 1, 2, 100_003
_AUTH_NONE = bytes(8)
_AUTH_ROOT = struct.pack("!2I", 1, 20) + bytes(20)
_ANSWER_BYTES_MAX = 1024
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
    return bool(find_daemons(_MOUNTDS))


def find_daemons(names: Collection[str]) -> dict[int, str]:
    """Return the processes that have one of these names, by PID."""
    found = {}
    for pid in list_other_pids():
        with suppress(OSError):
            if (name := read_proc_file(pid, "comm").decode(errors="replace").strip()) in names:
                found[pid] = name
    return found


def is_nfs_responding(*, limit_s: float = ANSWER_S_MAX, server: tuple[str, int] = _LOCAL_SERVER) -> bool:
    """Return whether an NFS server answers a NULL call of version 4 or 3."""
    for version in (4, 3):
        with suppress(OSError):
            if call_nfs(version, 0, b"", limit_s=limit_s, server=server) is not None:
                return True
    return False


def call_nfs(
    version: int, procedure: int, arguments: bytes, *, limit_s: float, server: tuple[str, int] = _LOCAL_SERVER
) -> bytes | None:
    """Call a server, by default this node's, and return the start of the result, or None if it lacks the version.

    Raises PermissionError if the server rejects the caller, and another OSError if it does not answer.
    """
    header = struct.pack("!6I", _CALL_ID, _CALL, _RPC_VERSION, _NFS_PROGRAM, version, procedure)
    body = header + (_AUTH_ROOT if procedure else _AUTH_NONE) + _AUTH_NONE + arguments
    with socket.create_connection(server, limit_s) as connection:
        connection.sendall(struct.pack("!I", _LAST_FRAGMENT | len(body)) + body)
        with connection.makefile("rb") as stream:
            answer = stream.read(min(int.from_bytes(stream.read(4)) & ~_LAST_FRAGMENT, _ANSWER_BYTES_MAX))
    if not answer.startswith(struct.pack("!2I", _CALL_ID, _REPLY)):
        raise ConnectionError
    if any(answer[8:12]):
        raise PermissionError
    return answer[24:] if answer[12:24] == bytes(12) else None  # an empty verifier, and "success"
