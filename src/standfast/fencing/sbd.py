"""What the disks of fence_sbd show, and when that proves a fencing. No I/O is performed.

The agent's exit status proves nothing: `sbd message` ignores a failed write, `status` reports one arbitrary disk, and `off`
does not wait for msgwait if a message is already there. Source: sbd 1.5.2 (sbd-md.c); fence-agents 4.12.1 (fence_sbd).
"""

import re

from msgspec import Struct

from standfast.conf.fencing.fence_effects import OffProof, get_fence_effect
from standfast.conf.fencing.fence_option_names import normalize_option_name
from standfast.conf.model import FenceStep
from standfast.fencing.metadata import AgentMetadata
from standfast.fencing.plug_identity import get_configured_plugs

FATAL_MESSAGES = frozenset({"reset", "off"})
SBD_REQUIRED = (
    "this node is fenced by fence_sbd, but its sbd daemon is not running, so it would not be reset; enable and "
    "configure sbd, and then run standfast node stop and standfast node start"
)


class SbdTarget(Struct, frozen=True, kw_only=True):
    """A node's slots on the shared disks, and the command line of the `sbd` program that reads them."""

    command: str
    disks: tuple[str, ...]
    slots: tuple[str, ...]

    @property
    def majority(self) -> int:
        """How many disks must hold a message: a node keeps running while it can read this many."""
        return len(self.disks) // 2 + 1


def find_sbd_target(step: FenceStep, metadata: AgentMetadata | None, nodename: str) -> SbdTarget | None:
    """Return what a device of fence_sbd, or of a renamed copy of it, writes to; None for any other agent."""
    parameter = None if metadata is None else metadata.find_parameter("sbd_path")
    if parameter is None and get_fence_effect(step).proof is not OffProof.SBD_MESSAGE:
        return None
    given = {normalize_option_name(key): value.strip() for key, value in step.arguments}
    disks = (disk.strip() for disk in given.get("devices", "").split(","))
    return SbdTarget(
        command=given.get("sbd_path") or (parameter.default if parameter else None) or "/usr/sbin/sbd",
        disks=tuple(dict.fromkeys(filter(None, disks))),
        slots=get_configured_plugs(step.arguments) or (nodename,),
    )


def parse_slot_message(listing: str, slot: str) -> str:
    """Return the message in a slot from the output of `sbd list` for one disk, or "" if the slot does not exist."""
    rows = (line.split("\t") for line in listing.split("\n"))
    return next((row[2] for row in rows if len(row) > 2 and row[1].lower() == slot.lower()), "")


def parse_msgwait_s(header: str) -> int | None:
    """Return from the output of `sbd dump` how long a node may run on after a message was written; None if absent."""
    found = re.search(r"^Timeout \(msgwait\) *: ([0-9]{1,9})$", header, re.MULTILINE)
    return int(found[1]) if found else None
