"""cman_tool join: what it refuses, what it starts, and what it waits for."""

from pathlib import Path

import pytest

from standfast.cli.membership.tests.cman_world import BLOCKED, GONE, World, always, in_turn
from standfast.cli.tests.daemon_double import STATUS


@pytest.mark.parametrize(
    ("argv", "complaint"),
    [
        (("-v", "2"), "cannot join: votes come from cluster.conf; use 'cman_tool votes'"),
        (("-2", "-e", "3"), "expected_votes value (3) invalid in two node mode"),
        (("-c", "Other"), "cannot join: Cluster name in CCS does not match that passed to cman_tool"),
        (("-n", "vapp9"), "cannot join: Overridden node name is not in CCS"),
    ],
)
def test_join_refuses_what_the_file_does_not_say(conf: Path, argv: tuple[str, ...], complaint: str) -> None:
    world = World(always(GONE), str(conf))
    assert world.run("join", *argv) == 1
    assert world.said == ("", f"cman_tool: {complaint}\n")


def test_join_of_a_node_that_is_active_is_refused(conf: Path) -> None:
    world = World(always(STATUS), str(conf))
    assert world.run("join") == 1
    assert world.said == ("", "cman_tool: Node is already active\n")


def test_join_with_a_file_that_is_not_valid_is_refused(conf: Path) -> None:
    conf.write_text("<cluster")
    world = World(always(GONE), str(conf))
    assert world.run("join", "-w") == 1
    assert world.said[1].endswith("cman_tool: Not joining, configuration is not valid\n")


def test_join_starts_the_node(conf: Path) -> None:
    world = World(always(GONE), str(conf))
    assert world.run("join", "-n", "vapp1", "-c", "VMCluster") == 0
    assert (world.programs, world.said) == ([("node start", "--no-wait", "--name", "vapp1")], ("", ""))


def test_join_says_why_the_node_does_not_start(conf: Path) -> None:
    world = World(always(GONE), str(conf))
    world.failure = "/etc/cluster/authkey: No such file or directory"
    assert world.run("join", "-w") == 1
    assert world.programs == [("node start", "--no-wait")]
    assert world.said == ("", "cman_tool: cannot join: /etc/cluster/authkey: No such file or directory\n")


def test_join_waits_for_quorum_on_request(conf: Path) -> None:
    world = World(in_turn(GONE, BLOCKED, BLOCKED, STATUS), str(conf))
    assert world.run("-q", "join") == 0
    assert world.now_s == 102.0
    world = World(in_turn(GONE, BLOCKED), str(conf))
    assert world.run("-q", "-t", "5", "join") == 2
    assert world.said[1] == "Timed-out waiting for cluster\n"
