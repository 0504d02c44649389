"""Orders the system shutdown so that systemd stops cluster-started units after the cluster daemon.

The daemon can then relocate the services in order while their dependencies still run. The ordering applies only while
a unit runs: it would also block the cluster's own request to stop the unit while the daemon is shutting down.

Source: systemd.unit(5), Before=: of two units that are stopped, the one that is started first is stopped last.
"""

from contextlib import suppress
from pathlib import Path

from standfast.agents.contract import OperationError
from standfast.agents.programs import run_systemctl_checked

UNITS = Path("/run/systemd/system")  # exists only if the machine was booted with systemd
INIT_SCRIPTS = Path("/etc/init.d")
DROP_IN = "standfast.conf"
SUSPENDED = (
    "standfast.suspended"  # replaces a trigger's drop-in, and names the unit with which it was stopped
)
TEXT = "# The cluster has started this, and stops it before the machine shuts down.\n[Unit]\nBefore=standfastd.service\n"


def add_shutdown_ordering(unit: str, units: Path = UNITS) -> None:
    """Order a unit to stop after the daemon at shutdown. Failures are ignored."""
    file = units / f"{unit}.d" / DROP_IN
    if not units.is_dir() or file.exists():
        return
    try:
        file.parent.mkdir(exist_ok=True)
        file.write_text(TEXT)
    except OSError:
        return
    reload_units()


def remove_shutdown_ordering(unit: str, units: Path = UNITS) -> None:
    """Remove a unit's shutdown ordering before the cluster stops the unit."""
    if delete_ordering_drop_in(unit, units):
        reload_units()


def delete_ordering_drop_in(unit: str, units: Path = UNITS) -> bool:
    """Delete a unit's ordering drop-in, effective at systemd's next reload. Return False if it has none."""
    with suppress(OSError):
        (units / f"{unit}.d" / SUSPENDED).unlink()
    try:
        (units / f"{unit}.d" / DROP_IN).unlink()
    except OSError:
        return False
    return True


def suspend_trigger_ordering(trigger: str, unit: str, units: Path = UNITS) -> None:
    """Remove the ordering of a trigger that the cluster has started, before the trigger is stopped with its unit."""
    if (units / f"{trigger}.d" / DROP_IN).exists():
        remove_shutdown_ordering(trigger, units)
        with suppress(OSError):
            (units / f"{trigger}.d" / SUSPENDED).write_text(unit)


def resume_trigger_orderings(unit: str, units: Path = UNITS) -> list[str]:
    """Restore the ordering of the triggers that were stopped with a unit and not by their own resource. Return them."""
    triggers = []
    for file in sorted(units.glob(f"*.d/{SUSPENDED}")):
        with suppress(OSError):
            if file.read_text() == unit:
                file.unlink()
                triggers.append(file.parent.stem)
                add_shutdown_ordering(file.parent.stem, units)
    return triggers


def find_init_script_unit(script: Path, units: Path = UNITS) -> str:
    """Return the unit that runs for an init script, or "" if none does: Debian's scripts let systemd start one."""
    if script.parent != INIT_SCRIPTS or not units.is_dir():
        return ""
    unit = f"{script.name}.service"
    try:
        run_systemctl_checked("is-active", "--quiet", "--", unit)
    except OperationError:
        return ""
    return unit


def reload_units() -> None:
    """Make systemd reload its units and drop-ins."""
    with suppress(OperationError):  # no reason not to start or stop a service
        run_systemctl_checked("daemon-reload")
