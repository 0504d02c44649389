"""The runner with real agent processes: the start gate, pinned definitions, reference counts and unfencing."""

import asyncio
import os
from contextlib import asynccontextmanager
from pathlib import Path

import pytest
from tests.support.async_waits import written

from standfast.cluster.participant_events import CheckFailed
from standfast.conf.load import load
from standfast.ids import BootId
from standfast.node.agents.executor import AgentExecutor
from standfast.node.agents.forkserver import ForkServer
from standfast.node.agents.installed_agents import add_ocf_agents, find_agents
from standfast.node.files.boot_and_epoch import write_initial_stop_record
from standfast.node.files.node_paths import build_node_paths, create_node_directories
from standfast.node.services.all_services import LocalServiceManager
from standfast.node.services.gate import AgentCallGate
from standfast.node.services.process_exit_watch import PAUSE_S
from standfast.node.services.trees import ServiceDefinitions, TreePhase, TreeStore
from standfast.node.services.unitwatch import SystemdUnitMonitor
from standfast.node.services.walker import ResourceTreeWalker
from standfast.wire.paths import paths_under

BOOT = BootId("one")
A, B = "service:a", "service:b"
AGENT = """#!/bin/sh
[ "$1" = meta-data ] && exec echo '<resource-agent name="part"><parameters><parameter name="name" primary="1"/>
<parameter name="tuning"/></parameters><actions><action name="start"/><action name="stop"/><action name="recover"/>
<action name="status" interval="60"/></actions></resource-agent>'
cd "$STANDFAST_PREFIX"; call="$OCF_RESKEY_name.$1"
echo "$call" >>calls; echo "$OCF_RESKEY_RGMANAGER_meta_refcnt" >"$call"
while [ -e "$call.hold" ]; do sleep 0.02; done
[ "$1.$OCF_RESKEY_tuning" = stop.bad ] && exit 6
[ ! -e "$call.fails" ]
"""


class Host:
    """The service code of one daemon; the test takes the cluster's role."""

    def __init__(self, directory, tasks, server, ocf_elements=""):
        self.place = build_node_paths(str(directory))
        create_node_directories(self.place)
        self._calls = directory / "calls"
        self._calls.touch()
        (directory / "part.sh").write_text(AGENT)
        (directory / "part.sh").chmod(0o755)
        agents = add_ocf_agents(find_agents((directory,)), ocf_elements, root=directory)
        self.events, self.gate = asyncio.Queue(), AgentCallGate(lambda: None)
        self.logged = []
        agency = AgentExecutor(self.place.agents, server)
        self.services = LocalServiceManager(
            tasks=tasks,
            walker=ResourceTreeWalker(
                agency,
                self.gate,
                agents.programs,
                output_directory=self.place.output,
                prefix=self.place.prefix,
                nodename="n",
            ),
            store=TreeStore(self.place.running_trees, BOOT),
            definitions=ServiceDefinitions(agents.metadata, nodename="n"),
            units=SystemdUnitMonitor("", tasks, lambda _: None),
            boot_marker=self.place.boot_marker,
            boot_id=BOOT,
            prefix=self.place.prefix,
            dispatch=self.events.put_nowait,
            note=lambda event, *_, **__: self.logged.append(event),
            is_frozen=lambda _: False,
        )

    def configure(self, a, b="", shared=""):
        text = f"""<cluster name="c" config_version="1"><clusternodes><clusternode name="n" nodeid="1"/></clusternodes>
<rm><resources>{shared}</resources><service name="a">{a}</service><service name="b">{b}</service></rm></cluster>"""
        self.services.set_config(load("cluster.conf", text.encode()).cluster)

    def leave_tree(self):
        self.services.store.save_tree(A, self.services.definitions.get_tree(A).root, TreePhase.STARTED)

    def read_calls(self):
        return self._calls.read_text().split()

    async def run_task(self, service, task):
        getattr(self.services.get_runner(service), task)()
        return await self.events.get()


@asynccontextmanager
async def open_host(directory, ocf_elements=""):
    async with asyncio.timeout(60), asyncio.TaskGroup() as tasks:
        server = ForkServer(tuple(os.environ.items()), tasks)
        try:
            yield Host(directory, tasks, server, ocf_elements)
        finally:
            await server.close()


def run_on_host(directory, scenario):
    async def run():
        async with open_host(directory) as host:
            await scenario(host)

    asyncio.run(run())


def test_adopted_service_is_not_recovered_without_permission(tmp_path):
    async def scenario(host):
        host.configure('<part name="db" __independent_subtree="1"/>')
        host.leave_tree()
        write_initial_stop_record(host.place.boot_marker, BOOT, [B])
        (tmp_path / "db.status.fails").touch()
        asked = asyncio.Event()
        host.gate.set_start_permission_check(lambda _: bool(asked.set()))
        host.services.start_probes()
        await host.events.get()
        await asked.wait()
        assert (await host.run_task(A, "stop")).ok
        assert host.read_calls() == ["db.status", "db.stop"]

    run_on_host(tmp_path, scenario)


@pytest.mark.parametrize("is_changed", [False, True])
def test_failure_of_an_adopted_service_is_reported_at_once_even_across_a_change(tmp_path, is_changed):
    async def scenario(host):
        host.configure('<part name="db"/>')
        host.leave_tree()
        write_initial_stop_record(host.place.boot_marker, BOOT, [B])
        for name in ("status.fails", "status.hold", "recover.fails"):
            (tmp_path / f"db.{name}").touch()
        host.services.start_probes()
        await host.events.get()
        await written(tmp_path / "db.status")
        if is_changed:
            assert (await host.run_task(A, "apply_definition")).ok
        (tmp_path / "db.status.hold").unlink()
        failed = await asyncio.wait_for(host.events.get(), 30)  # the next regular check is due in 60 s
        assert isinstance(failed, CheckFailed)
        assert failed.unseen_ms >= 60_000

    run_on_host(tmp_path, scenario)


def test_process_that_ends_during_its_restart_in_place_is_checked_at_once_and_only_once(tmp_path):
    async def scenario(host):
        host.configure('<part name="db" __independent_subtree="1"/>')
        await host.run_task(A, "start")
        for name in ("status.fails", "recover.fails", "start.hold"):
            (tmp_path / f"db.{name}").touch()
        (tmp_path / "db.start").unlink()
        host.services.get_runner(A).check_now(lambda _: True)
        await written(tmp_path / "db.start")
        pid_file = Path(paths_under(host.place.prefix).get_resource_pid_file("part:db"))
        pid_file.parent.mkdir(parents=True, exist_ok=True)
        pid_file.write_text(f"{os.getpid()} 0\n")  # an earlier process with this PID
        for name in ("status.fails", "status", "start.hold"):
            (tmp_path / f"db.{name}").unlink()

        await asyncio.wait_for(written(tmp_path / "db.status"), 30)  # the next regular check is due in 60 s
        await asyncio.sleep(3 * PAUSE_S)
        assert host.read_calls()[-2:] == ["db.start", "db.status"]

    run_on_host(tmp_path, scenario)


def test_probe_after_a_failed_first_stop_recovers_nothing(tmp_path):
    async def scenario(host):
        host.configure('<part name="db" tuning="bad"/>')
        (tmp_path / "db.status.fails").touch()
        assert (await host.run_task(A, "initialize")).ok
        assert set(host.read_calls()) == {"db.stop", "db.status"}

    run_on_host(tmp_path, scenario)


def test_start_uses_the_definition_for_which_it_was_authorised(tmp_path):
    async def scenario(host):
        host.configure('<part name="web"/>')
        host.services.get_runner(A).start()
        host.configure('<part name="web"/><part name="db"/>')
        assert (await host.events.get()).ok
        assert host.read_calls() == ["web.start"]

    run_on_host(tmp_path, scenario)


def test_shared_resource_is_in_use_while_the_other_service_is_still_starting(tmp_path):
    async def scenario(host):
        host.configure('<part ref="disk"/>', '<part ref="disk"/><part name="web"/>', '<part name="disk"/>')
        await host.run_task(A, "start")
        (tmp_path / "web.start.hold").touch()
        host.services.get_runner(B).start()
        await written(tmp_path / "web.start")
        await host.run_task(A, "stop")
        assert (tmp_path / "disk.stop").read_text() == "1\n"
        (tmp_path / "web.start.hold").unlink()
        await host.events.get()
        await host.run_task(B, "stop")
        assert (tmp_path / "disk.stop").read_text() == "0\n"

    run_on_host(tmp_path, scenario)


def test_stop_that_rejects_an_attribute_succeeds_once_that_is_corrected(tmp_path):
    async def scenario(host):
        host.configure('<part name="db" tuning="bad"/>')
        await host.run_task(A, "start")
        assert not (await host.run_task(A, "stop")).ok
        host.configure('<part name="other" tuning="good"/>')
        assert not (await host.run_task(A, "stop")).ok
        host.configure('<part name="db" tuning="good"/>')
        assert (await host.run_task(A, "stop")).ok

    run_on_host(tmp_path, scenario)


@pytest.mark.parametrize(("tuning", "expected"), [("good", [["disk.stop"]]), ("bad", [])])
@pytest.mark.parametrize("is_same_boot", [False, True])
def test_node_is_unfenced_only_after_stale_resources_have_stopped(tmp_path, tuning, expected, is_same_boot):
    async def scenario(host):
        host.configure(f'<part name="disk" tuning="{tuning}"/>')
        host.leave_tree()
        if is_same_boot:
            write_initial_stop_record(host.place.boot_marker, BOOT, [B])
        before_unfencing = []

        async def unfence():
            before_unfencing.append(host.read_calls())

        host.services.start_probes(unfence, is_fenced=is_same_boot)
        await host.events.get()
        assert before_unfencing == expected

    run_on_host(tmp_path, scenario)


@pytest.mark.parametrize(
    ("missing", "tolerated", "failures"),
    [("db", (), ((A, 'status on part "db" returned 1 (generic error)'),)), ("cache", (A,), ())],
)
def test_survey_reports_what_resuming_would_do(tmp_path, missing, tolerated, failures):
    async def scenario(host):
        parts = '<part name="db"/><part name="cache" __independent_subtree="1"/>'
        host.configure(parts, '<part name="web"/>')
        for service in (A, B):
            await host.run_task(service, "start")
        host.services.suspend()
        host.configure(parts, '<part name="web" tuning="new"/>')
        (tmp_path / f"{missing}.status.fails").touch()
        await host.services.survey("key")
        survey = await host.events.get()
        assert (survey.partial, survey.tolerated, survey.failures) == ((A,), tolerated, failures)
        assert [(one.service, one.stops, one.starts) for one in survey.changes] == [
            (B, ("part:web",), ("part:web",))
        ]

    run_on_host(tmp_path, scenario)


def test_removed_hook_and_mistyped_job_leave_the_service_running(tmp_path):
    async def scenario(host):
        host.configure(f'<part name="db"/><hook name="h" before_stop="/bin/touch {tmp_path}/paused"/>')
        await host.run_task(A, "start")
        host.configure(
            f'<part name="db"/><cron name="j" schedule="@daily" command="/typo" path="{tmp_path}"/>'
        )
        assert "/typo is not an executable" in (await host.run_task(A, "apply_definition")).text
        assert (await host.events.get()).ok
        assert host.read_calls() == ["db.start"]
        assert "parts.stopping" not in host.logged
        assert not (tmp_path / "paused").exists()

    run_on_host(tmp_path, scenario)


def test_side_calls_exclude_each_other_and_yield_to_a_stop(tmp_path):
    async def scenario(host):
        host.configure('<part name="db"/>')
        await host.run_task(A, "start")
        runner = host.services.get_runner(A)
        with runner.permit_side_calls(600) as first, runner.permit_side_calls(600) as second:
            assert (first.cancel.done(), second) == (False, None)
            assert (await host.run_task(A, "stop")).ok
            assert first.cancel.done()

    run_on_host(tmp_path, scenario)
