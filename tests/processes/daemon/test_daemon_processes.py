"""A service's process that dies is noticed at once: in these tests no regular check comes in time."""

import json
import os
import signal
from contextlib import suppress
from pathlib import Path

import pytest
from tests.processes.daemon.marked_processes import is_alive
from tests.processes.daemon.rig import Node, Rig, rig
from tests.processes.daemon.test_administration import run
from tests.support.waiting import eventually

from standfast.wire.control.config import UpdateConfig, Updated
from standfast.wire.paths import paths_under

pytestmark = pytest.mark.lab

NEVER = 'status_poll_interval="36000"'
SLEEPER = '<service name="nap"><process name="nap" command="/bin/sleep 1000"/></service>'


def main_process(node: Node) -> int | None:
    """The number of the process that the agent has noted, None while there is none that lives."""
    with suppress(FileNotFoundError):
        pid = int(
            Path(paths_under(str(node.root)).get_resource_pid_file("process:nap")).read_text().split()[0]
        )
        return pid if is_alive(pid) else None
    return None


def kill_and_await_successor(made: Rig, node: Node) -> None:
    pid = main_process(node)
    assert pid is not None
    os.kill(pid, signal.SIGKILL)
    eventually(lambda: main_process(node) not in {None, pid}, what="a new process")
    assert made.owner("nap") is node


def test_process_that_dies_is_restarted_without_waiting_for_a_check() -> None:
    with rig("vapp1") as made:
        made.start(made.conf(SLEEPER, rm=NEVER))
        node = made.owner("nap")
        kill_and_await_successor(made, node)
        kill_and_await_successor(made, node)


@pytest.mark.long
def test_program_that_a_script_has_started_is_restarted_without_waiting_for_a_check() -> None:
    with rig("vapp1") as made:
        made.start(made.conf(made.service("nap"), rm=NEVER))
        node = made.owner("nap")
        pid = node.pid_of("nap")
        os.kill(pid, signal.SIGKILL)
        eventually(lambda: node.runs("nap") and node.pid_of("nap") != pid, what="a new process")
        assert made.owner("nap") is node


@pytest.mark.long
def test_process_of_an_adopted_service_is_watched_too() -> None:
    with rig("vapp1") as made:
        made.start(made.conf(SLEEPER, rm=NEVER))
        node = made.owner("nap")
        pid = main_process(node)
        node.kill()
        node.start()
        made.wait_online(node)
        assert made.owner("nap") is node
        assert main_process(node) == pid
        kill_and_await_successor(made, node)


@pytest.mark.long
def test_process_that_ends_while_its_service_is_changed_is_missed_afterwards() -> None:
    with rig("vapp1") as made:
        made.start(made.conf(SLEEPER, rm=NEVER))
        node = made.owner("nap")
        pid = main_process(node)
        assert pid is not None
        once = f'if [ "$1" = start ] && [ ! -e "$place.killed" ]; then touch "$place.killed"; kill -9 {pid}; sleep 1; fi'
        more = f'<script name="killer" file="{made.script("killer", once)}"/></service>'
        changed = made.conf(SLEEPER.replace("</service>", more), version=2, rm=NEVER)
        assert isinstance(node.ask(UpdateConfig(changed)), Updated)
        eventually(lambda: main_process(node) not in {None, pid}, what="a new process")
        assert [call for call in node.calls("killer") if call != "status"][:3] == ["start", "stop", "start"]
        (outage,) = eventually(lambda: json.loads(run(node, "report --json"))["outages"])
        assert outage["unsure_ms"] >= 1000  # the rest of the slow start


def test_agent_of_the_ocf_kind_is_used_as_it_is() -> None:
    if not Path("/usr/lib/ocf/resource.d/heartbeat/Dummy").exists():
        pytest.skip("the package resource-agents is not installed")
    with rig("vapp1") as made:
        made.start(made.conf('<service name="nap"/>'))
        node = made.owner("nap")
        # The daemon hears of the agent by an update.
        new = made.conf('<service name="nap"><ocf.heartbeat.Dummy name="test"/></service>', version=2)
        assert isinstance(node.ask(UpdateConfig(new)), Updated)
        output = node.run_dir / "output"
        eventually(lambda: any(output.glob("Dummy-*.state")))
        (state,) = output.glob("Dummy-*.state")
        assert node.end() == 0
        assert not state.exists()
