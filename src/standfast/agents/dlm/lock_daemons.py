"""Configures, starts and stops dlm_controld and lvmlockd. Source: dlm_controld(8), lvmlockd(8).

They do not run under their packages' units, which start before this node is a member and restart at package upgrades.
Both ignore SIGTERM while they have lockspaces, and must never be killed.
"""

import os
import shlex
import signal
import sys
from contextlib import suppress
from pathlib import Path

from standfast.agents.contract import Exit, OperationError, write_file_atomically
from standfast.agents.dlm.config_blocks import refuse_conflicting_dlm_settings, write_block
from standfast.agents.programs import run_checked, run_program, run_systemctl
from standfast.agents.storage.mounts import find_mount_at
from standfast.agents.systemd_ordering import UNITS
from standfast.conf.storage.dlm_model import Dlm, render_dlm_conf
from standfast.linux import dlm
from standfast.linux.dlm import DLM_CONTROLD, LVMLOCKD, find_lock_daemon, is_managed
from standfast.linux.waiting import wait_until

DLM_CONF = Path("/etc/dlm/dlm.conf")
FENCE_PROXY = Path("/etc/dlm/standfast-fence-proxy")  # dlm_controld cannot pass arguments to an agent
LVM_CONF = Path("/etc/lvm/lvmlocal.conf")
CONFIGFS = "/sys/kernel/config"
WAIT_S_MAX = 30.0
POLL_S = 0.2


def start_dlm_controld(settings: Dlm) -> None:
    """Write dlm.conf, start dlm_controld unless it is running, and wait until lockspaces can be joined."""
    if not (is_running := is_managed(DLM_CONTROLD)):
        _require_software(sctp=settings.uses_sctp)
        if names := dlm.list_kernel_lockspaces():
            text = f"lockspaces that Standfast did not start are in use: {', '.join(names)}; stop their users"
            raise OperationError(Exit.GENERIC, text)
    # The drop-ins for the packages' units look for these comments.
    names = [DLM_CONTROLD, LVMLOCKD] if settings.lvm else [DLM_CONTROLD]
    lines = (*(f"# Standfast runs {name}" for name in names), *render_dlm_conf(settings, str(FENCE_PROXY)))
    refuse_conflicting_dlm_settings(DLM_CONF, lines)
    command = f"exec {shlex.quote(sys.executable)} -m standfast.agents.dlm.fence_proxy"
    write_file_atomically(FENCE_PROXY, os.fsencode(f"#!/bin/sh\n{command}\n"))
    FENCE_PROXY.chmod(0o755)
    write_block(DLM_CONF, lines)
    if not is_running:
        _stop_package_units("dlm.service")
        _terminate(DLM_CONTROLD)
        run_checked(("modprobe", "dlm"), package="kmod")
        if find_mount_at(CONFIGFS) is None:  # systemd may mount it at the same moment
            run_program(("mount", "-t", "configfs", "configfs", CONFIGFS), package="mount")
        _launch(DLM_CONTROLD)
    if not wait_until(_is_dlm_controld_ready, WAIT_S_MAX, POLL_S):
        text = "dlm_controld is waiting for another node to start it or to be fenced; see: dlm_tool status"
        raise OperationError(Exit.GENERIC, text)


def stop_dlm_controld() -> None:
    """Stop dlm_controld. Raises OperationError if a lockspace remains."""
    if not wait_until(lambda: not dlm.list_kernel_lockspaces(), WAIT_S_MAX / 3, POLL_S):
        raise OperationError(
            Exit.GENERIC,
            f"lockspaces are still in use: {', '.join(dlm.list_kernel_lockspaces())}; stop the programs and "
            "containers that use them",
        )
    _terminate(DLM_CONTROLD)


def remove_dlm_settings() -> None:
    """Return dlm.conf to the administrator."""
    write_block(DLM_CONF, ())
    FENCE_PROXY.unlink(missing_ok=True)


def start_lvmlockd() -> None:
    """Start lvmlockd unless it is running, and make LVM use it. After a crash, it adopts its former locks."""
    if not is_managed(LVMLOCKD):
        _require_software(lvm=True)
        if find_lock_daemon(LVMLOCKD):
            if run_checked(("lvmlockctl", "--info"), package="lvm2-lockd").strip():
                text = (
                    "an lvmlockd that Standfast did not start has lockspaces; stop them: vgchange --lock-stop"
                )
                raise OperationError(Exit.GENERIC, text)
            _stop_package_units("lvmlocks.service", "lvmlockd.service")
            _terminate(LVMLOCKD)
    if not _does_lvm_use_lvmlockd():
        write_block(LVM_CONF, ("global/use_lvmlockd = 1",))
        if not _does_lvm_use_lvmlockd():
            write_block(LVM_CONF, ())
            raise OperationError(
                Exit.NOT_CONFIGURED, f"{LVM_CONF} turns use_lvmlockd off; remove that setting"
            )
    if not is_managed(LVMLOCKD):
        _launch(LVMLOCKD, "--gl-type", "dlm", "--adopt", "1")


def has_lvmlockd_crashed() -> bool:
    """Return True if LVM's global lockspace has outlived lvmlockd."""
    return find_lock_daemon(LVMLOCKD) is None and "lvm_global" in dlm.list_kernel_lockspaces()


def stop_lvmlockd() -> None:
    """Leave LVM's lockspaces and stop lvmlockd. Without its setting, LVM can still change local volume groups."""
    if is_managed(LVMLOCKD):
        run_checked(("lvmlockctl", "--stop-lockspaces", "--wait", "1"), package="lvm2-lockd")
        _terminate(LVMLOCKD)
    write_block(LVM_CONF, ())


def _does_lvm_use_lvmlockd() -> bool:
    return run_program(("lvmconfig", "global/use_lvmlockd"), package="lvm2").stdout.strip().endswith("=1")


def _is_dlm_controld_ready() -> bool:
    if find_lock_daemon(DLM_CONTROLD) is None:
        raise _build_start_error(DLM_CONTROLD)
    return dlm.read_control_status().is_ready


def _require_software(*, lvm: bool = False, sctp: bool = False) -> None:
    if missing := dlm.list_missing_requirements(lvm=lvm, sctp=sctp):
        raise OperationError(Exit.NOT_INSTALLED, missing[0].text)


def _stop_package_units(*units: str) -> None:
    if UNITS.is_dir():
        run_systemctl("stop", *units)


def _launch(name: str, *options: str) -> None:
    """Start a daemon with SIGPIPE ignored, as systemd does. Otherwise a query that times out kills dlm_controld."""
    command = ("env", "--ignore-signal=PIPE", f"{dlm.MANAGED_VARIABLE}=1", name, *options)
    run_checked(command, package="coreutils", shown=name)
    if not wait_until(lambda: is_managed(name), WAIT_S_MAX, POLL_S):
        raise _build_start_error(name)


def _build_start_error(name: str) -> OperationError:
    return OperationError(Exit.GENERIC, f"{name} exited during startup; see: journalctl -t {name}")


def _terminate(name: str) -> None:
    def signal_and_check() -> bool:  # repeated, because a lockspace may still be closing
        if (pid := find_lock_daemon(name)) is not None:
            with suppress(ProcessLookupError):
                os.kill(pid, signal.SIGTERM)
        return pid is None

    if not wait_until(signal_and_check, WAIT_S_MAX, POLL_S):
        raise OperationError(Exit.GENERIC, f"{name} does not exit; see: journalctl -t {name}")
