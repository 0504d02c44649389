"""The explorer finds no violation in the core, and finds each deliberate bug; see docs/dev/explorer.md."""

import os
import shlex
import subprocess
import sys
import tomllib
from itertools import product
from pathlib import Path
from typing import get_args

import pytest
from msgspec import convert
from tests.simulation.breakages import Breakage, broken_tree
from tests.simulation.explorer.__main__ import COMMAND, main
from tests.simulation.explorer.clusters import DETACH_WORKLOAD, JOB_WORKLOAD, LAYOUTS, PRIMARY, WORKLOADS
from tests.simulation.explorer.fingerprint import compute_fingerprint
from tests.simulation.explorer.search import take_step
from tests.simulation.explorer.steps import list_steps
from tests.simulation.explorer.world import ExploredWorld

from standfast.cluster.state import ExpectedRequest, OperatorRequest
from standfast.services.state.proposal import ServiceRequest
from standfast.wire.operations import Operation

HERE = Path(__file__).parent
BREAKAGES = tomllib.loads((HERE / "breakages.toml").read_text())["breakage"]
CLUSTERS = [" ".join(cluster) for cluster in product(LAYOUTS, WORKLOADS)]
SEARCHES = [
    *(f"{cluster} all 1" for cluster in CLUSTERS),
    "two follower all 2",
    "two follower holds 3",
    "two clone freezes 3",
    "two clone full-stops 4",
    "two clone maintenance 3",
    "two replicated impairments 2",
    "three clone impairments 2",
    "three replicated failover 2",
    "qdevice replicated partitions 3",
    "two mixed-no-device requires 3",
    "two quorum-no-device requires 3",
    "two leader-no-device requires 3",
    "three mixed requires 2",
    "three quorum-replicated-no-device detach 2",
    "three quorum-replicated-no-device full-stops 3",
    "two mixed-no-device lone-node 3",
    "leases follower fencing 3",
    "leases follower votes 2",
]
LONG_SEARCHES = [
    *(f"two follower {theme} 6" for theme in ("partitions", "freezes", "maintenance", "full-stops")),
    "two clone all 2",
    "two clone impairments 3",
    "two clone maintenance 4",
    "two replicated all 2",
    "three follower impairments 3",
    *(f"three replicated {theme} 3" for theme in ("maintenance", "full-stops")),
    "qdevice replicated impairments 3",
    "three quorum-replicated-no-device detach 3",
    "two quorum-no-device all 2",
    "qdevice mixed-no-device requires 4",
    "two quorum-no-device requires 5",
    *(f"two {workload}-no-device lone-node 4" for workload in ("mixed", "quorum")),
    *(f"leases follower {theme} 4" for theme in ("fencing", "votes", "freezes", "maintenance")),
    "leases replicated fencing 3",
]
REGRESSIONS = [
    ("leases", "follower", "node-stop 1; node-stop 2"),
    ("two", "follower", "crash db; crash db"),
    ("two", "clone", "disable web; node-maintenance-on 2; isolate 1; fence 2"),
    ("two", "replicated", "disk-fails 1; relocate db"),
    ("qdevice", "replicated", "disk-fails 1; crash db; wait"),
    ("two", "replicated", "cannot-fork 1; standby 1; wait"),
    ("three", "replicated", "cannot-fork 1; node-stop 1; wait"),
    ("two", "clone", "node-maintenance-on 1; maintenance-on; move-by-hand web 2"),
    ("three", "follower", "disk-fails 1; node-stop 2; node-stop 1"),
    ("two", "quorum-no-device", "isolate 1; resource-move; resource-move; resource-move 2"),
    ("two", "quorum-no-device", "isolate 1; stops-fail 2; reconnect"),
    ("two", "quorum-no-device", "isolate 1; maintenance-on; resource-move 2; reconnect"),
    (
        "two",
        "quorum-no-device",
        (
            "toggle-requires; node-stop 2; toggle-requires; maintenance-on; isolate 1; node-start 2; "
            "resource-move 2; toggle-requires 2; reconnect; maintenance-off"
        ),
    ),
    ("three", "quorum-replicated-no-device", "daemon-dies 1; maintenance-on; power-loss 2; node-start 1"),
    ("three", "follower", "cluster-stop; fence-device-fails; power-loss 1"),
    ("two", "quorum-no-device", "power-loss 1; disable db; power-loss 2; node-start 1"),
    ("two", "mixed-no-device", "resource-move; power-loss 1; resource-move; restart web"),
    ("leases", "follower", "power-loss 1; node-stop-remove 2; isolate 3; cluster-start"),
    ("leases", "follower", "node-stop-remove 1; node-stop-remove 2; isolate 3; cluster-start"),
]
LONG = [pytest.mark.long, pytest.mark.timeout(3600)]


def build_arguments(layout, workload, theme, depth):
    return ["--layout", layout, "--workload", workload, "--theme", theme, "--depth", str(depth)]


def run_on_tree(tree, arguments):
    return subprocess.run(
        [sys.executable, "-m", "tests.simulation.explorer", *arguments],
        cwd=HERE.parents[2],
        env={**os.environ, "PYTHONPATH": str(tree)},
        stdout=subprocess.PIPE,
        text=True,
        check=False,
    )


@pytest.mark.parametrize(
    "search", [*SEARCHES, *(pytest.param(search, marks=LONG) for search in LONG_SEARCHES)]
)
def test_no_sequence_violates_a_rule(search):
    assert main(build_arguments(*search.split())) == 0


@pytest.mark.parametrize(("layout", "workload", "steps"), REGRESSIONS)
def test_sequence_that_exposed_a_bug_violates_no_rule(layout, workload, steps):
    assert main(["--layout", layout, "--workload", workload, "--replay", steps]) == 0


@pytest.mark.parametrize(
    "breakage",
    [pytest.param(breakage, marks=LONG if breakage.get("is_long") else ()) for breakage in BREAKAGES],
    ids=lambda breakage: breakage["name"],
)
def test_search_finds_the_breakage_and_prints_its_replay(breakage):
    with broken_tree(convert(breakage, Breakage)) as tree:
        found = run_on_tree(tree, build_arguments(*breakage["search"]))
        assert (found.returncode, found.stdout.partition(":")[0]) == (1, breakage["rule"]), found.stdout
        violation, command, _ = found.stdout.splitlines()
        replay = shlex.split(command.strip().removeprefix(COMMAND))
        assert violation in run_on_tree(tree, replay).stdout
    assert main(replay) != 1  # 2: the core refuses a step on which a later one depends


def test_every_kind_of_request_is_issued():
    issued = set()
    for workload, *path in (
        [JOB_WORKLOAD],
        ["replicated"],
        ["replicated", "disable web", "freeze vip"],
        ["replicated", "stops-fail 1", "disable vip"],
        ["replicated", "power-loss 2", "power-loss 3"],
        ["replicated", "fence-device-fails", "power-loss 3"],
        ["replicated", "stops-fail 1", "cluster-stop"],
    ):
        world = ExploredWorld("three", workload)
        for step in path:
            assert step in list_steps(world)
            world, _ = take_step(world, step)
        for step in {step.split()[0]: step for step in list_steps(world)}.values():
            issued.update(getattr(r, "operation", type(r)) for r in take_step(world, step)[0].requests)
    assert issued == {*get_args(OperatorRequest), *Operation} - {ServiceRequest}


def test_step_leaves_the_original_world_unchanged():
    world = ExploredWorld("two", "replicated")
    before = compute_fingerprint(world)
    first, second = (take_step(world, "power-loss 1")[0] for _ in range(2))
    assert compute_fingerprint(world) == before != compute_fingerprint(first)
    assert (first.lines, first.console.state) == (second.lines, second.console.state)


def test_replay_names_the_possible_steps_after_an_impossible_one(capsys):
    assert main(["--layout", "two", "--workload", "clone", "--replay", "node-stop 2; node-stop 2"]) == 2
    assert "node-start 2" in capsys.readouterr().err


def test_last_secondary_keeps_running_while_its_primary_cannot_run_agents():
    world = ExploredWorld("two", "replicated")
    for step in ("cannot-fork 1", "standby 2"):
        world = take_step(world, step)[0]
    assert world.console.state.service("copy:db@node2").state == "started"


def test_lost_quorum_names_the_reachable_nodes_without_a_daemon():
    world = ExploredWorld("three", DETACH_WORKLOAD)
    for step in ("isolate 1", "daemon-dies 2", "daemon-dies 3", "reconnect"):
        world = take_step(world, step)[0]
    (problem,) = world.problems
    assert (problem.cause, problem.remedy.node) == ("the daemon is not running on node2, node3", "node2")


def test_absent_nodes_are_kept_off_only_while_the_status_says_so():
    def list_starts(*path):
        world = ExploredWorld("leases", "follower")
        for step in path:
            world = take_step(world, step)[0]
        return [step for step in list_steps(world) if step.startswith(("node-start", "cluster-start"))]

    outage, starts = ("power-loss 1", "power-loss 2"), ["node-start 1", "node-start 2", "cluster-start"]
    assert list_starts(*outage, "expect-one-vote", "isolate 3") == []
    assert list_starts(*outage, "expect-one-vote") == starts
    assert list_starts(*outage, "isolate 3") == starts
    assert list_starts("node-stop-remove 1", "node-stop-remove 2", "isolate 3") == starts


def test_leases_are_disarmed_only_in_maintenance_mode():
    world, armed = ExploredWorld("leases", "follower"), []
    for step in ("maintenance-on", "maintenance-off"):
        world = take_step(world, step)[0]
        armed.append([machine.is_armed for machine in world.machines.values()])
    assert armed == [[False] * 3, [True] * 3]


def test_lowered_expected_votes_do_not_let_an_isolated_primary_resume():
    world = take_step(ExploredWorld("three", DETACH_WORKLOAD), "isolate 1")[0]
    isolated = world.machines[1]
    world.submit(ExpectedRequest, isolated, votes=1)
    world.finish_step()
    assert isolated.copy in isolated.active
    assert PRIMARY not in isolated.active
