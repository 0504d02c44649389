"""Reads the environment files of Pacemaker and sbd, in /etc/sysconfig or /etc/default.

Source: systemd.exec(5), EnvironmentFile=; sbd(8).
"""

import re
from collections.abc import Mapping

from standfast.pacemaker.values import parse_boolean

CHARS_MAX = 1024 * 1024  # the rest of a longer file is ignored

_SBD_SWITCHES = (
    "SBD_PACEMAKER",
    "SBD_SYNC_RESOURCE_STARTUP",
)  # sbd does not start with only the first one off
SBD_SETTINGS = " and ".join(f"{name}=no" for name in _SBD_SWITCHES)

_ASSIGNMENT = re.compile(r"(?:export\s+)?([A-Za-z_][A-Za-z0-9_]*)\s*=(.*)")
_OWN_PREFIXES = ("PCMK_", "SBD_", "VALGRIND_", "G_SLICE", "G_DEBUG", "MALLOC_")  # for Pacemaker's daemons


def parse_environment_file(text: str) -> dict[str, str]:
    """Return the variables of a file. Other lines are ignored, as systemd does, and the last assignment counts."""
    matches = (_ASSIGNMENT.fullmatch(line.strip()) for line in text[:CHARS_MAX].splitlines())
    return {match[1]: match[2].strip().strip("\"'") for match in matches if match}


def list_agent_variables(pacemaker: Mapping[str, str]) -> tuple[str, ...]:
    """Return the names of those variables in Pacemaker's file that only its agents can need."""
    return tuple(sorted(name for name in pacemaker if not name.startswith(_OWN_PREFIXES)))


def list_missing_sbd_settings(sbd: Mapping[str, str]) -> tuple[str, ...]:
    """Return the assignments that sbd's file lacks for running without Pacemaker. Diskless sbd needs none."""
    if not sbd.get("SBD_DEVICE"):
        return ()
    return tuple(f"{name}=no" for name in _SBD_SWITCHES if parse_boolean(sbd.get(name, "")) is not False)
