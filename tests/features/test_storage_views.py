"""How status, alerts, metrics and reports present storage reports. tests/corosync/test_storage_status.py uses real disks."""

from pathlib import Path

import pytest
from msgspec.structs import replace
from tests.support.storage_examples import BLOCKED_MOUNT, FAILED_DISK, FENCE_DISK, GROUP, MOUNT, add_storage

from standfast.alerting.tests.assessment import assess_status
from standfast.cli.doctor.storage_checks import check_storage_status
from standfast.cli.ledger.report_html import render_html
from standfast.cli.ledger.report_text import render_report_text
from standfast.cli.services.status import render_storage_summary
from standfast.cli.services.wait import assess_progress
from standfast.cli.storage.status import render_overview
from standfast.ledger.migration import migrate_line
from standfast.ledger.report import build_report
from standfast.monitoring.metrics import render_node_metrics
from standfast.monitoring.tests.looks import assess, look, service
from standfast.node.daemon.health.health_subsystem import HealthEventRecorder
from standfast.node.files.event_history import NodeHistory
from standfast.wire.health import Severity
from standfast.wire.ledger import LedgerLine
from standfast.wire.storage import Condition, NodeStorage
from standfast.wire.storage_overview import build_storage_overview

PLAIN = look(service("service:web"), joined=(1, 1, None))
STATUS = add_storage(PLAIN.status)


def test_cluster_without_storage_shows_nothing_new() -> None:
    assert render_storage_summary(PLAIN.status) == ""
    page = "".join(
        line for line in render_node_metrics(assess(PLAIN), None, 0).splitlines() if not line.startswith("#")
    )
    assert [
        word for word in ("standfast_storage", "standfast_locks", "gfs2", '"storage"') if word in page
    ] == []


def test_status_has_one_line_for_each_item() -> None:
    assert render_storage_summary(STATUS).splitlines()[3:] == [
        " fence disk /dev/sdc        ok on vapp1; failed on vapp2",
        " volume group shared        ok on vapp1, vapp2",
        " GFS2 file system /srv/<b>  blocked on vapp1, vapp2",
        " application locks          2 held, 1 waiting; grants are paused: vapp3 has not been fenced",
    ]


def test_each_item_is_one_alert_and_only_unusable_data_is_critical() -> None:
    problems = [one for one in assess_status(STATUS).problems if one.place.page == "storage"]
    assert {(one.about, one.severity) for one in problems} == {
        (MOUNT.title, Severity.DOWN),
        (FENCE_DISK.title, Severity.DANGER),
        ("application locks", Severity.DANGER),
    }


def test_wait_for_the_cluster_awaits_a_blocked_mount_and_reports_a_failed_one() -> None:
    status = add_storage(look(service("service:web"), joined=(1, 1, 1)).status)
    assert BLOCKED_MOUNT.summary in assess_progress(status, None, needs_all_nodes=True).pending[0]
    failed = replace(BLOCKED_MOUNT, condition=Condition.FAILED)
    withdrawn = replace(status, storage=(NodeStorage(node="vapp1", items=(failed,)),))
    assert failed.summary in assess_progress(withdrawn, None, needs_all_nodes=True).problems[0]
    assert assess_progress(status, ["service:web"], needs_all_nodes=False).healthy


def test_metrics_give_the_condition_on_each_node() -> None:
    assert {
        'standfast_storage_ok{cluster="votus",node="vapp1",kind="fence-disk",name="/dev/sdc"} 1',
        'standfast_storage_ok{cluster="votus",node="vapp2",kind="fence-disk",name="/dev/sdc"} 0',
        'standfast_storage_condition{cluster="votus",node="vapp1",kind="gfs2",name="/srv/<b>",condition="blocked"} 1',
        'standfast_gfs2_journals{cluster="votus",name="/srv/<b>"} 3',
        'standfast_locks_held{cluster="votus"} 2',
        'standfast_locks_paused{cluster="votus"} 1',
    } <= set(render_node_metrics(assess(replace(PLAIN, status=STATUS)), None, 0).splitlines())


@pytest.fixture
def events(tmp_path: Path) -> list[LedgerLine]:
    """The events of vapp1, one per second: a mount blocks, a disk fails, and the mount continues."""
    history = NodeHistory(tmp_path / "history")
    recorder = HealthEventRecorder(history, "vapp1")
    for items in ([MOUNT], [BLOCKED_MOUNT], [BLOCKED_MOUNT, FAILED_DISK], [MOUNT, FAILED_DISK, GROUP]):
        recorder.record_storage(items)
    return [
        migrate_line(
            LedgerLine(
                id=str(n),
                at_ms=1000 * n,
                event=line.event,
                subject=line.subject,
                text=line.text,
                node="vapp1",
            )
        )
        for n, line in enumerate(history.list_last(10), 1)
    ]


def test_report_shows_the_recorded_periods(events: list[LedgerLine]) -> None:
    assert [line.event for line in events] == ["storage.blocked", "storage.failed", "storage.ok"]
    report = build_report(events, 0, 9000)
    text = render_report_text(report, heading="", now=(), remarks=(), width=200)
    assert "vapp1, 2.0 s: GFS2 file system /srv/<b> blocked (it waits for the fencing of vapp3)\n" in text
    assert "vapp1, ongoing: fence disk /dev/sdc failed (Input/output error)\n" in text
    assert "/srv/&lt;b&gt; blocked" in render_html(report, events, heading="", now=(), remarks=())
    assert [one.item for one in build_report(events, 4000, 9000).storage] == [FENCE_DISK.title]
    assert [one.item for one in build_report(events, 0, 1500).storage] == [MOUNT.title]


@pytest.mark.parametrize(
    ("node", "how", "until_ms"),
    [("vapp1", "agent", 5000), ("vapp1", "member", None), ("vapp2", "agent", None)],
)
def test_period_ends_when_its_node_is_fenced(
    events: list[LedgerLine], node: str, how: str, until_ms: int | None
) -> None:
    fenced = LedgerLine(id="9", at_ms=5000, event="fence.done", subject=node, outcome=how)
    assert build_report([*events, fenced], 0, 9000).storage[-1].until_ms == until_ms


def test_storage_status_joins_equal_reports_and_says_what_blocks() -> None:
    assert render_overview(build_storage_overview(STATUS)).splitlines()[3:9] == [
        "volume group      shared    ok       vapp1, vapp2  /dev/sdd, 50.0 GiB",
        "GFS2 file system  /srv/<b>  blocked  vapp1, vapp2  volume group shared, lockspace web, 3 journals",
        "",
        "vapp2: fence disk /dev/sdc has failed: Input/output error",
        "vapp1, vapp2: GFS2 file system /srv/<b> is blocked: it waits for the fencing of vapp3",
        "no storage report from vapp3",
    ]


def test_doctor_finds_different_disks_under_one_name() -> None:
    other = NodeStorage(node="vapp3", items=(replace(FENCE_DISK, identity="b2"),))
    findings = check_storage_status(replace(STATUS, storage=(*STATUS.storage, other)))
    assert [one.what for one in findings if one.grade == "error"] == [
        "fence disk /dev/sdc: the nodes see different disks (a1 on vapp2, b2 on vapp3)"
    ]


def test_report_lists_lost_locks() -> None:
    line = LedgerLine(id="1", at_ms=5, event="lock.lost", subject="backup", node="vapp1", text="no quorum")
    text = render_report_text(build_report([line], 0, 9), heading="", now=(), remarks=(), width=200)
    assert 'vapp1 lost the lock "backup": no quorum' in text
