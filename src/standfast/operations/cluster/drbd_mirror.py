"""Turns two empty disks into a replicated clone with DRBD."""

import itertools
import secrets
from collections.abc import Mapping

from msgspec import Struct

from standfast.conf.edit.constraint_edits import ConstraintSpec, add_constraint
from standfast.conf.edit.resource_edits import ResourceSpec
from standfast.conf.edit.service_edits import create_service, list_services
from standfast.conf.syntax.document import Document
from standfast.errors import StandfastError
from standfast.operations.cluster.context import ClusterContext, ClusterPlan, ClusterResult, undo_on_failure
from standfast.operations.cluster.replica_progress import fetch_service_status, wait_for_standbys
from standfast.operations.config.change import ChangeConfig, Edit
from standfast.resources.drbd_config import REPLICA_AGENT
from standfast.wire.control.protocol import NodeStatus
from standfast.wire.steps.drbd_steps import (
    FIRST_PORT,
    CreateMirror,
    InspectMirrorDisk,
    Mirror,
    MirrorFacts,
    RemoveMirror,
)

SECRET_BYTES = 24
CREATE_S_MAX = 1800.0  # includes mkfs on a large disk, for which a rollback also waits


class MirrorPlan(ClusterPlan, frozen=True, kw_only=True):
    """The DRBD resource to create, and each node's disk as the request names it."""

    mirror: Mirror
    disks: Mapping[str, str]


class MirrorDisks(Struct, frozen=True, kw_only=True):
    """Create a DRBD resource on two empty disks, and a clone for it. A failure before the clone exists is rolled back."""

    name: str  # of the service and the DRBD resource
    disks: tuple[tuple[str, str], ...]  # two nodes, each with its disk
    mount_point: str = ""  # of a new file system; "" for none
    fstype: str = ""  # "" without a mount point
    addresses: tuple[str, ...] = ("", "")  # "" is the node's first address

    def plan(self, context: ClusterContext) -> MirrorPlan:
        """Check the disks, and choose the device and the port."""
        access, name, config = context.access, self.name, context.coordinator.read_config(for_edit=True)
        if taken := [
            service_name
            for service_name in (name, *self._list_dependents())
            if service_name in list_services(config)
        ]:
            text = (
                f'service "{taken[0]}" already exists; see "standfast replica status", or choose another name'
            )
            raise StandfastError(text, code="request-failed")
        inspections = _plan_inspections(context, self)
        access.connect(inspections)
        results = access.map(inspections, lambda node: access.run_step(node, inspections[node]))
        facts = {node: result.mirror for node, result in results.items() if result.mirror}
        mirror = _build_mirror(context, self, facts)
        source, target = (host.node for host in mirror.hosts)
        ends = " and ".join(f"{host.node} ({host.address} port {mirror.port})" for host in mirror.hosts)
        return MirrorPlan(
            summary=f"/dev/drbd{mirror.minor} is mirrored on {source} and {target}; "
            "a failover now loses no acknowledged write",
            changes=(
                f"write /etc/drbd.d/{name}.res on both nodes: /dev/drbd{mirror.minor}, replicated between {ends}",
                *(
                    f"overwrite the empty disk {i.disk} ({facts[n].size >> 20:,} MiB) on {n}"
                    for n, i in inspections.items()
                ),
                f"add service {name}, and copy the disk from {source} to {target}",
                *(
                    f"add service {dependent}, which mounts a new {self.fstype} file system at {self.mount_point}"
                    for dependent in self._list_dependents()
                ),
            ),
            consequence="overwrites both disks",
            diff=ChangeConfig(edit=self._make_edit(mirror)).validate(context, config).diff,
            mirror=mirror,
            disks={node: step.disk for node, step in inspections.items()},
        )

    def execute(self, context: ClusterContext, plan: MirrorPlan) -> ClusterResult:
        """Prepare the disks, add the services, and wait until the second disk is in sync."""
        access, mirror, nodes = context.access, plan.mirror, [host.node for host in plan.mirror.hosts]

        def remove_mirror() -> None:
            if self.name not in list_services(context.coordinator.read_config()):
                access.map(nodes, lambda node: access.run_step(node, RemoveMirror(mirror), CREATE_S_MAX))

        secret = secrets.token_hex(SECRET_BYTES)  # not in the plan, which is displayed
        with undo_on_failure(context, "removing the DRBD resource", remove_mirror):
            for node in nodes:  # in turn: if both see the same disk, the second finds that it is not empty
                context.reporter.report(f"{node}: preparing {plan.disks[node]}")
                access.run_step(node, CreateMirror(mirror, secret), CREATE_S_MAX)
            context.coordinator.submit(self._make_edit(mirror))
        wait_for_standbys(context, self.name, self._list_dependents())
        return ClusterResult(plan.summary)

    def _list_dependents(self) -> list[str]:
        return [f"{self.name}-fs"] if self.mount_point else []

    def _make_edit(self, mirror: Mirror) -> Edit:
        return lambda document: _add_services(document, mirror, self.mount_point)


def _plan_inspections(context: ClusterContext, request: MirrorDisks) -> dict[str, InspectMirrorDisk]:
    """Return the first step of each node. Raises StandfastError unless both are online members."""
    online = {node.name.lower(): node for node in fetch_service_status(context).nodes if node.manager}
    inspections = {}
    for (name, disk), address in zip(request.disks, request.addresses, strict=True):
        if (node := online.get(name.lower())) is None:
            names = ", ".join(node.name for node in online.values())
            raise StandfastError(f'"{name}" is not an online node; choose from: {names}', code="nodes-unfit")
        inspections[node.name] = InspectMirrorDisk(
            request.name, node.name, disk, address or _get_address(node), request.fstype, request.mount_point
        )
    return inspections


def _get_address(node: NodeStatus) -> str:
    if not node.membership.addresses:
        raise StandfastError(f"the address of {node.name} is unknown; use --addresses", code="nodes-unfit")
    return node.membership.addresses[0]


def _build_mirror(context: ClusterContext, request: MirrorDisks, facts: Mapping[str, MirrorFacts]) -> Mirror:
    """Choose the source, the device and the port. The source is the smaller disk, whose data fit on the other."""
    first, second = sorted(facts.values(), key=lambda mirror: mirror.size)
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
        context.reporter.warn(
            f"the disk on {second.host.node} is larger; {unused_mib:,} MiB of it remain unused"
        )
    if first.disk_identity and first.disk_identity == second.disk_identity:
        context.reporter.warn(
            "both disks have the same serial number; a shared disk cannot be mirrored to itself"
        )
    return Mirror(
        name=request.name,
        hosts=(first.host, second.host),
        minor=next(n for n in itertools.count() if n not in first.used_minors + second.used_minors),
        port=next(n for n in itertools.count(FIRST_PORT) if n not in first.used_ports + second.used_ports),
        fstype=request.fstype,
        token=secrets.token_hex(8),
    )


def _add_services(document: Document, mirror: Mirror, mount_point: str) -> Document:
    name, clone = mirror.name, {"primaries": "1", "replication": "degrade"}
    resource = ResourceSpec(REPLICA_AGENT, {"name": name, "resource": name})
    document = create_service(document, name, clone, [resource])
    document = add_constraint(document, ConstraintSpec(name, "require", tuple(h.node for h in mirror.hosts)))
    if mount_point:
        device = f"/dev/drbd{mirror.minor}"
        settings = {"name": name, "device": device, "mountpoint": mount_point, "fstype": mirror.fstype}
        file_system = ResourceSpec("fs", settings)
        document = create_service(document, f"{name}-fs", {}, [file_system])
        for kind in ("colocate", "after"):
            constraint = ConstraintSpec(f"{name}-fs", kind, (name,), {"role": "primary"})
            document = add_constraint(document, constraint)
    return document
