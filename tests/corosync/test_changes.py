"""Changes of cluster.conf while the cluster runs on corosync: taken by every corosync, or stored nowhere."""

import pytest
from tests.corosync.by_hand import TOKEN_MS, rig_by_hand
from tests.support.leaving import LEAVE
from tests.support.waiting import eventually

pytestmark = [pytest.mark.lab, pytest.mark.timeout(400)]

LOUD = '<logging debug="on"/>'
TOKEN = "runtime.config.totem.token"
PING_TIMEOUT = "runtime.config.totem.interface.0.knet_ping_timeout"


@pytest.mark.long
def test_change_that_corosync_cannot_take_is_refused_with_the_procedure_and_nothing_is_stored() -> None:
    with rig_by_hand(3) as rig:
        one, two = rig.start(rig.conf(2), 2)
        before = [(m.conf.read_bytes(), m.corosync_conf.read_bytes()) for m in (one, two)]
        done = rig.update(one, rig.conf(3, version=2), check=False)
        assert done.returncode != 0
        assert (
            "two_node is removed, vapp3 is added (quorum 1 becomes 2): stop the cluster on every node"
            in done.stderr
        )
        assert [(m.conf.read_bytes(), m.corosync_conf.read_bytes()) for m in (one, two)] == before
        assert one.quorum() == (2, 1)


def test_node_token_and_votes_are_taken_live_and_a_node_is_removed_again() -> None:
    with rig_by_hand(4) as rig:
        trio = rig.start(rig.conf(3), 3)
        fourth = rig.machines[3]
        added = rig.conf(4, version=2)
        done = rig.update(trio[0], added)
        assert (
            "node vapp4 is added: applied without a restart, quorum 2 of 3 becomes 3 of 4 immediately"
            in done.stdout
        )
        for machine in trio:
            machine.wait_value("nodelist.node.3.name", "vapp4")
            machine.wait_quorum(4, 3)
        rig.place(added, [fourth])
        fourth.start()
        rig.wait_members(rig.machines)

        rig.update(trio[1], rig.conf(4, version=3, token_ms=2 * TOKEN_MS))
        for machine in rig.machines:
            machine.wait_value(TOKEN, str(2 * TOKEN_MS))
            machine.wait_value(PING_TIMEOUT, str(TOKEN_MS))  # of the new token, not of the one before

        # What corosync's map shows changed just now; this does not show there, and is taken as well.
        rig.update(trio[1], rig.conf(4, version=4, token_ms=2 * TOKEN_MS, more=LOUD))
        for machine in rig.machines:
            machine.wait_value("logging.debug", "on")

        assert "corosync.not-reloaded" not in "".join(machine.log for machine in rig.machines)

        rig.update(trio[1], rig.conf(4, version=5, token_ms=2 * TOKEN_MS, votes=3))
        for machine in rig.machines:
            machine.wait_quorum(6, 4)

        refused = rig.update(trio[0], rig.conf(3, version=6), check=False)
        assert "node vapp4 is a member; stop it first" in refused.stderr
        fourth.must(*LEAVE)
        fourth.stop_corosync()
        rig.wait_members(trio)
        rig.update(trio[0], rig.conf(3, version=7))
        for machine in trio:
            machine.wait_value("nodelist.node.3.name", "")
            machine.wait_quorum(3, 2)
            assert machine.note() == ""
        assert "vapp4" in trio[0].must("clustat")
        assert "Estranged" in trio[0].must("clustat")


@pytest.mark.long
def test_second_link_is_added_live() -> None:
    with rig_by_hand(3) as rig:
        trio = rig.start(rig.conf(3), 3)
        names = "".join(f"10.77.0.{n} {machine.name}-1\\n" for n, machine in enumerate(trio, 1))
        for number, machine in enumerate(trio, 1):
            machine.must("sh", "-c", f"ip address add 10.77.0.{number}/24 dev eth0")
            machine.must("sh", "-c", f"printf '{names}' >>/etc/hosts")
        done = rig.update(trio[2], rig.conf(3, version=2, links=2))
        assert "link 1 is added (port 5406): applied without a restart; open the port first" in done.stdout
        for machine in trio:
            machine.wait_value("nodelist.node.2.ring1_addr", "10.77.0.3")
        rig.wait_members(trio)
        other = rig.conf(3, version=3, links=2).replace("vapp3-1", "vapp3-9")
        assert (
            "remove the altnames of link 1 from every node" in rig.update(trio[0], other, check=False).stderr
        )


@pytest.mark.long
def test_link_and_token_are_changed_with_one_command_each() -> None:
    with rig_by_hand(2) as rig:
        one, two = pair = rig.start(rig.conf(2), 2)
        for number, machine in enumerate(pair, 1):
            machine.must("sh", "-c", f"ip address add 10.77.0.{number}/24 dev eth0")
        one.must("standfast", "cluster", "link", "add", "vapp1=10.77.0.1", "vapp2=10.77.0.2")
        two.must("standfast", "config", "set", f"token={2 * TOKEN_MS}")
        for machine in pair:
            machine.wait_value("nodelist.node.1.ring1_addr", "10.77.0.2")
            machine.wait_value(TOKEN, str(2 * TOKEN_MS))
        two.must("standfast", "cluster", "link", "remove", "1")
        one.wait_value("nodelist.node.1.ring1_addr", "")
        rig.wait_members(pair)


@pytest.mark.long
def test_name_without_an_address_is_refused_and_named() -> None:
    with rig_by_hand(3) as rig:
        trio = rig.start(rig.conf(3), 3)
        done = rig.update(trio[0], rig.conf(3, version=2, links=2), check=False)
        assert done.returncode != 0
        assert 'the name "vapp1-1" of node id 1 has no address' in done.stderr
        assert ["vapp1-1" in machine.conf.read_text() for machine in trio] == [False] * 3


@pytest.mark.long
def test_update_that_a_node_cannot_write_for_corosync_is_taken_nowhere() -> None:
    with rig_by_hand(3) as rig:
        trio = rig.start(rig.conf(3), 3)
        new = rig.conf(3, version=2, token_ms=2 * TOKEN_MS)
        trio[1].must("mount", "--bind", "-o", "ro", "/etc/corosync", "/etc/corosync")
        done = rig.update(trio[0], new, check=False)
        assert done.returncode != 0
        assert "vapp2: /etc/corosync/corosync.conf: cannot be written: Read-only file system" in done.stderr
        assert "applied" not in done.stdout
        assert [machine.value(TOKEN) for machine in trio] == [str(TOKEN_MS)] * 3
        assert [machine.conf.read_text() for machine in trio] == [rig.conf(3)] * 3
        trio[1].must("umount", "/etc/corosync")
        rig.update(trio[0], new)
        for machine in trio:
            machine.wait_value(TOKEN, str(2 * TOKEN_MS))
            machine.wait_no_note()


@pytest.mark.long
def test_node_that_was_away_follows_when_it_is_back() -> None:
    with rig_by_hand(4) as rig:
        trio = rig.start(rig.conf(3), 3)
        away = trio[2]
        away.must(*LEAVE)
        rig.wait_members(trio[:2])
        done = rig.update(trio[0], rig.conf(4, version=2), check=False)
        assert "version 2 needs 3 votes, and the members have 2; start vapp3 first" in done.stderr
        rig.update(trio[0], rig.conf(3, version=2, token_ms=2 * TOKEN_MS))
        for machine in trio[:2]:
            machine.wait_value(TOKEN, str(2 * TOKEN_MS))
        away.start_daemon()
        rig.wait_members(trio)
        away.wait_value(TOKEN, str(2 * TOKEN_MS))
        away.wait_event("corosync.reloaded", "version 2")
        away.wait_no_note()
        assert away.corosync_conf.read_text() == trio[0].corosync_conf.read_text()


def test_two_nodes_become_three_and_two_again_by_one_command() -> None:
    with rig_by_hand(3) as rig:
        pair = rig.start(rig.conf(2), 2)
        eventually(lambda: "started" in pair[0].run("clustat").stdout, what="the service's start")
        trio = rig.conf(3, version=2)
        done = rig.reconfigure(pair[0], trio)
        assert "two_node is removed, vapp3 is added (quorum 1 becomes 2)" in done.stdout
        assert "Interrupted until the nodes are started again: service:web on vapp" in done.stdout
        assert "Copy the new file and the cluster's key to vapp3 before step 3." in done.stdout
        assert "All nodes have left. Start vapp1, vapp2, vapp3 with: standfast node start" in done.stdout
        for machine in pair:
            machine.wait_off()
            assert machine.conf.read_text() == trio
        rig.start(trio, 3)
        assert [machine.quorum() for machine in rig.machines] == [(3, 2)] * 3

        back = rig.conf(2, version=3)
        rig.reconfigure(rig.machines[2], back)
        for machine in rig.machines:
            machine.wait_off()
            assert machine.conf.read_text() == back
        assert rig.start(back, 2)[0].quorum() == (2, 1)


@pytest.mark.long
def test_nothing_stops_where_one_node_cannot_write_the_file() -> None:
    with rig_by_hand(3) as rig:
        pair = rig.start(rig.conf(2), 2)
        pair[1].must("mount", "--bind", "-o", "ro", "/etc/cluster", "/etc/cluster")
        done = rig.reconfigure(pair[0], rig.conf(3, version=2), check=False)
        assert done.returncode == 1
        assert "vapp2: /etc/cluster/cluster.conf: cannot be written: Read-only file system" in done.stderr
        rig.wait_members(pair)
        pair[0].wait_conf(rig.conf(2))
        assert pair[0].quorum() == (2, 1)


@pytest.mark.long
def test_daemon_that_dies_while_an_update_is_stored_does_not_stop_it_from_being_taken() -> None:
    with rig_by_hand(3) as rig:
        trio = rig.start(rig.conf(3), 3)
        new = rig.conf(3, version=2, token_ms=2 * TOKEN_MS)
        trio[0].kill_daemon()
        rig.begin_update(trio[1], new)
        trio[0].start_daemon()
        for machine in trio:
            machine.wait_value(TOKEN, str(2 * TOKEN_MS))
            machine.wait_conf(new)
        rig.wait_members(trio)
        assert len({machine.corosync_conf.read_text() for machine in trio}) == 1
