"""Makes systemd skip the units of cluster resources, unless this node has a permit to run them.

A *guard* is a persistent drop-in whose conditions name *permits*, which are files in /run. No permit survives a reboot,
so a guarded unit can stay enabled. Unlike a mask, an unmet condition is no error, so package upgrades succeed.

systemd starts the dependencies of a unit even if it skips the unit. The guard therefore extends to the unit's parts, and
to the sockets, timers and paths that trigger it.

A guard has no effect without cluster.conf or without this module, since nothing would issue a permit then.

Source: systemd.unit(5), "Conditions and Asserts".
"""

import glob
import os
import re
from collections.abc import Collection, Iterator, Mapping
from contextlib import suppress
from enum import StrEnum
from pathlib import Path

from standfast.linux.file_replacement import remove_file, replace_file_durably
from standfast.linux.files import read_file
from standfast.linux.systemd import COROSYNC_UNIT, DAEMON_UNIT, Systemd

UNIT_DIRECTORY = Path("/etc/systemd/system")
MARK_DIRECTORY = Path("/run/standfast/units")
GUARD = "standfast-guard.conf"
ADOPTION_BLOCK = "standfast-replica.conf"  # blocks a PostgreSQL unit until a guard takes its place

# Not a template, and no name that ends in a dash: their drop-ins apply to other units too.
_UNIT_NAME = re.compile(r"\w[\w:.@\\-]{0,200}(?<![@-])\.[a-z]+", re.ASCII)
_CONDITION = re.compile(r"(?m)^[ \t]*(Condition\w+)[ \t]*=[ \t]*(.*?)[ \t]*$")
_DEPENDENCIES = ("Wants", "Requires", "BindsTo")
_DEPENDENTS = ("ConsistsOf", "BoundBy", "PropagatesStopTo", "RequiredBy")
_PROPERTIES = ("TriggeredBy", "FragmentPath", "DropInPaths", *_DEPENDENCIES, *_DEPENDENTS)

_Properties = Mapping[str, list[str]]


class Mark(StrEnum):
    """The files that a unit can have in /run. The first two are permits."""

    STARTED = "started"  # the cluster runs the unit on this node
    UNMANAGED = "unmanaged"  # its service is frozen, or the cluster is in maintenance mode
    REPLACED = "replaced"  # an agent runs the unit's server without it


def can_guard(unit: str) -> bool:
    """Return whether this is the name of a single unit, and one that the cluster does not need in order to start."""
    return bool(_UNIT_NAME.fullmatch(unit)) and unit not in {DAEMON_UNIT, COROSYNC_UNIT}


def has_mark(unit: str, mark: Mark) -> bool:
    """Return whether a unit has the mark."""
    return can_guard(unit) and _locate_mark(unit, mark).exists()


def list_marked_units(mark: Mark) -> set[str]:
    """Return the units that have the mark."""
    return {file.stem for file in MARK_DIRECTORY.glob(f"*.{mark}")}


def set_mark(unit: str, mark: Mark) -> None:
    """Give a unit the mark. Raises OSError."""
    if can_guard(unit):
        MARK_DIRECTORY.mkdir(parents=True, exist_ok=True)
        _locate_mark(unit, mark).touch()


def clear_mark(unit: str, mark: Mark) -> None:
    """Remove a unit's mark, if it has one."""
    if can_guard(unit):
        remove_file(_locate_mark(unit, mark))


def read_local_config(path: str) -> str | None:
    """Return the text of a file in /etc, or None. A file elsewhere may be on a shared disk, which can hang."""
    with suppress(OSError):
        if os.path.normpath(path).startswith("/etc/"):
            return read_file(Path(path)).decode(errors="replace")
    return None


def install_guards(
    systemd: Systemd, units: Collection[str], cluster_conf: Path, *, supervised: Collection[str] = ()
) -> None:
    """Guard exactly these units, with their parts and triggers. Running units are not affected.

    The cluster restarts the `supervised` units itself, so systemd must not. Raises OSError and EngineError.
    """
    texts = {}
    for name, (properties, holders) in _find_guarded_units(systemd, units).items():
        text = _render_guard(properties, holders, cluster_conf)
        is_supervised = name in supervised and name.endswith(".service")
        texts[name] = f"{text}[Service]\nRestart=no\n" if is_supervised else text
    _write_guards(systemd, texts)


def remove_guards(systemd: Systemd) -> None:
    """Give all units back to systemd. Raises OSError and EngineError."""
    _write_guards(systemd, {})
    for file in MARK_DIRECTORY.glob("*"):
        remove_file(file)


def _locate_mark(unit: str, mark: Mark) -> Path:
    return MARK_DIRECTORY / f"{unit}.{mark}"


def _find_guarded_units(systemd: Systemd, units: Collection[str]) -> dict[str, tuple[_Properties, set[str]]]:
    """Return the properties of each unit to guard, and those of `units` whose permits let it start.

    systemd merges the drop-ins of a unit's aliases, so the permit of any of its names is sufficient.
    """
    guarded: dict[str, tuple[_Properties, set[str]]] = {}
    pending = {(unit, unit) for unit in units if can_guard(unit)}
    while pending:
        names = sorted({name for name, _ in pending} - guarded.keys())
        for name, properties in zip(names, systemd.read_list_properties(names, _PROPERTIES), strict=True):
            guarded[name] = (properties, set())
        for name, holder in pending:
            guarded[name][1].add(holder)
        pending = {
            (other, holder)
            for name, holder in pending
            for other in _iter_parts_and_triggers(guarded[name][0])
            if can_guard(other) and not (other in guarded and holder in guarded[other][1])
        }
    return guarded


def _iter_parts_and_triggers(properties: _Properties) -> Iterator[str]:
    """Yield the units that trigger a unit, and those that both start and stop with it."""
    yield from properties.get("TriggeredBy", ())
    started = {unit for name in _DEPENDENCIES for unit in properties.get(name, ())}
    yield from (unit for name in _DEPENDENTS for unit in properties.get(name, ()) if unit in started)


def _render_guard(properties: _Properties, holders: Collection[str], cluster_conf: Path) -> str:
    """Return a drop-in with triggering conditions, of which one must be met."""
    lines = ["# Written by Standfast: only the cluster starts this unit. See: standfast status", "[Unit]"]
    own = _read_own_conditions(properties)
    if any(value.startswith("|") for _, value in own):  # these would be further alternatives
        lines.append("ConditionPathExists=")
        lines += (f"{name}={value}" for name, value in own if not value.startswith("|"))
    permits = (
        _locate_mark(unit, mark) for unit in sorted(holders) for mark in (Mark.STARTED, Mark.UNMANAGED)
    )
    for path in (*map(str, permits), f"!{cluster_conf}"):
        lines.append(f"ConditionPathExists=|{path.replace('%', '%%')}")
    lines.append(f"ConditionPathExistsGlob=|!{_format_module_pattern()}")
    return "\n".join((*lines, ""))


def _format_module_pattern() -> str:
    """Return a pattern that matches this module, also after an upgrade to another Python version."""
    return re.sub(r"/python3\.[0-9]+/", "/python3.*/", glob.escape(__file__)).replace("%", "%%")


def _render_dormant_block() -> bytes:
    """Return an adoption's block that applies only after a downgrade to 0.4.0, which relies on it and has no guards."""
    comment = "# Written by Standfast: after a downgrade, this file takes the place of the guard."
    return f"{comment}\n[Unit]\nConditionPathExistsGlob={_format_module_pattern()}\n".encode()


def _read_own_conditions(properties: _Properties) -> list[tuple[str, str]]:
    """Return the conditions in a unit's files, except for the cluster's. `systemctl show` cannot print them."""
    conditions: list[tuple[str, str]] = []
    for file in map(Path, (*properties.get("FragmentPath", ()), *properties.get("DropInPaths", ()))):
        if "standfast" not in file.name and file.is_file():
            for name, value in _CONDITION.findall(file.read_text(errors="replace")):
                conditions = [*conditions, (name, value)] if value else []
    return conditions


def _write_guards(systemd: Systemd, texts: Mapping[str, str]) -> None:
    """Make these the only guards, and reload systemd if that has changed a file."""
    present = {file.parent.stem: file.read_bytes() for file in UNIT_DIRECTORY.glob(f"*.d/{GUARD}")}
    wanted = {unit: text.encode() for unit, text in texts.items()}
    files = (UNIT_DIRECTORY / f"{unit}.d" / ADOPTION_BLOCK for unit in texts)
    blocks = [file for file in files if file.exists() and file.read_bytes() != _render_dormant_block()]
    if present == wanted and not blocks:
        return
    try:
        for unit in present.keys() - wanted.keys():
            (UNIT_DIRECTORY / f"{unit}.d" / GUARD).unlink()
            remove_file(UNIT_DIRECTORY / f"{unit}.d" / ADOPTION_BLOCK)
            with suppress(OSError):  # it may hold other drop-ins
                (UNIT_DIRECTORY / f"{unit}.d").rmdir()
        for unit, data in wanted.items() - present.items():
            (UNIT_DIRECTORY / f"{unit}.d").mkdir(exist_ok=True)
            replace_file_durably(UNIT_DIRECTORY / f"{unit}.d" / GUARD, data, mode=0o644)
        for file in blocks:
            replace_file_durably(file, _render_dormant_block(), mode=0o644)
    finally:
        systemd.reload_units()
