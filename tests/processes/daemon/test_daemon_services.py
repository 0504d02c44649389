"""Services on real daemons: started, moved, checked, and ended whatever their agents do."""

import time

import pytest
from tests.processes.daemon.marked_processes import is_alive
from tests.processes.daemon.rig import Rig, rig
from tests.support.waiting import eventually

from standfast.ids import ServiceName
from standfast.linux.control_client import send_daemon_request
from standfast.wire.control.protocol import Failure, OperateService, ServiceOperationResult
from standfast.wire.operations import Code, Operation
from standfast.wire.paths import paths_under

pytestmark = pytest.mark.lab

WEB = ServiceName("service:web")
HANG_ON_START = 'if [ "$1" = start ]; then trap "" TERM; echo $$ >"$place.hangs"; sleep 1000 & wait; wait; fi'
MEGABYTES = "head -c 20000000 /dev/zero | tr '\\0' 'x'"
FAIL_ON_START = 'if [ "$1" = start ]; then echo "no licence"; exit 3; fi'
FAIL_ON_STOP = 'if [ "$1" = stop ] && [ -f "$place.stuck" ]; then echo "it will not go"; exit 1; fi'


def operate(cluster: Rig, operation: Operation, target: str | None = None) -> ServiceOperationResult:
    """Ask the first node for an operation on the service."""
    answer = cluster.nodes[0].ask(OperateService(operation=operation, service=WEB, target=target))
    assert isinstance(answer, ServiceOperationResult)
    return answer


def test_service_is_stopped_here_and_started_there_when_an_operator_relocates_it() -> None:
    with rig() as cluster:
        cluster.start(cluster.conf(cluster.service("web")))
        owner = cluster.owner("web")
        other = cluster.other(owner)
        assert (owner.runs("web"), other.runs("web")) == (True, False)
        outcome = operate(cluster, Operation.RELOCATE, other.name)
        assert (outcome.code, outcome.owner) == (Code.SUCCESS, other.name)
        assert (owner.runs("web"), other.runs("web")) == (False, True)
        eventually(lambda: "INFO Service service:web started\n" in other.log)


@pytest.mark.long
def test_service_is_disabled_and_enabled_as_the_operator_asks() -> None:
    with rig() as cluster:
        cluster.start(cluster.conf(cluster.service("web")))
        owner = cluster.owner("web")
        assert operate(cluster, Operation.DISABLE).code is Code.SUCCESS
        assert not owner.runs("web")
        enabled = operate(cluster, Operation.ENABLE, "vapp2")
        assert (enabled.code, enabled.owner) == (Code.SUCCESS, "vapp2")
        assert cluster.nodes[1].runs("web")


@pytest.mark.long
def test_operation_on_an_unknown_node_is_refused_with_the_names_to_choose_from() -> None:
    with rig() as cluster:
        cluster.start(cluster.conf(cluster.service("web")))
        answer = cluster.nodes[0].ask(
            OperateService(operation=Operation.RELOCATE, service=WEB, target="vapp9")
        )
        assert isinstance(answer, Failure)
        assert (answer.code, "vapp1, vapp2" in answer.text) == ("node-unknown", True)


def test_service_whose_check_fails_is_restarted() -> None:
    with rig() as cluster:
        action = '<action name="status" interval="1s"/>'
        path = cluster.script("web")
        service = f'<service name="web"><script name="web" file="{path}">{action}</script></service>'
        cluster.start(cluster.conf(service, rm='status_poll_interval="1"'))
        owner = cluster.owner("web")
        before = owner.pid_of("web")
        (owner.root / "service-web.pid").write_text("999999999")
        eventually(lambda: owner.runs("web") and owner.pid_of("web") != before)
        assert cluster.owner("web") is owner


def test_start_that_fails_everywhere_is_stopped_and_reported_with_the_agents_own_words() -> None:
    with rig() as cluster:
        cluster.start(cluster.conf(cluster.service("web", FAIL_ON_START, 'autostart="0"')))
        outcome = operate(cluster, Operation.ENABLE)
        assert outcome.code is not Code.SUCCESS
        assert "no licence" in cluster.nodes[0].log + cluster.nodes[1].log
        assert all(node.calls("web")[-1] == "stop" for node in cluster.nodes)


@pytest.mark.long
def test_start_that_hangs_is_given_up_when_the_operator_disables_the_service() -> None:
    with rig() as cluster:
        cluster.start(cluster.conf(cluster.service("web", HANG_ON_START)))
        hung = eventually(lambda: next((n for n in cluster.nodes if "start" in n.calls("web")), None))
        marker = hung.root / "service-web.hangs"
        eventually(lambda: marker.exists() and marker.read_text())
        assert operate(cluster, Operation.DISABLE).code is Code.SUCCESS
        assert not is_alive(int(marker.read_text()))
        assert hung.calls("web")[-1] == "stop"


@pytest.mark.long
def test_stop_reports_its_killed_processes_on_every_node() -> None:
    with rig() as cluster:
        stubborn = "/bin/sh -c 'trap &quot;&quot; TERM; echo $$ >self; while :; do sleep 1000; done'"
        given = f'directory="{cluster.folder}" shutdown_wait="1"'
        cluster.start(
            cluster.conf(f'<service name="web"><process name="web" command="{stubborn}" {given}/></service>')
        )
        owner = cluster.owner("web")
        eventually((cluster.folder / "self").exists)
        told: list[str] = []
        call = OperateService(operation=Operation.DISABLE, service=WEB)
        socket_path = paths_under(str(cluster.other(owner).root)).control_socket
        answer = send_daemon_request(call, socket_path=socket_path, progress=told.append)
        assert isinstance(answer, ServiceOperationResult)
        assert answer.code is Code.SUCCESS
        assert [text.startswith("warning: sh (process ") for text in told] == [True]
        for node in cluster.nodes:
            assert [line.subject for line in node.history() if line.event == "stop.warning"] == [WEB]


@pytest.mark.long
def test_agent_that_prints_megabytes_works_like_any_other() -> None:
    with rig() as cluster:
        cluster.start(cluster.conf(cluster.service("web", MEGABYTES)))
        owner = cluster.owner("web")
        assert owner.runs("web")
        output = owner.run_dir / "scripts"
        assert sum(file.stat().st_size for file in output.iterdir()) < 64_000_000


@pytest.mark.long
def test_script_that_does_not_exist_is_reported_by_name_and_the_service_is_not_started() -> None:
    with rig() as cluster:
        missing = '<service name="web" autostart="0"><script name="web" file="/nonexistent/http"/></service>'
        cluster.start(cluster.conf(missing))
        assert operate(cluster, Operation.ENABLE).code is not Code.SUCCESS
        assert "/nonexistent/http does not exist on this node" in "".join(n.log for n in cluster.nodes)


def test_stop_that_fails_leaves_the_service_failed_and_started_nowhere_else() -> None:
    with rig() as cluster:
        cluster.start(cluster.conf(cluster.service("web", FAIL_ON_STOP)))
        owner = cluster.owner("web")
        (owner.root / "service-web.stuck").touch()
        assert operate(cluster, Operation.DISABLE).code is not Code.SUCCESS
        found = eventually(lambda: (s := owner.service("web")) is not None and s.state == "failed" and s)
        assert found
        assert not cluster.other(owner).runs("web")


def test_agent_that_takes_longer_than_cluster_conf_allows_is_killed_with_all_its_children() -> None:
    with rig() as cluster:
        path = cluster.script("web", HANG_ON_START)
        action = '<action name="start" timeout="4s"/>'
        script = f'<script name="web" file="{path}">{action}</script>'
        service = f'<service name="web" autostart="0">{script}</service>'
        cluster.start(cluster.conf(service))
        outcome = operate(cluster, Operation.ENABLE)
        assert outcome.code is not Code.SUCCESS
        assert "start on script:web timed out after 4 seconds" in "".join(n.log for n in cluster.nodes)
        markers = [n.root / "service-web.hangs" for n in cluster.nodes]
        assert [is_alive(int(m.read_text())) for m in markers if m.exists()] in ([False], [False, False])


@pytest.mark.long
def test_frozen_service_is_not_checked() -> None:
    with rig() as cluster:
        action = '<action name="status" interval="1s"/>'
        path = cluster.script("web")
        service = f'<service name="web"><script name="web" file="{path}">{action}</script></service>'
        cluster.start(cluster.conf(service, rm='status_poll_interval="1"'))
        owner = cluster.owner("web")
        eventually(lambda: "status" in owner.calls("web"))
        assert operate(cluster, Operation.FREEZE).code is Code.SUCCESS
        checked = owner.calls("web").count("status")
        begun = time.monotonic()
        eventually(lambda: time.monotonic() - begun > 2.5)
        assert owner.calls("web").count("status") <= checked + 1
        assert operate(cluster, Operation.UNFREEZE).code is Code.SUCCESS
        eventually(lambda: owner.calls("web").count("status") > checked + 1)
