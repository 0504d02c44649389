"""Finds lines in /etc/default/standfast and agents.env that are not read as a shell would read them."""

import os
import re
from codecs import BOM_UTF8
from collections.abc import Iterator
from pathlib import Path

from standfast.cli.doctor.findings import Finding, Grade
from standfast.this_machine.node_settings import DEFAULTS, parse_settings
from standfast.this_machine.process_settings import parse_environment_file
from standfast.this_machine.site_environment import UnusableEnvironmentError, read_site_environment

SUBJECT = "settings"


def check_settings_file(data: bytes) -> Iterator[Finding]:
    """Yield a warning for each such line. Values are not shown, because options may contain secrets."""
    try:
        parse_environment_file(data)
    except ValueError as error:
        yield Finding(Grade.WARNING, SUBJECT, f"{DEFAULTS}: {error}", "write each setting as NAME=value")
        return
    yield from _check_lines(DEFAULTS, data, parse_settings(data), "systemd")


def check_agents_environment(path: Path) -> Iterator[Finding]:
    """Yield a warning if the agents run without this file, or for each misread line. Skip a file that is unreadable."""
    if not os.access(path, os.R_OK):
        return
    try:
        variables = dict(read_site_environment(path))
        data = path.read_bytes().removeprefix(BOM_UTF8)
    except OSError:
        return
    except ValueError as error:
        cause, remedy = str(error), "write each setting as NAME=value"
        if isinstance(error, UnusableEnvironmentError):
            cause, remedy = error.cause, error.remedy
        yield Finding(Grade.WARNING, SUBJECT, f"agents run without {path}: {cause}", remedy)
        return
    yield from _check_lines(str(path), data, variables, "the daemon")


def _check_lines(file: str, data: bytes, settings: dict[str, str], reader: str) -> Iterator[Finding]:
    for number, line in enumerate(data.splitlines(), 1):
        if problem := _diagnose_settings_line(line.decode(errors="replace").strip(), settings):
            yield Finding(Grade.WARNING, SUBJECT, f"{file}:{number}: {reader} {problem[0]}", problem[1])


def _diagnose_settings_line(line: str, settings: dict[str, str]) -> tuple[str, str] | None:
    """Return what the file's reader does wrong with a line, as a predicate, and how to fix the line."""
    found = re.match(r"(\ufeff|export\s+)?(\w{1,80})(.*)", line, re.ASCII)
    if found is None:
        return None
    before, name, rest = found.groups()
    if before:
        cause = "the byte order mark" if before == "\ufeff" else '"export"'
        return f"ignores this line, so it does not set {name}", f"remove {cause}"
    if not rest.lstrip().startswith("=") and name.startswith(("CMAN_", "STANDFAST_")):
        return f"ignores this line, so it does not set {name}", f"write {name}=value"
    if "#" in settings.get(name, "") and re.search(r"\s#", re.sub(r"'[^']*'|\"[^\"]*\"", "x", rest)):
        return f"includes the comment in the value of {name}", "move it to a line of its own"
    if "$" in settings.get(name, "") and re.search(r"\$[\w{(]", re.sub(r"'[^']*'|\\.", "x", rest)):
        return f"does not expand the $ in {name}", "write the value in full"
    return None
