"""Parses any corosync.conf into sections and settings with their lines.

Source: corosync.conf(5).
"""

import re
from typing import NoReturn

from msgspec import Struct

from standfast.pacemaker.cib import PacemakerInputError, Setting, Source

BYTES_MAX = 1024 * 1024
DEPTH_MAX = 16
FILE = "corosync.conf"

_OPENING = re.compile(r"([\w.-]+)\s*(?::\s*)?\{")
_SETTING = re.compile(r"([\w.-]+)\s*:\s*(.*)")
_CONTROL = re.compile("[\x00-\x08\x0b\x0c\x0e-\x1f\ufffe\uffff]")


class Section(Struct, frozen=True):
    """A section, or the whole file. A setting's `source.id` is its path, such as totem.token."""

    name: str
    line: int
    settings: list[Setting]
    sections: list[Section]

    def get(self, name: str) -> str | None:
        """Return the value of a setting. If it is repeated, the last one counts."""
        return next((setting.value for setting in reversed(self.settings) if setting.name == name), None)

    def find(self, *path: str) -> list[Section]:
        """Return all sections at a path below this one."""
        found = [self]
        for name in path:
            found = [child for section in found for child in section.sections if child.name == name]
        return found

    def list_all_settings(self) -> list[Setting]:
        """Return the settings of this section and of all sections inside it."""
        return [
            *self.settings,
            *(setting for child in self.sections for setting in child.list_all_settings()),
        ]


def parse_corosync_conf(name: str, data: bytes) -> Section:
    """Parse a file. `name` is used in messages. Raises PacemakerInputError."""
    if len(data) > BYTES_MAX:
        _refuse(name, f"the file is longer than {BYTES_MAX} bytes")
    if data.startswith((b"\xff\xfe", b"\xfe\xff")):
        _refuse(name, "the file is UTF-16, not UTF-8")
    stack = [Section("", 0, [], [])]
    for number, row in enumerate(re.split(r"\r\n?|\n", data.decode("utf-8-sig", "replace")), 1):
        line = row.strip()
        if not line or line.startswith("#"):
            continue
        if line == "}" and len(stack) > 1:
            stack.pop()
        elif match := _OPENING.fullmatch(line):
            if len(stack) > DEPTH_MAX:
                _refuse(f"{name}:{number}", f"sections are nested deeper than the limit of {DEPTH_MAX}")
            stack.append(Section(match[1], number, [], []))
            stack[-2].sections.append(stack[-1])
        elif (match := _SETTING.fullmatch(line)) and not _CONTROL.search(line):
            path = ".".join((*(section.name for section in stack[1:]), match[1]))
            stack[-1].settings.append(Setting(Source("setting", path, number, FILE), match[1], match[2]))
        else:
            _refuse(f"{name}:{number}", 'expected "name: value", "name {" or the "}" of an open section')
    if len(stack) > 1:
        _refuse(f"{name}:{stack[-1].line}", f'the section "{stack[-1].name}" is not closed')
    if not stack[0].find("totem"):
        _refuse(name, "there is no totem section")
    return stack[0]


def _refuse(where: str, problem: str) -> NoReturn:
    raise PacemakerInputError(
        f"{where}: {problem}; use a copy of a node's /etc/corosync/corosync.conf", code="pacemaker-input"
    )
