"""A node looks at the services of which something has changed: it finds what a look at all of them finds, at the same cost
however many there are."""

import pytest
from hypothesis import HealthCheck, given, settings

from standfast.cluster.services.scheduler_input import update_context_cache
from standfast.cluster.services.services_to_reconcile import compare_services
from standfast.cluster.tests.chain_effort import calls_of_chain
from standfast.cluster.tests.story_machine import Machine
from standfast.cluster.tests.test_cluster_lives import THREE, Life, ended_well, lives
from standfast.services.scheduler import coordinator_decisions

pytestmark = [
    pytest.mark.timeout(600),
    pytest.mark.computing,
]  # thousands of steps, on a machine that may be busy

CHAIN = THREE.replace("autostart=0", "").replace(
    "service web", "service web depend=mail\nservice zip depend=web"
)


def compare_looks(machine: Machine) -> None:
    """Fail where what a node has kept of its services leads elsewhere than a look at all."""
    node = machine.daemon
    if node is None or node.session.state is None:
        return
    state = node.session.state
    shortly, wholly = (
        update_context_cache(state, state.now_ms, last).situation for last in (node.session.services, None)
    )
    assert shortly.overview == wholly.overview
    assert coordinator_decisions.decide_services(shortly) == coordinator_decisions.decide_services(wholly)
    if node.services is not None:
        works, me = node.own_work.services, machine.nodeid
        assert compare_services(state.services, works, me, node.services) == compare_services(
            state.services, works, me
        )


@settings(max_examples=40, suppress_health_check=[HealthCheck.too_slow])
@given(lives)
def test_short_look_finds_what_a_whole_one_finds_in_any_life(commands: list[str]) -> None:
    life = Life(CHAIN)
    life.world.watch = compare_looks
    for command in commands:
        life.attempt(command)
    ended_well(life)


def test_start_costs_the_same_however_many_services_wait_for_it() -> None:
    few, many = calls_of_chain(20), calls_of_chain(80)
    assert many < 4.2 * few
