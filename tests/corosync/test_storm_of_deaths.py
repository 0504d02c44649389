"""Nodes that die or freeze: each is fenced once, and then its service runs elsewhere."""

from functools import partial

import pytest
from tests.corosync.storm_audit import lost
from tests.corosync.storm_lab import need_corosync, storm_rig
from tests.corosync.storm_report import check_report
from tests.corosync.storm_rig import Rig, now_ms
from tests.support.waiting import eventually

pytestmark = [pytest.mark.lab, pytest.mark.timing]


@pytest.mark.default
def test_service_of_a_dead_node_moves_to_the_other_of_two(pair: Rig) -> None:
    owner = pair.owner()
    (other,) = pair.others(owner)
    since_ms = now_ms()
    pair.lab.kill(owner)
    pair.answers(other)
    pair.power_on_after_fencing(owner)
    assert pair.audit(explained=lost(owner)) == other
    check_report(pair, since_ms)


@pytest.mark.long
def test_service_of_a_dead_node_moves_to_another_of_three_and_it_is_fenced_once(trio: Rig) -> None:
    owner = trio.owner()
    other = trio.others(owner)[0]
    before = trio.events(other)
    trio.lab.kill(owner)
    eventually(lambda: trio.events(other)[len(before) :].count(("fence.done", owner)))
    trio.power_on_after_fencing(owner)
    assert trio.audit(explained=lost(owner)) != owner
    assert trio.events(other)[len(before) :].count(("fence.began", owner)) == 1


def test_frozen_node_is_fenced_and_comes_back_without_the_service(trio: Rig) -> None:
    owner = trio.owner()
    since_ms = now_ms()
    trio.lab.freeze(owner)
    trio.logs(f"fence.done subject={owner}")
    assert trio.audit(explained=lost(owner)) != owner
    check_report(trio, since_ms)


@pytest.mark.long
def test_node_that_freezes_for_less_than_the_token_keeps_the_service() -> None:
    need_corosync()
    with storm_rig(2, totem='<totem token="10000"/>') as pair:
        owner = pair.audit()
        server, view = pair.web_server(owner), pair.view(owner)
        since_ms = now_ms()
        pair.begin().lab.freeze(owner)
        pair.probing.wait_for_failure(since_ms=since_ms, within_s=10)
        pair.lab.thaw(owner)
        pair.answers(owner)
        assert pair.audit() == owner
        assert (pair.web_server(owner), pair.view(owner)) == (server, view)


@pytest.mark.long
def test_node_that_thaws_before_it_could_be_fenced_continues_with_its_service(pair: Rig) -> None:
    owner = pair.owner()
    (other,) = pair.others(owner)
    power = pair.lab.place.power_socket
    unplugged = power.rename(power.with_name("unplugged.sock"))
    pair.lab.freeze(owner)
    pair.logs(f"fence.failed subject={owner}")
    assert pair.holders() == (owner,)
    pair.lab.thaw(owner)
    eventually(partial(pair.takes_part, owner))
    unplugged.rename(power)
    assert owner == pair.audit(
        explained=(*lost(owner), f"fence.failed subject={owner}", "daemon.woke"),
        possible=(*lost(other), f"member.away subject={other}"),
    )


def test_all_nodes_that_die_at_once_and_are_switched_on_serve_again(trio: Rig) -> None:
    trio.owner()
    since_ms = now_ms()
    for name in trio.names:
        trio.lab.kill(name)
    for name in trio.names:
        trio.lab.power_on(name)
    trio.audit(possible=lost(*trio.names))
    check_report(trio, since_ms)
