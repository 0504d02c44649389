"""Checks systemd units from the properties that `systemctl show` reports. Source: systemd.exec(5), systemd.unit(5)."""

import re
import shlex
from pathlib import Path

from standfast.agents.readiness import servers
from standfast.agents.readiness.inspection import Batch, Inspection
from standfast.agents.readiness.programs import require_command, require_program, run_query
from standfast.wire.agent_calls import normalize_unit_name
from standfast.wire.readiness import ResourceToCheck

Properties = dict[str, str]
"""The properties of a unit. One that occurs several times has a line for each value."""

_OTHER_ROOT = ("RootDirectory", "RootImage", "BindPaths", "BindReadOnlyPaths")
_OTHER_RIGHTS = ("SupplementaryGroups", "AmbientCapabilities")
_OWN_DIRECTORIES = ("RuntimeDirectory", "StateDirectory", "CacheDirectory", "LogsDirectory")
_PROPERTIES = (
    *(
        "Id",
        "LoadState",
        "ActiveState",
        "RefuseManualStart",
        "FragmentPath",
        "DropInPaths",
        "Requires",
        "BindsTo",
    ),
    *(
        "Wants",
        "ExecStartPre",
        "ExecStart",
        "User",
        "Group",
        "DynamicUser",
        "WorkingDirectory",
        "Environment",
    ),
    *("EnvironmentFiles", *_OTHER_ROOT, *_OTHER_RIGHTS, *_OWN_DIRECTORIES),
)
_COMMAND = re.compile(r"\{ path=(/.*?) ; argv\[\]=(.*?) ; ignore_errors=no")
_CONDITION = re.compile(r"(?m)^(?:Condition|Assert)(?:PathExists|PathIsDirectory|File\w+)=(/[^%\s]*)$")
_DEPENDENCY_SUFFIXES = (".service", ".socket", ".mount")
_DEFAULT_SERVERS = {"apache2.service": servers.check_apache, "nginx.service": servers.check_nginx}


def check_unit(check: Inspection) -> None:
    """Check the resource's unit, and the units that it requires."""
    name = normalize_unit_name(check.get("unit"))
    unit = check.batch.look_up(_show_configured_units, check.batch).get(name) or _show_unit(name)
    if not unit:
        check.report_unknown(f"systemd does not answer for {name}")
        return
    if unit.get("RefuseManualStart") == "yes":
        check.report_fault(f"{name} has RefuseManualStart=yes", "remove that setting")
    earlier = list(check.earlier)
    _check_unit_tree(check, name, unit, {name})
    check.earlier = earlier
    if unit.get("LoadState") != "loaded":
        return
    check.record_digest(name, (customized := _read_unit_text(unit, "/etc/")).encode())
    if check.resource.type == "systemd" and name in _DEFAULT_SERVERS and not customized:
        _DEFAULT_SERVERS[name](check)


def _check_unit_tree(check: Inspection, name: str, unit: Properties, seen: set[str]) -> None:
    state, quoted = unit.get("LoadState"), shlex.quote(name)
    if state == "masked":
        check.report_fault(f"{name} is masked", f"run: systemctl unmask {quoted}")
    elif state == "not-found":
        check.report_fault(f"{name} is not installed", "install it, then run: systemctl daemon-reload")
    elif state != "loaded":
        check.report_fault(f"{name} has an invalid unit file", f"see: systemctl status {quoted}")
    else:
        required = f"{unit.get('Requires', '')} {unit.get('BindsTo', '')}".split()
        for other in sorted({*required, *unit.get("Wants", "").split()} - seen):
            found = check.batch.look_up(_show_unit, other) if other.endswith(_DEPENDENCY_SUFFIXES) else {}
            if found and found.get("ActiveState") != "active":
                seen.add(other)
                if other in required:
                    _check_unit_tree(check, other, found, seen)
                check.earlier.append(ResourceToCheck(type="systemd", name=other))
        # A requirement that a condition skips does not fail the unit that needs it.
        may_be_skipped = name != normalize_unit_name(check.get("unit")) and "\nCondition" in _read_unit_text(
            unit
        )
        if not may_be_skipped and not any(map(unit.get, _OTHER_ROOT)):
            for path in _list_condition_paths(unit):
                check.require_path(path)
            _check_execution(check, name, unit)


def _list_unit_files(unit: Properties) -> list[str]:
    return [unit.get("FragmentPath", ""), *unit.get("DropInPaths", "").split()]


def _read_unit_text(unit: Properties, directory: str = "/") -> str:
    """Return the unit's file and drop-ins below a directory, except those that the cluster has written."""
    files = (Path(file) for file in _list_unit_files(unit) if file.startswith(directory))
    return "".join(
        f"{file.read_text(errors='replace')}\n"
        for file in files
        if file.is_file() and "standfast" not in file.name
    )


def _list_condition_paths(unit: Properties) -> list[str]:
    """Return the paths without which systemd skips a unit. `systemctl show` cannot print conditions."""
    text = re.split(r"(?m)^(?:Condition|Assert)\w+=$", _read_unit_text(unit))[
        -1
    ]  # an empty value resets them
    return _CONDITION.findall(text)


def _check_execution(check: Inspection, name: str, unit: Properties) -> None:
    account = None
    if unit.get("DynamicUser") != "yes":
        account = check.require_user(unit.get("User", ""))
        for group in f"{unit.get('Group', '')} {unit.get('SupplementaryGroups', '')}".split():
            check.require_group(group)
    if any(map(unit.get, _OTHER_RIGHTS)) or unit.get("Group", "") not in {"", unit.get("User")}:
        account = None
    environment = unit.get("Environment", "")
    for file, is_optional in re.findall(
        r"(?m)^(/[^*?\[\n]*) \(ignore_errors=(yes)?", unit.get("EnvironmentFiles", "")
    ):
        if check.defer_if_mounted(file) or file.startswith("/run/"):
            environment += "PATH="
        elif not is_optional or Path(file).exists():
            environment += check.read_config(file) or ""
    if (directory := unit.get("WorkingDirectory", "")).startswith("/") and not any(
        map(unit.get, _OWN_DIRECTORIES)
    ):
        check.require_directory(directory)
    has_own_paths = "PATH=" in environment
    for path, _ in _COMMAND.findall(unit.get("ExecStartPre", "")):
        require_program(check, path, has_own_paths=has_own_paths)
    if unit.get("ExecStartPre"):
        check.earlier.append(ResourceToCheck(type="systemd", name=name))
    for path, line in _COMMAND.findall(unit.get("ExecStart", ""))[:1]:
        # systemctl prints arguments without their quotes, so only those of an unquoted command line are known.
        is_plain = f"ExecStart={line}" in _read_unit_text(unit)
        words = (path, *line.split()[1:]) if is_plain else (path,)
        require_command(check, words, account if is_plain else None, has_own_paths=has_own_paths)


def _show_configured_units(batch: Batch) -> dict[str, Properties]:
    """Return the units of the whole batch from one query. An alias appears under the unit's real name."""
    resources = (one for service in batch.request.services for one in service.resources if not one.agent)
    names = sorted({normalize_unit_name(one.get("unit")) for one in resources if one.get("unit")})
    return {unit.get("Id", ""): unit for unit in _show_units(names)}


def _show_unit(name: str) -> Properties:
    return _show_units([name])[0]


def _show_units(names: list[str]) -> list[Properties]:
    units: list[Properties] = [{}]
    for line in run_query(
        ("systemctl", "show", f"--property={','.join(_PROPERTIES)}", "--", *names)
    ).stdout.splitlines():
        name, equals, value = line.partition("=")
        if equals:
            units[-1][name] = f"{units[-1].get(name, '')}\n{value}".strip()
        elif not line:
            units.append({})
    return units
