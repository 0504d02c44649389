"""The node steps with which two empty disks become a DRBD resource."""

from typing import Annotated

from msgspec import Meta, Struct

NAME_PATTERN = r"\A(?!all\Z)[A-Za-z][A-Za-z0-9_-]{0,39}\Z"
FIRST_PORT = 7788
MIN_SIZES = {"": 16 << 20, "ext4": 16 << 20, "xfs": 320 << 20}
"""The smallest disk in bytes, for each file system that can be created."""

# The patterns admit only what can stand in DRBD's configuration.
ResourceName = Annotated[str, Meta(pattern=NAME_PATTERN)]
FileSystem = Annotated[str, Meta(pattern=rf"\A({'|'.join(MIN_SIZES)})\Z")]
Address = Annotated[str, Meta(pattern=r"\A[0-9a-fA-F.:]{2,45}\Z")]


class MirrorHost(Struct, frozen=True):
    """One end of a mirror."""

    hostname: Annotated[str, Meta(pattern=r"\A[A-Za-z0-9._-]{1,128}\Z")]
    node: Annotated[str, Meta(pattern=r"\A[A-Za-z0-9._:-]{1,128}\Z")]
    disk: Annotated[str, Meta(pattern=r"\A/[A-Za-z0-9/._:+@=,-]{1,250}\Z")]
    address: Address


class MirrorFacts(Struct, frozen=True, kw_only=True):
    """A node that can hold one end of a mirror."""

    host: MirrorHost
    size: int  # of the disk, in bytes
    disk_identity: str
    is_drbd_9: bool
    used_minors: tuple[int, ...]
    used_ports: tuple[int, ...]


class Mirror(Struct, frozen=True, kw_only=True):
    """A new DRBD resource. `token` is unique to one run of the command, which can remove only what it has created."""

    name: ResourceName
    hosts: tuple[MirrorHost, MirrorHost]
    minor: int
    port: int
    fstype: FileSystem
    token: Annotated[str, Meta(pattern=r"\A[0-9a-f]{16}\Z")]


class InspectMirrorDisk(Struct, frozen=True, tag="inspect-mirror", forbid_unknown_fields=True):
    """Return `mirror`. Fails unless the disk is empty and unused, DRBD is installed, and the address is this node's."""

    name: ResourceName
    node: str
    disk: str
    address: Address
    fstype: FileSystem = ""
    mount_point: str = ""  # must be missing or an empty directory


class CreateMirror(Struct, frozen=True, tag="create-mirror", forbid_unknown_fields=True):
    """Write the resource file and the metadata. The first host also becomes UpToDate, and creates the file system.

    With `secret`, the hosts authenticate each other. Release 0.4.0 sends none, and refuses a step that has one.
    """

    mirror: Mirror
    secret: Annotated[str, Meta(pattern=r"\A[0-9a-f]{0,62}\Z")] = ""  # DRBD takes up to 63 characters


class RemoveMirror(Struct, frozen=True, tag="remove-mirror", forbid_unknown_fields=True):
    """Undo a complete or partial CreateMirror, so that the disk is empty again."""

    mirror: Mirror
