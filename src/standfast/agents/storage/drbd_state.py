"""The state of a running DRBD resource, in one form for DRBD 8.4 and 9.

With 8.4, `drbdadm role` and `dstate` print LOCAL/PEER for each volume. With 9, `role` prints only the local role, and
`drbdsetup status --json` has the rest.
"""

import re
from pathlib import Path

from msgspec import Struct

from standfast.agents.contract import Exit, OperationError
from standfast.agents.programs import REPORT_BYTES_MAX, run_checked, run_program, summarize_failure
from standfast.decoding import UnreadableError, from_json
from standfast.resources.drbd_config import DrbdConfig, describe_unsafe_options, parse_config

PACKAGE = "drbd-utils"
PRIMARY = "Primary"
UP_TO_DATE = "UpToDate"
INCONSISTENT = "Inconsistent"
INTACT_DISKS = frozenset({UP_TO_DATE, "Consistent", "Outdated"})  # usable, though possibly old
FAILED_DISKS = frozenset({"Diskless", "Failed"})

FENCING = "fencing"  # the reason for which I/O is suspended until the fence-peer handler succeeds

_JUST_CREATED = 4  # the current UUID after create-md
_GENERATION = re.compile(r"^([0-9A-F]{16}):([0-9A-F]{16}):", re.MULTILINE)
_OPTION = re.compile(r"^[ \t]*([a-z-]+)[ \t]+([^\s;]+);", re.MULTILINE)


class DrbdPeer(Struct, frozen=True):
    """Another host of the resource. DRBD 8.4 has one, without a name or node id."""

    role: str
    name: str = ""
    node_id: str = ""

    @property
    def is_connected(self) -> bool:
        """Whether DRBD is connected to it."""
        return self.role != "Unknown"


class VolumeDiskStates(Struct, frozen=True):
    """The disk states of one volume. `is_client`: this host is configured without a disk."""

    disk: str
    peer_disks: tuple[str, ...]
    is_client: bool = False

    def describe(self) -> str:
        """Return the states as `drbdadm dstate` prints them."""
        return "/".join((self.disk, *self.peer_disks))


class DrbdState(Struct, frozen=True):
    """A resource that is up on this host. `suspended_by` says why a disconnected primary's I/O is suspended."""

    is_primary: bool
    peers: tuple[DrbdPeer, ...]
    volumes: tuple[VolumeDiskStates, ...]
    suspended_by: frozenset[str] = frozenset()

    @property
    def is_connected(self) -> bool:
        """Whether any peer is connected."""
        return any(peer.is_connected for peer in self.peers)

    @property
    def has_primary_peer(self) -> bool:
        """Whether a connected peer is primary."""
        return any(peer.role == PRIMARY for peer in self.peers)

    @property
    def is_in_sync(self) -> bool:
        """Whether every volume is UpToDate, both here and on a connected peer."""
        disks = {disk for volume in self.volumes for disk in (volume.disk, *volume.peer_disks)}
        return self.is_connected and disks == {UP_TO_DATE}

    def describe_disks(self) -> str:
        """Return the local disk state of each volume."""
        return ", ".join(volume.disk for volume in self.volumes)


class Generation(Struct, frozen=True):
    """The UUIDs of a volume's data, without the role bit. `bitmap` is 0 unless it has writes that the peer may lack."""

    current: int
    bitmap: int

    @property
    def is_new(self) -> bool:
        """Whether the volume has had no data since its metadata was created."""
        return self.current == _JUST_CREATED


class _PeerDevice(Struct, frozen=True, rename="kebab"):
    volume: int
    peer_disk_state: str


class _Connection(Struct, frozen=True, rename={"role": "peer-role", "node_id": "peer-node-id"}):
    role: str
    node_id: int
    name: str
    peer_devices: tuple[_PeerDevice, ...] = ()


class _Device(Struct, frozen=True, rename="kebab"):
    volume: int
    disk_state: str
    client: bool = False


class _Resource(Struct, frozen=True, rename="kebab"):
    role: str
    devices: tuple[_Device, ...]
    connections: tuple[_Connection, ...] = ()
    suspended: bool = False
    suspended_user: bool = False
    suspended_no_data: bool = False
    suspended_quorum: bool = False
    suspended_fencing: bool | None = None

    def list_suspension_reasons(self) -> frozenset[str]:
        """Return the reasons as DRBD 8.4 names them. A suspension without a stated reason is for fencing."""
        flags = {
            "user": self.suspended_user,
            "no-data": self.suspended_no_data,
            "quorum": self.suspended_quorum,
        }
        is_unexplained = self.suspended and self.suspended_fencing is None and not any(flags.values())
        flags[FENCING] = self.suspended_fencing or is_unexplained
        return frozenset(reason for reason, is_set in flags.items() if is_set)


def validate_name(name: str) -> str:
    """Return `name` if drbdadm would take it for a single resource. Raises OperationError."""
    if name.startswith("-") or name == "all" or any(character.isspace() for character in name):
        raise OperationError(Exit.ARGUMENT, f'"{name}" is not the name of a DRBD resource; see: drbdadm dump')
    return name


def read_config(name: str) -> DrbdConfig:
    """Return the resource's configuration on this host. Raises OperationError."""
    ended = run_program(("drbdadm", "dump-xml", name), package=PACKAGE)
    try:
        return next(iter(parse_config(ended.stdout).values()))
    except UnreadableError, StopIteration:
        text = f'DRBD has no resource "{name}" on this node: {summarize_failure(ended)}; see /etc/drbd.d'
        raise OperationError(Exit.NOT_CONFIGURED, text) from None


def read_role(name: str) -> str:
    """Return what `drbdadm role` prints for the resource, or "" if it is not up. Raises OperationError."""
    ended = run_program(("drbdadm", "role", name), package=PACKAGE)
    roles = ended.stdout.split()
    if ended.returncode == 0 and roles and "Unconfigured" not in roles:
        return min(roles)  # of several volumes, one that is Primary
    if any(Path(f"/sys/block/drbd{minor}").exists() for minor in read_config(name).minors):
        raise OperationError(
            Exit.GENERIC, f"cannot determine whether {name} is primary: {summarize_failure(ended)}"
        )
    return ""


def read_state(name: str) -> DrbdState | None:
    """Return the resource's roles and disk states, or None if it is not up. Raises OperationError."""
    try:
        return _query_state(name)
    except OperationError as error:
        if error.status is not Exit.GENERIC:
            raise
        return _query_state(name)  # drbdadm's own timeout is short, and one stall must not restart a primary


def _query_state(name: str) -> DrbdState | None:
    role, _, peer_role = read_role(name).partition("/")
    if not role:
        return None
    if peer_role:
        pairs = (
            line.partition("/") for line in run_checked(("drbdadm", "dstate", name), package=PACKAGE).split()
        )
        volumes = tuple(VolumeDiskStates(own, (peer,)) for own, _, peer in pairs)
        peer = DrbdPeer(peer_role)
        is_alone = role == PRIMARY and not peer.is_connected
        status = run_checked(("drbdsetup", "status", name), package=PACKAGE) if is_alone else ""
        return DrbdState(role == PRIMARY, (peer,), volumes, parse_suspension_reasons(status))
    try:
        return parse_status(run_checked(("drbdsetup", "status", name, "--json"), package=PACKAGE))
    except UnreadableError as error:
        raise OperationError(Exit.GENERIC, f"cannot parse the drbdsetup status of {name}: {error}") from None


def parse_status(text: str) -> DrbdState:
    """Read the output of `drbdsetup status RESOURCE --json`. Raises UnreadableError."""
    (resource,) = from_json(text, tuple[_Resource], bytes_max=REPORT_BYTES_MAX)
    remote = [device for connection in resource.connections for device in connection.peer_devices]
    return DrbdState(
        resource.role == PRIMARY,
        tuple(
            DrbdPeer(connection.role, connection.name, str(connection.node_id))
            for connection in resource.connections
        ),
        tuple(
            VolumeDiskStates(
                own.disk_state, tuple(r.peer_disk_state for r in remote if r.volume == own.volume), own.client
            )
            for own in resource.devices
        ),
        resource.list_suspension_reasons(),
    )


def parse_suspension_reasons(text: str) -> frozenset[str]:
    """Read why I/O is suspended from the output of DRBD 8.4's `drbdsetup status RESOURCE`."""
    found = re.search(r"\ssuspended:(\S+)", text)
    return frozenset(found[1].split(",") if found else ()) - {"no"}


def read_generations(name: str) -> tuple[Generation, ...] | None:
    """Return the generation of each volume, up or not, or None if one has no metadata. Raises OperationError."""
    ended = run_program(("drbdadm", "get-gi", name), package=PACKAGE)
    if not ended.returncode and (generations := parse_generations(ended.stdout)):
        return generations
    ended = run_program(("drbdadm", "dump-md", name), package=PACKAGE)  # get-gi does not say why it failed
    if "No valid meta data found" in ended.stderr:
        return None
    raise OperationError(Exit.GENERIC, f"cannot read the metadata of {name}: {summarize_failure(ended)}")


def parse_generations(text: str) -> tuple[Generation, ...]:
    """Read the output of `drbdadm get-gi`."""
    pairs = _GENERATION.findall(text)
    return tuple(Generation(int(current, 16) & ~1, int(bitmap, 16) & ~1) for current, bitmap in pairs)


def list_disks_with_internal_metadata(name: str) -> list[str]:
    """Return this host's backing disks that are configured to hold their own metadata. Raises OperationError."""
    disks, locations = (
        run_checked(("drbdadm", query, name), package=PACKAGE).splitlines()
        for query in ("sh-ll-dev", "sh-md-idx")
    )
    return [disk for disk, location in zip(disks, locations, strict=False) if location == "internal"]


def is_standalone(name: str) -> bool:
    """Return whether DRBD has stopped trying to connect. Raises OperationError."""
    return "StandAlone" in run_checked(("drbdadm", "cstate", name), package=PACKAGE).split()


def read_sync_percent(name: str) -> int:
    """Return how much of all volumes is in sync with the peer. Raises OperationError."""
    command = ("drbdsetup", "status", name, "--verbose", "--statistics")
    return parse_sync_percent(run_checked(command, package=PACKAGE))


def parse_sync_percent(text: str) -> int:
    """Read the output of `drbdsetup status --verbose --statistics`."""
    size, missing = (
        sum(map(int, re.findall(rf"\s{key}:([0-9]{{1,20}})", text))) for key in ("size", "out-of-sync")
    )
    return max(0, 100 * (size - missing) // size) if size else 0


def describe_unsafe_settings(name: str) -> str:
    """Return why the configured or the active settings can lose acknowledged writes, or "". Raises OperationError."""
    if problem := read_config(name).describe_unsafe_settings():
        return problem
    active = parse_options(run_checked(("drbdsetup", "show", name, "--show-defaults"), package=PACKAGE))
    problem = describe_unsafe_options(active)
    return problem and f"{problem}, then run: drbdadm adjust {name}"


def parse_options(text: str) -> list[tuple[str, str]]:
    """Return the names and values in the output of `drbdsetup show`."""
    return _OPTION.findall(text)
