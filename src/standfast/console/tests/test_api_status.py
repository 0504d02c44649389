"""The REST API gives the true state of each service."""

import json
from pathlib import Path
from typing import Any

from msgspec.structs import replace

from standfast.console.cluster_view import build_cluster_status_view
from standfast.console.pages.tests.visitor import Visitor
from standfast.console.status_source import SILENT_MS, NodeObservation
from standfast.monitoring.daemon_poll import PollResult
from standfast.monitoring.tests.looks import assess, look, lose_node, service
from standfast.wire.management.ricci import NodeReport

HEALTHY = look(service("service:db", owner="vapp2"), service("service:web"))


def open_console(folder: Path, seen: PollResult, age_ms: int = 0) -> Visitor:
    """Return a console whose nodes have reported `seen`."""
    report = NodeReport(
        nodename="vapp1",
        cluster="votus",
        config_version=7,
        daemon=seen.daemon,
        status=assess(seen).status,
        time_ms=0,
    )
    heard = [NodeObservation(name="vapp1", report=report), NodeObservation(name="vapp2")]
    cluster = build_cluster_status_view("votus", "votus", heard, None, age_ms)
    return Visitor(folder, (cluster,), age_ms)


def read(visitor: Visitor, path: str = "") -> Any:
    return json.loads(visitor.get(f"/api/clusters{path}")[1])


def list_conditions(visitor: Visitor) -> list[str]:
    """Return the conditions of db and web, on which both routes must agree."""
    found = [one["condition"] for one in read(visitor, "/votus/services")]
    assert found == [one["condition"] for one in read(visitor, "/votus")["services"]]
    return found


def test_service_of_a_lost_node_does_not_run(tmp_path: Path) -> None:
    visitor = open_console(tmp_path, lose_node(HEALTHY, "vapp2"))
    (summary,), (problem,) = read(visitor), read(visitor, "/votus/problems")
    assert (summary["services"], summary["started"], summary["worst"]) == (2, 1, problem)
    assert (problem["kind"], problem["subject"], problem["affected"]) == (
        "node-lost",
        "vapp2",
        ["service:db"],
    )
    assert list_conditions(visitor) == ["waiting", "running"]
    nodes = [(one["condition"], one["services"]) for one in read(visitor, "/votus")["nodes"]]
    assert nodes == [("online", ["service:web"]), ("lost", [])]
    assert 'service_started{cluster="votus",service="service:db"} 0\n' in visitor.get("/api/metrics")[1]


def test_services_stay_listed_without_quorum(tmp_path: Path) -> None:
    alone, names = look(quorate=False), ("service:db", "service:web")
    visitor = open_console(tmp_path, replace(alone, status=replace(alone.status, unknown_services=names)))
    assert [(one["services"], one["started"]) for one in read(visitor)] == [(2, 0)]
    assert list_conditions(visitor) == ["unknown", "unknown"]


def test_services_are_unknown_when_no_node_reports(tmp_path: Path) -> None:
    visitor = open_console(tmp_path, HEALTHY, age_ms=SILENT_MS + 1)
    assert [(one["services"], one["started"]) for one in read(visitor)] == [(2, 0)]
    assert list_conditions(visitor) == ["unknown", "unknown"]
    assert "standfast_service_started{" not in visitor.get("/api/metrics")[1]
