"""The daemon's side of a readiness check: its input, the comparison with the owner, and a checker that hangs."""

import asyncio

import pytest
from msgspec import json

from standfast.cluster.participant import create, step
from standfast.cluster.tests.constrained_cluster import EMPTY_NODES, ConstrainedCluster, load_config
from standfast.cluster.tests.test_readiness import WEB, report
from standfast.node.daemon.health.readiness_process import CHILDREN_MAX, CheckerRunner
from standfast.node.services import readiness_inputs as inputs
from standfast.resources.builtin import BUILTIN_AGENTS
from standfast.resources.tree import build_trees
from standfast.wire.readiness import CheckRequest, FactKind, NodeFact, ServiceResult, ServiceToCheck


def test_input_includes_indirect_providers_and_missing_agents():
    config = load_config(
        """<service name="disk"><fs name="d" device="/dev/sdb" mountpoint="/srv"/></service>
        <service name="db" depend="service:disk"><unheard name="x"/></service><service name="web" depend="service:db"/>""",
        EMPTY_NODES,
    ).cluster
    needs = inputs.collect_service_needs(config, build_trees(config.rm, BUILTIN_AGENTS), {})
    assert "fs" in [one.type for one in needs.services["service:web"].providers]
    assert (needs.mount_points, list(needs.load_failures)) == (("/srv",), ["service:db"])


def test_check_waits_until_a_new_service_has_been_probed():
    cluster = ConstrainedCluster()
    cluster.update('<service name="new" autostart="0"><script name="new" file="/new"/></service>')
    machine, verdicts = cluster.world.machines[1], {}
    life = machine.logs()[-1]
    node = create(life.me, life.config, life.document)
    for took in machine.took:
        node, _ = step(node, took.event, took.local_ms, took.wall_s)
        if (state := node.session.state) and (record := state.service("service:new")):
            verdicts[len(record.may_run_on)] = inputs.has_service_operations(state)
    assert verdicts == {3: True, 2: True, 1: True, 0: False}


def test_user_id_is_compared_with_the_owner_even_after_its_loss():
    def make_result(uid):
        return ServiceResult(name="service:web", facts=(NodeFact(FactKind.USER, "www", uid),))

    cluster = ConstrainedCluster(WEB, setup=("fencing by hand",))
    report(cluster, 3, make_result("33"))
    known = inputs.update_owner_reports({}, cluster.state, 2)
    cluster.tell("dies 3")
    owner = inputs.update_owner_reports(known, cluster.state, 2)["service:web"]
    assert not list(inputs.compare_account_ids(make_result("33"), owner))
    (finding,) = inputs.compare_account_ids(make_result("48"), owner)
    assert finding.cause == 'user "www" has the ID 48, but 33 on node3'


def test_many_detailed_results_are_bounded_and_none_is_dropped():
    facts = tuple(NodeFact(FactKind.FILE, f"/etc/{number}", "0" * 32) for number in range(200))
    limited = inputs.limit_results(ServiceResult(name=f"service:{n}", facts=facts) for n in range(1000))
    assert len(limited) == 1000
    assert len(json.encode(limited)) < 2 * inputs.DETAIL_BYTES_MAX


@pytest.mark.system
def test_hung_checker_is_abandoned_and_its_complete_lines_count():
    script = """echo noise >&2; echo '{"name": "a"}'; printf '{"name": "b'; exec /bin/sleep 600"""
    services = tuple(ServiceToCheck(name=name, resources=()) for name in "ab")

    async def run():
        runner = CheckerRunner((), ("/bin/sh", "-c", script))
        results = await runner.run(CheckRequest(services=services, path="", batch_timeout_s=0.5))
        await runner.kill_children()
        return results

    assert asyncio.run(run()) == {"a": ServiceResult(name="a")}


@pytest.mark.system
def test_checks_beyond_the_limit_wait_for_their_turn():
    request = CheckRequest(services=(ServiceToCheck(name="a", resources=()),), path="", batch_timeout_s=60)

    async def run():
        runner = CheckerRunner((), ("/bin/echo", '{"name": "a"}'))
        return await asyncio.gather(*(runner.run(request) for _ in range(3 * CHILDREN_MAX)))

    assert all(asyncio.run(run()))
