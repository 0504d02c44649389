"""The table of services and the list of problems in a cluster with 1,000 services."""

from pathlib import Path

import pytest

from standfast.console.pages.tests.example_clusters import (
    IN_TROUBLE,
    NOW_MS,
    change_status,
    cluster,
    node,
    service,
)
from standfast.console.pages.tests.test_cluster_pages import look, texts
from standfast.console.pages.tests.visitor import Visitor
from standfast.resources.agent_call import describe_exit
from standfast.wire.health import Cause, CauseKind
from standfast.wire.reasons import ReasonCode

ONE = "/clusters/large"
MISSING = "/usr/bin/pyhton3 does not exist on this node"


def make_service(number):
    name = f"app{number}"
    if number <= 700:
        return service(f"service:{name}", "started", f"vapp{1 + number % 3}")
    message = MISSING if number < 1000 else "the licence has expired"
    error = f"{describe_exit('start', 'process', name, 5)}: process:{name}: {message}"
    reason = ReasonCode.ALL_STARTS_FAILED_WITH.value.format(nodes=f"vapp{1 + number % 3}", text=error)
    cause = Cause(
        kind=CauseKind.FAILURE.value,
        text=message,
        node=f"vapp{1 + number % 3}",
        action="start",
        resource_type="process",
        resource=name,
    )
    return service(
        f"service:{name}", "stopped", None, f"{reason}; it will be retried in {number % 40} s", cause=cause
    )


def make_cluster(services):
    built = cluster("large", tuple(node(f"vapp{number}", number) for number in (1, 2, 3)), tuple(services))
    return change_status(built, protocol=7)


@pytest.fixture(scope="module")
def visitor(tmp_path_factory):
    return Visitor(
        tmp_path_factory.mktemp("console"),
        (make_cluster(map(make_service, range(1, 1001))), IN_TROUBLE),
        NOW_MS,
    )


def list_names(page):
    return page.xpath("//table[contains(@class, 'services')]/tbody/tr/th/a/text()")


def name_range(*numbers):
    return [f"app{number}" for number in range(*numbers)]


@pytest.mark.parametrize(
    ("query", "names"),
    [
        ("", name_range(701, 751)),
        ("sort=name", name_range(1, 51)),
        ("sort=-name&page=2", name_range(950, 900, -1)),
        ("sort=name&page=99", name_range(951, 1001)),
        ("sort=colour&page=%D9%A2", name_range(701, 751)),
        ("sort=-node", name_range(2, 150, 3)),
        ("q=APP10&state=running", ["app10", *name_range(100, 110)]),
        ("q=app10&state=attention", ["app1000"]),
        ("q=app10&node=vapp1", ["app102", "app105", "app108"]),
        ("q=vapp1", []),
    ],
)
def test_services_are_filtered_sorted_and_paged(visitor, query, names):
    assert list_names(look(visitor, f"{ONE}/services?{query}")) == names


def test_links_keep_the_filter_and_the_order(visitor):
    page = look(visitor, f"{ONE}/services?state=started&sort=name&page=2")
    assert page.xpath("//a[@rel='next']/@href") == ["?state=started&sort=name&page=3"]
    assert page.xpath("//th[@aria-sort='ascending']/a/@href") == ["?state=started&sort=-name"]
    assert texts(page, "pager")[0].startswith("51–100 of 700 services")


def test_failover_domain_is_listed_and_searched(visitor):
    page = look(visitor, "/clusters/votus/services?q=first")
    assert (list_names(page), page.xpath("//td[@data-label='Domain']/text()")) == (["web"], ["first"])


def test_problems_are_grouped_by_cause_with_true_counts(visitor):
    page = look(visitor, ONE)
    assert texts(page, "state")[0] == "300 services down"
    assert texts(page, "cause") == [MISSING, "the licence has expired"]
    assert texts(page, "headline")[0] == "299 services: cannot start"
    (link,) = page.xpath("//a[. = '299 services: cannot start']/@href")
    assert "Select all 299 matching" in texts(look(visitor, link), "tick")
    retry = look(visitor, page.xpath("//p[@class='remedy']/a/@href")[0])
    assert retry.findtext(".//h1") == "Retry app701, app702, app703, app704, app705, app706 and 293 more"


def test_many_different_problems_are_counted_but_not_all_listed(tmp_path: Path):
    stopped = (
        service(f"service:app{n}", "stopped", None, f"service:db{n} is not started") for n in range(300)
    )
    page = look(Visitor(tmp_path, (make_cluster(stopped),), NOW_MS), ONE)
    assert texts(page, "state")[0] == "300 services down"
    assert (len(texts(page, "problem")), len(page.xpath("//details[@class='others']/ul/li"))) == (50, 47)
    assert texts(page, "others")[0].startswith("297 more problems")
    assert "250 less severe or similar problems are not listed" in texts(page, "others")[0]


@pytest.mark.parametrize("path", ["/", ONE, f"{ONE}/services", f"{ONE}/nodes", f"{ONE}/nodes/vapp1"])
def test_page_size_does_not_grow_with_the_cluster(visitor, path):
    assert len(visitor.get(path)[1]) < 100_000
