"""Endpoints on a service's page."""

from standfast.console.pages.tests.example_clusters import NOW_MS, service
from standfast.console.pages.tests.test_verbs_and_previews import make_cluster
from standfast.console.pages.tests.visitor import Visitor
from standfast.wire.endpoints import EndpointCheck, EndpointStatus


def test_service_page_shows_each_check_as_text(tmp_path):
    checks = (
        EndpointCheck("a", "passed"),
        EndpointCheck("b", "failed", "<b>no</b>"),
        EndpointCheck("c", "failed", "no"),
    )
    front = EndpointStatus(name="front", target="http://web/", condition="local-only", checks=checks)
    shop = make_cluster(service("service:x", "started", "a", endpoints=(front,)))
    _, page = Visitor(tmp_path, (shop,), NOW_MS).get("/clusters/shop/services/service:x")
    expected = (
        "running, not answering",
        "endpoint front answers only locally",
        "a (owner): passed",
        "b: &lt;b&gt;no",
    )
    assert [text for text in expected if text not in page] == []
