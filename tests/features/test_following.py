"""Two services that are never on one node: the shipped event script, asking a whole cluster in virtual time."""

import os
import subprocess
import sys
from collections import deque
from pathlib import Path

import pytest
from msgspec import json

from standfast.cli.tests.daemon_double import Reply, serving
from standfast.cluster.explanation.script_events import ScriptEvent, ServiceScriptEvent, list_script_events
from standfast.cluster.explanation.status import build_cluster_status
from standfast.cluster.participant_events import RequestSubmitted
from standfast.cluster.tests.cluster_story import ClusterStory
from standfast.cluster.tests.story_machine import RUNNING, Machine
from standfast.cluster.tests.story_world import state_of
from standfast.ids import NodeId, ServiceName
from standfast.services.state.proposal import ServiceRequest
from standfast.wire.control.protocol import Call, GetStatus, OperateService, ServiceOperationResult
from standfast.wire.paths import PREFIX_VARIABLE, paths_under

pytestmark = pytest.mark.system

SERVER, REPLICA = ServiceName("service:db"), ServiceName("service:replica")
SCRIPT = "from standfast.cli.follow_service import follow_service; follow_service('db', 'replica'{})"
SCRIPTS_MAX = 40  # events that one command of a story may lead to


class Followed:
    """A story whose node 1 runs the script for each event, one after the other, as the daemon does."""

    def __init__(self, prefix: Path, *settings: str, master: str = "") -> None:
        self.prefix = prefix
        self.script = SCRIPT.format(f", master={master!r}" if master else "")
        self.story = ClusterStory()
        self.events: deque[ScriptEvent] = deque()
        self.moments: list[str] = []  # where both ran, after each change
        self.requests = 0
        for command in (*settings, f"service {SERVER}", f"service {REPLICA}", "begin"):
            self.story.narrator(command)
        self.first = self.story.world.machines[NodeId(1)]
        self.seen = state_of(self.first)

    def tell(self, *commands: str, meanwhile: str = "") -> list[str]:
        """Return where the server and its replica ran, one moment after the other, with what the script did about it.

        That is about the last command; `meanwhile` is one that comes before the script begins.
        """
        for command in commands[:-1]:
            self.story.narrator(command)
        self.seen = state_of(self.first)
        self.moments = [self._places()]
        self.story.world.watch = self._look
        with serving(Path(paths_under(str(self.prefix)).control_socket), self._reply):
            self.story.narrator(commands[-1])
            if meanwhile:
                self.story.narrator(meanwhile)
            for _ in range(SCRIPTS_MAX):
                if not self.events:
                    return self.moments
                self._run(self.events.popleft())
        raise AssertionError(f"it never comes to rest: {self.moments}")

    def _look(self, machine: Machine) -> None:
        before, self.seen = self.seen, state_of(self.first)
        if machine is self.first and before is not None and self.seen is not None:
            self.events.extend(
                e for e in list_script_events(before, self.seen) if isinstance(e, ServiceScriptEvent)
            )
        if self._places() != self.moments[-1]:
            self.moments.append(self._places())

    def _places(self) -> str:
        machines = self.story.world.machines.values()
        where = [[str(m.nodeid) for m in machines if m.truth.get(s) == RUNNING] for s in (SERVER, REPLICA)]
        return " ".join("+".join(nodes) or "-" for nodes in where)

    def _run(self, event: ScriptEvent) -> None:
        ran = subprocess.run(
            [sys.executable, "-I", "-c", self.script],
            env={"PATH": os.environ["PATH"], "STANDFAST_EVENT": "1", PREFIX_VARIABLE: str(self.prefix)},
            input=json.encode(event) + b"\n",
            capture_output=True,
            check=False,
            timeout=60,
        )
        assert (ran.returncode, ran.stderr) == (0, b"")

    def _reply(self, call: Call) -> Reply:
        daemon = self.first.daemon
        assert daemon is not None
        if isinstance(call, GetStatus):
            return [build_cluster_status(daemon, 0, addresses={}, clients=1)]
        assert isinstance(call, OperateService)
        self.requests += 1
        number = f"script-{self.requests}"
        target = None if call.target is None else NodeId(int(call.target.removeprefix("node")))
        request = ServiceRequest(
            id=number,
            operation=call.operation,
            service=call.service,
            asked_by=NodeId(1),
            target=target,
            by_domain=call.by_domain,
        )
        self.story.world.open_requests[number] = NodeId(1)
        self.story.world.feed(self.first, RequestSubmitted(request))
        self.story.world.settle()
        state = state_of(self.first)
        assert state is not None
        outcome = next(o for o in state.outcomes if o.request == number)
        owner = None if outcome.owner is None else state.name_of(outcome.owner)
        return [ServiceOperationResult(code=outcome.code, owner=owner, text=str(outcome.text))]


THREE = ("nodes 1 2 3",)
TWO = ("nodes 1 2", "two_node")
APART = (f"ask -r {SERVER} by=1 on=2", f"ask -r {REPLICA} by=1 on=1")


@pytest.mark.parametrize(
    ("failure", "moments"),
    [
        # The cluster has started the server again before the script begins: in place, or on the third node.
        (f"check {SERVER} failed", ["2 1", "- 1", "2 1", "- 1", "- -", "- 2", "1 2"]),
        ("dies 2", ["2 1", "- 1", "3 1", "- 1", "- -", "- 3", "1 3"]),
    ],
)
def test_server_is_started_where_its_replica_ran_when_that_has_left(
    tmp_path: Path, failure: str, moments: list[str]
) -> None:
    assert Followed(tmp_path, *THREE).tell(*APART, failure) == moments


@pytest.mark.parametrize(
    ("master", "moments"),
    [
        ("", ["2 1", "- 1", "1 1"]),
        ("db", ["2 1", "- 1", "1 1", "1 -"]),
        ("replica", ["2 1", "- 1", "1 1", "- 1"]),
    ],
)
def test_last_node_runs_the_master(tmp_path: Path, master: str, moments: list[str]) -> None:
    assert Followed(tmp_path, *TWO, master=master).tell(*APART, "dies 2") == moments


@pytest.mark.parametrize(("master", "last"), [("", "2 1"), ("db", "1 -"), ("replica", "2 1")])
def test_replica_that_cannot_leave_yields_to_the_master_only(tmp_path: Path, master: str, last: str) -> None:
    commands = (*APART, f"start_fails {REPLICA} 2", f"check {SERVER} failed")
    moments = Followed(tmp_path, *TWO, master=master).tell(*commands)
    assert (moments[-1], "1 1" in moments, "2 2" in moments) == (last, False, False)


def test_server_that_starts_nowhere_does_not_chase_its_replica(tmp_path: Path) -> None:
    commands = (*APART, f"start_fails {SERVER} 1,2,3", f"check {SERVER} failed")
    assert Followed(tmp_path, *THREE).tell(*commands) == ["2 1", "- 1", "- -", "- 2"]


def test_server_that_is_disabled_stays_so(tmp_path: Path) -> None:
    followed = Followed(tmp_path, *THREE)
    moments = followed.tell(*APART, f"check {SERVER} failed", meanwhile=f"ask -d {SERVER} by=1")
    assert moments == ["2 1", "- 1", "2 1", "- 1"]


def test_server_that_an_operator_moves_is_left_there(tmp_path: Path) -> None:
    assert Followed(tmp_path, *THREE).tell(*APART, f"ask -r {SERVER} by=1 on=3") == ["2 1", "- 1", "3 1"]
