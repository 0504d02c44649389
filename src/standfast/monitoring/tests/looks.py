"""What the daemons of a small cluster say."""

from msgspec.structs import replace

from standfast.alerting.tests.assessment import assess_status
from standfast.ids import NodeId, ServiceName
from standfast.monitoring.daemon_poll import PollResult
from standfast.wire.control.protocol import Election, Membership, NodeState, NodeStatus, ServiceStatus, Status
from standfast.wire.health import FencingPhase, FencingProgress
from standfast.wire.management.ricci import Daemon

DEAD = PollResult(daemon=Daemon.DOWN, because="the daemon is not running")


def service(name: str, state: str = "started", owner: str | None = "vapp1") -> ServiceStatus:
    return ServiceStatus(
        name=ServiceName(name), state=state, owner=owner, last_owner=None, restarts=0, transition_s=0
    )


def look(
    *services: ServiceStatus,
    me: int = 1,
    joined: tuple[int | None, ...] = (1, 1),
    quorate: bool = True,
    **more,
) -> PollResult:
    """What node `me` says; `joined` has the epoch in which each node did, None for one that is away."""
    nodes = tuple(
        NodeStatus(
            name=f"vapp{number}",
            nodeid=NodeId(number),
            online=epoch is not None,
            local=number == me,
            estranged=False,
            manager=epoch is not None and quorate,
            membership=Membership(state=NodeState.MEMBER, incarnation=epoch or 0, votes=1),
        )
        for number, epoch in enumerate(joined, 1)
    )
    election = Election(
        generation=1, joining=False, leaving=False, expected_votes=len(nodes), quorum=1, two_node=True,
        total_votes=sum(node.online for node in nodes), dirty=True, managing=True,
    )  # fmt: skip
    status = Status(
        cluster="votus", cluster_id=1, config_version=7, view_id=1, quorate=quorate, synced=True,
        local=NodeId(me), nodes=nodes, services=services, election=election,
    )  # fmt: skip
    if not quorate:
        status = replace(status, services=None, unavailable="it has no quorum")
    return PollResult(daemon=Daemon.RUNNING, status=status, **more)


def assess(seen: PollResult) -> PollResult:
    """The same answers with the problems and conditions that the daemon would add to the status."""
    return replace(seen, status=seen.status and assess_status(seen.status, seen.fencing))


def lose_node(seen: PollResult, name: str) -> PollResult:
    """The same answers while this node awaits fencing, and its services are still recorded as started."""
    assert seen.status is not None
    progress = FencingProgress(phase=FencingPhase.RUNNING.value, cause="it does not answer")
    text = f"{name} is being fenced: it does not answer"
    nodes = tuple(
        replace(node, online=False, manager=False, victim=True, fencing=progress, note=text)
        if node.name == name
        else node
        for node in seen.status.nodes
    )
    status = replace(seen.status, nodes=nodes, fencing=(text,))
    return replace(seen, status=status)
