"""The return of a virtual IP's link or subnet earns a failed service exactly one more attempt."""

import pytest
from msgspec.structs import replace

from standfast.cluster.state import ClusterState
from standfast.cluster.tests.constrained_cluster import ConstrainedCluster
from standfast.ids import NodeId
from standfast.node.daemon.health.link_returns import Attachment, LinkReturns
from standfast.services.state.record import Goal, Intent

ME = NodeId(1)
STATIC = Attachment("eth1", "192.0.2.1/24")


@pytest.fixture(scope="module")
def started() -> ClusterState:
    addresses = '<ip address="192.0.2.150/24"/><ip address="fd02::150/64"/><ip address="fe80::1%eth2/64"/>'
    return ConstrainedCluster(f'<service name="vip" requires="quorum">{addresses}</service>').state


def failed(state: ClusterState) -> ClusterState:
    return replace(state, services=tuple(replace(s, retry_at_ms=60_000) for s in state.services))


def tried_elsewhere(state: ClusterState) -> ClusterState:
    intent = Intent(goal=Goal.RELOCATE, tried=(ME,))
    return replace(state, services=tuple(replace(s, intent=intent) for s in state.services))


def count_after(samples: list[set[Attachment]], *states: ClusterState) -> int:
    returns = LinkReturns()
    for sample in samples:
        returns.add_sample(frozenset(sample))
    for state in states:
        returns.update(state, ME)
    return returns.count


@pytest.mark.parametrize(
    ("gained", "count"),
    [
        (STATIC, 1),
        (Attachment("eth1", "fd02::1/64"), 1),
        (Attachment("eth2"), 1),
        (Attachment("eth1", "192.0.2.150/24"), 0),
        (Attachment("docker0", "172.17.0.1/16"), 0),
        (Attachment("tap0"), 0),
        (Attachment("tap0", "fe80::5/64"), 0),
    ],
    ids=str,
)
def test_only_what_a_virtual_ip_needs_counts(started: ClusterState, gained: Attachment, count: int) -> None:
    before = {Attachment("eth1"), Attachment("eth1", "fd99::1/64")}
    assert count_after([before, {*before, gained}], failed(started), failed(started)) == count


def test_link_that_fails_and_returns_between_two_updates_counts(started: ClusterState) -> None:
    assert count_after([{STATIC}, {STATIC}], failed(started)) == 0
    assert count_after([{STATIC}, set(), {STATIC}], failed(started)) == 1
    assert count_after([set(), {STATIC}, set()], failed(started)) == 0


def test_return_during_an_attempt_counts_only_once_that_attempt_has_failed(started: ClusterState) -> None:
    samples, trying = [set(), {STATIC}], tried_elsewhere(started)
    assert count_after(samples, trying) == 0
    assert count_after(samples, trying, failed(started), trying, failed(started)) == 1
    assert count_after(samples, trying, started, failed(started)) == 0


def test_interface_that_a_failed_attempt_creates_and_removes_does_not_count(started: ClusterState) -> None:
    returns = LinkReturns()
    for sample, state in (
        ({STATIC}, started),
        ({STATIC, Attachment("eth2")}, tried_elsewhere(started)),
        ({STATIC}, failed(started)),
    ):
        returns.add_sample(frozenset(sample))
        returns.update(state, ME)
    assert returns.count == 0
