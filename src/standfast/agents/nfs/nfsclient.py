"""The nfsclient resource: exports a directory to one client or to a group of clients.

The kernel server is configured with exportfs(8), and nfs-ganesha through its configuration file.

Source: exports(5).
"""

import errno
import re
import socket
import tempfile
from collections.abc import Mapping
from pathlib import Path
from typing import TextIO

from standfast.agents import contract
from standfast.agents.nfs.ganesha import grant_export, has_export_grant, revoke_export
from standfast.agents.nfs_common import PACKAGE, STATE, build_nfs_agent, is_nfs_responding
from standfast.agents.programs import run_checked
from standfast.agents.storage.mounts import find_mount_at
from standfast.resources.ganesha_exports import translate_client, translate_export_options

_WORLD = {"*": "<world>"}
_HOST = re.compile(r"[A-Za-z0-9._-]+")


def _get_target_and_path(env: Mapping[str, str]) -> tuple[str, str]:
    """Return the client and the exported directory."""
    return contract.parameter(env, "target"), contract.require_absolute_path(env, "path", "/srv/data")


def parse_exports(text: str) -> frozenset[tuple[str, str]]:
    """Parse `exportfs -v` into clients and directories. After a long path, the client is on the next line."""
    found, path = set(), ""
    for line in text.splitlines():
        words = line.split()
        if not line[:1].isspace() and words:
            path = words.pop(0)
        if words and path:
            found.add((words[0].partition("(")[0], path))
    return frozenset(found)


def _is_exported(env: Mapping[str, str]) -> bool:
    target, path = _get_target_and_path(env)
    exports = parse_exports(run_checked(("exportfs", "-v"), package=PACKAGE))
    if (_WORLD.get(target, target), path) in exports:
        return True
    hosts = {client.lower() for client, directory in exports if directory == path and _HOST.fullmatch(client)}
    return bool(hosts and _HOST.fullmatch(target)) and _resolve_canonical_name(target).lower() in hosts


def _resolve_canonical_name(host: str) -> str:
    """Return the canonical host name, which exportfs(8) shows for a short name or alias."""
    try:
        return socket.getaddrinfo(host, None, flags=socket.AI_CANONNAME)[0][3] or host
    except OSError:
        return host


def _build_export_options(env: Mapping[str, str]) -> str:
    given = contract.parameter(env, "options").replace(" ", "")
    fsid = contract.parameter(env, "fsid")
    own = f"fsid={fsid}" if fsid and "fsid=" not in given else ""
    return ",".join(filter(None, (own, given)))


def _check_directory(path: str) -> None:
    if not Path(path).is_dir():
        raise contract.OperationError(
            contract.Exit.ARGUMENT, f"{path} is not a directory on this node; is its file system mounted?"
        )


def _start(env: Mapping[str, str], _out: TextIO) -> None:
    target, path = _get_target_and_path(env)
    _check_directory(path)
    options = _build_export_options(env)
    run_checked(
        ("exportfs", "-i", *(("-o", options) if options else ()), _format_export(target, path)),
        package=PACKAGE,
    )


def _stop(env: Mapping[str, str], out: TextIO) -> None:
    target, path = _get_target_and_path(env)
    try:
        if _is_exported(env):
            run_checked(("exportfs", "-u", _format_export(target, path)), package=PACKAGE)
    except contract.OperationError as failure:
        if not _has_state_disk_failed():
            raise
        contract.log_line(out, f"stopping the NFS server, whose export table is on a failed disk: {failure}")
        run_checked(("rpc.nfsd", "0"), package=PACKAGE)


def _has_state_disk_failed() -> bool:
    """Return whether the state directory that an nfsserver has mounted has become read-only or inaccessible."""
    state = find_mount_at(STATE)
    if state is None or state.root == "/":
        return False
    try:
        tempfile.TemporaryFile(dir=STATE).close()  # an aborted ext4 journal still accepts a change of times
    except OSError as error:
        return error.errno in (errno.EROFS, errno.EIO)
    return False


def _format_export(target: str, path: str) -> str:
    """Format an export for exportfs(8), with an IPv6 address in brackets."""
    return f"[{target}]:{path}" if ":" in target else f"{target}:{path}"


def _status(env: Mapping[str, str], _out: TextIO) -> None:
    target, path = _get_target_and_path(env)
    if not _is_exported(env) or (not is_nfs_responding() and _has_state_disk_failed()):
        raise contract.OperationError(contract.Exit.NOT_RUNNING, f"{path} is not exported to {target}")


def _start_ganesha_export(env: Mapping[str, str], out: TextIO) -> None:
    target, path = _get_target_and_path(env)
    _check_directory(path)
    grant_export(
        env, out, path, _resolve_ganesha_clients(target), translate_export_options(_build_export_options(env))
    )


def _stop_ganesha_export(env: Mapping[str, str], out: TextIO) -> None:
    _, path = _get_target_and_path(env)
    revoke_export(env, out, path)


def _check_ganesha_export(env: Mapping[str, str], _out: TextIO) -> None:
    target, path = _get_target_and_path(env)
    if not has_export_grant(env, path):
        raise contract.OperationError(contract.Exit.NOT_RUNNING, f"{path} is not exported to {target}")


def _resolve_ganesha_clients(target: str) -> tuple[str, ...]:
    """Translate a client for nfs-ganesha. Host names are resolved, or it would do so at every change."""
    word = translate_client(target)
    if word is not None:
        return (word,)
    try:
        found = socket.getaddrinfo(target, None, type=socket.SOCK_STREAM)
    except OSError as error:
        raise contract.OperationError(
            contract.Exit.GENERIC,
            f'cannot resolve target "{target}": {error.strerror}; use its address instead',
        ) from None
    return tuple(sorted({translate_client(str(address[0])) or "" for *_, address in found}))


def _build_recover_operation(stop: contract.Operation, start: contract.Operation) -> contract.Operation:
    """Return the recover operation, which exports the directory again if recovery is enabled."""

    def recover(env: Mapping[str, str], out: TextIO) -> None:
        if contract.is_false_value(contract.parameter(env, "allow_recover")):
            raise contract.OperationError(
                contract.Exit.GENERIC, "the export is not restored, because allow_recover is off"
            )
        stop(env, out)
        start(env, out)

    return recover


_KERNEL = contract.build_operations(_start, _stop, _status, recover=_build_recover_operation(_stop, _start))
_GANESHA = contract.build_operations(
    _start_ganesha_export,
    _stop_ganesha_export,
    _check_ganesha_export,
    recover=_build_recover_operation(_stop_ganesha_export, _start_ganesha_export),
)
main = build_nfs_agent("nfsclient", _KERNEL, _GANESHA)


if __name__ == "__main__":
    contract.run(main)
