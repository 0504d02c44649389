"""The disk images that a guest writes to, and those that lack its latest writes.

The vm agent reports what it sees, the cluster stores the history, and every start is checked against it.
"""

from msgspec import Struct
from msgspec.structs import replace

DISKS_VARIABLE = "STANDFAST_GUEST_DISKS"  # for a start: a JSON list with the `GuestDisks` of the service
OUTDATED_MAX = 64  # for one guest; a nightly backup may add an image each time


class DiskImage(Struct, frozen=True, order=True, array_like=True):
    """An image, and the guest's name for its disk, such as "vda"."""

    target: str
    source: str


class GuestDisks(Struct, frozen=True, kw_only=True):
    """The writable disks of a guest. `outdated` has their backing files, and then their former images, latest first."""

    guest: str
    current: tuple[DiskImage, ...] = ()
    outdated: tuple[DiskImage, ...] = ()
    nodeid: int = 0  # where the guest was seen; the cluster fills it in


def merge_disk_history(known: GuestDisks, seen: GuestDisks) -> GuestDisks:
    """Return `seen` with the outdated images of the past. Merging the same observation again changes nothing.

    An image counts as replaced only within one node, since another node may have its own path to the same disk.
    """
    former = known.current if known.nodeid == seen.nodeid else ()
    targets, sources = {image.target for image in seen.current}, {image.source for image in seen.current}
    candidates = dict.fromkeys((*seen.outdated, *former, *known.outdated))
    outdated = [image for image in candidates if image.target in targets and image.source not in sources]
    return replace(seen, outdated=tuple(outdated[:OUTDATED_MAX]))
