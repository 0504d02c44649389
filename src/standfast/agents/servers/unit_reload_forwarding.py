"""The distribution's unit of a server that the cluster runs: `systemctl reload` of it reaches the cluster's server.

People and logrotate tell the unit, which is not active. So for as long as the server runs here, a drop-in makes of the unit
one that starts nothing and passes a reload on. A restart becomes a reload. A unit that is enabled, or runs by itself, is
somebody else's. Source: systemd.service(5), Type=oneshot, RemainAfterExit=, and the empty value that resets a list.
"""

import os
import subprocess
import sys
from collections.abc import Mapping, Sequence
from contextlib import suppress
from pathlib import Path

from standfast.agents.contract import PROGRAM_PATH, OperationError, instance
from standfast.agents.programs import call, must
from standfast.agents.systemd_ordering import UNITS, reload_units
from standfast.wire.agent_calls import DEADLINE_VARIABLE
from standfast.wire.paths import PREFIX_VARIABLE, paths_under, quoted

_OFF = frozenset(("disabled", "static", "indirect"))
_BASE = "zz-standfast-0.conf"  # after the administrator's own drop-ins, and before those of the resources
_TEXT = """# The cluster runs this server here; the unit passes a reload on to it.
[Unit]
Description=%N, run by the cluster: this unit only reloads it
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


def stand_in(env: Mapping[str, str], units: Sequence[str]) -> None:
    """Let the first of these units that is installed pass reloads on to the resource. Where that fails, it does not."""
    if not units or env.get(PREFIX_VARIABLE) or not UNITS.is_dir():
        return
    with suppress(OSError, OperationError):
        unit = next((unit for unit in units if _is_free(unit)), None)
        if unit is None:
            return
        words = _words_file(env)
        words.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
        words.write_bytes(b"\0".join(map(os.fsencode, _reload_words(env))))
        # xargs hands the words on as they are; systemd would read something into each $, % and quote.
        command = f"+/usr/bin/xargs -0 -a {str(words).replace('%', '%%')} /usr/bin/env -i"
        folder = UNITS / f"{unit}.d"
        folder.mkdir(exist_ok=True)
        (folder / _own_name(env)).write_text(f"[Service]\nExecReload={command}\nExecStop=-{command}\n")
        (folder / _BASE).write_text(_TEXT)
        reload_units()
        must(("systemctl", "start", "--", unit), package="systemd")


def keep_standing_in(env: Mapping[str, str]) -> None:
    """Start the unit again where somebody has stopped it: logrotate would not reach the server."""
    for unit in _units_of(env):
        with suppress(OperationError):
            call(("systemctl", "start", "--no-block", "--", unit), package="systemd", limit_s=2)


def stand_down(env: Mapping[str, str]) -> None:
    """The resource is stopped: the unit is the distribution's again, unless it stands in for another resource, too."""
    for unit in _units_of(env):
        folder = UNITS / f"{unit}.d"
        with suppress(OSError):
            _words_file(env).write_bytes(b"/bin/true")  # there is nothing to reload any more
            (folder / _own_name(env)).unlink()
        with suppress(OSError, OperationError):
            if not any(folder.glob("zz-standfast-of-*")):
                call(("systemctl", "stop", "--", unit), package="systemd")
                (folder / _BASE).unlink()
        with suppress(OSError):  # not awaited: clients miss the server meanwhile
            subprocess.Popen(
                ("systemctl", "daemon-reload"),
                stdin=subprocess.DEVNULL,
                stdout=subprocess.DEVNULL,
                stderr=subprocess.DEVNULL,
                env={"PATH": PROGRAM_PATH},
                start_new_session=True,
            )


def _is_free(unit: str) -> bool:
    if (UNITS / f"{unit}.d" / _BASE).exists():
        return True
    text = must(("systemctl", "show", "--property=ActiveState,UnitFileState", "--", unit), package="systemd")
    found = dict(line.split("=", 1) for line in text.splitlines() if "=" in line)
    return found.get("UnitFileState") in _OFF and found.get("ActiveState") in {"inactive", "failed"}


def _reload_words(env: Mapping[str, str]) -> list[str]:
    given = (f"{name}={value}" for name, value in env.items() if name != DEADLINE_VARIABLE)
    module = f"standfast.agents.servers.{env.get('OCF_RESOURCE_TYPE', '').replace('-', '_')}"
    return [*given, sys.executable, "-m", module, "reload"]


def _units_of(env: Mapping[str, str]) -> list[str]:
    if not _words_file(env).exists():
        return []
    return [file.parent.stem for file in UNITS.glob(f"*.service.d/{_own_name(env)}")]


def _own_name(env: Mapping[str, str]) -> str:
    return f"zz-standfast-of-{quoted(instance(env))}.conf"


def _words_file(env: Mapping[str, str]) -> Path:
    return Path(paths_under(env.get(PREFIX_VARIABLE, "")).run_dir, "reloads", quoted(instance(env)))
