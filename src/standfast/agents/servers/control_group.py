"""The control group of a resource, which contains every process that it starts, even one that daemonizes.

The group is created below the agent's, and thus below the daemon's, whose unit delegates it. Its path is recorded
because the next daemon may run in a different group. No controller is enabled, so no limits apply. There is no group
if cgroup v2 is unavailable or not accessible.

Source: cgroups(7), "Cgroups version 2"; systemd.resource-control(5), Delegate=.
"""

import os
import time
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path

from standfast.agents.contract import get_instance_name, locate_resource_run_file
from standfast.wire.paths import quote_file_name

DIRECTORY = "resources.standfast"
PLACES = ("/sys/fs/cgroup", "/sys/fs/cgroup/unified")  # version 2 alone, and beside version 1
FORGOTTEN_NS = 60 * 10**9  # age after which an empty group is removed


def make_group(env: Mapping[str, str]) -> Path | None:
    """Return the resource's control group, creating it if needed, or None if that is impossible."""
    if (group := _read_recorded_group(env)) is not None:
        with suppress(
            OSError
        ):  # an empty one may have been removed, and the caller may belong to another unit
            group.mkdir(exist_ok=True)
            return group
    try:
        own = _find_own_group()
        if own is None:
            return None
        _remove_stale_groups(own / DIRECTORY)
        # nodes may share a machine
        group = own / DIRECTORY / f"{quote_file_name(get_instance_name(env))}.{time.monotonic_ns()}"
        _locate_group_link(env).parent.mkdir(parents=True, exist_ok=True)
        group.mkdir(parents=True)
        _locate_group_link(env).unlink(missing_ok=True)
        _locate_group_link(env).symlink_to(group)
    except OSError:
        return None
    return group


def join_group(group: Path | None) -> None:
    """Move this process into a control group before exec. Failures are ignored."""
    if group is not None:
        with suppress(OSError):
            (group / "cgroup.procs").write_text("0")


def list_group_pids(env: Mapping[str, str]) -> list[int]:
    """Return the processes in the resource's group, and in those that they have made below it."""
    return _list_pids_below(_read_recorded_group(env))


def list_unit_pids(group: str) -> list[int]:
    """Return the processes in a unit's ControlGroup=, in whichever hierarchy systemd uses."""
    directories = (Path(f"{place}{group}") for place in (*PLACES, "/sys/fs/cgroup/systemd"))
    return _list_pids_below(next((directory for directory in directories if directory.is_dir()), None))


def _list_pids_below(group: Path | None) -> list[int]:
    found: list[int] = []
    for directory, _, _ in os.walk(group) if group else ():
        with suppress(OSError):
            found += map(int, Path(directory, "cgroup.procs").read_text().split())
    return [pid for pid in found if pid]  # 0: of another namespace


def remove_group(env: Mapping[str, str]) -> None:
    """Remove the resource's control group after all of its processes have exited."""
    if (group := _read_recorded_group(env)) is not None:
        for directory, _, _ in os.walk(group, topdown=False):
            with suppress(OSError):
                Path(directory).rmdir()
        with suppress(OSError):
            _locate_group_link(env).unlink()


def _find_own_group() -> Path | None:
    lines = Path("/proc/self/cgroup").read_text(errors="surrogateescape").splitlines()
    own = next((line.removeprefix("0::") for line in lines if line.startswith("0::")), None)
    if own is None or own.startswith("/.."):
        return None
    directories = (Path(f"{place}{own}") for place in PLACES)
    return next((directory for directory in directories if (directory / "cgroup.controllers").exists()), None)


def _remove_stale_groups(directory: Path) -> None:
    """Remove the groups of resources that were never stopped. The kernel refuses those in which something runs."""
    for group in directory.glob("*.*"):
        made = group.suffix[1:]
        if made.isdigit() and time.monotonic_ns() - int(made) > FORGOTTEN_NS:
            with suppress(OSError):
                group.rmdir()


def _read_recorded_group(env: Mapping[str, str]) -> Path | None:
    try:
        return _locate_group_link(env).readlink()
    except OSError:
        return None


def _locate_group_link(env: Mapping[str, str]) -> Path:
    return locate_resource_run_file(env, "groups")
