"""A node that was off while the cluster's configuration changed, and how a change reaches the corosync that runs."""

import re
import shlex
from collections.abc import Iterator
from pathlib import Path

import pytest
from tests.corosync.machines import DOWN, UP, Machine, machines, short_folder, start_all
from tests.support.leaving import LEAVE
from tests.support.waiting import eventually

pytestmark = [pytest.mark.lab, pytest.mark.timeout(300)]

DROP_IN = Path(__file__).resolve().parents[2] / "systemd/corosync.service.d/standfast.conf"
FOURTH = re.compile(r'    <clusternode name="vapp4".*?</clusternode>\n', re.DOTALL)
FIRST = re.compile(r'    <clusternode name="vapp1".*?</clusternode>\n', re.DOTALL)
SECOND = re.compile(r'    <clusternode name="vapp2".*?</clusternode>\n', re.DOTALL)
THIRD = re.compile(r'    <clusternode name="vapp3".*?</clusternode>\n', re.DOTALL)


@pytest.fixture(name="three")
def _three() -> Iterator[tuple[Machine, ...]]:
    with short_folder() as folder, machines(folder, 3) as three:
        yield three


@pytest.fixture(name="four")
def _four() -> Iterator[tuple[Machine, ...]]:
    with short_folder() as folder, machines(folder, 4) as four:
        yield four


def update(machine: Machine, text: str) -> None:
    """Activate a new cluster.conf from this node."""
    version = int(re.findall(r'config_version="(\d+)"', text)[0])
    machine.conf.write_text(text.replace(f'config_version="{version}"', f'config_version="{version + 1}"'))
    machine.must("ccs_tool", "update", "/etc/cluster/cluster.conf")


def setting(machine: Machine, key: str) -> str:
    """The value of a setting that the corosync of a machine runs with, "" where it has none."""
    return machine.run("corosync-cmapctl", "-g", key).stdout.rpartition(" = ")[2].strip()


def times_fenced(machine: Machine) -> int:
    """How many fencings its history knows."""
    return machine.must("standfast", "report", "--events").count("fence.began")


@pytest.mark.long
def test_votes_and_timeouts_that_changed_meanwhile_are_taken_over(three: tuple[Machine, ...]) -> None:
    first, second, third = three
    start_all(three)
    third.must(*DOWN)
    new = first.conf.read_text().replace('name="vapp1" votes="1"', 'name="vapp1" votes="3"')
    update(first, new.replace('token="3000"', 'token="3600"'))
    eventually(lambda: setting(second, "runtime.config.totem.token") == "3600", what="the new token time")
    assert "vapp3 is up\n[  OK  ]\nNext: " in third.must(*UP)
    eventually(
        lambda: setting(third, "runtime.config.totem.token") == "3600", what="the new token time there"
    )
    eventually(lambda: third.conf.read_text() == first.conf.read_text(), what="the file there")
    eventually(
        lambda: "Total votes:      5" in third.run("corosync-quorumtool", "-s").stdout, what="the new votes"
    )
    assert "Expected votes:   5" in first.run("corosync-quorumtool", "-s").stdout
    assert times_fenced(first) == 0


@pytest.mark.long
def test_node_that_was_added_meanwhile_is_known_before_corosync_starts(four: tuple[Machine, ...]) -> None:
    *others, added = four
    whole = added.conf.read_text().replace('name="vapp1" votes="1"', 'name="vapp1" votes="3"')
    for machine in others:
        machine.conf.write_text(FOURTH.sub("", whole))
    start_all(others)
    first, second, late = others
    late.must(*DOWN)
    update(first, whole)
    eventually(
        lambda: setting(second, "nodelist.node.3.name") == "vapp4", what="the new node in its corosync"
    )
    added.conf.write_text(first.conf.read_text())
    added.must(*UP)
    eventually(lambda: first.members() == ["vapp1", "vapp2", "vapp4"], what="the membership")

    said = late.must(*UP)
    assert re.search(
        r"Asking the other nodes for a newer list of nodes... done.*: using version 2 from vapp\d",
        said,
    )
    eventually(lambda: first.members() == ["vapp1", "vapp2", "vapp3", "vapp4"], what="the membership")
    eventually(lambda: late.conf.read_text() == first.conf.read_text(), what="the file there")
    assert times_fenced(first) == 0


def test_node_that_was_removed_meanwhile_is_told_so(three: tuple[Machine, ...]) -> None:
    first, second, third = three
    start_all(three)
    third.must(*DOWN)
    update(first, THIRD.sub("", first.conf.read_text()))
    eventually(lambda: setting(second, "nodelist.node.2.name") == "", what="the removal in its corosync")
    text = third.refuses(*UP)
    assert "vapp3 with node id 3 is not in version 2 of cluster.conf, which is active on vapp" in text
    assert "standfast node add" in text
    assert third.runs() == []


@pytest.mark.parametrize("engine", ["solo", pytest.param("corosync", marks=pytest.mark.long)])
def test_removed_node_does_not_fence_the_single_node_that_remains(engine: str) -> None:
    with short_folder() as folder, machines(folder, 2) as (survivor, removed):
        survivor.conf.write_text(SECOND.sub("", survivor.conf.read_text()))
        survivor.edit('two_node="1"', "")
        survivor.edit('config_version="1"', 'config_version="2"')
        refusal = "vapp2 with node id 2 is not in version 2 of cluster.conf, which is active on vapp1"

        assert "no node sent a list" in removed.must("standfast", "node", "start", "--no-wait")
        survivor.must(*UP, "--engine", engine)
        eventually(
            lambda: f"standfastd: {refusal}" in removed.must("cat", "/var/log/cluster/standfastd.log"),
            what="the exit of the daemon that started first",
        )
        eventually(lambda: len(removed.runs()) == 1, what="a corosync without a daemon")
        assert refusal in removed.refuses(*UP, "--no-wait")
        removed.must(*DOWN)

        assert refusal in removed.refuses(*UP)
        assert (removed.runs(), survivor.members()) == ([], ["vapp1"])


@pytest.mark.long
def test_node_that_finds_other_addresses_for_the_names_is_told_which(three: tuple[Machine, ...]) -> None:
    *others, third = three
    start_all(three)
    third.must(*DOWN)
    right = third.must("cat", "/etc/hosts")

    write_hosts(
        third, right.replace("10.1.4.201", "?").replace("10.1.4.202", "10.1.4.201").replace("?", "10.1.4.202")
    )
    text = third.refuses(*UP)
    assert (
        "vapp1 is 10.1.4.202 here and 10.1.4.201 there; vapp2 is 10.1.4.201 here and 10.1.4.202 there" in text
    )
    assert "fix /etc/hosts on this node" in text

    for machine in three:
        write_hosts(machine, right.replace("10.1.4.203", "10.1.4.213"))
    third.must("ip", "address", "add", "10.1.4.213/24", "dev", "eth0")
    text = third.refuses(*UP)
    assert "vapp3 has the address 10.1.4.213, but the running nodes still use 10.1.4.203" in text
    assert third.runs() == []

    update(others[0], others[0].conf.read_text())
    eventually(
        lambda: "vapp3 has the address 10.1.4.213" in others[1].must("standfast", "status"),
        what="why corosync does not take the new file",
    )

    given_back = others[0].conf.read_text()
    others[0].must("ccs_tool", "delnode", "vapp3")
    eventually(
        lambda: all(setting(one, "nodelist.node.2.name") == "" for one in others),
        what="the removal in corosync",
    )
    update(others[0], given_back.replace('config_version="2"', 'config_version="3"'))
    third.must(*UP)
    eventually(lambda: others[0].members() == ["vapp1", "vapp2", "vapp3"], what="the membership")


def write_hosts(machine: Machine, text: str) -> None:
    """Give a machine another /etc/hosts."""
    machine.must("sh", "-c", f"printf %s {shlex.quote(text)} >/etc/hosts")


@pytest.mark.long
def test_node_of_another_cluster_with_the_same_name_is_refused_and_fences_nobody(
    three: tuple[Machine, ...],
) -> None:
    *pair, stranger = three
    whole = stranger.conf.read_text()
    for machine in pair:
        machine.conf.write_text(THIRD.sub("", whole))
    stranger.conf.write_text(FIRST.sub("", whole))  # it takes vapp2 for its only partner
    start_all(pair)
    text = stranger.refuses(*UP)
    assert "is not in version 1 of cluster.conf, which is active on vapp2" in text
    assert "belongs to another cluster with the same name" in text
    assert (stranger.runs(), times_fenced(pair[0])) == ([], 0)


def test_node_list_is_sent_only_to_a_holder_of_the_key(three: tuple[Machine, ...]) -> None:
    first, _, third = three
    first.must("standfast", "node", "start", "--no-wait")
    third.must("standfast", "node", "start", "--no-wait")
    third.must(*DOWN)
    assert re.search(
        "newer list of nodes... done.*: the local list is current",
        third.must("standfast", "node", "start", "--no-wait"),
    )
    third.must(*DOWN)
    third.key.unlink()
    third.key.write_bytes(bytes(256))
    third.key.chmod(0o400)
    assert re.search(
        "uses a key that differs .*\n.*done.*: no node sent a list",
        third.must("standfast", "node", "start", "--no-wait"),
    )


@pytest.mark.long
def test_corosync_that_runs_with_a_newer_list_of_nodes_keeps_it(three: tuple[Machine, ...]) -> None:
    first, second, third = three
    old = third.conf.read_text()
    start_all(three)
    update(first, old.replace('token="3000"', 'token="3600"'))
    eventually(lambda: setting(third, "runtime.config.totem.token") == "3600", what="the new token time")
    third.must(*LEAVE)
    third.conf.write_text(old)
    said = third.must(*UP)
    assert "with the newer version 2 of cluster.conf" in said
    assert setting(third, "runtime.config.totem.token") == "3600"
    eventually(lambda: third.conf.read_text() == second.conf.read_text(), what="the file there")


@pytest.mark.long
def test_preparation_for_a_service_manager_starts_nothing(three: tuple[Machine, ...]) -> None:
    first, *_ = three
    assert first.must("standfast", "node", "start", "--prepare").endswith(
        "corosync may start on vapp1\n[  OK  ]\n"
    )
    assert (first.runs(), first.corosync_conf.exists()) == ([], True)
    first.key.unlink()
    assert "standfast cluster keygen" in first.refuses("standfast", "node", "start", "--prepare")


@pytest.mark.long
def test_service_manager_prepares_nodes_of_a_cluster_only(three: tuple[Machine, ...]) -> None:
    first, *_ = three
    (line,) = [line for line in DROP_IN.read_text().splitlines() if line.startswith("ExecStartPre=")]
    words = shlex.split(line.removeprefix("ExecStartPre="))
    first.must(*words)
    assert first.corosync_conf.exists()
    first.corosync_conf.unlink()
    first.conf.unlink()
    assert first.must(*words) == ""
    assert not first.corosync_conf.exists()
