"""The bind-mount resource: makes a directory available at a second path."""

from collections.abc import Mapping
from pathlib import Path
from typing import TextIO

from standfast.agents import contract
from standfast.agents.storage import mounts
from standfast.agents.storage.unmounting import (
    mark_boot_mount_managed,
    refuse_unmounting_boot_mount,
    should_force_unmount,
    unmount,
)
from standfast.linux.mount_table import Mount
from standfast.this_machine.own_configuration import set_marker
from standfast.wire.paths import quote_file_name


def _get_source_and_mountpoint(env: Mapping[str, str]) -> tuple[str, str]:
    return contract.require_absolute_path(env, "source", "/srv/data/www"), contract.require_absolute_path(
        env, "mountpoint", "/var/www"
    )


def _is_same_directory(source: str, point: str) -> bool:
    try:
        return Path(source).samefile(point)
    except OSError:
        return False


def _start(env: Mapping[str, str], out: TextIO) -> None:
    source, point = _get_source_and_mountpoint(env)
    if not Path(source).is_dir():
        raise contract.OperationError(
            contract.Exit.ARGUMENT, f"{source} is not a directory on this node; create it, or correct source"
        )
    mounts.create_mount_point(point)
    there = mounts.find_mount_at(point)
    if there is not None:
        if _is_same_directory(source, point):
            return
        set_marker(_locate_foreign_mount_marker(env, there))
        raise mounts.build_occupied_error(there, point)
    mounts.mount(env, ("--bind", "--", source, point))
    contract.log_line(out, f"{source} mounted on {point}")


def _stop(env: Mapping[str, str], out: TextIO) -> None:
    source, point = _get_source_and_mountpoint(env)
    if (there := mounts.find_mount_at(point)) is not None:
        # The resource's own mount also differs from its source once that directory has been replaced.
        may_be_foreign = (
            contract.is_precautionary_stop(env) or _locate_foreign_mount_marker(env, there).exists()
        )
        if may_be_foreign and not _is_same_directory(source, point):
            contract.log_line(out, f"{there.source} on {point} is left alone: it is not a mount of {source}")
            return
        refuse_unmounting_boot_mount(env, there)
        unmount(env, point, out, force=should_force_unmount(env, point))
    mark_boot_mount_managed(env, point)


def _locate_foreign_mount_marker(env: Mapping[str, str], there: Mount) -> Path:
    """Return the file that exists if this mount has made a start fail; the stop that follows must not unmount it."""
    name = quote_file_name(f"{contract.get_instance_name(env)} {there.id} {there.device} {there.root!a}")
    return Path(contract.get_run_directory(env), "foreign-mounts", name)


def _status(env: Mapping[str, str], _out: TextIO) -> None:
    source, point = _get_source_and_mountpoint(env)
    if mounts.find_mount_at(point) is None or not _is_same_directory(source, point):
        raise contract.OperationError(contract.Exit.NOT_RUNNING, f"{source} is not mounted on {point}")


def _recover(env: Mapping[str, str], out: TextIO) -> None:
    _stop(env, out)
    _start(env, out)


main = contract.build_agent_entry_point("bind-mount", _start, _stop, _status, recover=_recover)


if __name__ == "__main__":
    contract.run(main)
