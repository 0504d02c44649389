"""Reads and validates settings in configuration files, without a running server.

Each `postgres -C` answers one question in about 25 ms, which adds up during a switchover. The answers are therefore
kept until a file changes. Source: postgres(1).
"""

import hashlib
import os
import re
import subprocess
from collections.abc import Sequence
from pathlib import Path

from standfast.agents.contract import Exit, OperationError
from standfast.agents.postgresql import sql
from standfast.agents.postgresql.config_includes import ConfigReader, Line, join_lines, parse_settings_include
from standfast.agents.postgresql.instance import Instance, read_text, update_file
from standfast.agents.programs import RUN_S_MAX

AUTOMATIC = "postgresql.auto.conf"
SELECTOR = "selected.conf"  # in the agent's directory; it includes the administrator's file or a snapshot
SNAPSHOTS = "snapshots"

_PLAIN_LOG = ("--log_line_prefix=", "--lc_messages=C", "--log_destination=stderr", "--log_min_messages=log")


def locate_settings_file(instance: Instance) -> Path:
    """Return the file that the server reads its settings from: the administrator's, or a snapshot of it."""
    include = parse_settings_include(read_text(instance.work / SELECTOR).strip())
    is_snapshot = include is not None and Path(include.target).parent == instance.work / SNAPSHOTS
    return Path(include.target) if include and is_snapshot else instance.config


def select_settings_file(instance: Instance, path: Path) -> bool:
    """Make the server read this file at its next reload or start. Return whether that is a change."""
    return update_file(instance.work / SELECTOR, f"include {sql.quote_value(path)}\n")


def read_setting(instance: Instance, name: str) -> str:
    """Return a setting as PostgreSQL reads it from the files. Raises OperationError if they are invalid."""
    program, config = instance.find_program("postgres"), locate_settings_file(instance)
    return instance.run((program, "-C", name, "-D", str(instance.data), f"--config_file={config}"))


def read_settings(instance: Instance, names: tuple[str, ...]) -> dict[str, str]:
    """Return several settings, from the agent's state if no file has changed. Raises OperationError."""
    state, digest = instance.state, compute_digest(instance)
    if not digest or digest != state.settings_digest or state.settings.keys() != set(names):
        state.settings = {name: read_setting(instance, name) for name in names}
        state.settings_digest = digest if digest == compute_digest(instance) else ""
    return state.settings


def compute_digest(instance: Instance) -> str:
    """Return a hash of the settings that the server would read, or "" if a file cannot be read."""
    try:
        lines = [*expand_settings_file(locate_settings_file(instance)), *expand_automatic_file(instance)]
    except OperationError:
        return ""
    return hashlib.sha256(os.fsencode(f"{instance.read_version()}\n{join_lines(lines)}")).hexdigest()


def expand_settings_file(path: Path) -> list[Line]:
    """Return the settings of a file and its includes. Raises OperationError if one cannot be read."""
    return ConfigReader(path.parent).expand_settings(path.name)


def expand_automatic_file(instance: Instance) -> list[Line]:
    """Return the settings made with ALTER SYSTEM. Raises OperationError if their file cannot be read."""
    return expand_settings_file(instance.data / AUTOMATIC) if (instance.data / AUTOMATIC).exists() else []


def validate_settings(instance: Instance, lines: Sequence[Line]) -> None:
    """Raise OperationError, with the file and line if they are known, unless PostgreSQL accepts these settings."""
    directory = instance.work / "validation"  # in the data directory, postgres would add postgresql.auto.conf
    directory.mkdir(exist_ok=True)
    (directory / AUTOMATIC).touch()
    update_file(file := directory / "postgresql.conf", join_lines(lines))
    options = ("-C", "port", "-D", str(directory), f"--data_directory={directory}", *_PLAIN_LOG)
    words = (instance.find_program("postgres"), *options, f"--config_file={file}")
    with instance.spawn(words, subprocess.DEVNULL, subprocess.PIPE) as process:
        try:
            errors = process.communicate(timeout=RUN_S_MAX)[1].decode(errors="replace")
        except subprocess.TimeoutExpired:
            process.kill()
            raise OperationError(Exit.GENERIC, f"postgres timed out after {RUN_S_MAX:.0f} s") from None
    if process.returncode:
        raise OperationError(Exit.GENERIC, describe_settings_error(errors, lines))


def describe_settings_error(errors: str, lines: Sequence[Line]) -> str:
    """Return the first error that the server has logged for an expanded file, with the original file and line."""
    cause = re.sub(r"^.*?[A-Z]+:  ", "", errors.strip().partition("\n")[0]) or "the settings are invalid"
    place = re.search(r' in file ".*" line ([0-9]{1,9})', cause)
    if place and 0 < int(place[1]) <= len(lines):
        found, cause = [lines[int(place[1]) - 1]], cause.replace(place[0], "")
    else:  # an invalid value has no line, and only the last value of a setting counts
        names = {name.lower() for name in re.findall(r'parameter "([^"]+)"', cause)}
        found = [line for line in lines if re.split(r"[\s=']", line.text.strip().lower())[0] in names]
    if hint := re.match(
        r".*\n.*?HINT:  ((?:Valid units|Available values).*?)\.?$", errors.strip(), re.MULTILINE
    ):
        cause += f" ({hint[1][0].lower()}{hint[1][1:]})"
    return f"{found[-1].path}, line {found[-1].number}: {cause}" if found else cause
