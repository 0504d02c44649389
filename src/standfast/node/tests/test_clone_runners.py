"""Promotion, demotion and notifications of a copy, with real agent processes. The test takes the cluster's role."""

import asyncio
import shutil
from contextlib import asynccontextmanager
from pathlib import Path

import pytest
from tests.support import async_waits

from standfast.cluster.participant_events import CheckFailed, InventoryCompleted, NotifyEnded, WorkEnded
from standfast.conf.load import load
from standfast.node.tests.test_runner_safety import open_host
from standfast.services.clones.clone_plan import CloneAction, ClonePlan
from standfast.services.work.tasks import NotifyCopy

AGENT = Path(async_waits.__file__).parents[1] / "support/stateful_agent.sh"
COPY, PRIMARY = "copy:db@n", "primary2:db"
SWITCHOVER = ClonePlan(active=("m", "n"), promoted=("m",), demote=("m",), promote=("n",))
PRE_PROMOTE = NotifyCopy(service=COPY, action=CloneAction.PROMOTE, is_pre=True, plan=SWITCHOVER, key="k")


class Node:
    """One daemon's service code with the clone `db`, whose resource is `r`."""

    def __init__(self, host, directory):
        self.host, self.directory, self.services = host, directory, host.services
        self.events, self.inventory = [], None

    def configure(self, attributes="", actions="", primaries='primaries="2"', others=""):
        text = f"""<cluster name="c" config_version="1"><clusternodes><clusternode name="m" nodeid="1"/>
<clusternode name="n" nodeid="7"/></clusternodes><rm><clone copies="all" {primaries}><service name="db">
<ocf.test.stateful name="r" {attributes}>{actions}</ocf.test.stateful></service></clone>{others}</rm></cluster>"""
        self.services.set_config(load("cluster.conf", text.encode()).cluster)

    async def wait_for(self, kind):
        while not (found := [event for event in self.events if isinstance(event, kind)]):
            self.events.append(await self.host.events.get())
        self.events.remove(found[0])
        return found[0]

    async def run(self, service, task):
        getattr(self.services.get_runner(service), task)()
        return await self.wait_for(WorkEnded)

    async def finish_checks(self):
        while (running := self.services.get_runner(COPY)._monitor._round) is not None:
            await running

    async def start(self, *services):
        for service in services:
            assert (await self.run(service, "start")).ok
            await self.finish_checks()
        self.take_actions()

    async def check(self, exit_code):
        self.write("monitor.exit", exit_code)
        self.services.check_now(lambda _: True)
        await self.finish_checks()

    def write(self, name, text=""):
        (self.directory / f"r.{name}").write_text(str(text))

    def take_actions(self):
        calls = (self.directory / "r.calls").read_text().split()
        self.write("calls")
        return [call for call in calls if call != "monitor"]

    async def read_meta(self, call):
        lines = (await async_waits.written(self.directory / f"r.{call}.env")).splitlines()
        return dict(line.removeprefix("OCF_RESKEY_CRM_meta_").split("=", 1) for line in lines)


@asynccontextmanager
async def open_node(directory, **settings):
    (directory / "resource.d/test").mkdir(parents=True, exist_ok=True)
    shutil.copy(AGENT, directory / "resource.d/test/stateful")
    async with open_host(directory, "<ocf.test.stateful/>") as host:
        node = Node(host, directory)
        node.configure(**settings)
        node.services.start_probes()
        node.inventory = await node.wait_for(InventoryCompleted)
        yield node


@pytest.fixture
def run_daemon(tmp_path, monkeypatch):
    """Return a function that runs a scenario in a new daemon of the same boot."""
    monkeypatch.setattr("standfast.node.services.all_services.DELAY_S", 60)

    async def run(scenario):
        async with open_node(tmp_path) as node:
            await scenario(node)

    return lambda scenario: asyncio.run(run(scenario))


@pytest.mark.parametrize(
    ("actions", "intervals"),
    [
        ("", ["600000", "500000"]),
        (
            '<action name="monitor" role="Master" interval="70"/><action name="monitor" interval="80"/>',
            ["80000", "70000"],
        ),
        ('<action name="monitor" role="secondary" interval="90"/>', ["90000", "500000"]),
    ],
)
def test_each_role_is_checked_at_once_with_its_own_interval(run_daemon, actions, intervals):
    async def scenario(node):
        node.configure(actions=actions)
        for service, interval in zip((COPY, PRIMARY), intervals, strict=True):
            await node.start(service)
            assert (await node.read_meta("monitor"))["interval"] == interval
        assert (await node.run(PRIMARY, "stop")).ok
        assert (await node.run(COPY, "stop")).ok
        assert node.take_actions() == ["demote", "stop"]
        assert not [event for event in node.events if isinstance(event, CheckFailed)]

    run_daemon(scenario)


@pytest.mark.parametrize(
    ("is_primary", "degraded", "wrong"), [(True, 191, 0), (True, 191, 190), (False, 190, 8), (False, 190, 9)]
)
def test_wrong_role_is_never_tolerated(run_daemon, is_primary, degraded, wrong):
    async def scenario(node):
        node.configure('__max_failures="5" __failure_expire_time="600"')
        await node.start(COPY, *[PRIMARY] * is_primary)
        await node.check(degraded)
        assert "degraded" in node.services.get_warnings()[COPY][0].problem
        await node.check(wrong)
        failed = await node.wait_for(CheckFailed)
        assert (failed.service, f"exit code {wrong})" in failed.text) == (COPY, True)
        assert (await node.run(COPY, "stop")).ok
        assert node.take_actions() == ["demote", "stop"]

    run_daemon(scenario)


@pytest.mark.parametrize(
    ("change", "actions"),
    [({"attributes": 'tuning="new"'}, ["demote", "stop", "start"]), ({"primaries": ""}, ["demote"])],
)
def test_change_demotes_first(run_daemon, change, actions):
    async def scenario(node):
        await node.start(COPY, PRIMARY)
        node.configure(**change)
        assert (await node.run(COPY, "apply_definition")).ok
        assert (await node.wait_for(CheckFailed)).service == PRIMARY
        assert (await node.run(PRIMARY, "stop")).ok
        assert node.take_actions() == actions

    run_daemon(scenario)


def test_copy_that_gets_primaries_restarts_and_can_be_promoted(run_daemon):
    async def scenario(node):
        node.configure(primaries="")
        await node.start(COPY)
        node.configure()
        assert (await node.run(COPY, "apply_definition")).ok
        assert (await node.run(PRIMARY, "start")).ok
        assert node.take_actions() == ["stop", "start", "promote"]

    run_daemon(scenario)


def test_stored_tree_that_still_has_primaries_is_adopted_without_a_restart(run_daemon, tmp_path):
    async def adopt():
        async with open_node(tmp_path, primaries="") as node:
            assert (node.inventory.running, node.inventory.outdated) == ((COPY,), ())
            assert (await node.run(COPY, "apply_definition")).ok
            assert node.take_actions() == []

    run_daemon(lambda node: node.start(COPY))
    asyncio.run(adopt())


@pytest.mark.parametrize("stop_code", [0, 1])
def test_failed_demotion_stops_the_copy(run_daemon, stop_code):
    async def scenario(node):
        await node.start(COPY, PRIMARY)
        node.write("demote.exit", 1)
        node.write("stop.exit", stop_code)
        assert (await node.run(PRIMARY, "stop")).ok == (stop_code == 0)
        assert (await node.wait_for(CheckFailed)).service == COPY
        assert node.take_actions() == ["demote", "stop"]

    run_daemon(scenario)


def test_promotion_needs_the_permission_of_the_primary(run_daemon):
    async def scenario(node):
        await node.start(COPY)
        asked = asyncio.Queue()
        node.host.gate.set_start_permission_check(lambda service: bool(asked.put_nowait(service)))
        node.services.get_runner(PRIMARY).start()
        assert await asked.get() == PRIMARY
        assert not (await node.run(PRIMARY, "cancel_operation")).ok
        assert node.take_actions() == []

    run_daemon(scenario)


def test_next_daemon_adopts_the_role_and_demotes_at_exit(run_daemon):
    async def adopt(node):
        assert node.inventory.running == (COPY, PRIMARY)
        assert await node.services.stop_all(is_exiting=True) == ()
        assert node.take_actions() == ["demote", "stop"]

    run_daemon(lambda node: node.start(COPY, PRIMARY))
    run_daemon(adopt)


def test_exiting_daemon_stops_dependents_before_it_demotes(run_daemon, tmp_path):
    script = tmp_path / "client"
    script.write_text(f'#!/bin/sh\n[ "$1" != stop ] || echo client-stop >>{tmp_path}/r.calls\n')
    script.chmod(0o755)
    # Without an order, the demotion would overtake at least the last of these consecutive stops.
    for number in range(4):
        (tmp_path / f"client{number}").symlink_to(script)
    resources = "".join(f'<script name="c{number}" file="{script}{number}"/>' for number in range(4))

    async def scenario(node):
        node.configure(
            others=f'<service name="app"><after service="db" role="primary"/>{resources}</service>'
        )
        await node.start(COPY, PRIMARY, "service:app")
        assert await node.services.stop_all(is_exiting=True) == ()
        assert node.take_actions() == [*4 * ["client-stop"], "demote", "stop"]

    run_daemon(scenario)


@pytest.mark.parametrize(("attributes", "outdated"), [("", ()), ('tuning="old"', (COPY,))])
def test_next_daemon_reports_a_pending_restart(run_daemon, attributes, outdated):
    async def start(node):
        node.configure(attributes)
        await node.start(COPY, PRIMARY)

    async def adopt(node):
        assert node.inventory.outdated == outdated

    run_daemon(start)
    run_daemon(adopt)


async def interrupt_promotion(node):
    await node.start(COPY)
    node.write("promote.hold")
    node.services.get_runner(PRIMARY).start()
    await node.read_meta("promote")
    await node.run(PRIMARY, "cancel_operation")
    node.take_actions()


async def promote_by_hand(node):
    await node.start(COPY)
    node.write("role", "primary")


@pytest.mark.parametrize("earlier", [None, interrupt_promotion, promote_by_hand])
def test_starting_daemon_demotes_an_unconfirmed_primary(run_daemon, tmp_path, earlier):
    async def scenario(node):
        assert (node.inventory.running, node.inventory.broken) == ((), ())
        assert node.take_actions() == ["demote", "stop"]

    if earlier is None:
        (tmp_path / "r.role").write_text("primary")
    else:
        run_daemon(earlier)
    run_daemon(scenario)


def test_primary_that_cannot_be_stopped_blocks_every_primary_role(run_daemon, tmp_path):
    async def scenario(node):
        assert set(node.inventory.broken) == {COPY, "primary:db", PRIMARY}

    for name, text in {"role": "primary", "demote.exit": "1", "stop.exit": "1"}.items():
        (tmp_path / f"r.{name}").write_text(text)
    run_daemon(scenario)


@pytest.mark.parametrize(
    ("start", "stop", "monitor", "is_stopped"),
    [
        (6, 6, 6, True),
        (4, 4, 4, True),
        (2, 6, 5, True),
        (6, 6, 0, False),
        (6, 6, 1, False),
        (6, 1, 6, False),
        (1, 1, 1, False),
        (1, 6, 6, False),
        (0, 6, 6, False),
    ],
)
def test_failed_stop_counts_as_stopped_only_if_the_agent_has_refused_everything(
    run_daemon, *, start, stop, monitor, is_stopped
):
    async def scenario(node):
        for action, code in {"start": start, "stop": stop, "monitor": monitor}.items():
            node.write(f"{action}.exit", code)
        await node.run(COPY, "start")
        assert (await node.run(COPY, "stop")).ok == is_stopped

    run_daemon(scenario)


@pytest.mark.parametrize(
    ("text", "mode", "is_stopped"),
    [("exit 1", 0o644, True), ("", 0o755, True), ("#!/no/shell", 0o755, True), ("exit 1", 0o755, False)],
)
def test_ordinary_service_whose_script_cannot_run_counts_as_stopped(
    run_daemon, tmp_path, text, mode, is_stopped
):
    async def scenario(node):
        node.configure(others=f'<service name="web"><script name="w" file="{script}"/></service>')
        assert not (await node.run("service:web", "start")).ok
        assert (await node.run("service:web", "stop")).ok == is_stopped

    script = tmp_path / "web"
    script.write_text(text)
    script.chmod(mode)
    run_daemon(scenario)


@pytest.mark.parametrize(("monitor", "is_stopped"), [(1, True), (0, False), (9, False)])
def test_resource_that_a_failed_start_has_not_reached_counts_as_stopped(
    run_daemon, tmp_path, monitor, is_stopped
):
    async def scenario(node):
        node.configure(actions='<ocf.test.stateful name="child"/>')
        assert not (await node.run(COPY, "start")).ok
        assert (await node.run(COPY, "stop")).ok == is_stopped

    for name, code in {"r.start": 1, "child.stop": 1, "child.monitor": monitor}.items():
        (tmp_path / f"{name}.exit").write_text(str(code))
    run_daemon(scenario)


def test_refused_resource_that_a_change_adds_does_not_fail_the_stop(run_daemon, tmp_path):
    async def scenario(node):
        await node.start(COPY)
        node.configure(actions='<ocf.test.stateful name="child"/>')
        assert not (await node.run(COPY, "apply_definition")).ok
        assert (await node.run(COPY, "stop")).ok
        assert node.take_actions() == ["stop"]

    for action in ("start", "stop", "monitor"):
        (tmp_path / f"child.{action}.exit").write_text("6")
    run_daemon(scenario)


def test_confirmed_stop_calls_no_agent_and_holds_for_the_next_daemon(run_daemon):
    async def confirm(node):
        await node.start(COPY, PRIMARY)
        node.write("demote.exit", 1)
        node.write("stop.exit", 1)
        assert not (await node.run(PRIMARY, "stop")).ok
        node.take_actions()
        for service in (PRIMARY, COPY):
            assert (await node.run(service, "accept_confirmed_stop")).ok

    async def adopt(node):
        assert (node.inventory.running, node.inventory.broken, node.take_actions()) == ((), (), [])

    run_daemon(confirm)
    run_daemon(adopt)


@pytest.mark.parametrize(("is_allowed", "value"), [(True, "1"), (False, "0")])
def test_agent_gets_self_fence_only_while_its_service_may_reset_a_node(run_daemon, is_allowed, value):
    async def scenario(node):
        node.configure('self_fence="1"')
        await node.start(COPY)
        node.services.walker.may_self_fence = lambda _: is_allowed
        await node.run(COPY, "stop")
        assert (await node.read_meta("stop"))["OCF_RESKEY_self_fence"] == value

    run_daemon(scenario)


@pytest.mark.parametrize(
    ("at_boot", "start", "later", "is_stopped"),
    [
        (9, 1, 9, True),
        (1, 1, 1, True),
        (9, 1, 8, False),
        (1, 1, 9, False),
        (9, 0, 9, False),
        (0, 1, 0, False),
    ],
)
def test_stop_may_fail_as_it_did_at_boot_until_the_copy_starts(
    run_daemon, tmp_path, *, at_boot, start, later, is_stopped
):
    async def scenario(node):
        for _ in range(2):
            await node.run(COPY, "start")
            node.write("monitor.exit", later)
            assert (await node.run(COPY, "stop")).ok == is_stopped

    for action, code in {"monitor": at_boot, "start": start, "demote": 1, "stop": 1}.items():
        (tmp_path / f"r.{action}.exit").write_text(str(code))
    run_daemon(scenario)


@pytest.mark.parametrize("cause", ["r.start.kill", "child.start.exit"])
def test_failed_stop_counts_once_a_start_may_have_launched_the_server(run_daemon, tmp_path, cause):
    async def scenario(node):
        node.configure(actions='<ocf.test.stateful name="child"/>')
        assert not (await node.run(COPY, "start")).ok
        assert not (await node.run(COPY, "stop")).ok

    for name in ("r.monitor.exit", "r.stop.exit", cause):
        (tmp_path / name).write_text("1")
    run_daemon(scenario)


@pytest.mark.parametrize("action", ["stop", "monitor"])
def test_server_that_hangs_at_boot_does_not_count_as_stopped(run_daemon, tmp_path, action):
    async def scenario(node):
        assert COPY in node.inventory.broken

    for name in ("r.monitor.exit", "r.stop.exit", f"r.{action}.kill"):
        (tmp_path / name).write_text("1")
    run_daemon(scenario)


def test_notification_describes_the_change_and_yields_to_a_stop(run_daemon):
    async def scenario(node):
        await node.start(COPY)
        node.write("notify.hold")
        node.services.get_copy_runner(COPY).notify(PRE_PROMOTE)
        expected = {
            "clone": "1",
            "on_node_uuid": "7",
            "master_max": "2",
            "notify": "true",
            "notify_active_resource": "r:0 r:1",
            "notify_master_uname": "m",
            "notify_slave_uname": "n",
            "notify_promote_resource": "r:1",
            "notify_stop_uname": " ",
        }
        assert expected.items() <= (await node.read_meta("pre-promote")).items()
        assert (await node.run(COPY, "stop")).ok
        assert await node.wait_for(NotifyEnded) == NotifyEnded(COPY, "k")
        assert node.take_actions() == ["pre-promote", "stop"]

    run_daemon(scenario)
