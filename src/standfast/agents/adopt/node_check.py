"""standfast service adopt --check: reports what this node lacks to run a server that was inspected on another node."""

import shlex
from collections.abc import Iterator

from msgspec import Struct

from standfast.agents.adopt import machine_facts, units
from standfast.agents.adopt.adoption import AdoptionPlan, NodeRequirements
from standfast.agents.adopt.machine_facts import split_fingerprint
from standfast.agents.contract import OperationError
from standfast.agents.network.interfaces import VirtualIpConfig, choose_interface, parse_address
from standfast.agents.network.kernel_interfaces import interfaces
from standfast.agents.storage.disks import find_disk_if_present


class UnmetRequirement(Struct, frozen=True):
    """An unmet requirement and its remedy."""

    text: str
    cure: str


def list_unmet_requirements(adoption: AdoptionPlan) -> tuple[UnmetRequirement, ...]:
    """Return the requirements that this machine does not meet. Raises AdoptError, OperationError, OSError."""
    needs, there = adoption.needs, adoption.node
    return (
        *_check_packages(needs, there),
        *_check_accounts(needs, there),
        *_check_files(needs, there),
        *_check_units(needs),
        *_check_disks(needs),
        *_check_virtual_ip_interface(needs),
    )


def _check_packages(needs: NodeRequirements, there: str) -> Iterator[UnmetRequirement]:
    here = machine_facts.read_package_versions(needs.packages)
    for name, version in needs.packages.items():
        if name not in here:
            yield UnmetRequirement(
                f"the package {name} is not installed", machine_facts.build_install_command((name,))
            )
        elif here[name] != version:
            yield UnmetRequirement(
                f"the package {name} is {here[name]} here, and {version} on {there}", "upgrade the older one"
            )


def _check_accounts(needs: NodeRequirements, there: str) -> Iterator[UnmetRequirement]:
    for account in needs.accounts:
        number, kind, name = machine_facts.find_account_id(account), account.kind, shlex.quote(account.name)
        option = f"-{kind[0]} {account.number}"
        if number is None:
            yield UnmetRequirement(f"there is no {kind} {account.name}", f"{kind}add {option} {name}")
        elif number != account.number:
            yield UnmetRequirement(
                f"the {kind} {account.name} has ID {number} here, and {account.number} on {there}",
                f"{kind}mod {option} {name}, and fix the ownership of its files: find / -xdev -{kind[0]}id "
                f"{number}",
            )


def _check_files(needs: NodeRequirements, there: str) -> Iterator[UnmetRequirement]:
    here = machine_facts.fingerprint_files(needs.places, needs.shared)
    for file in sorted({*here, *needs.files}):
        remedy = shlex.join(("rsync", "-aRK", f"{there}:{file}", "/"))
        if file not in here:
            yield UnmetRequirement(f"{file} is missing", remedy)
        elif file not in needs.files:
            yield UnmetRequirement(f"{file} is not on {there}", "remove it")
        elif split_fingerprint(here[file])[1] != split_fingerprint(needs.files[file])[1]:
            yield UnmetRequirement(f"{file} differs from the copy on {there}", remedy)
        elif here[file] != needs.files[file]:
            ours, theirs = split_fingerprint(here[file])[0], split_fingerprint(needs.files[file])[0]
            yield UnmetRequirement(f"{file} has {ours} here, and {theirs} on {there}", remedy)


def _check_units(needs: NodeRequirements) -> Iterator[UnmetRequirement]:
    for name in needs.idle_units:
        unit = units.read_unit_properties(name)
        if name == needs.unit and unit.get("LoadState") != "loaded":
            remedy = (
                f"systemctl unmask {name}"
                if unit.get("LoadState") == "masked"
                else "install it; systemctl daemon-reload"
            )
            yield UnmetRequirement(f"{name} is {unit.get('LoadState')}", remedy)
        for command in units.build_disable_commands(name):
            yield UnmetRequirement(f"{name} is started outside the cluster", command)
        if unit.get("ActiveState") not in {"inactive", "failed"} and not units.is_started_by_cluster(unit):
            yield UnmetRequirement(f"{name} is running", shlex.join(("systemctl", "stop", name)))


def _check_disks(needs: NodeRequirements) -> Iterator[UnmetRequirement]:
    for disk in needs.disks:
        if disk.device and find_disk_if_present(disk.device) is None:
            yield UnmetRequirement(
                f"disk {disk.device} was not found", "create it, or connect it to this node; see: blkid"
            )
        options = machine_facts.read_fstab_options(disk.mountpoint)
        if options is not None and "noauto" not in options.split(","):
            yield UnmetRequirement(f"/etc/fstab mounts {disk.mountpoint} at each boot", "remove that line")


def _check_virtual_ip_interface(needs: NodeRequirements) -> Iterator[UnmetRequirement]:
    if needs.address:
        try:
            address, prefix = parse_address(needs.address)
            choose_interface(
                interfaces(),
                VirtualIpConfig(address=address, prefix=prefix, interface=None, monitors_link=True),
            )
        except OperationError as error:
            yield UnmetRequirement(str(error), "correct this node's network configuration")
