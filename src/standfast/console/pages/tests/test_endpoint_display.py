"""Endpoints on a service's page."""

from standfast.console.pages.badges import get_cluster_badge, get_service_badge
from standfast.console.pages.template_functions import summarize_health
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


def make_web_service(condition, check, **fields):
    front = EndpointStatus(name="front", target="https://web/", condition=condition, checks=(check,))
    return service("service:x", "started", "a", endpoints=(front,), **fields)


def test_cluster_is_not_healthy_before_the_first_answer():
    shop = make_cluster(make_web_service("checking", EndpointCheck("a", "")))
    assert get_cluster_badge(shop, NOW_MS).word == summarize_health([shop]) == "In transition"
    assert get_service_badge(shop.status.services[0]).word == "running, no answer yet"


def test_remedy_for_an_invalid_certificate_is_not_a_restart():
    shop = make_cluster(
        make_web_service("down", EndpointCheck("a", "failed", "invalid certificate: self-signed"))
    )
    assert shop.problems[0].text.endswith("standfast resource set x front ca_file=FILE server_name=NAME")
