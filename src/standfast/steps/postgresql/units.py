"""Finds the systemd units that can start a PostgreSQL server, and blocks them.

Source: systemd.unit(5), "Conditions and Asserts"; pg_createcluster(1), "Startup control".
"""

import re
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path

from standfast.linux.file_replacement import replace_file_durably
from standfast.linux.process_table import read_proc_file
from standfast.linux.systemd import Systemd, find_systemd
from standfast.linux.unit_guard import ADOPTION_BLOCK, UNIT_DIRECTORY
from standfast.wire.steps.postgresql_steps import PostgresqlServer

_UNIT_NAME = r"\w[\w:.@\\-]*\.service"
_DEBIAN_CONFIG = re.compile(r"/etc/postgresql/([0-9]+)/([\w.-]+)/postgresql\.conf")
_DEBIAN_WRAPPER = "postgresql.service"  # starts every server whose start.conf says "auto"

_DROP_IN_TEXT = f"""\
# Standfast runs this server. The unit is skipped, even as a dependency, while this file exists.
[Unit]
ConditionPathExists=!{UNIT_DIRECTORY}/%n.d/{ADOPTION_BLOCK}
"""


def parse_debian_cluster(server: PostgresqlServer) -> tuple[str, str] | None:
    """Return the version and name by which Debian's tools know the server, or None on another layout."""
    found = _DEBIAN_CONFIG.fullmatch(server.config_file)
    return (found[1], found[2]) if found else None


def find_server_unit(pid: int) -> str:
    """Return the system unit that exists to run this server, or "" if it was started otherwise."""
    return find_process_unit(pid, "postgres", "pgsql")


def find_process_unit(pid: int, *prefixes: str) -> str:
    """Return the system unit of a process if it is the main process or the unit's name has one of the prefixes."""
    groups, systemd = read_proc_file(pid, "cgroup").decode(errors="replace"), find_systemd()
    found = re.search(rf":/system\.slice/(?:[^/\n]+\.slice/)*({_UNIT_NAME})$", groups, re.MULTILINE)
    if not (found and systemd):
        return ""
    is_main = systemd.read_property(found[1], "MainPID") == str(pid)
    return found[1] if is_main or found[1].startswith(prefixes) else ""


def list_server_units(systemd: Systemd, server: PostgresqlServer) -> list[str]:
    """Return this node's units that would start the server."""
    units = {server.unit} if re.fullmatch(_UNIT_NAME, server.unit) else set()
    if debian := parse_debian_cluster(server):
        units.add(f"postgresql@{'-'.join(debian)}.service")
    mention = re.compile(rf"(?:PGDATA=|-D ?){re.escape(server.directory)}/?(?:\s|$)")
    for unit in systemd.list_loaded_units("postgres*.service", "pgsql*.service"):
        if any(mention.search(systemd.read_property(unit, name)) for name in ("Environment", "ExecStart")):
            units.add(unit)
    return sorted(filter(systemd.is_installed, units))


def list_wrapper_units(server: PostgresqlServer) -> list[str]:
    """Return Debian's postgresql.service, unless this node has other servers that it starts."""
    others = {str(path) for path in Path("/etc/postgresql").glob("*/*/postgresql.conf")} - {
        server.config_file
    }
    return [_DEBIAN_WRAPPER] if parse_debian_cluster(server) and not others else []


def block_units(systemd: Systemd, units: Sequence[str], *, spares_children: bool = False) -> None:
    """Make systemd skip the units. Masking would also fail the units that require them.

    With `spares_children`, stopping a unit leaves the other processes of its control group running.
    """
    text = _DROP_IN_TEXT + ("[Service]\nKillMode=process\n" if spares_children else "")
    for unit in units:
        (directory := UNIT_DIRECTORY / f"{unit}.d").mkdir(exist_ok=True)
        replace_file_durably(directory / ADOPTION_BLOCK, text.encode(), mode=0o644)
    systemd.reload_units()


def unblock_units(systemd: Systemd, units: Sequence[str]) -> None:
    """Undo `block_units`."""
    for unit in units:
        (UNIT_DIRECTORY / f"{unit}.d" / ADOPTION_BLOCK).unlink(missing_ok=True)
        with suppress(OSError):  # it may hold other drop-ins
            (UNIT_DIRECTORY / f"{unit}.d").rmdir()
    systemd.reload_units()
