"""Checks the machine against its cluster.conf: name resolution, autostart, mounts, devices, files and limits.

Pure: `standfast.cli.doctor.probes` gathers the facts, `standfast.cli.doctor.node_checks` asks for the findings.
"""

from collections.abc import Iterator

from msgspec import Struct

from standfast.cli.doctor.findings import Finding, Grade
from standfast.linux.distribution import DEBIAN, Distribution, suggest_install

OPEN_FILES_MIN = 1024  # for a daemon with its agents, connections and logs
KERNEL_MIN = (5, 3)  # pidfd_open(2), by which the daemon waits for its agents


class ResolvedNodeName(Struct, frozen=True):
    """A node's name on one link and the address that it resolves to locally, or "" if it does not resolve."""

    name: str
    address: str
    is_own: bool  # one of this node's names


class AutostartConflict(Struct, frozen=True):
    """A cluster resource that is also started at boot, outside the cluster's control."""

    resource: str
    by: str  # a link of init, a wants link of systemd, or a line of /etc/fstab
    remedy: str


class FenceDeviceProbe(Struct, frozen=True):
    """The result of probing a fence device. `refusal` is "" if the device responded."""

    name: str
    address: str
    refusal: str


class SecretFile(Struct, frozen=True):
    """A file that contains secrets. `refusal` is the system error if it cannot be inspected."""

    path: str
    mode: int = 0o600
    mode_max: int = 0o600
    refusal: str = ""


class MtuProblem(Struct, frozen=True):
    """A network path to another node that drops large packets. `refused`: the local kernel does not send them."""

    name: str
    address: str
    size: int
    refused: bool


class MachineFacts(Struct, frozen=True, kw_only=True):
    """The facts about this machine that are checked against its cluster.conf."""

    addresses: tuple[str, ...] | None = None  # local addresses; None if unknown
    names: tuple[ResolvedNodeName, ...] = ()
    mtu_problems: tuple[MtuProblem, ...] = ()
    autostart_conflicts: tuple[AutostartConflict, ...] = ()
    drbd: tuple[Finding, ...] = ()
    iscsi: tuple[Finding, ...] = ()
    mount_points: tuple[str, ...] = ()  # that are not there yet
    devices: tuple[FenceDeviceProbe, ...] = ()
    files: tuple[SecretFile, ...] = ()
    programs: tuple[tuple[str, str], ...] = ()  # program that is missing, and its package
    other_acknowledger: str = ""  # a foreign fence_ack_manual that comes first in PATH
    distribution: Distribution = DEBIAN
    open_files: int | None = None
    kernel: tuple[int, int] | None = None


def check_machine_facts(seen: MachineFacts) -> Iterator[Finding]:
    """Yield a finding for each problem and for each subject that passes."""
    for check in (_check_name_resolution, _check_path_mtu, _check_autostart_conflicts):
        yield from check(seen)
    yield from (*seen.drbd, *seen.iscsi)
    for check in (
        _report_missing_mount_points,
        _check_fence_devices,
        _check_secret_file_modes,
        _check_programs,
        _check_limits_and_kernel,
    ):
        yield from check(seen)


def _check_name_resolution(seen: MachineFacts) -> Iterator[Finding]:
    bad = False
    for name in seen.names:
        if not name.address:
            remedy = f"add it to /etc/hosts on every node, such as: 10.1.4.201 {name.name}"
            yield Finding(Grade.ERROR, "names", f"{name.name} does not resolve", remedy)
        elif name.address.startswith("127.") or name.address == "::1":
            remedy = "in /etc/hosts, give it the address at which the other nodes reach it"
            yield Finding(
                Grade.ERROR, "names", f"{name.name} resolves to the loopback address {name.address}", remedy
            )
        elif name.is_own and seen.addresses is not None and name.address not in seen.addresses:
            remedy = "correct /etc/hosts, or assign that address to this machine"
            what = f"this node's name {name.name} resolves to {name.address}, which is not a local address"
            yield Finding(Grade.ERROR, "names", what, remedy)
        else:
            continue
        bad = True
    if seen.names and not bad:
        yield Finding(Grade.OK, "names", "all node names resolve, and this node's address is local")


def _check_path_mtu(seen: MachineFacts) -> Iterator[Finding]:
    for way in seen.mtu_problems:
        what = f"packets of {way.size} bytes do not reach {way.name} ({way.address}), but small ones do"
        remedy = "set the interface MTU on all nodes to that of the network between them"
        yield Finding(Grade.ERROR if way.refused else Grade.WARNING, "network", what, remedy)


def _check_autostart_conflicts(seen: MachineFacts) -> Iterator[Finding]:
    for conflict in seen.autostart_conflicts:
        what = (
            f"{conflict.resource} would also start at boot outside the cluster ({conflict.by}), possibly on two nodes "
            "at once"
        )
        yield Finding(Grade.ERROR, "start at boot", what, conflict.remedy)


def _report_missing_mount_points(seen: MachineFacts) -> Iterator[Finding]:
    if seen.mount_points:
        what = f"will be created when needed: {', '.join(seen.mount_points)}"
        yield Finding(Grade.OK, "mount points", what)


def _check_fence_devices(seen: MachineFacts) -> Iterator[Finding]:
    for device in seen.devices:
        if device.refusal:
            what = f"{device.name} does not answer at {device.address}: {device.refusal}"
            remedy = "check its power, its address and the network route from this node"
            yield Finding(Grade.ERROR, "fence devices", what, remedy)
        else:
            yield Finding(Grade.OK, "fence devices", f"{device.name} answers at {device.address}")


def _check_secret_file_modes(seen: MachineFacts) -> Iterator[Finding]:
    for file in seen.files:
        if file.refusal:
            what = f"{file.path}: {file.refusal}"
            yield Finding(
                Grade.ERROR,
                "secrets",
                what,
                "create the file on every node, with the password as its only line",
            )
        elif file.mode & ~file.mode_max:
            what = f"{file.path} contains passwords, but its mode {file.mode:04o} gives other users access"
            remedy = f"chmod {file.mode & file.mode_max:o} {file.path}"
            yield Finding(Grade.ERROR, "secrets", what, remedy)


def _check_programs(seen: MachineFacts) -> Iterator[Finding]:
    for program, package in seen.programs:
        yield Finding(
            Grade.ERROR,
            "packages",
            f"{program} is not installed",
            suggest_install(package, "", seen.distribution),
        )
    if seen.other_acknowledger:
        what = (
            f"{seen.other_acknowledger} comes first in PATH and is not part of Standfast: it always prints "
            '"Done", and blocks while no daemon is running'
        )
        remedy = "link Standfast's fence_ack_manual into /usr/local/bin, or use its full path"
        yield Finding(Grade.WARNING, "packages", what, remedy)


def _check_limits_and_kernel(seen: MachineFacts) -> Iterator[Finding]:
    if seen.open_files is not None and seen.open_files < OPEN_FILES_MIN:
        what = f"the open file limit is only {seen.open_files}"
        yield Finding(Grade.WARNING, "limits", what, f"ulimit -n {OPEN_FILES_MIN * 8}, also in the unit")
    if seen.kernel is not None and seen.kernel < KERNEL_MIN:
        found, needed = (".".join(map(str, version)) for version in (seen.kernel, KERNEL_MIN))
        what = f"Linux {found} lacks pidfd_open(2); {needed} or later is required"
        yield Finding(Grade.ERROR, "kernel", what, "upgrade the distribution")
