"""A service's page after the nodes stop reporting services."""

from types import SimpleNamespace

import pytest
from lxml import html
from msgspec.structs import replace

from standfast.alerting.tests.assessment import assess_status
from standfast.console.nodes.connection import AgentAddress
from standfast.console.nodes.pairing import PairedNode
from standfast.console.pages.tests.example_clusters import NOW_MS, WELL
from standfast.console.pages.tests.visitor import Visitor
from standfast.wire.management.ricci import Daemon, NodeReport

PAGE = "/clusters/billing/services/service:ledger"
INQUORATE = assess_status(
    replace(
        WELL.status,
        problems=None,
        quorate=False,
        services=None,
        unknown_services=tuple(row.name for row in WELL.services),
        unavailable="The cluster has no quorum",
    )
)


def record_report(visitor, name, status):
    """Give the console a node's report. The task group discards the subscription, so nothing connects."""
    visitor.console.clusters.start_monitoring(SimpleNamespace(create_task=lambda work: work.close()))
    node = PairedNode(name=name, address=AgentAddress(host="127.0.0.1", port=1), fingerprint=name)
    report = NodeReport(
        nodename=name,
        cluster="billing",
        config_version=1,
        daemon=Daemon.RUNNING if status else Daemon.DOWN,
        status=status,
        time_ms=visitor.now_ms,
    )
    visitor.console.clusters.register_reporting_node(node, report)


@pytest.mark.parametrize("status", [None, INQUORATE], ids=["daemons down", "no quorum"])
def test_page_shows_the_latest_known_state_until_a_node_reports_again(tmp_path, status):
    visitor = Visitor(tmp_path, (), NOW_MS)
    record_report(visitor, "bill-a", WELL.status)
    visitor.now_ms += 1000
    record_report(
        visitor, "bill-b", replace(WELL.status, services=(replace(WELL.services[0], owner="bill-b"),))
    )
    visitor.now_ms += 120_000
    for name in ("bill-a", "bill-b"):
        record_report(visitor, name, status)
    code, text = visitor.get(PAGE)
    assert (code, "current state is unknown" in text) == (200, True)
    assert ("No quorum (" in text) == bool(status)
    subject = html.fromstring(text).find_class("subject")[0]
    assert [one.text for one in subject.iter("dd")][:2] == ["running", "bill-b"]
    assert subject.find(".//time").get("data-at") == str(NOW_MS + 1000)
    assert "no earlier state" in visitor.get("/clusters/billing/services/service:other")[1]

    record_report(visitor, "bill-a", WELL.status)
    assert "Last change" in visitor.get(PAGE)[1]


@pytest.mark.parametrize(("services", "shown"), [(None, "service status unknown"), ((), "no services")])
def test_dashboard_distinguishes_unreported_services_from_none(tmp_path, services, shown):
    cluster = replace(WELL, services=(), status=replace(WELL.status, services=services))
    assert f">{shown}<" in Visitor(tmp_path, (cluster,), NOW_MS).get("/")[1]
