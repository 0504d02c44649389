"""What an operator fences is fenced once, and the history of all nodes says that it was he."""

import json
from typing import Any

import pytest
from tests.corosync.lone_node import reason_against
from tests.corosync.machines import short_folder
from tests.corosync.storm_lab import need_corosync, storm_rig
from tests.corosync.storm_rig import SERVICE
from tests.support.lab_logs import report_lab_logs
from tests.support.waiting import eventually

from standfast.lab import isolation
from standfast.lab.cluster import Lab, LabOptions

pytestmark = [pytest.mark.lab, pytest.mark.timeout(300)]


def said(lab: Lab, name: str, *command: str) -> str:
    """Run a command that has to succeed on a node, and return what it prints."""
    result = lab.node(name).run(command, timeout_s=120)
    assert result.returncode == 0, f"{' '.join(command)}\n{result.stdout}{result.stderr}"
    return result.stdout


def members(lab: Lab) -> list[str]:
    result = lab.node("vapp1").run(["fence_tool", "ls"], timeout_s=30)
    rows = [line.split()[1:] for line in result.stdout.splitlines() if line.startswith("members")]
    return rows[0] if rows else []


def fencings(lab: Lab, name: str) -> list[dict[str, Any]]:
    """The finished fencings of vapp3 that a node remembers."""
    found: list[dict[str, Any]] = json.loads(
        said(lab, name, "standfast", "fence", "history", "vapp3", "--json")
    )
    return found


@pytest.mark.parametrize("corosync", [False, True], ids=["embedded", "corosync"])
def test_drill_and_fence_node_count_as_the_fencing_of_the_loss_that_they_cause(corosync: bool) -> None:
    if reason := isolation.find_namespace_problem() or (reason_against("corosync") if corosync else ""):
        pytest.skip(reason)
    with (
        short_folder() as folder,
        Lab.up(LabOptions(directory=folder, nodes=3, corosync=corosync)) as lab,
        report_lab_logs(folder),
    ):
        eventually(lambda: members(lab) == ["1", "2", "3"], within_s=60)
        before = len(fencings(lab, "vapp2"))
        drill = said(lab, "vapp1", "standfast", "fence", "drill", "vapp3", "--yes")
        said(lab, "vapp2", "fence_node", "vapp3")
        eventually(
            lambda: len(fencings(lab, "vapp1")) == before + 2 and members(lab) == ["1", "2", "3"], within_s=60
        )
        assert "vapp3 rejoined" in drill
        for node in ("vapp1", "vapp2"):
            last = fencings(lab, node)[before:]
            assert [(f["how"], f["by"], f["reason"], f["attempts"]) for f in last] == [
                ("external", "vapp1", "an operator ran a fencing drill from vapp1", 0),
                ("external", "vapp2", "an operator fenced it from vapp2", 0),
            ]
            assert [[run["action"] for run in f["runs"]] for f in last] == [["off", "on"], ["off", "on"]]


@pytest.mark.timing
@pytest.mark.parametrize("command", ["drill", pytest.param("node", marks=pytest.mark.long)])
def test_requested_fencing_names_swapped_plugs_and_passes_when_the_cables_are_corrected(command: str) -> None:
    need_corosync()
    cables = {"vapp2": "vapp3", "vapp3": "vapp2"}

    def answer(action, node, switch):
        return "error this device has no list" if action == "list" else switch(action, cables.get(node, node))

    with storm_rig(3, switch=answer) as rig:
        rig.shell("vapp1", f"clusvcadm -d {SERVICE}")

        def run(*words: str):
            return rig.node("vapp1").run(("standfast", "fence", *words), timeout_s=90)

        drill = run(command, "vapp3", "--yes")
        assert (drill.returncode, "confirmed off" in drill.stdout) == (1, False)
        assert "vapp3 kept running when it was fenced, and vapp2 went down instead" in drill.stderr
        eventually(lambda: members(rig.lab) == ["1", "2", "3"], within_s=60)
        assert "agent" not in [one["how"] for one in fencings(rig.lab, "vapp1")]
        cables.clear()
        assert run("check", "vapp3").returncode == 1
        assert run(command, "vapp3", "--yes").returncode == 0
        assert run("check", "vapp3").returncode == 0
        assert "standfast fence drill vapp2" in run("check", "vapp2", "--last").stdout


@pytest.mark.long
@pytest.mark.timing
def test_cluster_test_names_swapped_plugs() -> None:
    need_corosync()
    cables = {"vapp2": "vapp3", "vapp3": "vapp2"}

    def answer(action, node, switch):
        return "error this device has no list" if action == "list" else switch(action, cables.get(node, node))

    with storm_rig(3, switch=answer) as rig:
        rig.shell("vapp1", f"clusvcadm -d {SERVICE}")
        words = ("standfast", "cluster", "test", "--yes", "--without", "vapp1")
        done = rig.node("vapp1").run(words, timeout_s=120)
        assert done.returncode == 1
        assert "vapp2 kept running when it was fenced, and vapp3 went down" in done.stdout + done.stderr
