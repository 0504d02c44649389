"""Asking one node what it sees of a disk, and whether it can use a shared storage feature. Nothing is changed."""

from msgspec import Struct

INSPECTION_S_MAX = 30.0
SAMPLE_BYTES = 512


class InspectStorage(Struct, frozen=True, tag="inspect-storage", kw_only=True):
    """Ask a node (None: the local one). Each part of the question is optional."""

    nodename: str | None = None
    device: str = ""  # describe this disk
    min_size: int = 0  # if set, it must be fit for formatting: this large, unused and empty
    allowed: tuple[str, ...] = ()  # the kinds of content that count as empty
    sample_offset: int = 0  # a multiple of its sector size
    gfs2_label: str = ""  # find the disks with this lock table
    quorum_label: str = ""  # describe the quorum disk with this label instead of `device`
    is_quorum_disk: bool = False  # the disk must have a valid quorum disk label
    software: tuple[
        str, ...
    ] = ()  # check the modules and programs for: dlm, lvm, gfs2, sctp; and that LVM may use `device`
    mountpoint: str = ""  # check that a mount would hide nothing there


class DiskContent(Struct, frozen=True):
    """A signature on a disk; see linux/block_device.py."""

    kind: str
    label: str = ""
    uuid: str = ""


class DiskFacts(Struct, frozen=True, kw_only=True):
    """A disk as one node sees it."""

    path: str
    size: int
    sector_size: int
    read_only: bool
    identity: str  # WWID or serial number; "" if it has none
    contents: tuple[DiskContent, ...]
    sample: str  # the SHA-256 of SAMPLE_BYTES at `sample_offset`


class StorageFacts(Struct, frozen=True, tag="storage-facts", kw_only=True):
    """The answer to InspectStorage. Each problem includes its remedy."""

    problems: tuple[str, ...] = ()
    disk: DiskFacts | None = None
    labelled: tuple[str, ...] = ()  # the disks that have `gfs2_label`
    lockspaces: tuple[str, ...] = ()
    busy_volumes: tuple[str, ...] = ()  # logical volumes of shared groups that are in use
