"""Brings dlm_controld, lvmlockd, shared volumes and GFS2 mounts into line with the daemon's plan.

Layers stop from the top down and start from the bottom up. Every step can be repeated without effect.
"""

import fcntl
import os
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from typing import TextIO

from standfast.agents.contract import Exit, OperationError, log_line
from standfast.agents.dlm import lock_daemons
from standfast.agents.programs import run_program, run_systemctl
from standfast.agents.storage import gfs2, mounts, shared_volumes
from standfast.agents.storage.disks import find_disk
from standfast.agents.storage.lvm_commands import VolumeGroup
from standfast.agents.storage.mounts import find_mount_at
from standfast.agents.storage.unmounting import unmount
from standfast.agents.systemd_ordering import UNITS
from standfast.conf.storage.dlm_model import Dlm
from standfast.decoding import UnreadableError
from standfast.linux.dlm import DLM_CONTROLD, LVMLOCKD, is_managed
from standfast.linux.file_replacement import replace_file
from standfast.linux.programs import FULL_PATH
from standfast.linux.waiting import wait_until
from standfast.this_machine.dlm_state import CLVMD, GFS2, DlmFiles, DlmPlan, list_declared_mounts
from standfast.wire.agent_calls import DEADLINE_VARIABLE

TURN_S_MAX = 150.0  # how long to wait for another worker
UNMOUNT_S_MAX = 60.0
MOUNT_S_MAX = 900.0
UNIT_LAYERS = {"clvmd": CLVMD, "gfs": GFS2, "gfs2": GFS2}


def apply_plan(files: DlmFiles, out: TextIO) -> dict[str, str]:
    """Apply the current plan, and return the first error of each layer. "" stands for all layers."""
    os.environ["PATH"] = FULL_PATH
    os.umask(0o022)
    worker = _Worker(files, out)
    with worker.record_error(""), files.lock.open("a") as lock:
        files.lock.chmod(0o600)
        if not wait_until(lambda: _try_lock(lock), TURN_S_MAX, lock_daemons.POLL_S):
            raise OperationError(
                Exit.GENERIC, "an earlier mount or unmount is blocked; see: standfast storage status"
            )
        worker.run(files.read_plan())
    if files.directory.exists():
        replace_file(files.error, os.fsencode(next(iter(worker.errors.values()), "")))
    return worker.errors


class _Worker:
    def __init__(self, files: DlmFiles, out: TextIO) -> None:
        self._files = files
        self._out = out
        self.errors: dict[str, str] = {}

    @contextmanager
    def record_error(self, layer: str) -> Iterator[None]:
        try:
            yield
        except (OperationError, OSError, UnreadableError) as failure:
            self.errors.setdefault(layer, str(failure))

    def run(self, plan: DlmPlan) -> None:
        settings = plan.dlm if plan.is_active else None
        wanted = {
            CLVMD: settings is not None and settings.lvm and not self._files.is_stopped(CLVMD),
            GFS2: settings is not None and not self._files.is_stopped(GFS2),
        }
        if settings is None:
            self._stop_everything(plan)
        else:
            lock_daemons.start_dlm_controld(settings)
            with self.record_error(GFS2):
                if wanted[GFS2]:
                    self._unmount_removed(plan, settings)
                else:
                    self._unmount_all(force=True)
            with self.record_error(CLVMD):
                if wanted[CLVMD]:
                    self._start_lvm(plan)
                else:
                    _stop_lvm()
            if wanted[GFS2]:
                self._mount_all(settings)
        for name, layer in UNIT_LAYERS.items():
            if layer not in self.errors:
                self._show_in_unit(name, is_active=wanted[layer])

    def _stop_everything(self, plan: DlmPlan) -> None:
        if plan.dlm is not None or is_managed(DLM_CONTROLD):
            self._unmount_all(force=plan.is_leaving)
            _stop_lvm()
            lock_daemons.stop_dlm_controld()
        if plan.dlm is None:
            lock_daemons.remove_dlm_settings()

    def _start_lvm(self, plan: DlmPlan) -> None:
        lock_daemons.start_lvmlockd()
        for group in shared_volumes.list_shared_groups():
            with self.record_error(CLVMD):
                shared_volumes.start_group_locking(VolumeGroup(group))
                for volume in shared_volumes.list_volumes_to_share(group, plan.service_volumes):
                    try:
                        shared_volumes.change_activation(VolumeGroup(group), volume, "-asy")
                    except OperationError as failure:  # usually, another node has it exclusively
                        log_line(self._out, f"{group}/{volume} stays inactive: {failure}")

    def _mount_all(self, settings: Dlm) -> None:
        self._files.mounts.mkdir(exist_ok=True)
        for mount in list_declared_mounts(settings):
            with self.record_error(GFS2):
                try:
                    disk = find_disk(mount.device, find_mount_at(mount.mountpoint))
                    if (
                        mount not in settings.mounts
                        and gfs2.read_locking(disk, mount.options)[0] == gfs2.LOCK_NOLOCK
                    ):
                        continue  # a local file system in /etc/fstab
                    gfs2.mount_shared(
                        _limit_time(MOUNT_S_MAX), disk, mount, self._out, kind="gfs2", needs_dlm=True
                    )
                except OperationError as failure:
                    raise OperationError(
                        failure.status, f"cannot mount {mount.mountpoint}: {failure}"
                    ) from None
                with suppress(FileExistsError):
                    self._files.locate_mount_record(mount.mountpoint).symlink_to(mount.mountpoint)

    def _unmount_removed(self, plan: DlmPlan, settings: Dlm) -> None:
        declared = {mount.mountpoint for mount in list_declared_mounts(settings)}
        for link in sorted(self._files.mounts.iterdir(), reverse=True) if self._files.mounts.exists() else ():
            if (point := str(link.readlink())) not in declared:
                if (
                    point not in plan.service_mountpoints
                    and mounts.find_mount_at(point) in gfs2.list_dlm_mounts()
                ):
                    self._unmount(point, force=False)
                link.unlink()

    def _unmount_all(self, *, force: bool) -> None:
        for link in self._files.mounts.glob("*"):  # first, or the report would show a failure
            link.unlink()
        for mount in reversed(gfs2.list_dlm_mounts()):
            self._unmount(mount.point, force=force)

    def _unmount(self, point: str, *, force: bool) -> None:
        if force:
            unmount(_limit_time(UNMOUNT_S_MAX), point, self._out, force=True)
        elif run_program(("umount", point), package="mount", limit_s=UNMOUNT_S_MAX).returncode:
            raise OperationError(
                Exit.GENERIC, f"cannot unmount {point}; stop the processes that use it: fuser -vm {point}"
            )

    def _show_in_unit(self, name: str, *, is_active: bool) -> None:
        """Make `service NAME status` correct. A unit that is starting or stopping is the caller, and is left alone."""
        if not UNITS.is_dir():
            return
        unit, marker = f"{name}.service", self._files.directory / f"{name}.sync"
        with suppress(OperationError):
            state = run_systemctl("is-active", unit).stdout.strip()
            if state in (("inactive", "failed") if is_active else ("active",)):
                marker.touch()  # the unit's commands then do nothing
                verb = "start" if is_active else "stop"
                run_systemctl("--job-mode=ignore-dependencies", verb, unit)
        marker.unlink(missing_ok=True)


def _stop_lvm() -> None:
    if lock_daemons.has_lvmlockd_crashed():
        lock_daemons.start_lvmlockd()  # only lvmlockd can release its former locks
    if is_managed(LVMLOCKD):
        for group in shared_volumes.list_active_shared_groups():
            shared_volumes.change_activation(VolumeGroup(group), "", "-an")
    lock_daemons.stop_lvmlockd()


def _limit_time(limit_s: float) -> dict[str, str]:
    return {DEADLINE_VARIABLE: str(time.monotonic() + limit_s)}


def _try_lock(file: TextIO) -> bool:
    with suppress(BlockingIOError):
        fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
        return True
    return False


if __name__ == "__main__":
    sys.exit(bool(apply_plan(DlmFiles(""), sys.stderr)))
