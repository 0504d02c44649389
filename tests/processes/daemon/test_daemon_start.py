"""Starting a real daemon: what it needs, and the sentence that it ends with where something is missing."""

import subprocess
from pathlib import Path

import pytest
from tests.processes.daemon.rig import Node, Rig, rig
from tests.support.waiting import eventually

from standfast.node.daemon.exit_reason import ExitStatus
from standfast.wire.control.config import Changes, GetChanges, UpdateConfig, UpdateRejected

pytestmark = pytest.mark.lab


def start_and_fail(node: Node, *options: str, status: int = ExitStatus.REFUSED) -> str:
    """Start a daemon that must end by itself with this status and no traceback; returns what it said."""
    daemon = node.start(*options, log="failed.log")
    assert daemon.wait(30) == status
    said = (node.root.parent / "failed.log").read_text()
    assert "Traceback" not in said
    return said


def one_node(cluster: Rig) -> Node:
    """Return the first node, with its file in place."""
    node = cluster.nodes[0]
    node.conf.write_text(cluster.conf())
    return node


@pytest.mark.long
def test_missing_cluster_conf_is_named() -> None:
    with rig("vapp1") as cluster:
        node = cluster.nodes[0]
        said = start_and_fail(node)
        assert f"{node.conf}: error: cannot read: No such file or directory [I03]" in said


def test_all_findings_of_a_bad_cluster_conf_are_printed() -> None:
    with rig("vapp1", "vapp2") as cluster:
        node = one_node(cluster)
        node.conf.write_text(
            cluster.conf().replace('nodeid="2"', 'nodeid="1"').replace('votes="1"', 'votes="x"')
        )
        said = start_and_fail(node)
        assert said.count(": error: ") >= 2


@pytest.mark.long
@pytest.mark.parametrize(
    "text",
    ["", "<cluster", '<!DOCTYPE x [<!ENTITY a "b">]><cluster/>', "\0\1"],
    ids=["empty", "torn", "bomb", "bytes"],
)
def test_file_that_is_no_cluster_conf_is_refused(text: str) -> None:
    with rig("vapp1") as cluster:
        node = cluster.nodes[0]
        node.conf.write_text(text)
        assert f"{node.conf}:1" in start_and_fail(node)


@pytest.mark.long
def test_emptied_cluster_conf_comes_back_by_the_command_that_is_named() -> None:
    with rig("vapp1") as cluster:
        cluster.start(cluster.conf().replace("<fencedevice ", '<fencedevice passwd="Zq7" '))
        node = cluster.nodes[0]
        eventually(lambda: list(node.state_dir.glob("versions/1.conf")))
        assert node.end() == 0
        node.conf.write_text("")
        *_, command = start_and_fail(node).strip().rpartition("restore it with: ")
        subprocess.run(command.split(), check=True)
        node.conf.chmod(0o666)
        node.start()
        cluster.wait_online(node)
        assert node.conf.stat().st_mode & 0o777 == 0o640


@pytest.mark.long
def test_daemon_closes_its_copies_of_cluster_conf_that_a_backup_has_opened() -> None:
    with rig("vapp1") as cluster:
        node = cluster.nodes[0]
        copies = (node.conf.with_name("cluster.conf.old"), node.state_dir / "versions/1.conf")
        for file in copies:
            file.parent.mkdir(parents=True, exist_ok=True)
            file.write_text(cluster.conf())
            file.chmod(0o666)
        cluster.start(cluster.conf(version=2))
        assert [file.stat().st_mode & 0o777 for file in copies] == [0o640, 0o600]


@pytest.mark.long
def test_name_that_the_file_does_not_have_is_refused_with_those_that_it_has() -> None:
    with rig("vapp1", "vapp2") as cluster:
        node = one_node(cluster)
        said = start_and_fail(node, "--name", "vapp9")
        assert 'Overridden node name is not in CCS: "vapp9" is not one of vapp1, vapp2' in said


def test_second_daemon_on_a_node_is_refused_and_the_first_continues() -> None:
    with rig("vapp1") as cluster:
        cluster.start(cluster.conf())
        node = cluster.nodes[0]
        first = node.daemon
        assert first is not None
        said = start_and_fail(node)
        assert f"another daemon is already running on this node, as process {first.pid}" in said
        assert first.poll() is None
        assert node.status() is not None
        node.daemon = first


@pytest.mark.long
def test_missing_sequencer_is_reported_with_the_command_that_starts_it() -> None:
    with rig("vapp1") as cluster:
        node = one_node(cluster)
        said = start_and_fail(node, "--sequencer", "/nonexistent/seq.sock", status=ExitStatus.FAILURE)
        assert "python3 -m standfast.engine.local.sequencer /nonexistent/seq.sock" in said


@pytest.mark.long
def test_node_id_that_another_daemon_uses_is_refused() -> None:
    with rig("vapp1", "vapp2") as cluster:
        cluster.start(cluster.conf())
        second = cluster.nodes[1]
        imposter = Node(cluster, "imposter", 1)
        imposter.conf.write_text(cluster.conf())
        said = start_and_fail(imposter, "--name", "vapp1")
        assert "node id 1" in said
        assert second.status() is not None


def test_cluster_starts_although_a_loss_of_power_has_emptied_all_epochs() -> None:
    with rig("vapp1", "vapp2", "vapp3") as cluster:
        for node in cluster.nodes:
            node.state_dir.mkdir(parents=True)
            (node.state_dir / "epoch").touch()
        cluster.start(cluster.conf(cluster.service("web")))
        assert cluster.owner("web").runs("web")


@pytest.mark.long
def test_directory_that_cannot_be_made_is_named() -> None:
    with rig("vapp1") as cluster:
        node = one_node(cluster)
        Path(node.root, "run").write_text("a file in the way")
        said = start_and_fail(node, status=ExitStatus.FAILURE)
        assert f"standfastd: {node.run_dir}" in said


@pytest.mark.long
def test_socket_path_that_is_too_long_for_the_kernel_is_named() -> None:
    with rig("vapp1") as cluster:
        deep = Node(cluster, "d" * 120, 1)
        deep.conf.write_text(cluster.conf())
        said = start_and_fail(deep, "--name", "vapp1")
        assert "control.sock" in said


@pytest.mark.long
def test_options_that_do_not_belong_together_are_refused() -> None:
    with rig("vapp1") as cluster:
        node = one_node(cluster)
        command = [*cluster.command("vapp1")[:6], "--engine", "local"]
        done = subprocess.run(command, env=node.environment, capture_output=True, check=False, text=True)
        assert (done.returncode, "--sequencer is required with --engine local" in done.stderr) == (2, True)


def test_daemon_of_a_cluster_of_one_needs_no_sequencer_and_takes_no_second_node_while_it_runs() -> None:
    with rig("vapp1") as cluster:
        node = one_node(cluster)
        node.conf.write_text(cluster.conf(cluster.service("web")))
        command = [*cluster.command("vapp1")[:6], "--engine", "solo"]
        with (cluster.folder / "solo.log").open("wb") as log:
            node.daemon = subprocess.Popen(command, env=node.environment, stderr=log)
        assert cluster.owner("web") is node
        grown = node.conf.read_text().replace('config_version="1"', 'config_version="2"')
        grown = grown.replace("</clusternodes>", '<clusternode name="vapp2" nodeid="2"/></clusternodes>')
        answer = node.ask(UpdateConfig(grown))
        assert isinstance(answer, UpdateRejected)
        assert "2 nodes need corosync: stop the cluster" in answer.findings[0]
        changes = node.ask(GetChanges(grown))
        assert isinstance(changes, Changes)
        assert changes.stop
        assert node.end() == 0
        assert not node.runs("web")


def test_daemon_goes_to_the_background_when_it_is_ready() -> None:
    with rig("vapp1") as cluster:
        node = one_node(cluster)
        command = [part for part in cluster.command("vapp1") if part != "--foreground"]
        with (cluster.folder / "background.log").open("wb") as log:
            done = subprocess.run(command, env=node.environment, stderr=log, check=False, timeout=30)
        assert done.returncode == 0
        assert node.status() is not None
        pid = int((node.run_dir / "daemon.lock").read_text().split()[0])
        assert Path(f"/proc/{pid}/stat").read_text().split()[5] == str(pid)


@pytest.mark.long
def test_daemon_that_cannot_start_in_the_background_reports_it_in_the_foreground() -> None:
    with rig("vapp1") as cluster:
        node = cluster.nodes[0]
        command = [part for part in cluster.command("vapp1") if part != "--foreground"]
        done = subprocess.run(
            command, env=node.environment, capture_output=True, check=False, timeout=30, text=True
        )
        assert (done.returncode, "cannot read" in done.stderr) == (1, True)


@pytest.mark.long
def test_other_peoples_agents_are_found_in_the_directories_that_are_named() -> None:
    with rig("vapp1") as cluster:
        node = one_node(cluster)
        folder = cluster.folder / "agents"
        folder.mkdir()
        agent = folder / "lamp.sh"
        agent.write_text(LAMP)
        agent.chmod(0o755)
        (folder / "notes.txt").write_text("no agent")
        (folder / "talker").write_text("#!/bin/sh\nyes\n")
        (folder / "talker").chmod(0o755)
        lamp = '<service name="light"><lamp name="hall" power="60"/></service>'
        node.conf.write_text(cluster.conf(lamp))
        node.power_on()
        node.start("--agents", str(folder))
        assert cluster.owner("light") is node
        assert (node.root / "lamp-hall").read_text() == "start 60 lamp:hall\n"
        assert "the lamp says hello" in "".join(p.read_text() for p in (node.run_dir / "output").iterdir())
        assert node.end() == 0
        eventually(lambda: not (node.root / "lamp-hall").exists())


LAMP = """#!/bin/sh
place="$STANDFAST_PREFIX/lamp-$OCF_RESKEY_name"
case "$1" in
meta-data) cat <<'XML'
<?xml version="1.0"?>
<resource-agent name="lamp" version="1.0">
<parameters>
<parameter name="name" primary="1" unique="1" required="1"><content type="string"/></parameter>
<parameter name="power"><content type="string"/></parameter>
</parameters>
<actions>
<action name="start" timeout="5"/><action name="stop" timeout="5"/><action name="status" timeout="5" interval="10"/>
</actions>
</resource-agent>
XML
;;
start) echo "the lamp says hello"; echo "start $OCF_RESKEY_power $OCF_RESOURCE_INSTANCE" >"$place" ;;
stop) rm -f "$place" ;;
status) [ -f "$place" ] ;;
esac
"""


@pytest.mark.long
def test_watchdog_of_the_settings_file_is_used_without_systemd() -> None:
    with rig("vapp1") as cluster:
        node = one_node(cluster)
        (node.root / "etc/default").mkdir(parents=True, exist_ok=True)
        (node.root / "etc/default/standfast").write_text("STANDFAST_WATCHDOG=/dev/null\n")
        assert "/dev/null: not a watchdog device" in start_and_fail(node)


@pytest.mark.long
def test_node_without_the_sbd_daemon_neither_starts_with_fence_sbd_nor_accepts_it() -> None:
    with rig("vapp1") as cluster:
        node = one_node(cluster)
        conf = node.conf.read_text()
        with_sbd = conf.replace('agent="fence_lab"', 'agent="fence_sbd" devices="/dev/null"')
        node.conf.write_text(with_sbd)
        assert "sbd daemon is not running" in start_and_fail(node)

        node.conf.write_text(conf)
        node.start()
        cluster.wait_online(node)
        answer = node.ask(UpdateConfig(with_sbd.replace('config_version="1"', 'config_version="2"')))
        assert "sbd daemon is not running" in repr(answer)
