"""Asking one node what it sees of a disk, whether it can use a shared storage feature, or to grow storage."""

from enum import StrEnum

from msgspec import Struct

INSPECTION_S_MAX = 30.0
GROWTH_S_MAX = 900.0  # for one step
GROWTH_NODE_S_MAX = GROWTH_S_MAX + 10  # how long a daemon waits for another node's answer
GROWTH_CALL_S_MAX = GROWTH_NODE_S_MAX + 5  # how long a command waits for its daemon
SAMPLE_BYTES = 512


class InspectStorage(Struct, frozen=True, tag="inspect-storage", kw_only=True):
    """Ask a node (None: the local one). Each part of the question is optional. Nothing is changed."""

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


class GrowthStep(StrEnum):
    """The steps of `standfast storage grow`, in order."""

    DESCRIBE = "describe"
    RESCAN = "rescan"
    RESIZE_MAPS = "resize-maps"
    EXTEND_VOLUME = "extend-volume"
    REFRESH_VOLUME = "refresh-volume"
    GROW_FILE_SYSTEM = "grow-file-system"


class GrowStorage(Struct, frozen=True, tag="grow-storage", kw_only=True):
    """Make a node (None: the local one) perform one step for a mount point or device."""

    step: GrowthStep
    path: str
    nodename: str | None = None
    identities: tuple[str, ...] = ()  # of the disks to rescan
    size: int = 0  # of the extended volume; 0: all free space


StorageQuestion = InspectStorage | GrowStorage


class DiskSize(Struct, frozen=True):
    """The size of a disk, and how many of its bytes LVM or a file system already covers."""

    path: str
    identity: str
    size: int
    used: int = 0


class VolumeFacts(Struct, frozen=True, kw_only=True):
    """A logical volume, named GROUP/VOLUME, with the extent size and free bytes of its group."""

    name: str
    extent_size: int
    free: int
    is_shared: bool = False
    is_thin: bool = False


class StorageLayers(Struct, frozen=True, kw_only=True):
    """A device, the file system on it and the disks below it. Only GrowthStep.DESCRIBE looks below a volume."""

    device: str
    size: int
    disks: tuple[DiskSize, ...]  # those of its volume group, or else the device itself
    volume: VolumeFacts | None = None
    file_system: str = ""  # its type, if this node has it mounted
    file_system_size: int = 0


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
    """The answer to a StorageQuestion. Each problem includes its remedy."""

    problems: tuple[str, ...] = ()
    disk: DiskFacts | None = None
    labelled: tuple[str, ...] = ()  # the disks that have `gfs2_label`
    lockspaces: tuple[str, ...] = ()
    busy_volumes: tuple[str, ...] = ()  # logical volumes of shared groups that are in use
    released_groups: tuple[str, ...] = ()  # stopped here, although they may still have this node's tag
    layers: StorageLayers | None = None
    disk_sizes: tuple[DiskSize, ...] = ()
