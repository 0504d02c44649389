"""Checks whether a node can be taken out for a rollout, and whether it has recovered afterwards.

A check returns the obstacle as a sentence, or "" if there is none. Pure.
"""

from collections import Counter
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence

from standfast.conf.instances import get_configured_name, is_primary
from standfast.ids import NodeId, ServiceName
from standfast.operations.services.selection import SETTLED
from standfast.wire.control.fencing import PathReport, Proof
from standfast.wire.control.maintenance import MAINTENANCE_NOTE
from standfast.wire.control.protocol import Moves, NodeState, NodeStatus, Status
from standfast.wire.control.replicas import CopyStatus, ReplicaStatus
from standfast.wire.control.rollout import RolloutOrder, RolloutStatus
from standfast.wire.endpoints import EndpointStatus
from standfast.wire.health import Check
from standfast.wire.replica_agent import ConditionKind
from standfast.wire.replica_stalls import describe_stall, list_lagging_secondaries

TEST_ATTRIBUTE = "standfast-cluster-test"  # set on a node while it runs `standfast cluster test`


def describe_running_test(status: Status, *, except_on: str = "") -> str:
    """Describe a cluster test that is in progress, or return ""."""
    for attribute in status.attributes:
        if attribute.name == TEST_ATTRIBUTE and attribute.node != except_on:
            return (
                f"a cluster test is running on {attribute.node}; wait for it, or if it was killed, run: "
                f"standfast node attribute delete {TEST_ATTRIBUTE} --node {attribute.node}"
            )
    return ""


def describe_node_absence(node: NodeStatus) -> str:
    """Return why a node is not an active member, or ""."""
    if node.victim:
        return f"{node.name} is lost and has not been fenced yet"
    if not node.online:
        return f"{node.name} is not in the cluster"
    if not node.manager or node.membership.state is not NodeState.MEMBER:
        return f"{node.name} is joining or leaving, or its daemon is not running"
    if node.manager_stopped:
        return f"rgmanager is stopped on {node.name}"
    return ""


def describe_unusable_node(node: NodeStatus) -> str:
    """Return why a node cannot run services and how to proceed, or ""."""
    if found := describe_node_absence(node):
        return f"{found}; bring it back, or skip it: --without {node.name}"
    return f"{node.name} is in standby; end that, or skip it: --without {node.name}" if node.drained else ""


def describe_unavailable_peers(status: Status, order: RolloutOrder, name: str) -> str:
    """Return why some other node is unavailable to take over services, or ""."""
    if status.maintenance is not None:
        return MAINTENANCE_NOTE
    for node in status.nodes:
        if node.name == name or node.estranged or (node.name in order.without and not node.victim):
            continue
        if found := describe_node_absence(node) if node.victim else describe_unusable_node(node):
            return found
    return "the services are locked; unlock them with: standfast service unlock" if status.locked else ""


def find_health_obstacle(status: Status, standing: RolloutStatus, order: RolloutOrder, name: str) -> str:
    """Return the health warning that makes it unsafe to take this node out and restart it."""
    for warning in status.health:
        is_other, is_vital = warning.node != name, name in standing.vital
        if warning.check in {Check.KEY, Check.COROSYNC_SETTINGS} and warning.node not in order.without:
            return f"{warning.node} could not rejoin after a restart: {warning.text}"
        if is_other and is_vital and warning.check in {Check.QUORUM_DEVICE, Check.DISK_FAILURE}:
            return f"without {name} the cluster would have no quorum: {warning.line}"
        if is_other and warning.check == Check.DISK_FAILURE and warning.node not in order.without:
            return f"{warning.line}, or skip the node: --without {warning.node}"
    return ""


def describe_unfenceable_peer(paths: Collection[PathReport], name: str, members: Collection[NodeId]) -> str:
    """Return why node `name` could not fence another member by any method, or "".

    A peer that the other nodes cannot fence either is left out, because the fault is then not on this node.
    """

    def can_fence(by: str, victim: str) -> bool:
        own = [report.path for report in paths if (report.by, report.victim) == (by, victim)]
        return bool(
            {path.method for path in own} - {path.method for path in own if path.proof is Proof.FAILED}
        )

    for report in paths:
        victim = report.victim
        if report.by != name or report.path.victim not in members or report.path.proof is not Proof.FAILED:
            continue
        others = {other.by for other in paths if other.victim == victim} - {name, victim}
        if not can_fence(name, victim) and (not others or any(can_fence(by, victim) for by in others)):
            return f'it cannot fence {victim} with the device "{report.path.device}": {report.path.text}'
    return ""


def predict_quorum_loss(standing: RolloutStatus, name: str, *, device_votes: bool) -> str:
    """Return why the others would have no quorum; `device_votes`: a quorum device is known to answer."""
    if name in standing.vital:
        return f"without {name} the cluster would have no quorum"
    if name in standing.vital_but_for_device and not device_votes:
        return f"without {name} the cluster needs its quorum device, which does not answer; see: corosync-qdevice-tool -s"
    return ""


def predict_service_loss(plan: Moves, order: RolloutOrder, name: str) -> str:
    """Return which service would not run elsewhere, by the plan of draining a node."""
    for move in plan.moves:
        if move.target == move.source == name:
            return f"{move.service} cannot leave {name}: {move.because}"
        if move.source and move.target is None and not (move.is_redundant or may_stop(move.service, order)):
            return (
                f"{move.service} would be down without {name} (see: standfast node standby {name} --dry-run); "
                f"to allow that: --may-stop {get_configured_name(move.service)}"
            )
    return plan.refusal


def describe_invalid_files(clones: Iterable[ReplicaStatus], nodes: Collection[str]) -> Iterator[str]:
    """Describe the copies on these nodes that would restart with invalid configuration files."""
    for clone in clones:
        for copy in clone.copies:
            for condition in copy.report.conditions if copy.report and copy.node in nodes else ():
                if condition.kind == ConditionKind.CONFIG_INVALID:
                    yield f"{clone.service} on {copy.node}: {condition.text}; {condition.remedy}"


def find_awaited_secondaries(
    clones: Iterable[ReplicaStatus], name: str, objecting: Collection[str]
) -> dict[str, list[CopyStatus]]:
    """Return the secondaries on other nodes that this node's turn waits for, by clone.

    `objecting` are the services that cannot spare the node. A primary also stays until it has a successor.
    """
    awaited = {
        clone.service: [copy for copy in list_lagging_secondaries(clone) if copy.node != name]
        for clone in clones
        if clone.service in objecting
        or (clone.primary == name and not any(copy.is_eligible for copy in clone.copies))
    }
    return {service: copies for service, copies in awaited.items() if copies}


def describe_stalled_clone(awaited: Mapping[str, Sequence[CopyStatus]]) -> str:
    """Describe a clone in which none of the awaited secondaries makes progress, or return ""."""
    for service, copies in awaited.items():
        if all(describe_stall(copy.report) for copy in copies):
            return f"the copy of {service} on {copies[0].node} does not catch up: {describe_stall(copies[0].report)}"
    return ""


def may_stop(name: str, order: RolloutOrder) -> bool:
    """Return True if the operator accepts an outage of the service, or of the clone that it belongs to."""
    return get_configured_name(ServiceName(name)) in order.may_stop


def describe_service_in_transition(status: Status) -> str:
    """Describe a service that is still changing state, or return ""."""
    moving = (
        service for service in status.services or () if service.under_way or service.state not in SETTLED
    )
    return next((f"{service.name} is {service.state}" for service in moving), "")


def list_running_services(status: Status, *, on: str = "") -> tuple[str, ...]:
    """Return the services that run, or those of one node."""
    found = (service for service in status.services or () if service.state == "started")
    return tuple(service.name for service in found if on in {"", service.owner})


def describe_missing_services(
    status: Status, expected: Collection[str], *, is_drained: bool = False
) -> Iterator[str]:
    """Describe each expected service that is neither started nor disabled.

    The copies of a clone can replace each other, and so can its primaries. While a node is drained, one is enough.
    """

    def get_group(name: str) -> tuple[str, bool]:
        return get_configured_name(ServiceName(name)), is_primary(name)

    wanted = frozenset(expected)
    needed, running = Counter(map(get_group, wanted)), Counter(map(get_group, list_running_services(status)))
    for service in status.services or ():
        is_short = running[get_group(service.name)] < (1 if is_drained else needed[get_group(service.name)])
        if is_short and service.name in wanted and service.state not in {"started", "disabled"}:
            yield f"{service.name} is {service.state}: {service.because}"


def find_unanswered_endpoints(status: Status) -> dict[tuple[str, str], EndpointStatus]:
    """Return the endpoints that fail or have not answered yet, by service and name. Frozen services are left out."""
    return {
        (row.name, endpoint.name): endpoint
        for row in status.services or ()
        for endpoint in row.endpoints
        if not row.frozen and (endpoint.is_pending or endpoint.has_problem)
    }
