"""The table of services against nodes."""

from standfast.console.pages.tests.example_clusters import NOW_MS, change_status, cluster, node, service
from standfast.console.pages.tests.test_cluster_pages import look
from standfast.console.pages.tests.visitor import Visitor
from standfast.ids import ServiceName
from standfast.wire.control.readiness import NodeFinding, ServiceReadiness

ROWS = (
    ServiceReadiness(service=ServiceName("service:db"), unknown=("vapp1",)),
    ServiceReadiness(
        service=ServiceName("service:web"),
        ready=("vapp1",),
        not_ready=("vapp2",),
        findings=(
            NodeFinding(node="vapp2", readiness="not-ready", cause="/<b> is missing", remedy="install it"),
        ),
    ),
)


def test_services_that_are_not_ready_come_first_with_their_causes(tmp_path):
    shop = cluster(
        "shop", (node("vapp1", 1), node("vapp2", 2)), (service("service:web", "started", "vapp1"),)
    )
    visitor = Visitor(tmp_path, (change_status(shop, readiness=ROWS),), NOW_MS)
    (link,) = look(visitor, "/clusters/shop/services").xpath("//a[text()='Readiness']/@href")
    cells = look(visitor, link).xpath("//tbody/tr/*")
    assert [" ".join(" ".join(cell.itertext()).split()) for cell in cells] == [
        *("web", "Ready runs here", "Not ready /<b> is missing; install it"),
        *("db", "Unknown offline, or has not reported yet", "Not eligible"),
    ]
