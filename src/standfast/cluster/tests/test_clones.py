"""Copies of clones in a cluster of real state machines with scripted agents."""

import re

import pytest

from standfast.cluster.explanation.service_reason import explain_service_state
from standfast.cluster.participant_events import RequestSubmitted
from standfast.cluster.services.scheduler_input import build_scheduler_context
from standfast.cluster.state import ClusterState, ConfigRequest
from standfast.cluster.tests.cluster_story import ClusterStory
from standfast.cluster.tests.story_world import state_of
from standfast.conf.load import load
from standfast.conf.model import Cluster
from standfast.ids import NodeId

ORDERED_DOMAIN = (
    '<failoverdomains><failoverdomain name="d" ordered="1" nofailback="{}">'
    + "".join(f'<failoverdomainnode name="node{n}" priority="{4 - n}"/>' for n in (1, 2, 3))
    + "</failoverdomain></failoverdomains>"
)


def make_service(policy: str = "", script: str = "a", name: str = "web", rules: str = "") -> str:
    return f'<service name="{name}" {policy}>{rules}<script name="{script}" file="/bin/{script}"/></service>'


def make_clone(copies: object = "all", options: str = "", **service: str) -> str:
    return f'<clone copies="{copies}" {options}>{make_service(**service)}</clone>'


def make_config(rm: str, nodes: int, version: int) -> Cluster:
    members = "".join(
        f'<clusternode name="node{n}" nodeid="{n}"><attribute name="master-web" value="1"/>'
        f'<fence><method name="m"><device name="pdu" port="{n}"/>'
        "</method></fence></clusternode>"
        for n in range(1, nodes + 1)
    )
    text = (
        f'<cluster name="story" config_version="{version}"><clusternodes>{members}</clusternodes>'
        f'<fencedevices><fencedevice name="pdu" agent="fence_story"/></fencedevices><rm>{rm}</rm></cluster>'
    )
    loaded = load("cluster.conf", text.encode())
    assert loaded.cluster is not None, loaded
    return loaded.cluster


class Scene:
    """A started cluster. In commands, `@2` stands for the copy of `web` on node 2."""

    def __init__(self, rm: str, *setup: str, nodes: int = 3) -> None:
        self.story = ClusterStory()
        self.world = self.story.world
        self.world.cluster = make_config(rm, nodes, 1)
        self.peak = 0  # the most nodes that ran anything at the same time
        self.world.watch = lambda _: setattr(self, "peak", max(self.peak, len(self.running)))
        self.run(*setup, "begin")

    @property
    def state(self) -> ClusterState:
        return next(filter(None, map(state_of, self.world.machines.values())))

    @property
    def running(self) -> list[int]:
        return [nodeid for nodeid, machine in self.world.machines.items() if machine.truth]

    @property
    def busy(self) -> list[int]:
        return [nodeid for nodeid, machine in self.world.machines.items() if machine.at_work]

    def run(self, *commands: str) -> str:
        expanded = (command.replace(" @", " copy:web@node") for command in commands)
        return "\n".join(line for command in expanded for line in self.story.narrator(command))

    def update(self, rm: str, nodes: int = 3) -> str:
        version, asker = self.state.config.config_version + 1, NodeId(1)
        self.world.cluster = make_config(rm, nodes, version)
        request = ConfigRequest(
            id=f"u{version}", asked_by=asker, document=f"version {version}", cluster=self.world.cluster
        )
        self.world.open_requests[request.id] = asker
        self.world.feed(self.world.machines[asker], RequestSubmitted(request))
        told = self.run("settle")
        assert self.state.config.config_version == version, told
        return told

    def explain(self, node: int) -> str:
        state = self.state
        record = state.service(f"copy:web@node{node}")
        return explain_service_state(record, state, build_scheduler_context(state, state.now_ms))

    def power_cycle(self) -> None:
        self.run("slowly", *(f"dies {nodeid}" for nodeid in self.world.machines))
        self.world.slowly = False
        self.run("begin")


def list_actions(told: str) -> list[str]:
    return re.findall(r"^node (\d (?:starts|stops|changes))", told, re.MULTILINE)


def test_lost_node_does_not_affect_other_copies() -> None:
    scene = Scene(make_clone(), "fencing by hand")
    assert scene.running == [1, 2, 3]
    assert list_actions(scene.run("dies 3", "check @1 failed")) == ["1 stops", "1 starts"]
    scene.run("fenced 3 ok by=1")
    assert scene.explain(3) == "its node was fenced; its node is offline"
    assert list_actions(scene.run("boots 3")) == ["3 starts"]


def test_spare_waits_for_fencing() -> None:
    scene = Scene(make_clone(2), "fencing by hand")
    scene.run("freezes 2")
    assert "copy:web@node2 (may be running)" in scene.explain(3)
    scene.run("fenced 2 ok by=1", "boots 2")
    assert (scene.running, scene.peak) == ([1, 3], 2)


def test_failed_stop_keeps_its_place() -> None:
    scene = Scene(make_clone(2), "stop_fails @2 2")
    scene.run("check @2 failed")
    assert scene.running == [1, 2]
    scene.run("works @2", "ask -d @2 by=1")
    assert (scene.running, scene.peak) == ([1, 3], 2)


def test_failed_start_is_replaced_or_retried() -> None:
    scene = Scene(make_clone(2), "start_fails @1 1")
    scene.run("time 61000")
    assert scene.running == [2, 3]
    assert not any(record.retry_at_ms for record in scene.state.services)
    scene = Scene(make_clone(), "start_fails @1 1")
    assert scene.explain(1) == "start failed: exit 1; it will be retried in 60 s"
    assert list_actions(scene.run("works @1", "time 61000")) == ["1 starts"]


@pytest.mark.parametrize(
    ("copies", "policy", "after_one", "after_two"),
    [
        (2, "", [1, 2], [1, 2]),
        (2, 'recovery="relocate"', [2, 3], [2, 3]),
        (2, 'max_restarts="1" restart_expire_time="600"', [1, 2], [2, 3]),
        (3, 'recovery="relocate"', [1, 2, 3], [1, 2, 3]),
        (3, 'recovery="disable"', [2, 3], [2, 3]),
    ],
)
def test_recovery_policy(copies: int, policy: str, after_one: list[int], after_two: list[int]) -> None:
    scene = Scene(make_clone(copies, policy=policy))
    for expected in (after_one, after_two):
        scene.run("check @1 failed")
        assert (scene.running, scene.peak) == (expected, copies)


def test_ordered_copies_start_and_stop_one_at_a_time() -> None:
    scene = Scene(make_clone(options='ordered="1"'), "agents by hand")
    for command in ("settle", "ask -d service:web by=1"):
        scene.run(command)
        for node in (1, 2, 3):
            assert scene.busy == [node]
            scene.run(f"ended {node} @{node} ok")
    assert not scene.running


@pytest.mark.parametrize(("nofailback", "expected"), [(0, [2, 3]), (1, [1, 2])])
def test_failback(nofailback: int, expected: list[int]) -> None:
    scene = Scene(ORDERED_DOMAIN.format(nofailback) + make_clone(2, policy='domain="d"'))
    assert scene.running == [2, 3]
    scene.run("dies 2", "boots 2", "dies 3", "boots 3")
    assert (scene.running, scene.peak) == (expected, 2)
    assert not any(record.evaluate for record in scene.state.services if record.owner)


@pytest.mark.parametrize("copies", [2, 3])
def test_drain_and_leave(copies: int) -> None:
    scene = Scene(make_clone(copies))
    before = scene.running
    scene.run("drain 1 by=1")
    assert (scene.running, scene.explain(1)) == ([2, 3], "its node is in standby")
    scene.run("undrain 1 by=1")
    assert scene.running == before
    scene.run("leave 1")
    assert (scene.running, scene.peak) == ([2, 3], copies)


def test_undrain_stops_the_replacement() -> None:
    scene = Scene(make_clone(2))
    scene.run("ask -r @2 on=3 by=1", "time 2000", "drain 1 by=1", "undrain 1 by=1")
    assert scene.running == [1, 3]


@pytest.mark.parametrize("option", ["-d", "-s"])
def test_stop_and_enable_whole_clone(option: str) -> None:
    scene = Scene(make_clone(2))
    told = scene.run(f"ask {option} service:web by=3")
    assert (list_actions(told), "SUCCESS" in told) == (["1 stops", "2 stops"], True)
    assert "answers" not in scene.run("agents by hand", "ask -e service:web by=3", "ended 1 @1 ok")
    assert "SUCCESS" in scene.run("ended 2 @2 ok")


def test_enable_reports_copy_that_cannot_start() -> None:
    scene = Scene(make_clone(policy='autostart="0"'), "start_fails @2 2")
    assert "FAIL: copy:web@node2: start failed" in scene.run("ask -e service:web by=1")
    assert scene.running == [1, 3]


def test_disable_cancels_enable() -> None:
    scene = Scene(make_clone(policy='autostart="0"'), "agents by hand")
    scene.run("ask -e service:web by=1")
    scene.world.agents.by_hand = False
    told = scene.run("ask -d service:web by=1")
    assert "superseded" in told
    assert "r2: 0 SUCCESS" in told
    assert not scene.running


def test_requests_for_one_copy_respect_maximum() -> None:
    scene = Scene(make_clone(2))
    scene.run("ask -d service:web on=1 by=2")
    assert "SUCCESS: it is enabled, but not started: it is a spare" in scene.run("ask -e @1 by=2")
    assert "FAIL: it is a spare" in scene.run("ask -R @1 by=2")
    assert (scene.running, scene.peak) == ([2, 3], 2)


def test_frozen_copy_refuses_whole_request() -> None:
    scene = Scene(make_clone())
    told = scene.run("ask -Z @2 by=1", "ask -d service:web by=1")
    assert ("FROZEN: copy:web@node2" in told, scene.running) == (True, [1, 2, 3])
    assert not list_actions(scene.run("ask -Z service:web by=1", "check @1 failed"))
    assert list_actions(scene.run("ask -U service:web by=1")) == ["1 stops", "1 starts"]


def test_move_copy() -> None:
    scene = Scene(make_clone(2), nodes=4)
    assert "specify which instance" in scene.run("ask -r service:web by=1")
    assert "RELOCATE_FAILED on 1: copy:web@node2: it is started" in scene.run("ask -r @1 on=2 by=1")
    assert "SUCCESS on 4" in scene.run("ask -r @1 on=4 by=1")
    assert "SUCCESS on 1" in scene.run("ask -r @4 by=1")
    assert "FAIL: start failed" in scene.run("start_fails @3 3", "ask -r @1 on=3 by=1")
    assert (scene.running, scene.peak) == ([1, 2], 2)


def test_rolling_restart_stops_at_failure() -> None:
    scene = Scene(make_clone())
    told = scene.run("start_fails @2 2", "ask -R service:web by=1")
    assert list_actions(told) == ["1 stops", "1 starts", "2 stops", "2 starts", "2 stops"]
    assert "the remaining copies were not restarted" in told


def test_rolling_restart_survives_coordinator() -> None:
    scene = Scene(make_clone())
    scene.run("agents by hand", "ask -R service:web by=3", "ended 1 @1 ok", "ended 1 @1 ok", "dies 1")
    scene.world.agents.by_hand = False
    told = scene.run("ended 2 @2 ok")
    assert (list_actions(told), "SUCCESS" in told) == (["2 starts", "3 stops", "3 starts"], True)


def test_change_reaches_one_copy_at_a_time() -> None:
    scene = Scene(make_clone())
    scene.run("agents by hand")
    scene.update(make_clone(script="b"))
    for node in (1, 2, 3):
        assert scene.busy == [node]
        scene.run(f"ended {node} @{node} ok")
    assert {record.running_definition for record in scene.state.services} == {2}


def test_primary_is_last() -> None:
    options = 'primaries="1" notify="0"'
    scene = Scene(make_clone(options=options))
    for disturb in (
        lambda: scene.run("ask -R service:web by=1"),
        lambda: scene.update(make_clone(options=options, script="b")),
    ):
        scene.run("ask -r service:web on=2 by=1")
        found = re.findall(r"node (\d) (?:stops|changes) (\w+):", disturb())
        assert found == [("1", "copy"), ("3", "copy"), ("2", "primary"), ("2", "copy")]
        assert scene.state.service("primary:web").owner is not None
    scene.run("ask -r service:web on=3 by=1")
    assert list_actions(scene.update(make_clone(1, options, script="b"))) == [
        "1 stops",
        "2 stops",
        "3 changes",
    ]


def test_change_waits_for_dependent_copies() -> None:
    app = make_clone(name="app", script="app", rules='<after service="web" local="1"/>')
    scene = Scene(make_clone() + app)
    actions = list_actions(scene.update(make_clone(script="b") + app))
    assert actions == [f"{node} {verb}" for node in (1, 2, 3) for verb in ("stops", "changes", "starts")]


def test_change_does_not_wait_for_dependent_that_awaits_its_handover() -> None:
    rules = '<after service="web" local="1"/>'
    scene = Scene(make_clone() + make_clone(name="app", script="x", rules=rules))
    scene.update(make_clone(script="b") + make_clone(name="app", script="y", rules=rules))
    assert {(record.state, record.running_definition) for record in scene.state.services} == {("started", 2)}


def test_unfreeze_overtakes_waiting_request() -> None:
    scene = Scene(make_clone())
    scene.run("agents by hand", "ask -R service:web by=1", "ask -Z @3 by=1", "ask -U service:web by=1")
    assert not any(record.frozen for record in scene.state.services)


def test_bad_definitions_take_down_only_one_copy() -> None:
    scene = Scene(make_clone())
    scene.run("start_fails @1 1")
    told = (
        scene.update(make_clone(script="b")) + scene.update(make_clone(script="c")) + scene.run("time 61000")
    )
    assert {action[0] for action in list_actions(told)} == {"1"}
    assert "copy:web@node1 failed with the new one" in scene.explain(2)
    scene.run("works @1")
    assert list_actions(scene.update(make_clone(script="d"))) == ["1 starts", "2 changes", "3 changes"]


def test_changing_number_of_copies_leaves_others_running() -> None:
    scene = Scene(make_clone())
    assert list_actions(scene.update(make_clone(1))) == ["1 changes", "2 stops", "3 stops"]
    assert list_actions(scene.update(make_clone(2))) == ["2 starts", "1 changes"]


@pytest.mark.parametrize(
    ("old", "new"),
    [(make_service(), make_clone()), (make_clone(), make_service()), (make_clone(), make_clone(name="www"))],
    ids=["to-clone", "to-service", "rename"],
)
def test_successor_waits_for_every_old_instance(old: str, new: str) -> None:
    scene = Scene(old)
    instances = [(record.owner, record.name) for record in scene.state.services]
    told = scene.run("agents by hand") + scene.update(new)
    for node, name in instances:
        assert not any("starts" in action for action in list_actions(told))
        told = scene.run(f"ended {node} {name} ok")
    assert len(scene.busy) == len(scene.state.services)


def test_adding_and_removing_node() -> None:
    scene = Scene(make_clone())
    told = ["1 changes", "2 changes", "3 changes"]  # the agents learn the number of copies, without a restart
    assert list_actions(scene.update(make_clone(), nodes=4) + scene.run("boots 4")) == [*told, "4 starts"]
    assert list_actions(scene.run("leave 4") + scene.update(make_clone())) == ["4 stops", *told]
    assert len(scene.state.services) == 3


def test_permanent_decisions_cover_new_nodes_and_cold_start() -> None:
    scene = Scene(make_clone())
    scene.run("ask -d service:web by=1 how=permanent", "ask -e @2 by=1 how=permanent")
    scene.update(make_clone(), nodes=4)
    scene.run("boots 4")
    assert scene.running == [2]
    scene.world.cluster = make_config(make_clone(), 5, 3)
    for machine in scene.world.machines.values():
        machine.disk = scene.world.cluster
    scene.power_cycle()
    assert (scene.running, len(scene.state.members)) == ([2], 5)
    scene.run("ask -e service:web by=1", "ask -d service:web by=1")
    scene.power_cycle()
    assert scene.running == [1, 2, 3, 4, 5]


def test_conversion_keeps_service_disabled() -> None:
    scene = Scene(make_service())
    scene.run("ask -d service:web by=1")
    assert not list_actions(scene.update(make_clone()) + scene.update(make_service()))


def test_daemon_restart_adopts_copy() -> None:
    scene = Scene(make_clone(2))
    assert not list_actions(scene.run("daemon 1 dies", "daemon 1 starts", "daemon 3 dies", "daemon 3 starts"))


def test_partitioned_copy_keeps_its_place_until_the_merge() -> None:
    scene = Scene(make_clone(2), "fencing by hand")
    scene.run("cut 1 2,3", "time 5000")
    assert scene.running == [2]
    scene.run("heal", "time 5000")
    assert (len(scene.running), scene.peak) == (2, 2)


def test_surplus_found_at_startup_is_stopped() -> None:
    scene = Scene(make_clone(2), "file 1 version=1", "1 runs @1", "2 runs @2", "3 runs @3")
    assert scene.running == [1, 2]
