"""Health warnings from their probes to status, alerts, doctor, forecast and rollout."""

import shutil
import subprocess
import time
from functools import partial
from pathlib import Path

import pytest
from msgspec.structs import replace

from standfast.alerting.alerts import make_alert_key
from standfast.alerting.tests.assessment import assess_status
from standfast.cli.doctor.node_checks import convert_health_warnings
from standfast.cli.doctor.stalls import assess_stall, find_longest_stall
from standfast.cli.rollout.obstacles import find_health_obstacle
from standfast.cluster.explanation.status import build_cluster_status
from standfast.cluster.forecast.failure_forecast import forecast_node_failure, list_quorum_critical_nodes
from standfast.cluster.forecast.redundancy import simulate_quorum_device_loss
from standfast.cluster.health_entries import Remark
from standfast.cluster.participant import Participant
from standfast.cluster.participant_events import HealthChecked
from standfast.cluster.state import ClusterState
from standfast.cluster.tests.cluster_story import ClusterStory
from standfast.cluster.tests.test_failure_forecast import of_kind, with_device, with_messaging
from standfast.conf.load import load
from standfast.conf.messaging import Messaging, QuorumDevice
from standfast.conf.model import Altname, Cluster
from standfast.errors import UnreachableError
from standfast.ids import NodeId, ServiceName
from standfast.node.control.local_status import add_service_warnings
from standfast.node.daemon.health.health_probes import (
    ProbeContext,
    ProbeRunner,
    create_probes,
    describe_restart_only_changes,
    probe_hosts_file,
)
from standfast.node.daemon.health.health_subsystem import CHARS_MAX, HealthEventRecorder, WarningReporter
from standfast.node.daemon.storage.storage_watch import list_storage_warnings
from standfast.node.files.event_history import NodeHistory
from standfast.node.services.resource_warnings import ResourceWarnings
from standfast.node.stall_detection import StallDetector
from standfast.operations.daemon_client import extract_status
from standfast.resources.agent_call import AgentOperation
from standfast.resources.resource import ResourceKey
from standfast.resources.walk import RunAgent
from standfast.this_machine.replaced_code import list_deleted_mapped_binaries
from standfast.wire.control.forecast import FailureKind
from standfast.wire.control.protocol import Status, build_failure, decode_answer, encode_answer
from standfast.wire.control.rollout import RolloutOrder, RolloutStatus
from standfast.wire.health import STALLED, Check, Severity, WarningFields
from standfast.wire.ledger import DAY_MS, LedgerLine
from standfast.wire.storage import StorageItem

ONE = NodeId(1)
CONF = """<cluster name="c" config_version="1"><clusternodes>
<clusternode name="a" nodeid="1"/><clusternode name="b" nodeid="2"/><clusternode name="c" nodeid="3"/></clusternodes>
<rm><failoverdomains><failoverdomain name="d" restricted="1"><failoverdomainnode name="b"/></failoverdomain>
</failoverdomains><resources><lvm name="data" vg_name="vg"/><apache name="own" httpd="/opt/httpd"/></resources>
<service name="db"><lvm ref="data"><apache ref="own"/></lvm></service><vm name="guest" domain="d"/></rm></cluster>"""


def run_cluster(failing: dict[int, list[Check]], nodes: str = "1 2 3") -> Participant:
    """Return node 1 after the nodes have reported these failing checks through the log."""
    story = ClusterStory()
    for command in (f"nodes {nodes}", "service web", "begin"):
        story.narrator(command)
    for nodeid, checks in failing.items():
        remarks = tuple(Remark(ServiceName(""), f"bad {check}; fix it", check.value) for check in checks)
        story.world.feed(story.world.machines[NodeId(nodeid)], HealthChecked(remarks=remarks))
    story.world.settle()
    daemon = story.world.machines[ONE].daemon
    assert daemon is not None
    return daemon


def build_status(failing: dict[int, list[Check]]) -> Status:
    return build_cluster_status(run_cluster(failing), 0, addresses={}, clients=0)


def build_state(failing: dict[int, list[Check]], nodes: str = "1 2 3") -> ClusterState:
    state = run_cluster(failing, nodes).session.state
    assert state is not None
    return with_device(state, "fence_apc")


def build_context(directory: Path, nodename: str = "a", document: str = CONF) -> ProbeContext:
    cluster = load("cluster.conf", document.encode()).cluster
    assert isinstance(cluster, Cluster)
    return ProbeContext(
        cluster=cluster,
        document=document,
        addresses={},
        nodename=nodename,
        prefix=str(directory),
        path=str(directory),
        has_corosync=False,
    )


def test_each_check_of_a_node_is_its_own_alert_and_the_quorum_device_is_one() -> None:
    found = build_status(
        {2: [Check.KEY, Check.PROGRAMS, Check.QUORUM_DEVICE, Check.RESTART], 3: [Check.QUORUM_DEVICE]}
    )
    assert "node2: bad key; fix it" in found.worries
    problems = assess_status(found).problems
    assert len({make_alert_key("c", one) for one in problems if one.severity is Severity.DANGER}) == 3
    assert [one.text for one in problems if one.severity is Severity.HINT] == ["node2: bad restart; fix it"]


def test_doctor_reports_local_errors_and_warns_of_other_nodes() -> None:
    findings = convert_health_warnings(build_status({1: [Check.KEY], 2: [Check.KEY]}))
    assert [(one.grade, one.what, one.cure) for one in findings] == [
        ("error", "bad key", "fix it"),
        ("warning", "node2: bad key", "fix it"),
    ]


def relay_warning(check: Check, fields: WarningFields, storage: tuple[StorageItem, ...] = ()) -> Participant:
    """Return node 1 after the reporter of node 2 has sent this warning through the log."""
    story = ClusterStory()
    for command in ("nodes 1 2 3", "service web", "begin"):
        story.narrator(command)
    dispatch = partial(story.world.feed, story.world.machines[NodeId(2)])
    WarningReporter(
        ResourceWarnings(), dispatch, lambda: [(check, fields)], get_storage=lambda: storage
    ).report_changes()
    story.world.settle()
    return story.world.machines[ONE].daemon


def test_reworded_warning_keeps_its_problem_remedy_and_storage_item() -> None:
    item = StorageItem(kind="gfs2", name="/srv", condition="failed")
    ((check, fields),) = list_storage_warnings([item])
    reworded = replace(fields, problem="no I/O; /srv is withdrawn", remedy="remount it")
    status = build_cluster_status(relay_warning(check, reworded, (item,)), 0, addresses={}, clients=0)
    (problem,) = (one for one in status.problems if one.key.startswith("health:"))
    assert (problem.kind, problem.severity, problem.about) == ("storage", Severity.DOWN, item.title)
    assert (problem.state, problem.advice) == ("no I/O; /srv is withdrawn", "remount it")
    (finding,) = convert_health_warnings(status)
    assert (finding.what, finding.cure) == ("node2: no I/O; /srv is withdrawn", "remount it")


def test_agents_warnings_keep_their_problems_and_remedies_apart_on_every_node() -> None:
    story = ClusterStory()
    for command in ("nodes 1 2 3", "service web", "begin"):
        story.narrator(command)
    warnings, web = ResourceWarnings(), ServiceName("web")
    check = RunAgent(
        key=ResourceKey("fs:a"), agent="fs", name="a", operation=AgentOperation.STATUS, timeout_s=1
    )
    warnings.record_outcome(web, check, 0, None, ("it is slow", "/a is full; enlarge it"))
    WarningReporter(warnings, partial(story.world.feed, story.world.machines[NodeId(2)])).report_changes()
    story.world.settle()
    for nodeid, local in ((ONE, {}), (NodeId(2), warnings.get_warnings())):
        add = partial(add_service_warnings, warnings=local)
        node = story.world.machines[nodeid].daemon
        status = build_cluster_status(node, 0, addresses={}, clients=0, add_local_facts=add)
        (problem,) = (one for one in status.problems if one.key == "remark:web")
        assert (problem.state, problem.advice) == ("it is slow; /a is full", "enlarge it")
        assert problem.text == "web: it is slow; /a is full; enlarge it"


def test_failed_status_request_is_parsed_only_without_fields() -> None:
    current = build_failure("a; b", remedy="c", code="daemon-busy")
    for failure, parts in ((current, ("a; b", "c")), (replace(current, fields=None), ("a", "b; c"))):
        with pytest.raises(UnreachableError, match=r"^a; b; c$") as raised:
            extract_status(decode_answer(encode_answer(failure)))
        assert (raised.value.problem, raised.value.remedy) == parts


def test_warning_fields_are_bounded() -> None:
    state = relay_warning(Check.KEY, WarningFields("\x1b[31mbad\n" + "x" * 999, "fix\nit")).session.state
    (remark,) = state.member(NodeId(2)).remarks
    assert remark.fields == WarningFields(remark.text, "fix it")
    assert len(remark.text) == CHARS_MAX


def test_quorum_device_counts_only_where_it_votes_for_the_survivors() -> None:
    def build(failing: dict[int, list[Check]]) -> ClusterState:
        return with_messaging(
            build_state(failing), Messaging(device=QuorumDevice(host="q", algorithm="lms", votes=None))
        )

    assert list_quorum_critical_nodes(build({}), has_device=True) == ()
    assert list_quorum_critical_nodes(
        simulate_quorum_device_loss(build({1: [Check.QUORUM_DEVICE]}), ONE), has_device=True
    ) == (
        "node2",
        "node3",
    )
    unreported = simulate_quorum_device_loss(build({}), ONE)
    assert [failure.fates[0].target for failure in of_kind(unreported, FailureKind.NODE)] == [None] * 3
    assert "already failed" in of_kind(unreported, FailureKind.QUORUM_DEVICE)[0].text


@pytest.mark.parametrize(("nodes", "target"), [("1 2 3", None), ("1 2 3 4 5", "node3")])
def test_forecast_does_not_count_on_a_node_with_a_failed_disk(nodes: str, target: str | None) -> None:
    (failure,) = forecast_node_failure(
        build_state({2: [Check.DISK_FAILURE]}, nodes), ONE, missed_ms=0
    ).failures
    assert [fate.target for fate in failure.fates] == [target]
    assert "node2 is assumed to fail too" in failure.text


@pytest.mark.parametrize("checks", [[], [Check.LINK]])
def test_last_working_link_is_a_single_point_of_failure(checks: list[Check]) -> None:
    state = build_state({2: checks}, "1 2")
    nodes = tuple(replace(node, altnames=(Altname(name=f"{node.name}-b"),)) for node in state.config.nodes)
    state = replace(state, config=replace(state.config, nodes=nodes, two_node=True))
    assert len(of_kind(state, FailureKind.LINK)) == len(checks)


@pytest.mark.parametrize(
    ("check", "name", "without", "vital", "obstacle"),
    [
        (Check.DISK_FAILURE, "node1", (), (), "--without node2"),
        (Check.DISK_FAILURE, "node1", ("node2",), (), ""),
        (Check.DISK_FAILURE, "node1", ("node2",), ("node1",), "no quorum: node2: bad disk"),
        (Check.DISK_FAILURE, "node2", (), (), ""),
        (Check.QUORUM_DEVICE, "node1", (), ("node1",), "no quorum: node2: bad quorum-device"),
        (Check.KEY, "node2", (), (), "node2 could not rejoin"),
        (Check.RESTART, "node1", (), (), ""),
    ],
)
def test_rollout_waits_for_health(
    check: Check, name: str, without: tuple[str, ...], vital: tuple[str, ...], obstacle: str
) -> None:
    order = RolloutOrder(id="1", nodes=(name,), without=without, limit_s=1, settle_s=1)
    found = find_health_obstacle(build_status({2: [check]}), RolloutStatus(None, vital=vital), order, name)
    assert obstacle in found
    assert bool(found) == bool(obstacle)


def test_inactive_change_that_needs_a_full_stop_is_reported(tmp_path: Path) -> None:
    runner = ProbeRunner(
        lambda: build_context(tmp_path), {Check.COROSYNC_SETTINGS: describe_restart_only_changes}
    )
    runner.run_once()  # the file is missing
    file, newer = tmp_path / "etc/cluster/cluster.conf", CONF.replace('version="1"', 'version="2"')
    file.parent.mkdir(parents=True)
    for text, count in (
        (CONF, 0),
        (newer.replace('<cluster name="c"', '<cluster name="x"'), 1),
        (newer, 0),
        ("<", 0),
    ):
        file.write_text(text)
        runner.run_once()
        assert len(runner.list_warnings()) == count


def test_names_missing_from_the_hosts_file_are_reported(tmp_path: Path) -> None:
    document = CONF.replace('"a"', '"localhost"').replace('"b"', '"b.invalid"').replace('"c"', '"10.0.0.3"')
    (warning,) = probe_hosts_file(build_context(tmp_path, document=document))
    assert warning.text == "it depends on DNS for b.invalid; add these names to /etc/hosts"


def test_replaced_program_is_found(tmp_path: Path) -> None:
    program = Path(shutil.copy("/bin/cat", tmp_path / "old cat"))
    with subprocess.Popen([program], stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=0) as process:
        process.stdin.write(b"x")
        assert process.stdout.read(1) == b"x"
        assert list_deleted_mapped_binaries(process.pid) == []
        Path(shutil.copy("/bin/cat", tmp_path / "new")).replace(program)
        assert list_deleted_mapped_binaries(process.pid) == ["old cat"]


def test_intended_sleep_is_not_a_stall() -> None:
    guard = StallDetector()
    guard.start(60_000, print)
    time.sleep(0.05)
    guard.detect_stall(sleep_s=60)
    assert guard.take_longest_stall_ms() == 0
    time.sleep(0.05)
    guard.detect_stall()
    assert guard.take_longest_stall_ms() >= 49


def test_history_has_each_change_once_and_only_record_stalls(tmp_path: Path) -> None:
    history = NodeHistory(tmp_path / "history")
    health = HealthEventRecorder(history, "a")
    for warnings in (
        [(Check.KEY, WarningFields("bad", "fix"))],
        [(Check.KEY, WarningFields("bad", "fix"))],
        [],
    ):
        health.record_warnings(warnings)
    for stall_ms, now_ms in ((900, 0), (2000, 1), (1500, 2), (1200, 2 * DAY_MS)):
        health.record_stall(stall_ms, now_ms)
    assert [line.text for line in history.list_last(9)] == [
        "bad",
        "the key check passes again",
        "its daemon stalled for 2.0 s",
        "its daemon stalled for 1.2 s",
    ]


@pytest.mark.parametrize(("tolerance_ms", "grade"), [(4000, "warning"), (4100, "ok")])
def test_longest_stall_is_compared_with_the_tolerance(tolerance_ms: int, grade: str) -> None:
    events = ((STALLED, "a", 1500), (STALLED, "b", 3000), ("member.lost", "c", 9000))
    lines = [
        LedgerLine(id="", at_ms=0, event=event, subject=node, unsure_ms=ms) for event, node, ms in events
    ]
    finding = assess_stall(find_longest_stall(lines), tolerance_ms)
    assert finding.grade == grade
    assert "was 3.0 s (b, " in finding.what


@pytest.mark.parametrize(
    ("unit", "link", "warnings"),
    [
        ("standfastd.service", "etc/systemd/system/multi-user.target.wants/ssh.service", 1),
        ("standfastd.service", "etc/systemd/system/multi-user.target.wants/standfastd.service", 0),
        ("standfastd.service", "usr/lib/systemd/system/site.target.requires/standfastd.service", 0),
        ("session-1.scope", "etc/systemd/system/multi-user.target.wants/ssh.service", 0),
    ],
)
def test_only_a_daemon_whose_unit_is_disabled_warns_of_the_next_boot(tmp_path, unit, link, warnings):
    (tmp_path / "proc/self").mkdir(parents=True)
    (tmp_path / "proc/self/cgroup").write_text(f"0::/system.slice/{unit}\n")
    (tmp_path / link).parent.mkdir(parents=True)
    (tmp_path / link).symlink_to("../unit")
    probe = create_probes(has_corosync=False)[Check.START_AT_BOOT]
    assert len(list(probe(build_context(tmp_path)))) == warnings


def test_disabled_unit_is_a_hint_that_changes_no_exit_status_on_other_nodes() -> None:
    status = build_status({2: [Check.START_AT_BOOT]})
    assert [problem.severity for problem in assess_status(status).problems] == [Severity.HINT]
    assert list(convert_health_warnings(status)) == []
