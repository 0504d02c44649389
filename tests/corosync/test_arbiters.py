"""What makes a part quorate that lacks the majority: a quorum device, the tie-breaker, last_man_standing.

The part goes on: it fences whom it lost, and takes over. Source: votequorum(5).
"""

from collections.abc import Iterator
from contextlib import contextmanager
from itertools import product

import pytest
from tests.corosync.by_hand import Machine, Rig, rig_by_hand
from tests.support.waiting import eventually

pytestmark = [pytest.mark.lab, pytest.mark.timeout(300), pytest.mark.timing]

DEVICE = '<quorumd model="net" host="10.1.4.1" algorithm="ffsplit" tls="off"/>'


def arranged(rig: Rig, count: int, cman: str, more: str = "") -> str:
    """A cluster.conf in which fenced nodes stay off."""
    text = rig.conf(count, more=more)
    for plain in ('<cman two_node="1" expected_votes="1"/>', "<cman/>"):
        text = text.replace(plain, cman)
    return text.replace('"/></method>', '" action="off"/></method>')


def owner(machine: Machine) -> str | None:
    """The node that runs the service, as a node sees it."""
    status = machine.view()
    services = () if status is None else status.services or ()
    return next((service.owner for service in services if service.state == "started"), None)


def wait_owner(machine: Machine, names: set[str]) -> str:
    """Wait until one of these nodes runs the service."""
    return eventually(
        lambda: name if (name := owner(machine)) in names else None, what=f"the service on {sorted(names)}"
    )


def fenced(machine: Machine) -> set[str]:
    """The nodes that an agent switched off, as a node has it in its history."""
    return {
        line.subject
        for line in machine.history()
        if line.event == "fence.done" and line.text.startswith("agent")
    }


@contextmanager
def qnetd(rig: Rig) -> Iterator[None]:
    """The quorum device's server, on the client's machine."""
    core = rig.lab.core
    core.run(["sh", "-c", "mkdir -p /run/corosync-qnetd && corosync-qnetd -s off"], check=True)
    yield


def start_device(machine: Machine) -> None:
    """Start a node's side of the quorum device, and wait for its vote."""
    machine.must("sh", "-c", "mkdir -p /run/corosync-qdevice && corosync-qdevice")
    eventually(
        lambda: "Qdevice" in machine.run("corosync-quorumtool", "-s").stdout.split("Flags:")[-1],
        what=f"{machine.name}: the device",
    )


def test_one_of_two_nodes_takes_over_with_the_vote_of_the_quorum_device() -> None:
    with rig_by_hand(2) as rig, qnetd(rig):
        one, two = rig.start(arranged(rig, 2, "<cman/>", DEVICE), 2)
        for machine in (one, two):
            start_device(machine)
            machine.wait_quorum(3, 2)
        first = wait_owner(one, {one.name, two.name})
        eventually(
            lambda: "\nQuorum device votes: 1\nTotal votes: 3\n" in one.run("cman_tool", "status").stdout
        )
        assert not [found for found in one.view().problems or () if "quorum" in found.text]
        survivor = two if first == one.name else one
        rig.lab.kill(first)
        wait_owner(survivor, {survivor.name})
        assert fenced(survivor) == {first}


@pytest.mark.long
def test_last_daemon_has_quorum_as_long_as_the_device_votes_though_corosync_has_it_throughout() -> None:
    with rig_by_hand(2) as rig, qnetd(rig):
        one, two = rig.start(arranged(rig, 2, "<cman/>", DEVICE), 2)
        two.must("sh", "-c", "kill $(pgrep -f standfast.node.daemo[n])")
        eventually(lambda: "Inquorate" in one.run("clustat").stdout, what="too few votes")
        for machine in (one, two):
            start_device(machine)
        wait_owner(one, {one.name})
        one.must("corosync-qdevice-tool", "-H")
        eventually(lambda: "Inquorate" in one.run("clustat").stdout, what="too few votes again")
        eventually(lambda: [warning for warning in one.view().health if warning.check == "quorum-device"])
        assert "quorum device 10.1.4.1 gives this node no vote" in one.run("standfast", "doctor").stdout
        assert "Expected votes: 3\nTotal votes: 1\n" in one.run("cman_tool", "status").stdout


@pytest.mark.long
def test_expected_votes_that_conflict_with_a_quorum_device_are_explained() -> None:
    with rig_by_hand(2) as rig:
        one, two = rig.start(arranged(rig, 2, "<cman/>", DEVICE), 2)
        same, fewer = (one.run("cman_tool", "expected", "-e", votes) for votes in ("3", "2"))
        assert (same.returncode, same.stderr, fewer.returncode) == (0, "", 0)
        assert fewer.stderr == (
            "cman_tool: with a quorum device, corosync keeps expecting 3 votes; if corosync-qdevice "
            "is stopped, the minimum is 3: the votes of the members and the device\n"
        )
        rig.lab.kill(two.name)
        eventually(
            lambda: "the minimum is 2" in one.run("cman_tool", "expected", "-e", "2").stderr,
            what="one member's vote and the device's",
        )


@pytest.mark.long
def test_the_half_with_the_lowest_node_continues_and_the_other_does_not() -> None:
    with rig_by_hand(4) as rig:
        nodes = rig.start(arranged(rig, 4, '<cman auto_tie_breaker="1"/>'), 4)
        wait_owner(nodes[0], {node.name for node in nodes})
        for low, high in product(nodes[:2], nodes[2:]):
            rig.lab.cut(low.name, high.name)
        eventually(lambda: fenced(nodes[0]) == {"vapp3", "vapp4"}, what="both of the other half are off")
        wait_owner(nodes[0], {"vapp1", "vapp2"})


@pytest.mark.long
def test_with_last_man_standing_the_cluster_shrinks_to_two_and_continues() -> None:
    with rig_by_hand(4) as rig:
        nodes = rig.start(arranged(rig, 4, '<cman last_man_standing="1" wait_for_all="1"/>'), 4)
        for left in (3, 2):
            rig.lab.kill(nodes[left].name)
            eventually(lambda: nodes[0].quorum()[0] == left, what=f"{left} expected votes")  # noqa: B023
        wait_owner(nodes[0], {"vapp1", "vapp2"})
