"""What a start does while another machine answers for its address."""

import pytest

from standfast.cluster.health_entries import Remark
from standfast.cluster.participant_events import HealthChecked, WorkEnded
from standfast.cluster.services.floating_addresses import ConflictResponse, choose_conflict_response
from standfast.cluster.tests.test_requires_quorum import FENCED_VIP, VIP, UnfencedCluster, make_service
from standfast.wire.health import OverdueAction

NAME = "service:vip"


def begin_takeover():
    cluster = UnfencedCluster(VIP, size=3)
    cluster.tell("agents by hand", "dies 2")
    return cluster


def get_response(cluster, nodeid=1):
    work = cluster.world.machines[nodeid].daemon.own_work.get_service(NAME)
    return choose_conflict_response(cluster.state, work)


@pytest.mark.parametrize("command", ["drain 1 by=1", "leave 1", f"ask -r {NAME} by=1"])
def test_takeover_waits_until_it_blocks_a_request(command):
    cluster = begin_takeover()
    assert get_response(cluster) is ConflictResponse.WAIT
    cluster.tell(command)
    assert get_response(cluster) is ConflictResponse.WITHDRAW


def test_corrected_address_ends_the_wait():
    cluster = begin_takeover()
    cluster.update(make_service("vip", 9))
    assert get_response(cluster) is ConflictResponse.WITHDRAW


@pytest.mark.parametrize(
    ("service", "expected"), [(VIP, ConflictResponse.WAIT), (FENCED_VIP, ConflictResponse.FAIL)]
)
def test_requested_start_waits_only_without_fencing_and_is_never_withdrawn(service, expected):
    cluster = UnfencedCluster(service)
    cluster.tell(f"ask -d {NAME} by=1", "agents by hand", f"ask -e {NAME} by=2")
    assert get_response(cluster, 2) is expected
    cluster.tell("drain 2 by=1")
    assert get_response(cluster, 2) is ConflictResponse.FAIL


def test_withdrawn_start_moves_on_without_a_failure():
    cluster = begin_takeover()
    cluster.tell("drain 1 by=1")
    cluster.world.feed(cluster.world.machines[1], WorkEnded(service=NAME, ok=False, is_withdrawn=True))
    cluster.tell("settle")
    record = cluster.state.service(NAME)
    assert (record.owner, record.failed_on, cluster.state.fail_counts) == (3, (), ())


def report_conflict(cluster):
    remark = Remark(NAME, "another machine answers", OverdueAction.START.value)
    cluster.world.feed(cluster.world.machines[1], HealthChecked(remarks=(remark,)))
    return cluster.tell("settle")


def test_request_is_answered_while_its_start_keeps_waiting():
    cluster = UnfencedCluster(VIP)
    cluster.tell("dies 2", f"ask -d {NAME} by=1", "agents by hand", f"ask -e {NAME} by=1")
    assert "it starts once its address is free: another machine answers" in report_conflict(cluster)
    assert (cluster.state.requests, get_response(cluster)) == ((), ConflictResponse.WAIT)
    cluster.tell("drain 1 by=1")
    assert get_response(cluster) is ConflictResponse.WITHDRAW


def test_maintenance_withdraws_only_a_start_that_waits():
    cluster = begin_takeover()
    cluster.tell("maintenance on by=1")
    assert cluster.state.maintenance is None
    report_conflict(cluster)
    cluster.tell("maintenance on by=1")
    assert cluster.state.maintenance is not None
    assert get_response(cluster) is ConflictResponse.WITHDRAW
    assert cluster.state.service(NAME).may_run_on == (1,)
