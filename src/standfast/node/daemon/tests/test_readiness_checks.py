"""The daemon's side of a readiness check: its input, the comparison with the owner, and a checker that hangs."""

import asyncio
import os
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path

import pytest
from msgspec import json
from msgspec.structs import replace
from tests.support.waiting import eventually

from standfast.cluster.participant import create, step
from standfast.cluster.tests.constrained_cluster import EMPTY_NODES, ConstrainedCluster, load_config
from standfast.cluster.tests.test_readiness import WEB, report
from standfast.node.agents.forkserver import ForkServer
from standfast.node.daemon.health.readiness_process import CHILDREN_MAX, CheckerRunner
from standfast.node.services import readiness_inputs as inputs
from standfast.resources.builtin import BUILTIN_AGENTS
from standfast.resources.tree import build_trees
from standfast.wire.readiness import (
    CheckRequest,
    FactKind,
    NodeFact,
    ResourceToCheck,
    ServiceResult,
    ServiceToCheck,
)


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
    assert not list(inputs.compare_with_owner(make_result("33"), owner))
    (finding,) = inputs.compare_with_owner(make_result("48"), owner)
    assert finding.cause == 'user "www" has the ID 48, but 33 on node3'


def test_many_detailed_results_are_bounded_and_none_is_dropped():
    facts = tuple(NodeFact(FactKind.FILE, f"/etc/{number}", "0" * 32) for number in range(200))
    limited = inputs.limit_results(ServiceResult(name=f"service:{n}", facts=facts) for n in range(1000))
    assert len(limited) == 1000
    assert len(json.encode(limited)) < 2 * inputs.DETAIL_BYTES_MAX


@asynccontextmanager
async def start_runner() -> AsyncIterator[CheckerRunner]:
    async with asyncio.TaskGroup() as tasks:
        server = ForkServer(tuple(os.environ.items()), tasks)
        runner = CheckerRunner(server, ())
        try:
            yield runner
        finally:
            await runner.kill_children()
            await server.close()


def make_request(directory: Path, script: str, timeout_s: float) -> CheckRequest:
    """Return a request for the services a and b. The check of b runs a script, which has the checker's PID in $checker."""
    agent = directory / "agent"
    agent.write_text(
        f"#!/bin/sh\nchecker=$(cut -d' ' -f6 /proc/$PPID/stat)\n{script}\n"
    )  # the worker's session
    agent.chmod(0o755)
    resource = ResourceToCheck(type="ocf.test.agent", name="b", agent=str(agent))
    services = ServiceToCheck(name="a", resources=()), ServiceToCheck(name="b", resources=(resource,))
    return CheckRequest(
        services=services,
        path="/usr/bin:/bin",
        prefix=str(directory),
        runs_validate_all=True,
        batch_timeout_s=timeout_s,
    )


@pytest.mark.system
def test_hung_checker_is_killed_and_its_complete_lines_count(tmp_path: Path):
    request = make_request(tmp_path, f"echo $checker >{tmp_path}/pid; kill -STOP $checker", 3)

    async def run():
        async with start_runner() as runner:
            await runner.run(
                replace(request, services=request.services[:1], batch_timeout_s=60)
            )  # starts the server
            return await runner.run(request)

    assert asyncio.run(run()) == {"a": ServiceResult(name="a")}
    eventually(lambda: not Path("/proc", (tmp_path / "pid").read_text().strip()).exists())


@pytest.mark.system
def test_checks_continue_after_the_fork_server_has_died_during_one(tmp_path: Path):
    request = make_request(
        tmp_path, "kill -STOP $checker; kill -KILL $(cut -d' ' -f4 /proc/$checker/stat)", 60
    )

    async def run():
        async with start_runner() as runner:
            return await runner.run(request), await runner.run(replace(request, runs_validate_all=False))

    interrupted, repeated = asyncio.run(run())
    assert (set(interrupted), set(repeated)) == ({"a"}, {"a", "b"})


@pytest.mark.system
def test_checks_beyond_the_limit_wait_for_their_turn():
    request = CheckRequest(services=(ServiceToCheck(name="a", resources=()),), path="", batch_timeout_s=60)

    async def run():
        async with start_runner() as runner:
            return await asyncio.gather(*(runner.run(request) for _ in range(3 * CHILDREN_MAX)))

    assert all(asyncio.run(run()))
