"""Searches the sequences of faults and commands for a service that starts from an old copy of its directory.

The other rules of the explorer do not apply, because such a service rightly waits. copies.py has D1; D2 is that the
service runs again once every fault is repaired.
"""

from random import Random

import pytest
from tests.simulation.explorer.clusters import WEB
from tests.simulation.explorer.fingerprint import compute_fingerprint
from tests.simulation.explorer.steps import list_steps, perform_step
from tests.simulation.explorer.world import ExploredWorld

from standfast.cluster.directories import ownership, reports
from standfast.services.state.proposal import ServiceRequest
from standfast.wire.operations import Operation

FENCED, UNFENCED = "directory", "quorum-directory-no-device"
VERBS = ("power-loss", "node-start", "node-stop", "isolate", "reconnect", "daemon-restart")
OWN_STEPS = ("cut-copier", "cut-link", "move-web", "minutes", "blackout")


def find_server(world):
    return next((machine.name for machine in world.machines.values() if WEB in machine.trees), None)


def take_step(before, step):
    before.forget_step()
    world = before.fork()
    world.path += (step,)
    if step == "cut-copier":
        world.copies.of[find_server(world) or "node1"].is_cut = True
    elif step == "cut-link" and not world.network.sides:
        world.copies.probes_address = True
        perform_step(world, "isolate 1")
        return world
    elif step == "move-web" and world.console:
        world.submit(ServiceRequest, operation=Operation.RELOCATE, service=WEB)
    elif step == "minutes":
        for _ in range(8):
            world.finish_step()
    elif step == "blackout":
        for machine in world.machines.values():
            if machine.is_powered:
                world.take_power(machine)
    elif step not in OWN_STEPS:
        perform_step(world, step)
        return world
    world.finish_step()
    return world


def run_steps(layout, workload, steps):
    world = ExploredWorld(layout, workload)
    for step in filter(None, steps.split("; ")):
        world = take_step(world, step)
    return world


def repair(world):
    world = world.fork()
    for copy in world.copies.of.values():
        copy.is_cut = False
    for _ in range(10):
        steps = (step for step in list_steps(world) if step.startswith(("reconnect", "node-start")))
        if (step := next(steps, None)) is None:
            break
        world = take_step(world, step)
    return world if find_server(world) else take_step(world, "wait")


def list_next_steps(world):
    return (*(step for step in list_steps(world) if step.startswith(VERBS)), *OWN_STEPS)


def search(layout, workload, start, depth):
    level, seen = [run_steps(layout, workload, start)], set()
    for _ in range(depth):
        worlds, level = level, []
        for before in worlds:
            for step in list_next_steps(before):
                try:
                    world = take_step(before, step)
                    if (fingerprint := compute_fingerprint(world)) not in seen:
                        seen.add(fingerprint)
                        level.append(world)
                        assert find_server(world) or find_server(repair(world)), "D2: web stays stopped"
                except AssertionError as error:
                    raise AssertionError(f"{error} after: {'; '.join((*before.path, step))}") from error


@pytest.mark.parametrize(
    ("layout", "workload", "steps", "server"),
    [
        ("three", FENCED, "", "node2"),
        ("three", UNFENCED, "power-loss 2", "node3"),
        ("two", FENCED, "move-web", "node1"),
        ("two", UNFENCED, "cut-copier; move-web", "node2"),
        ("two", UNFENCED, "cut-copier; node-stop 2", None),
        ("two", FENCED, "cut-copier; minutes; power-loss 2", None),
        ("two", UNFENCED, "cut-link; power-loss 2", "node1"),
        ("two", UNFENCED, "cut-link; minutes; power-loss 2", None),
        ("two", UNFENCED, "cut-link; minutes; reconnect; power-loss 2", "node1"),
        ("two", UNFENCED, "cut-link; minutes; power-loss 2; reconnect; node-start 2", "node2"),
        ("two", UNFENCED, "blackout; node-start 2", None),
        ("two", UNFENCED, "power-loss 1; minutes; blackout; node-start 2", "node2"),
        ("three", FENCED, "blackout; node-start 1; node-start 3", "node3"),
    ],
)
def test_service_runs_only_where_its_data_are(layout, workload, steps, server):
    assert find_server(run_steps(layout, workload, steps)) == server


def test_copy_that_refuses_the_changes_takes_over_after_a_failure_but_gets_no_move():
    world = run_steps("two", FENCED, "")
    world.copies.of["node1"].is_full = True
    world.finish_step()
    generation = world.console.state.service(WEB).generation
    world = take_step(world, "move-web")
    assert (find_server(world), world.console.state.service(WEB).generation) == ("node2", generation)
    assert find_server(take_step(world, "power-loss 2")) == "node1"


@pytest.mark.parametrize("workload", [FENCED, UNFENCED])
@pytest.mark.parametrize(
    ("layout", "depth"),
    [
        ("two", 2),
        pytest.param("two", 3, marks=pytest.mark.long),
        pytest.param("three", 2, marks=pytest.mark.long),
    ],
)
def test_no_sequence_serves_old_data(layout, workload, depth):
    search(layout, workload, "", depth)


@pytest.mark.parametrize("workload", [FENCED, UNFENCED])
@pytest.mark.parametrize("layout", ["two", "three"])
@pytest.mark.parametrize(
    "seeds", [range(2), pytest.param(range(2, 50), marks=pytest.mark.long)], ids=["few", "many"]
)
def test_no_long_random_sequence_serves_old_data(layout, workload, seeds):
    for chance in map(Random, seeds):
        world, steps = ExploredWorld(layout, workload), []
        try:
            for _ in range(25):
                steps.append(chance.choice(list_next_steps(world)))
                world = take_step(world, steps[-1])
                if chance.random() < 0.2:
                    steps.append("repair")
                    world = repair(world)
                    assert find_server(world), "D2: web stays stopped"
        except AssertionError as error:
            raise AssertionError(f"{error} after: {'; '.join(steps)}") from error


@pytest.mark.parametrize(
    ("module", "name", "broken", "start"),
    [
        (ownership, "_is_newest_record", lambda *_: True, "power-loss 2; minutes; blackout"),
        (ownership, "list_followers", lambda _: ("node1", "node2"), "cut-copier; minutes"),
        (reports, "_choose_followers", lambda *args, **_: tuple(sorted(args[4])), "cut-copier"),
    ],
)
def test_search_finds_a_planted_breakage(monkeypatch, module, name, broken, start):
    monkeypatch.setattr(module, name, broken)
    with pytest.raises(AssertionError, match="D1"):
        search("two", UNFENCED, start, 1)
