"""What a node tells Prometheus, and what it leaves out because it does not know it."""

import shutil
import subprocess
from pathlib import Path

import pytest
from msgspec.structs import replace

from standfast.alerting.tests.assessment import assess_status
from standfast.console.api.metrics import render_metrics
from standfast.console.cluster_view import build_cluster_status_view
from standfast.console.status_source import NodeObservation
from standfast.ids import NodeId
from standfast.ledger.tests.small_ledgers import START_MS, night
from standfast.monitoring.history_metrics import compute_history_statistics
from standfast.monitoring.metrics import render_node_metrics
from standfast.monitoring.snmp_objects import ROOT, build_mib_objects
from standfast.monitoring.tests.looks import DEAD, assess, look, lose_node, service
from standfast.operations.ledger_summary_cache import (
    BYTES_MAX,
    LedgerSummaryCache,
    find_first_day_within_limit,
)
from standfast.wire.control.fencing import FencePath, FenceReport, PathReport, Proof
from standfast.wire.control.monitoring import Link, Monitoring
from standfast.wire.ledger import DAY_MS, encode_line, make_log_file_name
from standfast.wire.management.ricci import Daemon, NodeReport
from standfast.wire.paths import paths_under

pytestmark = pytest.mark.system

SERVICES = service("service:db"), service("service:web", "stopped", None)
LINKS = Monitoring(
    links=(
        Link(node="vapp2", number=0, connected=True, latency_us=250, downs=1),
        Link(node="vapp2", number=1, connected=False, latency_us=300, downs=2),
    ),
    services=(),
)


def figures(page: str) -> dict[str, float]:
    lines = [line.replace('cluster="votus",', "") for line in page.splitlines() if line[0] != "#"]
    found = {line.rpartition(" ")[0]: float(line.rpartition(" ")[2]) for line in lines}
    assert len(found) == len(lines), "a series is there twice"
    return found


def checks(*proofs: Proof) -> FenceReport:
    paths = (FencePath(victim=NodeId(1), method="m", device="pdu", agent="a", proof=one) for one in proofs)
    return FenceReport(
        members=(), victims=(), victim_now=NodeId(0), master=NodeId(0), wait_state="none", nodes=(),
        paths=tuple(PathReport(by="vapp2", victim="vapp1", at_s=5, path=path) for path in paths),
    )  # fmt: skip


def test_dead_daemon_is_reported_and_nothing_of_its_cluster() -> None:
    assert figures(render_node_metrics(DEAD, compute_history_statistics(night()), START_MS)) == {
        "standfast_daemon_up": 0,
        'standfast_daemon_state{state="running"}': 0,
        'standfast_daemon_state{state="down"}': 1,
        'standfast_daemon_state{state="silent"}': 0,
        "standfast_daemon_answer_seconds": 0,
    }


def test_node_without_quorum_tells_its_links_and_nothing_of_services_and_fencing() -> None:
    seen = look(*SERVICES, quorate=False, monitoring=LINKS, fencing=checks(Proof.PROVEN))
    found = figures(render_node_metrics(assess(seen), compute_history_statistics(night()), START_MS))
    assert [name for name in found if name.startswith(("standfast_service", "standfast_fence"))] == []
    assert {name: value for name, value in found.items() if name.startswith("standfast_link")} == {
        'standfast_link_connected{node="vapp1",peer="vapp2",link="0"}': 1,
        'standfast_link_connected{node="vapp1",peer="vapp2",link="1"}': 0,
        'standfast_link_latency_seconds{node="vapp1",peer="vapp2",link="0"}': 0.00025,
        'standfast_link_downs_total{node="vapp1",peer="vapp2",link="0"}': 1,
        'standfast_link_downs_total{node="vapp1",peer="vapp2",link="1"}': 2,
    }


def test_service_of_a_lost_node_is_not_started_in_metrics_and_snmp() -> None:
    seen = lose_node(look(service("service:db", owner="vapp2"), service("service:web")), "vapp2")
    found = figures(render_node_metrics(assess(seen), None, START_MS))
    assert found.items() >= {
        'standfast_service_started{service="service:db"}': 0,
        'standfast_service_started{service="service:web"}': 1,
        'standfast_service_condition{service="service:db",condition="waiting"}': 1,
        'standfast_node_condition{node="vapp2",condition="lost"}': 1,
        'standfast_problem{problem="node:vapp2",kind="node-lost",severity="down",planned="false"}': 1,
        'standfast_cluster_problems{severity="down"}': 1,
    }.items()  # fmt: skip
    running_names = (*ROOT, 2, 16, 0)
    assert build_mib_objects(assess(seen))[running_names] == "web"


def test_services_are_unknown_without_quorum() -> None:
    seen = look(quorate=False)
    seen = replace(seen, status=replace(seen.status, unknown_services=("service:db",)))
    found = figures(render_node_metrics(assess(seen), None, START_MS))
    assert [name for name in found if name.startswith("standfast_service")] == [
        'standfast_service_condition{service="service:db",condition="unknown"}'
    ]


def test_every_series_of_the_console_is_the_same_on_a_node() -> None:
    seen = look(*SERVICES, joined=(1, None))
    report = NodeReport(
        nodename="vapp1", cluster="votus", config_version=7, daemon=Daemon.RUNNING,
        status=assess_status(seen.status), time_ms=START_MS,
    )  # fmt: skip
    heard = [NodeObservation(name="vapp1", report=report, heard_ms=START_MS), NodeObservation(name="vapp2")]
    consoles = figures(render_metrics([build_cluster_status_view("id", "votus", heard, None, START_MS)]))
    assert len(consoles) == 15
    assert consoles.items() <= figures(render_node_metrics(assess(seen), None, START_MS)).items()


@pytest.mark.parametrize(
    ("after_s", "count", "seconds"), [(60, 2, 12.5), (3600 + 26, 0, 6), (3600 + 60, 0, 0)]
)
def test_interruptions_leave_the_window(after_s: int, count: int, seconds: float) -> None:
    found = figures(
        render_node_metrics(
            assess(look(*SERVICES)), compute_history_statistics(night()), START_MS + after_s * 1000
        )
    )
    assert found['standfast_service_interruptions{service="service:db",window="1h"}'] == count
    assert found['standfast_service_interrupted_seconds{service="service:db",window="1h"}'] == seconds
    assert found['standfast_service_interruptions{service="service:db",window="24h"}'] == 2
    assert found['standfast_service_last_interruption_seconds{service="service:db"}'] == 12
    assert found['standfast_node_fencings{node="vapp1",window="24h"}'] == 1


def test_interruption_that_lasts_counts_until_now() -> None:
    found = figures(
        render_node_metrics(
            assess(look(*SERVICES)), compute_history_statistics(night()[:-1]), START_MS + 80_000
        )
    )
    assert found['standfast_service_interrupted_seconds{service="service:web",window="1h"}'] == 30
    assert 'standfast_service_last_interruption_seconds{service="service:web"}' not in found


def test_device_with_two_outlets_is_one_series_and_fails_where_one_does() -> None:
    found = figures(
        render_node_metrics(assess(look(fencing=checks(Proof.FAILED, Proof.PROVEN))), None, START_MS)
    )
    assert found['standfast_fence_device_ok{node="vapp1",device="pdu",checker="vapp2"}'] == 0


def test_promtool_finds_no_fault_whatever_a_service_is_called() -> None:
    if shutil.which("promtool") is None:
        pytest.skip("promtool is not there (package prometheus)")
    seen = look(*SERVICES, service('service:a"b\\c\nü'), monitoring=LINKS, fencing=checks(Proof.PROVEN))
    page = render_node_metrics(assess(seen), compute_history_statistics(night()), START_MS).encode()
    done = subprocess.run(["promtool", "check", "metrics"], input=page, capture_output=True, check=False)
    assert (done.returncode, done.stdout, done.stderr) == (0, b"", b"")


def test_event_log_that_is_unchanged_is_read_once(tmp_path: Path) -> None:
    readings: list[int] = []
    digest = LedgerSummaryCache(
        str(tmp_path), DAY_MS, lambda lines, _: readings.append(len(lines)) or len(lines)
    )
    assert digest.get_summary(START_MS) is None
    folder = Path(paths_under(str(tmp_path)).ledger)
    folder.mkdir(parents=True)
    (folder / make_log_file_name(START_MS // DAY_MS, 1)).write_bytes(b"".join(map(encode_line, night())))
    digest.wait_for_summary(START_MS)
    assert [digest.get_summary(START_MS + 1000), *readings] == [len(night())] * 2


def test_service_that_has_run_for_months_is_interrupted_from_the_death_of_its_node(tmp_path: Path) -> None:
    folder = Path(paths_under(str(tmp_path)).ledger)
    folder.mkdir(parents=True)
    old = [replace(line, at_ms=line.at_ms - 90 * DAY_MS) for line in night()[:7]]
    for lines in (old, night()[7:]):
        (folder / make_log_file_name(lines[0].at_ms // DAY_MS, 1)).write_bytes(
            b"".join(map(encode_line, lines))
        )
    digest, now_ms = (
        LedgerSummaryCache(str(tmp_path), 30 * DAY_MS, compute_history_statistics),
        START_MS + 60_000,
    )
    digest.wait_for_summary(now_ms)
    found = figures(render_node_metrics(assess(look(*SERVICES)), digest.get_summary(now_ms), now_ms))
    assert found['standfast_service_interrupted_seconds{service="service:db",window="30d"}'] == 12


def test_oldest_days_of_a_very_long_event_log_are_left_out() -> None:
    half = BYTES_MAX // 2
    assert find_first_day_within_limit(((1, 1, 1), (2, 1, half), (3, 1, half), (4, 1, 3 * half))) == 2
