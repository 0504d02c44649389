"""Unmounts a file system, nested mounts first. Processes that use it get the stop timeout to exit.

Source: umount(8), mount_namespaces(7).
A precautionary stop does not unmount this machine's own mounts.
Unless `force_unmount` is set, processes are terminated only for a mount that belongs to the cluster.
"""

import math
import os
from collections.abc import Callable, Iterable, Mapping
from functools import partial
from typing import TextIO

from standfast.agents import contract
from standfast.agents.program_stop import HELD_S, ProcessStopper
from standfast.agents.programs import run_program, summarize_failure
from standfast.agents.storage.mounts import find_mount_at
from standfast.agents.storage.occupants import (
    find_processes_using_mount,
    parse_device_number,
    probe_device_number,
)
from standfast.linux.mount_table import Mount, list_mounts
from standfast.linux.process_table import ProcessToStop, describe_processes
from standfast.this_machine.own_configuration import list_boot_mounts, locate_mount_marker, set_marker
from standfast.wire.agent_calls import SPARED_VARIABLE
from standfast.wire.paths import PREFIX_VARIABLE


def should_force_unmount(env: Mapping[str, str], point: str, *, has_mounted: bool = False) -> bool:
    """Return whether a stop terminates the processes that use a mount. `has_mounted`: the agent is known to have made it.

    By default it does, unless the mount may be an operator's or the machine's own, or an earlier stop of the service
    has left a program running, as `kill="no"` demands.
    """
    if contract.parameter(env, "force_unmount"):
        return contract.is_parameter_true(env, "force_unmount")
    if env.get(SPARED_VARIABLE):
        return False
    there = find_mount_at(point)
    is_boot_mount = there is not None and there.point in list_boot_mounts(env.get(PREFIX_VARIABLE, ""))
    return has_mounted or not (contract.is_precautionary_stop(env) or is_boot_mount)


def unmount(
    env: Mapping[str, str],
    point: str,
    out: TextIO,
    *,
    force: bool,
    words: tuple[str, ...] = (),
    watch: Callable[[], None] | None = None,
    limit_s: float = math.inf,
) -> None:
    """Unmount a mount point. With `force`, also stop the processes that use it and unmount nested mounts.

    Other users are waited for until the stop timeout. If the mount remains, raises OperationError naming its users.
    `watch` is called during every wait, and may end it with an exception. `limit_s` limits each run of umount.
    """
    first = find_mount_at(point)
    if first is None:
        return
    is_futile = not force and env.get(SPARED_VARIABLE)  # the stop of the service has already failed
    ending = ProcessStopper(
        env, out, wait_s=HELD_S if is_futile else math.inf, because=f"{first.point} must be unmounted"
    )
    is_explicit = contract.is_parameter_true(env, "force_unmount")
    while (there := find_mount_at(point)) is not None and there.device == first.device:
        below = _list_nested_mounts(there)
        mount = below[-1] if below and force and (is_explicit or not _has_boot_mount(env, below)) else there
        may_terminate = (
            force and (is_explicit or mount.device == first.device) and (mount is not there or not below)
        )
        ended = run_program(
            ("umount", *(words if mount is there else ()), mount.point),
            package="mount",
            limit_s=min(limit_s, contract.time_left_s(env)),
            leave_behind=watch is not None
            or limit_s < math.inf
            or contract.is_parameter_true(env, "self_fence"),
            watch=watch,
        )
        if not _is_mounted(mount):
            contract.report_removed_by_stop(env, out, f"{mount.point} unmounted")
            continue
        if watch is not None:
            watch()
        users = find_blocking_processes(mount)
        if may_terminate and users:
            ending.signal_and_wait(lambda users=users: users, partial(_recheck_blocking_processes, mount))  # type: ignore[misc]
        elif not ending.wait_briefly(users if mount is not there or not below else ()):
            reason = summarize_failure(ended).rstrip(".")
            raise contract.OperationError(
                contract.Exit.GENERIC,
                f"{point} cannot be unmounted: {reason}{_describe_blockers(below, users)}",
            )


def find_blocking_processes(mount: Mount, among: Iterable[int] | None = None) -> tuple[ProcessToStop, ...]:
    """Return the processes, optionally only from `among`, that keep a mount busy; none if it is gone.

    The file system is identified by its number in the mount table. After a concurrent unmount, the path would refer
    to the underlying disk, which every process uses.
    """
    alone = mount.root == "/" and sum(other.device == mount.device for other in list_mounts()) == 1
    device = probe_device_number(mount.point) if alone else None
    if device is not None and mount.kind != "btrfs":  # whose files have other numbers than the table
        device = parse_device_number(mount.device)
    if not _is_mounted(mount):  # the device number came from the underlying file system
        return ()
    return find_processes_using_mount(mount.point, device, among)


def _recheck_blocking_processes(mount: Mount, seen: tuple[ProcessToStop, ...]) -> tuple[ProcessToStop, ...]:
    return find_blocking_processes(mount, [process.pid for process in seen])


def _is_mounted(mount: Mount) -> bool:
    return any((found.id, found.device) == (mount.id, mount.device) for found in list_mounts())


def _list_nested_mounts(there: Mount) -> list[Mount]:
    """Return what is mounted within a mount, parents first. A mount that it merely hides is not included."""
    table, nested = list_mounts(), [there]
    for parent in nested:
        nested += (found for found in table if found.parent == parent.id != found.id)
    return nested[1:]


def _has_boot_mount(env: Mapping[str, str], mounts: Iterable[Mount]) -> bool:
    return (
        not list_boot_mounts(env.get(PREFIX_VARIABLE, "")).keys().isdisjoint(mount.point for mount in mounts)
    )


def _describe_blockers(below: list[Mount], users: tuple[ProcessToStop, ...]) -> str:
    """Return the end of an error message: what blocks the unmount, and the remedy."""
    if below:
        return f"; unmount the nested file system first: umount {below[-1].point}"
    return f"; it is used by {describe_processes(users)}; stop them" if users else ""


def refuse_unmounting_boot_mount(env: Mapping[str, str], there: Mount) -> None:
    """Raise OperationError if a precautionary stop is about to unmount what this machine mounts itself."""
    if origin := _find_boot_mount_source(env, there):
        contract.fail_precautionary_stop(f"{there.point} is mounted by {origin}")


def should_keep_shared_boot_mount(env: Mapping[str, str], there: Mount, out: TextIO) -> bool:
    """Return whether a precautionary stop leaves this machine's own mount of a file system that nodes may share."""
    if origin := _find_boot_mount_source(env, there):
        contract.log_line(out, f"{there.point} stays mounted: {origin} mounts it")
    return bool(origin)


def mark_boot_mount_managed(env: Mapping[str, str], point: str) -> None:
    """Record that the cluster manages a mount point, if this machine also mounts it at boot.

    After a reboot, a forgotten line in /etc/fstab must not keep a disk mounted that another node is using.
    """
    prefix, point = env.get(PREFIX_VARIABLE, ""), os.path.normpath(point)
    if point in list_boot_mounts(prefix):
        set_marker(locate_mount_marker(point, prefix))


def _find_boot_mount_source(env: Mapping[str, str], there: Mount) -> str:
    return (
        list_boot_mounts(env.get(PREFIX_VARIABLE, "")).get(there.point, "")
        if contract.is_precautionary_stop(env)
        else ""
    )
