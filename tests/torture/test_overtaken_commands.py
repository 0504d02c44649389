"""Commands that another administrator's command overtakes between their plan and their end."""

import tempfile
from collections.abc import Iterator
from pathlib import Path
from subprocess import CompletedProcess

import pytest
from tests.corosync.storm_lab import need_corosync
from tests.support.waiting import eventually
from tests.torture.nodes import LabNodes, boot_nodes
from tests.torture.workload import Variant, Workload

pytestmark = [pytest.mark.lab, pytest.mark.long, pytest.mark.timeout(900)]

NAMES = ("vapp1", "vapp2", "vapp3")
# Runs the second command once, after the first remote command that matches the pattern.
SSH = """#!/bin/sh
{shared}/ssh "$@" || exit
case "$*" in {pattern}) ;; *) exit 0 ;; esac
rm "$0.armed" 2>/dev/null || exit 0
{shared}/ssh -- vapp2 'PATH={shared}:$PATH standfast {second}' </dev/null >"$0.log" 2>&1 && rm "$0.log"
"""
# Runs it before that remote command.
DELAYED_SSH = """#!/bin/sh
case "$*" in {pattern})
  rm "$0.armed" 2>/dev/null &&
    {shared}/ssh -- vapp2 'PATH={shared}:$PATH standfast {second}' </dev/null >"$0.log" 2>&1 && rm "$0.log" ;;
esac
exec {shared}/ssh "$@"
"""


@pytest.fixture
def nodes() -> Iterator[LabNodes]:
    need_corosync()
    with tempfile.TemporaryDirectory(prefix="sf-", dir="/tmp") as directory:
        workload = Workload(Path(directory, "shared"), Variant(NAMES, False, False))
        workload.POST_JOIN_DELAY_S = 120
        with boot_nodes(workload, (), print, console=False) as booted:
            eventually(lambda: (s := booted.read_status("vapp1")) and all(one.manager for one in s.nodes))
            yield booted


def run_overtaken(
    nodes: LabNodes, first: str, pattern: str, second: str, script: str = SSH
) -> CompletedProcess[str]:
    shared = nodes.lab.place.directory.with_name("shared")
    ssh = shared / "overtaking/ssh"
    ssh.parent.mkdir(exist_ok=True)
    ssh.write_text(script.format(shared=shared, pattern=pattern, second=second))
    ssh.chmod(0o755)
    ssh.with_suffix(".armed").touch()
    result = nodes.lab.node("vapp1").run(("sh", "-c", f"PATH={ssh.parent}:$PATH standfast {first} --yes"))
    assert not ssh.with_suffix(".armed").exists(), result
    assert not ssh.with_suffix(".log").exists(), ssh.with_suffix(".log").read_text()
    return result


def test_key_rotation_and_node_changes_use_each_others_results(nodes: LabNodes) -> None:
    keys = [nodes.lab.place.cluster_conf(node).with_name("authkey") for node in NAMES]
    result = run_overtaken(nodes, "cluster rotate-key", "*vapp3*step", "node remove vapp3 --yes")
    assert (result.returncode, keys[2].exists()) == (0, False), result

    old = keys[0].read_bytes()
    result = run_overtaken(
        nodes, "node add vapp3 --fence fence port=vapp3", "*vapp3*step", "cluster rotate-key"
    )
    assert result.returncode == 0, result
    assert keys[2].read_bytes() == keys[0].read_bytes() != old


def test_start_does_not_wait_for_a_node_that_was_stopped_again(nodes: LabNodes) -> None:
    assert nodes.run_command("vapp2", "standfast", "node", "stop").returncode == 0
    result = run_overtaken(nodes, "cluster start", "*--no-wait*", "node stop")
    assert (result.returncode, "was stopped meanwhile on vapp2" in result.stderr) == (1, True), result


def test_named_node_is_stopped_and_started_from_another(nodes: LabNodes) -> None:
    def run(command: str, status: int = 0) -> str:
        shared = nodes.lab.place.directory.with_name("shared")
        result = nodes.lab.node("vapp1").run(
            ("sh", "-c", f"PATH={shared}:$PATH standfast {command} </dev/null 2>&1")
        )
        print(result.stdout)
        assert result.returncode == status
        return result.stdout

    assert "without quorum" in run("cluster stop vapp2 vapp3", 1)
    assert "vapp3" in run("node stop vap3", 2)
    run("node stop vapp3 --yes")
    assert nodes.read_status("vapp3") is None
    run("node start vapp3")
    assert [(one.manager, one.membership.fenced_s) for one in nodes.read_status("vapp3").nodes] == [
        (True, 0)
    ] * 3
    run("cluster stop --yes")
    assert "may fence vapp1" in run("cluster start vapp2 vapp3 --dry-run")
    refusal = run("cluster start vapp2 vapp3", 1)
    assert ("may fence vapp1" in refusal, "Continue?" in refusal, nodes.read_status("vapp2")) == (
        True,
        False,
        None,
    )
    run("cluster start vapp2 vapp3 --yes")
    run("cluster start vapp1")


def test_last_step_of_a_stop_spares_a_cluster_that_was_started_again(nodes: LabNodes) -> None:
    result = run_overtaken(nodes, "cluster stop", "*vapp3*down*", "cluster start", DELAYED_SSH)
    assert (result.returncode, "was started again meanwhile" in result.stderr) == (1, True), result
    assert all(one.manager for one in nodes.read_status("vapp3").nodes)
