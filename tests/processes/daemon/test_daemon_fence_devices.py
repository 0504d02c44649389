"""Fence devices under real daemons: checked before they are needed, used by hand, and never given a secret to show."""

import os
import subprocess
import sys
from pathlib import Path

import pytest
from tests.processes.daemon.rig import Node, Rig, rig
from tests.support.fake_power_switch import Plugs
from tests.support.waiting import eventually

from standfast.node.files.record_reader import RecordReader
from standfast.wire.control.fencing import CheckFencing, Fenced, FenceNode, FenceReport, GetFencing, Proof
from standfast.wire.control.protocol import AcknowledgeFencing, Failure

pytestmark = pytest.mark.lab

SECRET = "canary-4711"


def with_plugs(cluster: Rig, names: str, more: str = "", *services: str) -> tuple[Plugs, str]:
    """Return a device whose plugs 1 and 2 are the nodes', as cluster.conf has it, and that file."""
    plugs = Plugs(cluster.folder / "plugs", "1", "2", names=names)
    (plugs.folder / "password").write_text(SECRET)
    conf = cluster.conf(*services).replace('agent="fence_lab"', f'agent="{plugs.folder}/fence_plugs" {more}')
    return plugs, conf.replace('plug="vapp1"', 'plug="1"').replace('plug="vapp2"', 'plug="2"')


def report(node: Node) -> FenceReport:
    answer = node.ask(GetFencing())
    assert isinstance(answer, FenceReport)
    return answer


def recorded(node: Node) -> str:
    """Return what the node's daemon was told."""
    return "".join(map(repr, RecordReader(node.state_dir / "record").iter_lines()))


def seen_in_proc(secret: str) -> list[str]:
    """Return the files in /proc that show the secret in the arguments or the environment of any process."""
    found = []
    for process in Path("/proc").glob("[0-9]*"):
        for name in ("cmdline", "environ"):
            try:
                if secret.encode() in (process / name).read_bytes():
                    found.append(str(process / name))
            except OSError:  # it has ended, or is none of ours
                continue
    return found


def test_check_finds_two_swapped_plugs_before_they_are_needed_and_they_are_never_switched() -> None:
    with rig() as cluster:
        plugs, conf = with_plugs(cluster, "1,vapp2\n2,vapp1\n", f'passwd="{SECRET}"')
        cluster.start(conf)
        first, second = cluster.nodes
        checked = first.ask(CheckFencing())
        assert isinstance(checked, FenceReport)
        assert [p.path.proof for p in checked.paths] == [Proof.FAILED, Proof.FAILED]
        assert len(checked.alarms) == 2
        status = first.status()
        assert status is not None
        assert 'labels plug 2 "vapp1", not "vapp2"' in " ".join(status.alarms)
        second.power_off()
        eventually(lambda: "fence.failed" in first.log)
        assert (plugs.is_on("1"), plugs.is_on("2")) == (True, True)


def test_secret_is_in_no_argument_environment_log_or_history_while_an_agent_runs() -> None:
    with rig() as cluster:
        secret_file = cluster.folder / "secret"
        secret_file.write_text(f"{SECRET}\n")
        plugs, conf = with_plugs(cluster, "", f'passwd_file="{secret_file}"')
        cluster.start(conf)
        first, second = cluster.nodes
        plugs.has_fault("hangs")
        second.power_off()
        eventually(lambda: "off 2" in plugs.asked)
        assert f"passwd={SECRET}" in plugs.lines
        assert seen_in_proc(SECRET) == []
        plugs.has_fault("refuses")
        first.ask(AcknowledgeFencing("vapp2"))
        failed = first.ask(FenceNode(nodename="vapp2"))
        assert isinstance(failed, Fenced)
        assert "locked for ****" in failed.text
        shown = first.log + repr(first.history()) + repr(report(first))
        kept = "".join(f.read_text(errors="replace") for f in first.state_dir.rglob("*") if f.is_file())
        eventually(lambda: "locked for ****" in recorded(first))
        assert SECRET not in shown + kept + recorded(first)


def test_node_that_was_fenced_by_hand_is_not_fenced_again_and_all_remember_it() -> None:
    with rig() as cluster:
        cluster.start(cluster.conf(cluster.service("web")))
        owner = cluster.owner("web")
        other = cluster.other(owner)
        itself = owner.ask(FenceNode(nodename=owner.name))
        drill = other.ask(FenceNode(nodename=owner.name, drill=True))
        assert isinstance(itself, Failure)
        assert isinstance(drill, Failure)
        done = other.ask(FenceNode(nodename=owner.name))
        assert isinstance(done, Fenced)
        assert done.result == "success", done
        eventually(lambda: other.runs("web"))
        assert cluster.power.asked.count(f"off {owner.name}") == 1
        last = report(other).history[-1]
        assert (last.victim, last.how, last.by) == (owner.name, "external", other.name)
        assert last.waited == ("service:web",)
        assert f'"victim":"{owner.name}","nodeid"' in (other.state_dir / "fencings.log").read_text()


def test_node_gets_its_access_back_before_it_is_an_active_member() -> None:
    with rig() as cluster:
        plugs, conf = with_plugs(cluster, "", f'passwd="{SECRET}"')
        unfence = '<unfence><device name="power" plug="2" action="on"/></unfence></clusternode>'
        head, tail = conf.rsplit("</clusternode>", 1)
        (plugs.folder / "2").write_text("off\n")
        agent = plugs.folder / "fence_plugs"
        agent.write_text(agent.read_text().replace('"on"/>', '"on" on_target="1" automatic="1"/>'))
        cluster.start(head + unfence + tail)
        assert plugs.is_on("2")
        first, second = cluster.nodes
        assert os.fspath(plugs.folder) not in first.log
        elsewhere = first.ask(FenceNode(nodename=second.name, unfence=True))
        assert isinstance(elsewhere, Failure)
        assert elsewhere.text.endswith(f"run this on {second.name} itself: standfast fence unfence")
        itself = second.ask(FenceNode(nodename=second.name, unfence=True))
        assert isinstance(itself, Fenced)
        assert itself.result == "success"


def test_outlet_that_was_off_while_its_node_ran_is_skipped_even_after_a_cold_start() -> None:
    with rig() as cluster:
        plugs = Plugs(cluster.folder / "plugs", "7")
        (plugs.folder / "7").write_text("off\n")
        method = '<method name="pdu"><device name="pdu" plug="7"/></method>'
        device = f'<fencedevice name="pdu" agent="{plugs.folder}/fence_plugs"/>'
        conf = cluster.conf().replace('nodeid="2"><fence>', f'nodeid="2"><fence>{method}')
        cluster.start(conf.replace("<fencedevices>", f"<fencedevices>{device}"))
        first, second = cluster.nodes
        first.ask(CheckFencing())
        eventually(
            lambda: any(b"reports-off" in one.read_bytes() for one in first.state_dir.glob("store*.json"))
        )
        second.freeze()
        first.power_off()
        second.power_off()
        first.power_on()
        first.start()
        eventually(first.takes_part)
        done = first.ask(FenceNode(nodename="vapp2"))
        assert (done.result, done.text) == ("success", "method power, agent fence_lab")
        assert "is not trusted" in done.runs[0].said
        assert set(plugs.asked) == {"status 7"}


def test_guest_that_was_already_off_stays_off_with_a_warning_until_it_rejoins() -> None:
    with rig() as cluster:
        plugs, conf = with_plugs(cluster, "", f'passwd="{SECRET}"')
        agent = (plugs.folder / "fence_plugs").rename(plugs.folder / "fence_vbox")
        agent.write_text(agent.read_text().replace("Powered OFF", "Already OFF"))
        cluster.start(conf.replace("fence_plugs", "fence_vbox"))
        first, second = cluster.nodes
        second.power_off()
        eventually(lambda: "do not resume it" in repr(first.status()))
        second.power_on()
        second.start()
        eventually(lambda: "do not resume it" not in repr(first.status()))
        assert "on 2" not in plugs.asked


@pytest.mark.long
def test_fence_node_command_fails_if_the_node_keeps_running() -> None:
    with rig() as cluster:
        cluster.start(with_plugs(cluster, "", f'passwd="{SECRET}"')[1])
        words = [Path(sys.executable).with_name("standfast"), "fence", "node", "vapp2", "--yes"]
        done = subprocess.run(
            words, env=cluster.nodes[0].environment, capture_output=True, text=True, check=False
        )
        assert (done.returncode, "vapp2 kept running" in done.stderr) == (1, True), done


@pytest.mark.long
def test_device_is_distrusted_when_a_node_survives_its_manual_fencing() -> None:
    with rig() as cluster:
        cluster.start(with_plugs(cluster, "", f'passwd="{SECRET}"')[1])
        first, second = cluster.nodes
        assert first.ask(FenceNode(nodename="vapp2")).result == "failed"
        eventually(lambda: "vapp2 kept running" in " ".join(report(first).alarms))
        second.power_off()
        eventually(lambda: "is not trusted" in " ".join(one.text for one in report(first).victims))
        assert "is not trusted" in first.ask(FenceNode(nodename="vapp2")).text  # a lost node allows no retest
