"""What could start nowhere is tried again as soon as a link or a mount of some node has changed."""

from msgspec.structs import replace

from standfast.cluster.apply import apply_observation
from standfast.cluster.entry import Observation
from standfast.cluster.health_entries import LinksAndMountsReported
from standfast.cluster.state import ClusterState
from standfast.cluster.tests.constrained_cluster import ConstrainedCluster
from standfast.cluster.tests.test_late_entries import state_after
from standfast.fencing.domain import add_victim
from standfast.ids import NodeId

FAR_MS = 10_000_000


def waiting() -> ClusterState:
    """A service could start nowhere, and a node could not be fenced."""
    state = state_after()
    fence = add_victim(
        state.fence, NodeId(9), reason="", now_ms=0, hold_until_ms=FAR_MS, incarnation=None, boot_id=None
    )
    victims = tuple(replace(victim, attempts=5) for victim in fence.victims)
    services = tuple(replace(service, retry_at_ms=FAR_MS) for service in state.services)
    return replace(state, services=services, fence=replace(fence, victims=victims))


def told(state: ClusterState, seen: str) -> ClusterState:
    member = state.members[0]
    return apply_observation(
        state,
        Observation(incarnation=member.incarnation, fact=LinksAndMountsReported(seen=seen)),
        member.nodeid,
    )


def waits(state: ClusterState) -> bool:
    return all(service.retry_at_ms == FAR_MS for service in state.services) and all(
        victim.hold_until_ms == FAR_MS for victim in state.fence.victims
    )


def test_waiting_service_is_retried_after_a_link_or_mount_change() -> None:
    first = told(waiting(), "a")
    assert waits(first)  # nobody knows what was before
    assert waits(told(first, "a"))
    assert not waits(told(first, "b"))


def test_first_report_of_a_daemon_retries_only_services_that_need_no_fencing() -> None:
    state = ConstrainedCluster('<service name="db"/><service name="vip" requires="quorum"/>').state
    services = tuple(replace(service, retry_at_ms=FAR_MS) for service in state.services)
    state = told(replace(state, services=services), "a")
    assert [service.name for service in state.services if service.retry_at_ms is not None] == ["service:db"]
