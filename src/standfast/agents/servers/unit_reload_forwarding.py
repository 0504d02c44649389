"""Keeps the distribution's unit of a server out of the way, and makes it forward reloads to the cluster's server.

Administrators and logrotate reload the unit, which would be inactive. While the server runs on this node, a drop-in
makes the unit start nothing and forward reloads; a restart also becomes a reload. That drop-in cancels the conditions of
the unit's guard. A unit without a guard is left unchanged if it is enabled or running.

Source: systemd.service(5), Type=oneshot, RemainAfterExit=, and the empty value that resets a list.
"""

import os
import subprocess
import sys
from collections.abc import Mapping, Sequence
from contextlib import suppress
from pathlib import Path

from standfast.agents import contract
from standfast.agents.programs import run_systemctl, run_systemctl_checked
from standfast.agents.systemd_ordering import UNITS, reload_units
from standfast.linux.unit_guard import MARK_DIRECTORY, Mark, has_mark
from standfast.resources.managed_units import list_replaced_units
from standfast.wire.agent_calls import DEADLINE_VARIABLE
from standfast.wire.paths import PREFIX_VARIABLE, quote_file_name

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


def stop_replaced_units(env: Mapping[str, str], kind: str) -> None:
    """Stop the distribution's unit if it runs the resource's server. Raises OperationError.

    It may have started before the resource was configured, or in maintenance mode.
    """
    if env.get(PREFIX_VARIABLE) or not MARK_DIRECTORY.is_dir():
        return
    given = {name.removeprefix("OCF_RESKEY_"): env[name] for name in env if name.startswith("OCF_RESKEY_")}
    units = [unit for unit in list_replaced_units(kind, given) if has_mark(unit, Mark.REPLACED)]
    if not units:
        return
    listing = run_systemctl(
        "list-units", "--plain", "--no-legend", "--full", f"--state={_BUSY}", "--", *units
    )
    for unit in (words[0] for words in map(str.split, listing.stdout.splitlines()) if words):
        if not has_mark(unit, Mark.STARTED) and not (UNITS / f"{unit}.d" / _BASE).exists():
            run_systemctl_checked("stop", "--", unit, limit_s=contract.time_left_s(env))


def enable_reload_forwarding(env: Mapping[str, str], units: Sequence[str]) -> None:
    """Make the first installed unit of `units` forward reloads to the resource. Failures are ignored."""
    if not units or env.get(PREFIX_VARIABLE) or not UNITS.is_dir():
        return
    with suppress(OSError, contract.OperationError):
        unit = next((unit for unit in units if _can_forward_reloads(unit)), None)
        if unit is None:
            return
        words = _locate_command_file(env)
        words.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
        words.write_bytes(b"\0".join(map(os.fsencode, _build_reload_command(env))))
        # xargs passes the arguments verbatim; systemd would interpret $, % and quotes.
        command = f"+/usr/bin/xargs -0 -a {str(words).replace('%', '%%')} /usr/bin/env -i"
        directory = UNITS / f"{unit}.d"
        directory.mkdir(exist_ok=True)
        (directory / _format_drop_in_name(env)).write_text(
            f"[Service]\nExecReload={command}\nExecStop=-{command}\n"
        )
        (directory / _BASE).write_text(_TEXT)
        reload_units()
        run_systemctl_checked("start", "--", unit)


def start_forwarder_if_stopped(env: Mapping[str, str]) -> None:
    """Start the forwarding unit if it was stopped, so that logrotate can still reload the server."""
    for unit in _list_forwarding_units(env):
        with suppress(OSError, contract.OperationError):
            if (base := UNITS / f"{unit}.d" / _BASE).read_text() != _TEXT:  # written by an earlier release
                base.write_text(_TEXT)
                reload_units()
            run_systemctl("start", "--no-block", "--", unit, limit_s=2)


def disable_reload_forwarding(env: Mapping[str, str]) -> None:
    """Restore the distribution's unit after a stop, unless it also forwards reloads to another resource."""
    for unit in _list_forwarding_units(env):
        directory = UNITS / f"{unit}.d"
        with suppress(OSError):
            _locate_command_file(env).write_bytes(b"/bin/true")  # there is nothing to reload any more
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


def _can_forward_reloads(unit: str) -> bool:
    if (UNITS / f"{unit}.d" / _BASE).exists():
        return True
    text = run_systemctl_checked("show", "--property=ActiveState,UnitFileState", "--", unit)
    found = dict(line.split("=", 1) for line in text.splitlines() if "=" in line)
    state = found.get("UnitFileState")
    is_off = state in _OFF or (state == "enabled" and has_mark(unit, Mark.REPLACED))
    return is_off and found.get("ActiveState") in {"inactive", "failed"}


def _build_reload_command(env: Mapping[str, str]) -> list[str]:
    given = (f"{name}={value}" for name, value in env.items() if name != DEADLINE_VARIABLE)
    module = f"standfast.agents.servers.{env.get('OCF_RESOURCE_TYPE', '').replace('-', '_')}"
    return [*given, sys.executable, "-m", module, "reload"]


def _list_forwarding_units(env: Mapping[str, str]) -> list[str]:
    if not _locate_command_file(env).exists():
        return []
    return [file.parent.stem for file in UNITS.glob(f"*.service.d/{_format_drop_in_name(env)}")]


def _format_drop_in_name(env: Mapping[str, str]) -> str:
    return f"zz-standfast-of-{quote_file_name(contract.get_instance_name(env))}.conf"


def _locate_command_file(env: Mapping[str, str]) -> Path:
    return contract.locate_resource_run_file(env, "reloads")
