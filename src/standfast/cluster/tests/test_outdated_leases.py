"""With a quorum device, a node that has missed a change of the watchdog settings would wait for the wrong lease."""

import pytest
from msgspec.structs import replace

from standfast.cluster.explanation.override_status import list_override_problems
from standfast.cluster.fencing.fence_lease import LeaseNegotiator
from standfast.cluster.store.outdated_leases import list_nodes_with_outdated_leases
from standfast.cluster.store.stored_decisions import record_changes
from standfast.cluster.tests.constrained_cluster import ConstrainedCluster
from standfast.conf.fencing.self_fencing import find_plan
from standfast.conf.messaging import QuorumDevice
from standfast.conf.model import FenceMethod, FenceStep
from standfast.fencing.keepalive_rule import PlanState, WatcherState

LEASE = (("lease", "1"),)
LONGER = (*LEASE, ("watchdog_timeout", "60"))
WITNESS = QuorumDevice(host="witness")


def configure(state, arguments, device):
    """Return the state with this watchdog device on every node, or with none, and this quorum device."""
    step = FenceStep(device="watchdog", agent="fence_watchdog", arguments=arguments)
    methods = (FenceMethod(name="watchdog", steps=(step,)),) if arguments else ()
    nodes = tuple(replace(node, methods=methods) for node in state.config.nodes)
    messaging = replace(state.config.messaging, device=device)
    return replace(state, config=replace(state.config, nodes=nodes, messaging=messaging))


@pytest.mark.parametrize(
    ("arguments", "device", "is_outdated"),
    [((), WITNESS, True), (LONGER, WITNESS, True), (LEASE, WITNESS, False), ((), None, False)],
    ids=["disabled", "longer", "unchanged", "no quorum device"],
)
def test_old_lease_stays_and_the_status_warns_until_the_absent_node_is_back(arguments, device, is_outdated):
    cluster = ConstrainedCluster()
    complete, daemon = cluster.state, cluster.world.machines[1].daemon
    before = configure(replace(complete, members=complete.members[:2]), LEASE, device)
    watcher = WatcherState(plans=(PlanState(plan=find_plan(before.config, 1)),))

    def observe(state):
        node = replace(daemon, session=replace(daemon.session, state=state, config=state.config))
        keeps_lease = not LeaseNegotiator().build_order(node, watcher).is_complete
        return keeps_lease, any("keep node3 off" in problem.text for problem in list_override_problems(node))

    changed = record_changes(before, configure(before, arguments, device))
    assert observe(changed) == (is_outdated, is_outdated)

    rejoined = record_changes(changed, replace(changed, members=complete.members))
    assert observe(rejoined) == (False, False)
    assert list_nodes_with_outdated_leases(replace(rejoined, members=before.members)) == []


@pytest.mark.parametrize(("device", "outdated"), [(WITNESS, ["node3"]), (None, [])], ids=["witness", "none"])
def test_node_that_misses_the_first_lease_is_marked_if_it_could_start_alone(device, outdated):
    complete = ConstrainedCluster().state
    before = configure(replace(complete, members=complete.members[:2]), (), device)

    changed = record_changes(before, configure(before, LEASE, device))

    assert list_nodes_with_outdated_leases(changed) == outdated
