"""The health model: warnings about lost redundancy, each labelled with the check that produced it."""

import re
from collections.abc import Iterable, Iterator
from enum import StrEnum

from msgspec import Struct

STALLED = "daemon.stalled"  # a ledger event; the stall began `unsure_ms` before it
STALL_MS_MIN = 1000  # shorter stalls are not recorded


class Check(StrEnum):
    """The kinds of health warning. Records carry them as plain strings, so a later release can add more."""

    QUORUM_DEVICE = "quorum-device"
    LINK = "link"
    HEALTHCHECK = "healthcheck"
    MANAGER = "rgmanager"
    DISK_FAILURE = "disk-failure"
    STORAGE = "storage"
    DISK_SPACE = "disk-space"
    SHARED_ROOT = "shared-root"
    KEY = "key"
    COROSYNC_SETTINGS = "corosync-settings"
    CONFIG_DRIFT = "config-drift"
    CONFIG_STORAGE = "config-storage"
    DNS = "dns"
    NAMES = "names"
    PROGRAMS = "programs"
    PACEMAKER_COMMANDS = "pacemaker-commands"
    RESTART = "restart"
    ALERT_DELIVERY = "alert-delivery"


ADVISORY = frozenset({Check.NAMES, Check.PACEMAKER_COMMANDS, Check.RESTART})
"""Checks whose warnings are displayed but do not send an alert."""


class HealthWarning(Struct, frozen=True, kw_only=True):
    """One warning about a node. `check` is "" if it was relayed by a release that does not label warnings."""

    node: str
    check: str
    text: str  # see split_remedy

    @property
    def line(self) -> str:
        """The warning as `standfast status` prints it."""
        return f"{self.node}: {self.text}"


def list_down_links(warnings: Iterable[HealthWarning]) -> Iterator[tuple[str, int, str]]:
    """Yield the node, the link number and the unreachable peer for each link that these warnings report as down."""
    for warning in warnings:
        if found := re.match(r"link ([0-7]) to (.+?) is down", warning.text):
            yield from ((warning.node, int(found[1]), peer) for peer in found[2].split(", "))


def join_remedy(problem: str, remedy: str) -> str:
    """Return a problem and its remedy as one text. Released nodes send and store this layout."""
    return f"{problem}; {remedy}"


def split_remedy(text: str) -> tuple[str, str]:
    """Return the problem and the remedy from a text in the layout of `join_remedy`."""
    return text.partition("; ")[::2]


def get_warning_subject(line: str) -> str:
    """Return the subject of a line in `Status.worries`, which released nodes send as "SUBJECT: TEXT"."""
    return line.partition(": ")[0]
