"""Checks systemd units from the properties that `systemctl show` reports. Source: systemd.exec(5), systemd.unit(5)."""

import os
import re
import shlex
from contextlib import suppress
from pathlib import Path

from msgspec.structs import replace

from standfast.agents.readiness import databases, servers
from standfast.agents.readiness.inspection import Batch, Inspection
from standfast.agents.readiness.programs import require_command, require_program, run_query
from standfast.resources.builtin import DECLARATIONS
from standfast.this_machine.process_settings import parse_environment_file
from standfast.wire.agent_calls import UNIT_UP, normalize_unit_name
from standfast.wire.readiness import ResourceToCheck

Properties = dict[str, str]
"""The properties of a unit. One that occurs several times has a line for each value."""

_OTHER_ROOT = ("RootDirectory", "RootImage")
_BIND_MOUNTS = ("BindPaths", "BindReadOnlyPaths")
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
    *("Type", "EnvironmentFiles", *_OTHER_ROOT, *_BIND_MOUNTS, *_OTHER_RIGHTS, *_OWN_DIRECTORIES),
)
_COMMAND = re.compile(r"\{ path=(/.*?) ; argv\[\]=(.*?) ; ignore_errors=no")
_CONDITION = re.compile(r"(?m)^(?:Condition|Assert)(?:PathExists|PathIsDirectory|File\w+)=(/[^%\s]*)$")
_DEPENDENCY_SUFFIXES = (".service", ".socket", ".mount")
_DEFAULT_SERVERS = {  # units that run a server as the agent of this type does by default
    "apache2.service": ("apache", servers.check_apache),
    "mariadb.service": ("mariadb", databases.check_mysql),
    "nginx.service": ("nginx", servers.check_nginx),
    "redis-server.service": ("redis", databases.check_redis),
    "smbd.service": ("samba", servers.check_samba),
}
_COMMAND_CHECKS = {
    "haproxy": servers.check_haproxy,
    "php-fpm": servers.check_php_fpm,
}  # by program, without its version
_HARMLESS_SETTING = re.compile(
    r"Limit|Restart|Timeout|StartLimit|OOM|Nice|Memory|CPU|Tasks|After|Before|Description"
)


def check_unit(check: Inspection) -> None:
    """Check the resource's unit, and the units that it requires."""
    name = normalize_unit_name(check.get("unit"))
    unit = check.batch.look_up(_show_configured_units, check.batch).get(name) or _show_unit(name)
    if not unit:
        check.report_unknown(f"systemd does not answer for {name}")
        return
    if check.is_running_elsewhere and unit.get("ActiveState") in UNIT_UP:
        check.report_duplicate(name, f"systemctl stop {shlex.quote(name)}")
    if unit.get("RefuseManualStart") == "yes":
        check.report_fault(f"{name} has RefuseManualStart=yes", "remove that setting")
    earlier = list(check.earlier)
    _check_unit_tree(check, name, unit, {name})
    check.earlier = earlier
    if unit.get("LoadState") != "loaded":
        return
    # A built-in server's unit is only its way to start, and its own check knows its data.
    for directory in unit.get("StateDirectory", "").split() if check.resource.type == "systemd" else ():
        parent = "/var/lib/private" if unit.get("DynamicUser") == "yes" else "/var/lib"
        check.require_data_to_follow(f"{parent}/{directory.partition(':')[0]}")
    check.record_digest(name, (customized := _read_unit_text(unit, "/etc/")).encode())
    if check.resource.type == "systemd" and name in _DEFAULT_SERVERS:
        if all(map(_HARMLESS_SETTING.match, re.findall(r"(?m)^\s*(\w+)\s*=", customized))):
            kind, check_server = _DEFAULT_SERVERS[name]
            defaults = tuple(
                (parameter.name, parameter.default)
                for parameter in DECLARATIONS[kind].parameters
                if parameter.default
            )
            check.resource = replace(check.resource, parameters=defaults)
            check_server(check)
        else:
            check.report_unknown(
                f"the server's configuration cannot be checked, because {name} is customized"
            )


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
                kind = "oneshot" if found.get("Type") == "oneshot" else "systemd"
                check.earlier.append(ResourceToCheck(type=kind, name=other))
        # A requirement that a condition skips does not fail the unit that needs it.
        may_be_skipped = name != normalize_unit_name(check.get("unit")) and "\nCondition" in _read_unit_text(
            unit
        )
        if _has_private_files(unit):
            check.report_unknown(f"the files of {name} cannot be checked, because it has its own mounts")
        elif not may_be_skipped:
            for path in _list_condition_paths(unit):
                check.require_path(path)
            _check_execution(check, name, unit)


def _has_private_files(unit: Properties) -> bool:
    """Return whether a unit has its own root directory, or a bind mount that may hold its programs or configuration."""
    used = " ".join(
        unit.get(name, "") for name in ("ExecStartPre", "ExecStart", "WorkingDirectory", "Environment")
    )
    targets = (bind.split(":")[:2][-1] for name in _BIND_MOUNTS for bind in unit.get(name, "").split())
    return any(map(unit.get, _OTHER_ROOT)) or any(
        target in used or not target.startswith(("/var/", "/run/", "/dev/")) for target in targets
    )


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
    variables = _read_environment(check, unit)
    if (directory := unit.get("WorkingDirectory", "")).startswith("/") and not any(
        map(unit.get, _OWN_DIRECTORIES)
    ):
        check.require_directory(directory)
    has_own_paths = variables is None or any(variable.endswith("PATH") for variable in variables)
    for path, _ in _COMMAND.findall(unit.get("ExecStartPre", "")):
        require_program(check, path, has_own_paths=has_own_paths)
    for path, line in _COMMAND.findall(unit.get("ExecStart", ""))[:1]:
        check_server = _COMMAND_CHECKS.get(Path(path).name.rstrip("0123456789."))
        preparations = set(re.findall(r"\{ path=(.*?) ;", unit.get("ExecStartPre", "")))
        if preparations - ({path} if check_server else set()):  # such a server only checks its own files
            check.earlier.append(ResourceToCheck(type="ExecStartPre", name=name))
        # systemctl prints arguments without their quotes, so only those of an unquoted command line are known.
        is_plain = f"ExecStart={line}" in _read_unit_text(unit)
        words = (path, *_expand_variables(line.split()[1:], variables or {})) if is_plain else (path,)
        require_command(check, words, account if is_plain else None, has_own_paths=has_own_paths)
        if check_server and name == normalize_unit_name(check.get("unit")):
            may_change = check.find_preparing_step() and not check.is_running_here
            if (
                not is_plain
                or variables is None
                or may_change
                or unit.get("WorkingDirectory")
                or unit.get("User")
            ):
                check.report_unknown(f"the server's configuration cannot be checked outside {name}")
            elif require_program(check, path, has_own_paths=has_own_paths):
                check_server(check, words, variables)


def _read_environment(check: Inspection, unit: Properties) -> dict[str, str] | None:
    """Check a unit's environment files. Return its variables, or None if some of them cannot be read."""
    texts: list[str | None] = []
    for file, is_optional in re.findall(
        r"(?m)^(/.*) \(ignore_errors=(yes)?", unit.get("EnvironmentFiles", "")
    ):
        if check.defer_if_mounted(file) or re.search(r"^/run/|[*?\[]", file):
            texts.append(None)
        elif not is_optional or Path(file).exists():
            texts.append(check.read_config(file))
    with suppress(ValueError):
        variables = dict(word.partition("=")[::2] for word in shlex.split(unit.get("Environment", "")))
        for text in filter(None, texts):
            variables |= parse_environment_file(os.fsencode(text))
        return None if None in texts else variables
    return None


def _expand_variables(words: list[str], variables: dict[str, str]) -> list[str]:
    """Replace a word $NAME with the words of its value, and ${NAME} with the value. Source: systemd.service(5)."""
    expanded = []
    for word in words:
        if re.fullmatch(r"\$\w+", word):
            expanded += shlex.split(variables.get(word[1:], ""))
        else:  # systemd sets further variables at the start
            expanded.append(re.sub(r"\$\{(\w+)\}", lambda found: variables.get(found[1], found[0]), word))
    return expanded


def _show_configured_units(batch: Batch) -> dict[str, Properties]:
    """Return the units of the whole batch from one query. An alias appears under the unit's real name."""
    resources = (
        resource for service in batch.request.services for resource in service.resources if not resource.agent
    )
    names = sorted(
        {normalize_unit_name(resource.get("unit")) for resource in resources if resource.get("unit")}
    )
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
