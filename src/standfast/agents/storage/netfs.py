"""The netfs resource: a file system of a server in the network, NFS or CIFS."""

import os
from collections.abc import Mapping
from functools import partial
from typing import TextIO

from standfast.agents import contract
from standfast.agents.programs import ProgramTimeoutError
from standfast.agents.storage import mounts
from standfast.agents.storage.hung_disk import ANSWER_S_MAX, HungStorageWatch
from standfast.agents.storage.selffence import self_fence_or_fail
from standfast.agents.storage.unmounting import should_force_unmount, should_keep_shared_boot_mount, unmount

OPTIONS = {"nfs": "sync,hard,noac", "nfs4": "sync,hard,noac", "cifs": "guest"}
"""The default mount options by file system type. With `soft`, a pause of the server would fail writes."""


def _get_fstype(env: Mapping[str, str]) -> str:
    return contract.parameter(env, "fstype").lower() or "nfs"


def _format_mount_source(env: Mapping[str, str]) -> str:
    """Return what is mounted, as mount(8) and the kernel write it."""
    host, export = (
        contract.require_parameter(env, "host", "filer"),
        contract.require_parameter(env, "export", "/export/data"),
    )
    if _get_fstype(env) == "cifs":
        return f"//{host}/{export.lstrip('/')}"
    return f"[{host}]:{export}" if ":" in host else f"{host}:{export}"


def _get_mountpoint(env: Mapping[str, str]) -> str:
    return contract.require_absolute_path(env, "mountpoint", "/srv/data")


def _start(env: Mapping[str, str], out: TextIO) -> None:
    source, point, kind = _format_mount_source(env), _get_mountpoint(env), _get_fstype(env)
    mounts.create_mount_point(point)
    there = mounts.find_mount_at(point)
    if there is not None:
        if _is_same_mount_source(there.source, source):
            return
        raise mounts.build_occupied_error(there, point)
    options = contract.parameter(env, "options") or OPTIONS[kind]
    mounts.mount(env, ("-t", kind, "-o", options, "--", source, point))
    contract.log_line(out, f"{source} mounted on {point}")


def _is_same_mount_source(source: str, other: str) -> bool:
    return source.rstrip("/") == other.rstrip("/")


def _stop(env: Mapping[str, str], out: TextIO) -> None:
    point = _get_mountpoint(env)
    there = mounts.find_mount_at(point)
    if there is None:
        return
    if not _is_same_mount_source(there.source, _format_mount_source(env)):
        contract.log_line(
            out, f"{there.source} on {point} is left alone: it does not belong to this resource"
        )
        return
    if contract.is_parameter_true(env, "no_unmount"):
        contract.log_line(out, f"{point} stays mounted because no_unmount is set")
        return
    if mounts.is_used_by_other_service(env, point, out) or should_keep_shared_boot_mount(env, there, out):
        return
    watch = HungStorageWatch(env, out, there.source, partial(os.statvfs, point))
    # -f aborts the pending requests of every mount of this export, and one that TCP has queued may still arrive after a
    # failover. It therefore needs an explicit force_unmount.
    aborts = contract.is_parameter_true(env, "force_unmount") and _get_fstype(env) != "cifs"
    try:
        unmount(
            env,
            point,
            out,
            force=should_force_unmount(env, point),
            words=("-f",) if aborts else (),
            watch=None if aborts else watch.check,
            limit_s=ANSWER_S_MAX,
        )
    except ProgramTimeoutError:
        # The mount may be gone already, but the kernel still sends its pending writes if the server returns.
        raise self_fence_or_fail(env, out, watch.report_hang()) from None
    except contract.OperationError as failure:
        raise self_fence_or_fail(env, out, failure) from None


def _status(env: Mapping[str, str], out: TextIO) -> None:
    source, point = _format_mount_source(env), _get_mountpoint(env)
    there = mounts.find_mount_at(point)
    if there is None or not _is_same_mount_source(there.source, source):
        raise contract.OperationError(contract.Exit.NOT_RUNNING, f"{source} is not mounted on {point}")
    mounts.check_mount_health(env, out, point)


main = contract.build_agent_entry_point("netfs", _start, _stop, _status)


if __name__ == "__main__":
    contract.run(main)
