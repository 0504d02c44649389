"""standfast replica mirror: turns two empty disks into a replicated clone with DRBD."""

import ipaddress
import itertools
import re
import secrets
from collections.abc import Mapping
from pathlib import PurePosixPath

from standfast.cli.admin.change import make_change, prepare_change, read_config
from standfast.cli.cluster.operation import OPERATION_OPTIONS, Operation, run_operation
from standfast.cli.cluster.replica_progress import fetch_status, wait_for_standbys
from standfast.command_line.declaration import Argument, Command, Invocation, Option, UsageError
from standfast.conf.document import Document
from standfast.conf.edit.constraint_edits import ConstraintSpec, add_constraint
from standfast.conf.edit.resource_edits import ResourceSpec
from standfast.conf.edit.service_edits import create_service, list_services
from standfast.errors import StandfastError
from standfast.resources.drbd_config import REPLICA_AGENT
from standfast.wire.control import NodeStatus
from standfast.wire.drbd_steps import (
    FIRST_PORT,
    MIN_SIZES,
    NAME_PATTERN,
    CreateMirror,
    InspectMirrorDisk,
    Mirror,
    MirrorFacts,
    RemoveMirror,
)

CREATE_S_MAX = 1800.0  # includes mkfs on a large disk, for which a rollback also waits
_FILE_SYSTEMS = tuple(filter(None, MIN_SIZES))


def _parse_name(text: str) -> str:
    if not re.match(NAME_PATTERN, text):
        raise ValueError('expected a letter and up to 39 letters, digits, "-" or "_", other than "all"')
    return text


def _parse_disk(text: str) -> tuple[str, str]:
    node, _, disk = text.partition("=")
    if not node or not disk.startswith("/") or not disk.isprintable():
        raise ValueError("expected NODE=DISK, such as node1=/dev/sdb")
    return node, disk


def _parse_mount_point(text: str) -> str:
    path = PurePosixPath(text)
    if not path.is_absolute() or not path.name or ".." in path.parts or not text.isprintable():
        raise ValueError("expected an absolute path other than /")
    return str(path)


def _parse_file_system(text: str) -> str:
    if text not in _FILE_SYSTEMS:
        raise ValueError(f"expected {' or '.join(_FILE_SYSTEMS)}")
    return text


def _parse_addresses(text: str) -> tuple[str, ...]:
    addresses = tuple(str(ipaddress.ip_address(part.strip())) for part in text.split(","))
    if len(set(addresses)) != 2 or len(addresses) != 2 or "%" in text:
        raise ValueError("expected two IP addresses, separated by a comma")
    return addresses


@Command(
    "standfast replica mirror",
    Argument("<name>", "The name of the new service and of its DRBD resource", convert=_parse_name),
    Argument("<node=disk>...", "Two nodes and their empty disks", key="disks", convert=_parse_disk),
    Option(
        "--mount <directory>",
        "Create a file system, and the service NAME-fs that mounts it on the primary",
        convert=_parse_mount_point,
    ),
    Option("--fstype <type>", "ext4 (default) or xfs", convert=_parse_file_system),
    Option(
        "--addresses <first,second>",
        "Replicate between these addresses (default: those of the nodes' names)",
        convert=_parse_addresses,
    ),
    *OPERATION_OPTIONS,
    description="Example: standfast replica mirror data node1=/dev/sdb node2=/dev/sdb --mount /srv/data",
)
def _mirror_disks(args: Invocation) -> int:
    if len(args.disks) != 2 or len({node.lower() for node, _ in args.disks}) != 2:
        raise UsageError("name two different nodes and their disks, such as node1=/dev/sdb node2=/dev/sdb")
    if args.fstype and not args.mount:
        raise UsageError("--fstype needs --mount")
    return run_operation(args, _mirror)


def _mirror(operation: Operation) -> str:
    args, access = operation.args, operation.access
    config = read_config(args, for_edit=not args.dry_run)
    services = [args.name, *([f"{args.name}-fs"] if args.mount else [])]
    if taken := [name for name in services if name in list_services(config)]:
        text = f'service "{taken[0]}" already exists; see "standfast replica status", or choose another name'
        raise StandfastError(text, code="request-failed")
    fstype = (args.fstype or "ext4") if args.mount else ""
    inspections = _plan_inspections(args, fstype)
    access.connect(inspections)
    results = access.map(inspections, lambda node: access.run_step(node, inspections[node]))
    facts = {node: result.mirror for node, result in results.items() if result.mirror}
    mirror = _build_mirror(operation, facts, fstype)
    nodes = [host.node for host in mirror.hosts]

    def edit(document: Document) -> Document:
        return _add_services(document, mirror, args.mount)

    operation.result.diff = prepare_change(args, config, edit, ())[1].diff
    ends = " and ".join(f"{host.node} ({host.address} port {mirror.port})" for host in mirror.hosts)
    plan = (
        f"write /etc/drbd.d/{args.name}.res on both nodes: /dev/drbd{mirror.minor}, replicated between {ends}",
        *(
            f"overwrite the empty disk {i.disk} ({facts[n].size >> 20:,} MiB) on {n}"
            for n, i in inspections.items()
        ),
        f"add service {args.name}, and copy the disk from {nodes[0]} to {nodes[1]}",
        *(
            [f"add service {services[1]}, which mounts a new {fstype} file system at {args.mount}"]
            if fstype
            else []
        ),
    )
    if not operation.approve(plan, "overwrites both disks"):
        return ""

    def remove_mirror() -> None:
        if args.name not in list_services(read_config(args)):
            access.map(nodes, lambda node: access.run_step(node, RemoveMirror(mirror), CREATE_S_MAX))

    with operation.undo_on_failure("removing the DRBD resource", remove_mirror):
        for node in nodes:  # in turn: if both see the same disk, the second finds that it is not empty
            operation.report(f"{node}: preparing {inspections[node].disk}")
            access.run_step(node, CreateMirror(mirror), CREATE_S_MAX)
        make_change(args, edit)
    wait_for_standbys(operation, args.name, services[1:])
    return f"/dev/drbd{mirror.minor} is mirrored on {' and '.join(nodes)}; a failover now loses no acknowledged write"


def _plan_inspections(args: Invocation, fstype: str) -> dict[str, InspectMirrorDisk]:
    """Return the first step of each node. Raises StandfastError unless both are online members."""
    online = {node.name.lower(): node for node in fetch_status(args).nodes if node.manager}
    inspections = {}
    for (name, disk), address in zip(args.disks, args.addresses or ("", ""), strict=True):
        if (node := online.get(name.lower())) is None:
            names = ", ".join(one.name for one in online.values())
            raise StandfastError(f'"{name}" is not an online node; choose from: {names}', code="nodes-unfit")
        inspections[node.name] = InspectMirrorDisk(
            args.name, node.name, disk, address or _get_address(node), fstype, args.mount or ""
        )
    return inspections


def _get_address(node: NodeStatus) -> str:
    if not node.membership.addresses:
        raise StandfastError(f"the address of {node.name} is unknown; use --addresses", code="nodes-unfit")
    return node.membership.addresses[0]


def _build_mirror(operation: Operation, facts: Mapping[str, MirrorFacts], fstype: str) -> Mirror:
    """Choose the source, the device and the port. The source is the smaller disk, whose data fit on the other."""
    first, second = sorted(facts.values(), key=lambda one: one.size)
    for is_unfit, problem in (
        (first.is_drbd_9 != second.is_drbd_9, "one node has DRBD 8.4 and the other 9; install the same"),
        (first.host.hostname == second.host.hostname, "both nodes have the same host name; change one"),
        (
            (":" in first.host.address) != (":" in second.host.address),
            "use either IPv4 or IPv6 on both nodes",
        ),
    ):
        if is_unfit:
            raise StandfastError(problem, code="nodes-unfit")
    if unused_mib := (second.size - first.size) >> 20:
        operation.warn(f"the disk on {second.host.node} is larger; {unused_mib:,} MiB of it remain unused")
    if first.disk_identity and first.disk_identity == second.disk_identity:
        operation.warn("both disks have the same serial number; a shared disk cannot be mirrored to itself")
    return Mirror(
        name=operation.args.name,
        hosts=(first.host, second.host),
        minor=next(n for n in itertools.count() if n not in first.used_minors + second.used_minors),
        port=next(n for n in itertools.count(FIRST_PORT) if n not in first.used_ports + second.used_ports),
        fstype=fstype,
        token=secrets.token_hex(8),
    )


def _add_services(document: Document, mirror: Mirror, mount_point: str | None) -> Document:
    name, clone = mirror.name, {"primaries": "1", "replication": "degrade"}
    resource = ResourceSpec(REPLICA_AGENT, {"name": name, "resource": name})
    document = create_service(document, name, clone, [resource])
    document = add_constraint(document, ConstraintSpec(name, "require", tuple(h.node for h in mirror.hosts)))
    if mount_point:
        device = f"/dev/drbd{mirror.minor}"
        settings = {"name": name, "device": device, "mountpoint": mount_point, "fstype": mirror.fstype}
        document = create_service(document, f"{name}-fs", {}, [ResourceSpec("fs", settings)])
        for kind in ("colocate", "after"):
            constraint = ConstraintSpec(f"{name}-fs", kind, (name,), {"role": "primary"})
            document = add_constraint(document, constraint)
    return document
