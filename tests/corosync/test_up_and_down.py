"""standfast node start and node stop on real corosync: nodes join, stop in order, and leave nothing behind."""

import json
import os
import re
from collections.abc import Iterator
from pathlib import Path

import pytest
from tests.corosync.machines import (
    DOWN,
    UP,
    Machine,
    add_service,
    machines,
    miss_nobody,
    owner_of,
    short_folder,
    start_all,
)
from tests.support.leaving import LEAVE
from tests.support.waiting import eventually

pytestmark = [pytest.mark.lab, pytest.mark.timeout(300)]

FOREIGN = "# by hand\ntotem {\n    version: 2\n}\n"


@pytest.fixture(name="three")
def _three() -> Iterator[tuple[Machine, ...]]:
    with short_folder() as folder, machines(folder, 3) as three:
        yield three


@pytest.fixture(name="two")
def _two() -> Iterator[tuple[Machine, ...]]:
    with short_folder() as folder, machines(folder, 2) as two:
        yield two


@pytest.fixture(name="one")
def _one() -> Iterator[Machine]:
    with short_folder() as folder, machines(folder, 1) as (one,):
        yield one


def test_three_nodes_start_one_after_the_other_stop_and_start_again(three: tuple[Machine, ...]) -> None:
    for (
        machine
    ) in three:  # the third is not there when the first two have a quorum, and is not to be fenced for that
        machine.edit('<totem token="3000"/>', '<totem token="3000"/><fence_daemon post_join_delay="90"/>')
    first, second, third = three
    said = first.must("standfast", "node", "start", "--no-wait")
    assert said.startswith("Starting cluster: \n   Checking /etc/cluster/cluster.conf... done")
    assert said.endswith("vapp1 is started\n[  OK  ]\n")
    assert "no quorum within 1 s: votes 1, needed 2; unreachable: vapp2, vapp3" in first.refuses(
        "standfast", "node", "start", "--wait-quorum", "1"
    )
    assert re.search(r"Waiting for quorum(?s:.*?)\.\.\. done", second.must(*UP))
    assert "members vapp1, vapp2, vapp3" in third.must(*UP)
    eventually(lambda: first.members() == ["vapp1", "vapp2", "vapp3"], what="the membership")
    assert "vapp1 is already up\n[  OK  ]\nNext: " in first.must(*UP)

    for machine in (third, second, first):
        assert machine.must(*DOWN).endswith("this node is down\n[  OK  ]\n")
        assert (machine.runs(), machine.left_in_run()) == ([], [])
    assert first.must(*DOWN).endswith("this node is already down\n[  OK  ]\n")

    start_all(three)
    eventually(lambda: first.members() == ["vapp1", "vapp2", "vapp3"], what="the membership")


def test_services_go_elsewhere_before_their_node_is_down(two: tuple[Machine, ...]) -> None:
    add_service(two)
    start_all(two)
    first, second = two
    owner = eventually(lambda: owner_of(first), what="the service's start")
    gone, stays = (first, second) if owner == first.name else (second, first)
    said = gone.must(*DOWN)
    assert "still here: service:web (stopping)" in said
    assert gone.runs() == []
    assert eventually(lambda: owner_of(stays) == stays.name, what="the service's start elsewhere")
    assert stays.members() == [stays.name]
    assert "fence.began" not in stays.must("standfast", "report", "--events")


@pytest.mark.long
def test_node_that_leaves_for_good_is_expected_no_more(three: tuple[Machine, ...]) -> None:
    start_all(three)
    said = three[2].must(*DOWN, "--remove")
    assert "the others will need 2 votes for quorum, and have 2" in said
    assert "Expected votes: 2\n" in three[0].must("cman_tool", "status")


def test_progress_for_programs_is_one_object_a_line(two: tuple[Machine, ...]) -> None:
    first, second = two
    events = [json.loads(line) for line in first.must(*UP, "--json").splitlines()]
    steps = [event["step"] for event in events if event["event"] == "done"]
    assert steps[0] == "configuration"
    assert steps[-4:] == ["daemon", "quorum", "fence domain", "services"]
    assert events[-1] == {"event": "succeeded", "text": "vapp1 is up"}
    second.key.unlink()
    result = second.run(*UP, "--json")
    last = json.loads(result.stdout.splitlines()[-1])
    assert (result.returncode, last["event"], last["code"], result.stderr) == (
        1,
        "gave-up",
        "key-missing",
        "",
    )


@pytest.mark.long
def test_corosync_that_runs_for_this_node_is_used(two: tuple[Machine, ...]) -> None:
    first, _ = two
    first.must(*UP)
    pid = first.must("cat", "/run/corosync.pid")
    first.must(*LEAVE)
    first.edit('token="3000"', 'token="3500"')
    said = first.must(*UP)
    assert "it belongs to this cluster, process" in said
    assert "has reloaded /etc/corosync/corosync.conf" in said
    assert first.must("cat", "/run/corosync.pid") == pid
    token = first.must("corosync-cmapctl", "-g", "runtime.config.totem.token")
    assert token.endswith("= 3500\n")


@pytest.mark.long
def test_corosync_that_is_about_to_end_is_waited_for(two: tuple[Machine, ...]) -> None:
    first, _ = two
    first.must(*UP)
    first.must(*LEAVE)
    said = first.must("sh", "-c", f"corosync-cfgtool -H >/dev/null; exec {' '.join(UP)}")
    assert "vapp1 is up\n[  OK  ]\nNext: " in said


@pytest.mark.long
def test_daemon_that_is_leaving_is_waited_for_and_another_one_started(
    two: tuple[Machine, ...], tmp_path: Path
) -> None:
    add_service(two)
    start_all(two)
    owner = eventually(lambda: owner_of(two[0]), what="the service's start")
    machine = next(one for one in two if one.name == owner)
    said = tmp_path / "out"
    script = machine.root / "etc/init.d/web"
    script.write_text(
        script.read_text().replace("stop)", "stop) until [ -e /run/gate ]; do sleep 0.1; done;")
    )
    with said.open("wb+") as out, Path(os.devnull).open("rb") as nothing:
        node, files = machine.lab.node(machine.name), {"stdin": nothing.fileno(), "stdout": out.fileno()}
        leave = node.start(LEAVE, stderr=out.fileno(), **files)
        eventually(lambda: "stopping" in machine.must("clustat"), what="the service's stop")
        up = node.start(UP, stderr=out.fileno(), **files)
        eventually(lambda: ", to leave" in said.read_text(), what="the wait for the daemon")
        machine.must("touch", "/run/gate")
        assert (leave.wait(60.0), up.wait(60.0)) == (0, 0), said.read_text()
    assert f"{machine.name} is up\n" in said.read_text()
    assert machine.members() == ["vapp1", "vapp2"]


@pytest.mark.long
def test_stop_outlasts_a_stall_of_the_daemon() -> None:
    with short_folder() as folder, machines(folder, 1) as alone:
        (machine,) = alone
        add_service(alone)
        start_all(alone)
        eventually(lambda: owner_of(machine), what="the service's start")
        script = machine.root / "etc/init.d/web"
        daemon = machine.must("cat", "/run/standfast/daemon.lock").split()[0]
        stall = f"stop) kill -STOP {daemon}; sleep 12; kill -CONT {daemon};"
        script.write_text(script.read_text().replace("stop)", stall))
        assert "this node is down" in machine.must(*DOWN)


@pytest.mark.long
def test_machine_that_is_up_as_another_node_reports_it(two: tuple[Machine, ...]) -> None:
    first, _ = two
    first.must(*UP)
    text = first.refuses(*UP, "--name", "vapp2")
    assert "this machine is already up as vapp1, not as vapp2" in text


@pytest.mark.long
def test_down_without_a_daemon_stops_corosync(two: tuple[Machine, ...]) -> None:
    first, _ = two
    first.must(*UP)
    first.must(*LEAVE)
    assert any(args.startswith("/usr/sbin/corosync") for args in first.runs())
    first.must(*DOWN)
    assert first.runs() == []


@pytest.mark.long
def test_corosync_of_others_is_left_alone_by_down(two: tuple[Machine, ...]) -> None:
    first, _ = two
    first.must(*UP)
    first.must(*LEAVE)
    first.corosync_conf.write_text(FOREIGN)
    assert "skipped: /etc/corosync/corosync.conf was not written by Standfast" in first.must(*DOWN)
    assert any(args.startswith("/usr/sbin/corosync") for args in first.runs())


@pytest.mark.long
def test_foreign_corosync_conf_is_kept_once(two: tuple[Machine, ...]) -> None:
    first, _ = two
    first.corosync_conf.write_text(FOREIGN)
    kept = "/etc/corosync/corosync.conf.before-standfast"
    assert f"was not written by Standfast; it is kept as {kept}" in first.must(*UP)
    first.must(*DOWN)
    first.corosync_conf.write_text(FOREIGN)
    first.must(*UP)
    found = sorted(path.name for path in first.corosync_conf.parent.iterdir())
    assert found == ["corosync.conf", "corosync.conf.before-standfast"]
    assert (first.root / kept[1:]).read_text() == FOREIGN


@pytest.mark.long
def test_daemon_that_hangs_is_named_and_given_up_with_force(two: tuple[Machine, ...]) -> None:
    first, _ = two  # alone, since another node would fence it meanwhile
    add_service(two)
    miss_nobody(two)
    first.must(*UP)
    eventually(lambda: owner_of(first), what="the service's start")
    first.must("kill", "-STOP", first.must("cat", "/run/standfast/daemon.lock").split()[0])
    text = first.refuses(*DOWN)
    assert "the daemon is not responding" in text
    assert "standfast node stop --force" in text
    assert "addresses, mounts and units of service:web may remain" in first.must(*DOWN, "--force")
    eventually(lambda: first.runs() == [], what="the end of the agents' server")


@pytest.mark.long
def test_services_that_a_dead_daemon_left_keep_the_node_up(two: tuple[Machine, ...]) -> None:
    add_service(two)
    first, _ = two
    miss_nobody(two)
    first.must(*UP)
    eventually(lambda: owner_of(first), what="the service's start")
    first.must("kill", "-KILL", first.must("cat", "/run/standfast/daemon.lock").split()[0])
    assert "these services may still run here: service:web" in first.refuses(*DOWN)
    assert "vapp1 is up\n[  OK  ]\nNext: " in first.must(*UP)
    first.must(*DOWN)
    assert first.runs() == []


def test_one_node_alone_needs_no_corosync(one: Machine) -> None:
    one.key.unlink()
    said = one.must(*UP)
    assert "corosync" not in said
    assert one.members() == ["vapp1"]
    one.must(*DOWN)
    assert (one.runs(), one.left_in_run()) == ([], [])


@pytest.mark.long
def test_frozen_service_keeps_its_node_up(two: tuple[Machine, ...]) -> None:
    add_service(two)
    first, _ = two
    miss_nobody(two)
    first.must(*UP)
    eventually(lambda: owner_of(first), what="the service's start")
    first.must("clusvcadm", "-Z", "web")
    text = first.refuses(*DOWN)
    assert "this node cannot leave" in text
    assert "frozen" in text
    assert owner_of(first) == "vapp1"


@pytest.mark.long
def test_interrupted_wait_leaves_what_runs(two: tuple[Machine, ...], tmp_path: Path) -> None:
    first, _ = two
    first.edit('two_node="1"', "")
    first.edit('expected_votes="1"', "")
    with (tmp_path / "out").open("wb+") as out, Path(os.devnull).open("rb") as nothing:
        up = first.lab.node(first.name).start(
            ("standfast", "node", "start"), stdin=nothing.fileno(), stdout=out.fileno(), stderr=out.fileno()
        )
        said = tmp_path / "out"
        eventually(lambda: "unreachable: vapp2" in said.read_text(), what="the wait for quorum")
        up.signal(2)
        assert up.wait(30.0) == 130
    assert "interrupted; anything already started keeps running" in said.read_text()
    assert any("standfast.node.daemon" in args for args in first.runs())


def test_cman_tool_joins_and_leaves_with_corosync(two: tuple[Machine, ...]) -> None:
    first, second = two
    assert first.must("cman_tool", "-q", "-t", "30", "join") == ""
    assert first.run("cman_tool", "join").stderr == "cman_tool: Node is already active\n"
    second.key.unlink()
    refused = second.run("cman_tool", "join")
    assert refused.returncode == 1
    assert refused.stderr.startswith(
        "cman_tool: cannot join: /etc/cluster/authkey: No such file or directory"
    )
    assert second.runs() == []
    assert first.must("cman_tool", "-w", "leave") == ""
    assert first.runs() == []
    first.must("cman_tool", "join")
    eventually(lambda: first.members() == ["vapp1"], what="the membership")
    first.must("cman_tool", "leave")
    assert eventually(lambda: first.runs() == [], what="the end of corosync")


@pytest.mark.long
def test_node_comes_back_with_its_service_though_its_disks_are_full(one: Machine) -> None:
    add_service((one,))
    up = ("standfast", "node", "start", "--engine", "corosync")
    one.must(*up)
    one.must(*DOWN)
    for folder in ("/var/lib/standfast", "/var/lib/corosync", "/var/log/cluster"):
        steps = (
            f"cp -a {folder} /run/kept",
            f"mount -t tmpfs -o size=$(($(du -sk /run/kept | cut -f1) + 64))k none {folder}",
            f"cp -a /run/kept/. {folder}",
            "rm -r /run/kept",
            f"! dd if=/dev/zero of={folder}/ballast bs=4k 2>/dev/null",
        )
        one.must("sh", "-ec", "\n".join(steps))
    one.must(*up)
    eventually(lambda: owner_of(one) == one.name, what="the service's start")
    one.must(*DOWN)


@pytest.mark.long
def test_up_says_that_two_nodes_without_two_node_need_each_other(two: tuple[Machine, ...]) -> None:
    two[0].edit('<cman expected_votes="1" two_node="1"/>', "<cman/>")
    assert "two nodes without two_node" in two[0].must("standfast", "node", "start", "--no-wait")
