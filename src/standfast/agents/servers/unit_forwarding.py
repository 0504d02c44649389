"""Keeps the distribution's unit of a server out of the way, and makes it forward requests to the cluster's server.

Administrators, logrotate and packages address the unit, which would be inactive. While the server runs on this node, a
drop-in replaces the unit's commands with calls of the agent, and cancels the conditions of the unit's guard. A unit
without a guard is left unchanged if it is enabled or running.

A server that can reload gets the unit's reloads, and a restart also becomes a reload. Any other server gets the unit's
stops and starts, because Debian's packages of MariaDB and slapd open the data files once `systemctl stop` has returned.
Such a server is *paused* between the two. As for a `systemd` resource, that is no failure during a restart or an upgrade.

Source: systemd.service(5), Type=oneshot, RemainAfterExit=, and the empty value that resets a list.
"""

import os
import subprocess
import sys
import time
from collections.abc import Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import TextIO

from standfast.agents import contract
from standfast.agents.programs import run_systemctl, run_systemctl_checked
from standfast.agents.systemd_ordering import UNITS, reload_units
from standfast.linux.file_replacement import remove_file
from standfast.linux.package_locks import is_package_manager_running
from standfast.linux.unit_guard import MARK_DIRECTORY, Mark, has_mark, read_local_config
from standfast.linux.waiting import wait_until
from standfast.resources.managed_units import list_replaced_units
from standfast.wire.agent_calls import DEADLINE_VARIABLE
from standfast.wire.paths import PREFIX_VARIABLE, quote_file_name

UNIT_JOB = "unit-job"  # the agent's operation for a forwarded stop or start
JOB_VARIABLE = "STANDFAST_UNIT_JOB"  # "stop" or "start"
PAUSE_S_MAX = 600.0  # a longer pause is a failure, since a package manager may wait for an answer for ever

_BY_PACKAGE = b"package"  # in the record of a pause that began while a package manager was running
_OFF = frozenset(("disabled", "static", "indirect"))
_BUSY = "active,activating,deactivating,reloading"
_BASE = "zz-standfast-0.conf"  # after the administrator's own drop-ins, and before those of the resources
_TEXT = """# The cluster runs this server here; the unit passes a reload on to it.
[Unit]
Description=%N, run by the cluster: this unit only reloads it
ConditionPathExists=
[Service]
Type=oneshot
RemainAfterExit=yes
Restart=no
PrivateTmp=no
PIDFile=
ExecCondition=
ExecStartPre=
ExecStart=
ExecStart=/bin/true
ExecStartPost=
ExecReload=
ExecStop=
ExecStopPost=
"""
# The agent enforces the timeouts. systemd would remove a runtime directory at each stop.
_JOBS_TEXT = """[Unit]
Description=%N, run by the cluster
[Service]
TimeoutSec=infinity
RuntimeDirectory=
ExecStart={command} {variable}=start
ExecStop={command} {variable}=stop
"""


def list_guarded_units(env: Mapping[str, str], kind: str) -> tuple[str, ...]:
    """Return the distribution's units that the daemon guards on this node, because the resource replaces them."""
    if env.get(PREFIX_VARIABLE) or not MARK_DIRECTORY.is_dir():
        return ()
    given = {name.removeprefix("OCF_RESKEY_"): env[name] for name in env if name.startswith("OCF_RESKEY_")}
    units = list_replaced_units(kind, given, read_local_config)
    return tuple(unit for unit in units if has_mark(unit, Mark.REPLACED))


def stop_replaced_units(env: Mapping[str, str], kind: str) -> None:
    """Stop the distribution's unit if it runs the resource's server. Raises OperationError.

    It may have started before the resource was configured, or in maintenance mode.
    """
    for unit in list_running_replaced_units(env, kind):
        run_systemctl_checked("stop", "--", unit, limit_s=contract.time_left_s(env))


def list_running_replaced_units(env: Mapping[str, str], kind: str) -> list[str]:
    """Return the guarded units that run the resource's server outside the cluster. Raises OperationError."""
    if not (units := list_guarded_units(env, kind)):
        return []
    listing = run_systemctl(
        "list-units", "--plain", "--no-legend", "--full", f"--state={_BUSY}", "--", *units
    )
    return [
        unit
        for unit in (words[0] for words in map(str.split, listing.stdout.splitlines()) if words)
        if not has_mark(unit, Mark.STARTED) and not (UNITS / f"{unit}.d" / _BASE).exists()
    ]


def enable_forwarding(env: Mapping[str, str], units: Sequence[str], operation: str) -> None:
    """Make the first installed unit of `units` call the agent's `operation`, "reload" or UNIT_JOB. Failures are ignored."""
    if not units or env.get(PREFIX_VARIABLE) or not UNITS.is_dir():
        return
    with suppress(OSError, contract.OperationError):
        unit = next((unit for unit in units if _can_forward(unit)), None)
        if unit is None:
            return
        words = _locate_command_file(env)
        words.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
        words.write_bytes(b"\0".join(map(os.fsencode, _build_agent_command(env, operation))))
        # xargs passes the arguments verbatim; systemd would interpret $, % and quotes.
        command = f"+/usr/bin/xargs -0 -a {str(words).replace('%', '%%')} /usr/bin/env -i"
        directory = UNITS / f"{unit}.d"
        directory.mkdir(exist_ok=True)
        (directory / _format_drop_in_name(env)).write_text(
            _JOBS_TEXT.format(command=command, variable=JOB_VARIABLE)
            if operation == UNIT_JOB
            else f"[Service]\nTimeoutStopSec=90\nExecReload={command}\nExecStop=-{command}\n"
        )
        (directory / _BASE).write_text(_TEXT)
        reload_units()
        run_systemctl_checked("start", "--", unit)


def start_forwarder_if_stopped(env: Mapping[str, str]) -> None:
    """Start the forwarding unit if it was stopped, so that its next reload or stop reaches the server."""
    for unit in _list_forwarding_units(env):
        with suppress(OSError, contract.OperationError):
            if (base := UNITS / f"{unit}.d" / _BASE).read_text() != _TEXT:  # written by an earlier release
                base.write_text(_TEXT)
                reload_units()
            # A start request would repeat a running reload and, in the default mode, cancel a running stop.
            if run_systemctl("is-active", "--quiet", "--", unit, limit_s=2).returncode:
                run_systemctl("start", "--no-block", "--job-mode=fail", "--", unit, limit_s=2)


def begin_pause(env: Mapping[str, str]) -> bool:
    """Record that the unit is stopping the server. Return False at a shutdown, where the cluster stops it in order."""
    if run_systemctl("is-system-running").stdout.strip() == "stopping":
        return False
    with suppress(OSError):  # the monitor then reports a failure
        cause = _BY_PACKAGE if is_package_manager_running() else b""
        contract.write_file_atomically(_locate_pause_record(env), cause)
    return True


def is_paused(env: Mapping[str, str]) -> bool:
    """Return whether the unit has stopped the server, and no start has ended since."""
    return _locate_pause_record(env).exists()


def end_pause(env: Mapping[str, str]) -> None:
    """Delete the record of a pause."""
    remove_file(_locate_pause_record(env))


def await_package_upgrade(env: Mapping[str, str]) -> None:
    """End a pause before the cluster starts the server. Raises OperationError if a package may still use the data."""
    if is_paused(env) and not wait_until(lambda: not _is_being_upgraded(env), contract.time_left_s(env), 0.5):
        raise contract.OperationError(
            contract.Exit.GENERIC, "a package upgrade may be using the data; let it finish"
        )
    end_pause(env)


def excuse_pause(env: Mapping[str, str], out: TextIO) -> bool:
    """Return whether the server is paused and will be started again, so that its monitor must not fail.

    A package does not start a unit that is disabled, so that is done here, unless the service is frozen.
    """
    try:
        record = _locate_pause_record(env)
        age_s, cause = time.time() - record.stat().st_mtime, record.read_bytes()
    except OSError:
        return False
    for unit in _list_forwarding_units(env) if age_s < PAUSE_S_MAX else ():
        if _is_being_upgraded(env):
            contract.warn(out, f"{contract.get_instance_name(env)} is stopped for a package upgrade")
            return True
        if cause == _BY_PACKAGE and not has_mark(unit, Mark.UNMANAGED):
            start_forwarder_if_stopped(env)
        if run_systemctl("show", "--value", "--property=Job", "--", unit).stdout.strip():
            return True
    return False


def cancel_forwarded_jobs(env: Mapping[str, str]) -> None:
    """Keep the unit from starting the server while the cluster stops it."""
    for unit in _list_forwarding_units(env):
        with suppress(OSError, contract.OperationError):
            _locate_command_file(env).write_bytes(b"/bin/true")
            if is_paused(env):
                run_systemctl("kill", "--", unit)


def disable_forwarding(env: Mapping[str, str]) -> None:
    """Restore the distribution's unit after a stop, unless it also forwards reloads to another resource."""
    for unit in _list_forwarding_units(env):
        directory = UNITS / f"{unit}.d"
        with suppress(OSError):
            (directory / _format_drop_in_name(env)).unlink()
        with suppress(OSError, contract.OperationError):
            if not any(directory.glob("zz-standfast-of-*")):
                run_systemctl("stop", "--", unit)
                (directory / _BASE).unlink()
        with suppress(OSError):  # in the background, to avoid extending the downtime
            subprocess.Popen(
                ("systemctl", "daemon-reload"),
                stdin=subprocess.DEVNULL,
                stdout=subprocess.DEVNULL,
                stderr=subprocess.DEVNULL,
                env={"PATH": contract.PROGRAM_PATH},
                start_new_session=True,
            )


def _is_being_upgraded(env: Mapping[str, str]) -> bool:
    with suppress(OSError):
        return _locate_pause_record(env).read_bytes() == _BY_PACKAGE and is_package_manager_running()
    return False


def _can_forward(unit: str) -> bool:
    if (UNITS / f"{unit}.d" / _BASE).exists():
        return True
    text = run_systemctl_checked("show", "--property=ActiveState,UnitFileState", "--", unit)
    found = dict(line.split("=", 1) for line in text.splitlines() if "=" in line)
    state = found.get("UnitFileState")
    is_off = state in _OFF or (state in {"enabled", "generated"} and has_mark(unit, Mark.REPLACED))
    return is_off and found.get("ActiveState") in {"inactive", "failed"}


def _build_agent_command(env: Mapping[str, str], operation: str) -> list[str]:
    given = (f"{name}={value}" for name, value in env.items() if name != DEADLINE_VARIABLE)
    module = f"standfast.agents.servers.{env.get('OCF_RESOURCE_TYPE', '').replace('-', '_')}"
    return [*given, sys.executable, "-m", module, operation]


def _list_forwarding_units(env: Mapping[str, str]) -> list[str]:
    if not _locate_command_file(env).exists():
        return []
    return [file.parent.stem for file in UNITS.glob(f"*.service.d/{_format_drop_in_name(env)}")]


def _format_drop_in_name(env: Mapping[str, str]) -> str:
    return f"zz-standfast-of-{quote_file_name(contract.get_instance_name(env))}.conf"


def _locate_command_file(env: Mapping[str, str]) -> Path:
    return contract.locate_resource_run_file(env, "reloads")


def _locate_pause_record(env: Mapping[str, str]) -> Path:
    return contract.locate_resource_run_file(env, "pauses")
