"""The machine's shutdown: systemd stops the units that the cluster has started after the cluster's daemon, not beside it.

The daemon lets the services go elsewhere first, in their order, and what a service needs is still there. A unit has that
place only while it runs: systemd would not stop it for the cluster either, as long as the daemon is being stopped.
Source: systemd.unit(5), Before=: of two units that are stopped, the one that is started first is stopped last.
"""

from contextlib import suppress
from pathlib import Path

from standfast.agents.contract import OperationError
from standfast.agents.programs import must

UNITS = Path("/run/systemd/system")  # of this boot; there where systemd rules
INIT_SCRIPTS = Path("/etc/init.d")
DROP_IN = "standfast.conf"
TEXT = "# The cluster has started this, and stops it before the machine shuts down.\n[Unit]\nBefore=standfastd.service\n"


def stop_after_daemon(unit: str, units: Path = UNITS) -> None:
    """Give a unit its place in the machine's shutdown. Where that fails, it has none."""
    file = units / f"{unit}.d" / DROP_IN
    if not units.is_dir() or file.exists():
        return
    try:
        file.parent.mkdir(exist_ok=True)
        file.write_text(TEXT)
    except OSError:
        return
    reload_units()


def free_to_stop(unit: str, units: Path = UNITS) -> None:
    """Take its place away again, before the cluster stops it."""
    if take_place_away(unit, units):
        reload_units()


def take_place_away(unit: str, units: Path = UNITS) -> bool:
    """The same from systemd's next reload on; False where it has none."""
    try:
        (units / f"{unit}.d" / DROP_IN).unlink()
    except OSError:
        return False
    return True


def unit_of_script(script: Path, units: Path = UNITS) -> str:
    """Return the unit that runs for an init script, "" where none does: Debian's scripts let systemd start one."""
    if script.parent != INIT_SCRIPTS or not units.is_dir():
        return ""
    unit = f"{script.name}.service"
    try:
        must(("systemctl", "is-active", "--quiet", "--", unit), package="systemd")
    except OperationError:
        return ""
    return unit


def reload_units() -> None:
    """Have systemd read its drop-ins anew."""
    with suppress(OperationError):  # no reason not to start or stop a service
        must(("systemctl", "daemon-reload"), package="systemd")
