"""Start order, stop order and on_fail on three nodes. Agents finish only when the test says so."""

import pytest

from standfast.cluster.explanation.service_reason import explain_service_state
from standfast.cluster.participant_events import RequestSubmitted, WorkEnded
from standfast.cluster.services.scheduler_input import build_scheduler_context
from standfast.cluster.state import ClusterState, ConfigRequest
from standfast.cluster.tests.cluster_story import ClusterStory
from standfast.cluster.tests.story_machine import RUNNING
from standfast.cluster.tests.story_world import state_of
from standfast.conf.load import load
from standfast.conf.model import Cluster
from standfast.services.dependencies import UNPLANNED_WAIT_MS

AFTER_DB = '<after service="db"/>'
PREFERS_DB = '<after service="db" required="0"/>'
CLONE = '<clone><service name="db"/></clone>'
IP = '<ip address="10.0.0.1"/>'


def define(name: str, node: int, content: str = "", attributes: str = "") -> str:
    return f'<service name="{name}" domain="on{node}" {attributes}>{content}</service>'


def build_config(services: tuple[str, ...], version: int = 1) -> Cluster:
    nodes = domains = ""
    for n in (1, 2, 3):
        fence = f'<fence><method name="1"><device name="pdu" port="{n}"/></method></fence>'
        score = '<attribute name="master-db" value="1"/>' * any("primaries" in one for one in services)
        nodes += f'<clusternode name="node{n}" nodeid="{n}">{fence}{score}</clusternode>'
        domains += f'<failoverdomain name="on{n}"><failoverdomainnode name="node{n}"/></failoverdomain>'
    text = f"""<cluster name="story" config_version="{version}"><clusternodes>{nodes}</clusternodes>
    <fencedevices><fencedevice name="pdu" agent="fence_story"/></fencedevices>
    <rm><failoverdomains>{domains}</failoverdomains>{"".join(services)}</rm></cluster>"""
    loaded = load("cluster.conf", text.encode())
    assert loaded.cluster is not None, loaded.lines
    return loaded.cluster


class Scene:
    """A started cluster. A wave lists the agents that run together: "+db@1" starts or changes, "-db@1" stops."""

    def __init__(self, *services: str) -> None:
        self.story = ClusterStory()
        self.world = self.story.world
        self.world.cluster = build_config(services)
        self.boot_waves = self.finish("agents by hand", "begin")

    @property
    def state(self) -> ClusterState:
        return state_of(self.world.machines[1])

    def run(self, *commands: str) -> str:
        """Run the commands, and return the wave in progress."""
        for command in commands:
            self.story.narrator(command)
        return " ".join(
            sorted(
                f"{'-+'[up]}{name.removeprefix('service:').split('@')[0]}@{n}"
                for n, name, up in self._list_work()
            )
        )

    def finish(self, *commands: str) -> list[str]:
        """Run the commands, and return all waves that follow."""
        waves = []
        while wave := self.run(*commands):
            waves.append(wave)
            assert len(waves) < 20, waves
            commands = tuple(f"ended {n} {name} ok" for n, name, _ in self._list_work())
        return waves

    def update(self, *services: str) -> Scene:
        version = self.state.config.config_version + 1
        config = build_config(services, version)
        request = ConfigRequest(id=f"v{version}", asked_by=1, document=f"version {version}", cluster=config)
        self.world.open_requests[request.id] = 1
        self.world.feed(self.world.machines[1], RequestSubmitted(request))
        self.run("settle")
        return self

    def explain(self, name: str) -> str:
        state = self.state
        return explain_service_state(
            state.service(f"service:{name}"), state, build_scheduler_context(state, 0)
        )

    def _list_work(self) -> list[tuple[int, str, bool]]:
        return [(n, *work) for n, machine in self.world.machines.items() for work in machine.at_work.items()]


@pytest.fixture(params=[(AFTER_DB, ""), ("", 'depend="service:db"')], ids=["after", "depend"])
def app(request) -> str:
    return define("app", 2, *request.param)


@pytest.fixture
def pair(app) -> Scene:
    return Scene(define("db", 1, IP), app)


def test_move_stops_a_chain_in_reverse_order(app):
    scene = Scene(define("db", 1), app, define("web", 3, '<after service="app"/>'))
    assert scene.boot_waves == ["+db@1", "+app@2", "+web@3"]
    waves = scene.finish("ask -r service:db by=1 on=3")
    assert waves == ["-web@3", "-app@2", "-db@1", "+db@3", "+app@2", "+web@3"]


def test_start_needs_every_dependency():
    scene = Scene(
        define("db", 1),
        define("mq", 3, "", 'autostart="0"'),
        define("app", 2, AFTER_DB + '<after service="mq"/>'),
    )
    assert "service:mq is not started" in scene.explain("app")
    assert scene.finish("ask -e service:mq by=3") == ["+mq@3", "+app@2"]


def test_planned_stop_waits_without_limit_and_says_why(pair):
    assert pair.run("ask -d service:db by=1", "time 600000") == "-app@2"
    assert pair.explain("db").endswith("waits for its dependents to stop: service:app on node2")


def test_recovery_waits_for_a_limited_time(pair):
    assert pair.run("check service:db failed", f"time {UNPLANNED_WAIT_MS - 1}") == "-app@2"
    assert pair.run("time 1") == "-app@2 -db@1"
    pair.finish()
    assert pair.run("check service:db failed") == "-app@2"


@pytest.mark.parametrize(
    "commands",
    [
        ("ask -Z service:app by=1", "ask -d service:db by=1"),
        ("ask -d service:db by=1", "ended 2 service:app failed"),
        ("fencing by hand", "ask -d service:db by=1", "dies 2"),
    ],
    ids=["frozen", "failed", "unfenced"],
)
def test_stop_does_not_wait_for_a_dependent_that_cannot_be_stopped(pair, commands):
    assert pair.run(*commands) == "-db@1"


def test_stop_waits_for_a_restarting_daemon(pair):
    assert pair.run("daemon 2 dies", "ask -d service:db by=1") == ""
    assert pair.finish("daemon 2 starts") == ["-app@2", "-db@1"]


def test_stop_waits_for_a_dependent_that_is_starting(pair):
    pair.finish("ask -d service:app by=1")
    assert pair.finish("ask -e service:app by=2", "ask -d service:db by=1") == ["+app@2", "-app@2", "-db@1"]


def test_node_without_quorum_stops_in_order(app):
    scene = Scene(define("db", 2), app, define("far", 1, AFTER_DB))
    assert scene.finish("fencing by hand", "cut 1,3 2") == ["-app@2", "-db@2"]


def test_hung_dependent_does_not_keep_a_chain_running_without_quorum(app):
    scene = Scene(define("db", 2), app, define("web", 2, '<after service="app"/>'))
    assert scene.run("fencing by hand", "cut 1,3 2") == "-web@2"
    assert scene.run(f"time {UNPLANNED_WAIT_MS}") == "-app@2 -db@2 -web@2"


def test_evicted_node_stops_in_order(app):
    scene = Scene(define("db", 2), app)
    assert scene.finish("fencing by hand", "freezes 2", "thaws 2")[:2] == ["-app@2", "-db@2"]


@pytest.mark.parametrize(
    "rule",
    [
        (PREFERS_DB, ""),
        ('<after service="db" mode="soft"/>', ""),
        ("", 'depend="service:db" depend_mode="soft"'),
    ],
)
def test_weak_order_applies_only_when_both_act(rule):
    scene = Scene(define("fs", 3), define("db", 1, '<after service="fs"/>'), define("app", 2, *rule))
    assert scene.boot_waves == ["+fs@3", "+db@1", "+app@2"]
    assert scene.finish("ask -R service:db by=1") == ["-db@1", "+db@1"]
    assert scene.finish("halt by=1 version=2") == ["-app@2", "-db@1", "-fs@3"]


def test_preferred_dependency_that_cannot_start_delays_nothing():
    scene = Scene(
        define("fs", 3, "", 'autostart="0"'),
        define("db", 1, '<after service="fs"/>'),
        define("app", 2, PREFERS_DB),
    )
    assert scene.boot_waves == ["+app@2"]
    assert scene.run("ask -e service:fs by=3", "ask -R service:app by=1", "ended 2 service:app ok") == "+fs@3"
    assert scene.explain("app").endswith("it waits for service:db to start")


def test_removed_services_stop_in_their_old_order(app):
    scene = Scene(define("db", 1), app, define("web", 3, '<after service="app"/>'))
    assert scene.update().update().finish() == ["-web@3", "-app@2", "-db@1"]
    assert scene.update().state.removed_edges == ()


@pytest.mark.parametrize(
    ("resources", "waves"),
    [
        ("", ["-app@2", "+db@1", "+app@2"]),
        ('<ip address="10.0.0.2"/>', ["-app@2", "+db@1", "+app@2"]),
        (IP + '<ip address="10.0.0.2"/>', ["+db@1"]),
        ('<ip address="10.0.0.1" sleeptime="3"/>', ["+db@1"]),
    ],
)
def test_only_a_change_that_stops_a_resource_restarts_dependents(pair, app, resources, waves):
    assert pair.update(define("db", 1, resources), app).finish() == waves


def test_dependents_return_if_a_change_cannot_be_loaded(pair, app):
    assert pair.update(define("db", 1), app).run("ended 2 service:app ok") == "+db@1"
    machine = pair.world.machines[1]
    machine.at_work.clear()
    machine.truth["service:db"] = RUNNING
    pair.world.feed(machine, WorkEnded(service="service:db", ok=True, unchanged=True))
    assert pair.finish("settle") == ["+app@2"]


def test_cycle_of_running_services_can_be_stopped():
    app = define("app", 2, "", 'depend="service:db"')
    scene = Scene(define("db", 1), app)
    scene.update(define("db", 1, "", 'depend="service:app"'), app).finish()
    assert sorted(scene.finish("ask -d service:db by=1")) == ["-app@2", "-db@1"]


@pytest.mark.parametrize(("local", "first"), [(0, "-copy:db@2"), (1, "-app@2")])
def test_only_a_local_dependency_needs_the_copy_on_its_node(local, first):
    scene = Scene(CLONE, define("app", 2, f'<after service="db" local="{local}"/>'))
    scene.finish("ask -r service:app by=1 on=2")
    assert scene.finish("ask -d copy:db@node1 by=1") == ["-copy:db@1"]
    assert scene.finish("ask -d copy:db@node2 by=1")[0] == first
    assert scene.finish("ask -d copy:db@node3 by=1") == [f"-app@{2 + local}", "-copy:db@3"]


def test_colocation_with_a_clone_makes_the_order_local():
    scene = Scene(CLONE, define("app", 2, AFTER_DB + '<colocate service="db"/>'))
    scene.finish("ask -d service:app by=1", "ask -d copy:db@node2 by=1")
    assert scene.finish("ask -e copy:db@node2 by=1", "ask -e service:app by=1 on=2") == [
        "+copy:db@2",
        "+app@2",
    ]


def test_dependents_stop_first_when_a_service_becomes_a_clone_or_ceases_to_be_one(app):
    plain = define("db", 1, '<script name="db" file="/etc/init.d/db"/>')
    scene = Scene(plain, app)
    assert scene.update(f"<clone>{plain}</clone>", app).finish()[:2] == ["-app@2", "-db@1"]
    assert scene.update(plain, app).finish()[:2] == ["-app@2", "-copy:db@1 -copy:db@2 -copy:db@3"]


def test_leader_starts_elsewhere_only_after_its_follower_has_stopped():
    scene = Scene(define("db", 1), define("app", 1, '<colocate service="db"/>'))
    assert scene.run("ask -r service:db by=1 on=3", "ended 1 service:db ok") == "-app@1"
    assert "service:app" in scene.explain("db")
    assert scene.finish() == ["-app@1", "+app@3 +db@3"]


def test_soft_order_is_required_for_a_start():
    scene = Scene(
        define("db", 1, attributes='autostart="0"'), define("app", 2, '<after service="db" mode="soft"/>')
    )
    assert scene.boot_waves == []
    assert scene.finish("ask -e service:db by=1") == ["+db@1", "+app@2"]
    assert scene.finish("ask -d service:db by=1") == ["-db@1"]


def build_primary_with_address(*more: str, rule: str = "") -> Scene:
    """Start a clone whose virtual IP stops after the demotion, with the primary on node1."""
    scene = Scene(
        '<clone primaries="1" notify="0"><service name="db"/></clone>',
        '<service name="vip"><colocate service="db" role="primary"/>'
        f'<after service="db" role="primary" mode="demote-first"/>{rule}</service>',
        *more,
    )
    assert scene.boot_waves[-1] == "+vip@1"
    return scene


def test_demote_first_keeps_the_dependent_until_the_demotion_has_ended():
    waves = build_primary_with_address().finish("ask -r primary:db by=1 on=2")
    assert waves == ["-primary:db@1", "-vip@1", "+primary:db@2", "+vip@2"]


@pytest.mark.parametrize("commands", [("halt by=1 version=2",), ("fencing by hand", "cut 2,3 1")])
def test_demote_first_applies_when_the_node_stops_everything(commands):
    waves = [wave.split() for wave in build_primary_with_address().finish(*commands)]
    turns = {step: number for number, wave in enumerate(waves) for step in wave}
    assert turns["-primary:db@1"] < turns["-vip@1"]


def test_dependent_with_demote_first_can_restart_alone():
    assert build_primary_with_address().finish("ask -R service:vip by=1") == ["-vip@1", "+vip@1"]


def test_other_rules_take_precedence_over_demote_first():
    app = define("app", 3, '<after service="db" role="primary"/>')
    scene = build_primary_with_address(app, rule='<after service="app"/>')
    assert scene.finish("ask -d primary:db by=1") == ["-vip@1", "-app@3", "-primary:db@1"]


def test_block_leaves_the_service_untouched_until_it_is_disabled():
    scene = Scene(define("db", 2, "", 'on_fail="block"'))
    assert (
        scene.run("check service:db failed", "daemon 2 dies", "daemon 2 starts", "ask -e service:db by=1")
        == ""
    )
    assert "left untouched on node2; stop it with: standfast service disable db" in scene.explain("db")
    assert scene.finish("ask -d service:db by=1", "ask -e service:db by=2") == ["-db@2", "+db@2"]


def test_block_outlasts_the_node():
    scene = Scene(define("db", 2, "", 'on_fail="block"'))
    assert scene.run("check service:db failed", "dies 2", "boots 2") == ""
    assert "clear the block with: standfast service disable db" in scene.explain("db")


@pytest.mark.parametrize(
    "failure", [("check service:db failed",), ("ask -R service:db by=1", "ended 2 service:db failed")]
)
def test_on_fail_fence_recovers_after_the_fencing(failure):
    scene = Scene(define("db", 2, "", 'on_fail="fence"'))
    assert scene.run("fencing by hand", *failure) == ""
    assert scene.finish("fenced 2 ok by=1") == ["+db@1"]


def test_on_fail_fence_recovers_normally_if_fencing_would_cost_quorum():
    scene = Scene(define("db", 2, "", 'on_fail="fence"'))
    assert scene.finish("dies 3", "check service:db failed") == ["-db@2", "+db@2"]


@pytest.mark.parametrize("returns", [True, False])
def test_adopted_dependent_waits_for_the_report_of_the_last_daemon(pair, returns):
    assert pair.run(*(f"daemon {n} dies" for n in "123"), "daemon 2 starts", "daemon 3 starts") == ""
    assert state_of(pair.world.machines[2]).service("service:app").owner == 2
    if returns:
        assert "-" not in "".join(pair.finish("daemon 1 starts"))
    else:
        assert "-app@2" in pair.finish("dies 1", "time 120000")[0]
