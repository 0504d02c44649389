"""One thing done with several nodes or services: what is said of it beforehand, and what is then begun."""

from pathlib import Path

import pytest
from msgspec.structs import replace

from standfast.console.pages.actions.bulk_actions import (
    plan_bulk_node_action,
    plan_bulk_service_action,
)
from standfast.console.pages.tests.example_clusters import (
    ALL,
    IN_TROUBLE,
    NOW_MS,
    WELL,
    cluster,
    node,
    service,
)
from standfast.console.pages.tests.visitor import Visitor
from standfast.wire.control.protocol import CloneStatus

ONE = f"/clusters/{IN_TROUBLE.id}"


@pytest.fixture
def visitor(tmp_path: Path) -> Visitor:
    return Visitor(tmp_path, ALL, NOW_MS)


def test_nodes_with_which_it_cannot_be_done_are_left_out_and_named() -> None:
    found = plan_bulk_node_action(IN_TROUBLE, "drain", {"vapp1", "vapp3"})
    assert found is not None
    assert [one.arguments for one in found.commands] == [("standfast", "node", "standby", "vapp1", "--yes")]
    assert found.notes[-1] == "Skipped because the action is not available: vapp3."


def test_stop_of_the_last_eligible_nodes_has_a_warning() -> None:
    names = {node.name for node in WELL.nodes}
    found = plan_bulk_node_action(WELL, "shutdown", names)
    assert found is not None
    assert "No other node can run services, so they will stop until one is available." in found.impact


@pytest.mark.parametrize("key", ["startup", "fence", "nonsense"])
def test_unavailable_bulk_action_has_no_plan(key: str) -> None:
    assert plan_bulk_node_action(WELL, key, {node.name for node in WELL.nodes}) is None


def test_all_services_that_run_are_frozen_at_once() -> None:
    found = plan_bulk_service_action(WELL, "freeze")
    assert found is not None
    running = [service.name for service in WELL.services if service.state == "started" and not service.frozen]
    assert (found.batch.arguments[2], list(found.batch.services)) == ("freeze", running)
    assert plan_bulk_service_action(WELL, "restart") is None


def test_only_the_selected_services_are_moved_and_those_on_the_target_are_skipped() -> None:
    one = plan_bulk_service_action(WELL, "restart", {"service:ledger", "service:gone"})
    assert one.subjects == ("service:ledger",)
    found = plan_bulk_service_action(WELL, "move", {"service:ledger", "service:invoices"}, "bill-b")
    assert (found.batch.arguments[2:6], found.subjects) == (
        ("move", "-", "-m", "bill-b"),
        ("service:ledger",),
    )
    assert found.notes[-1] == "Skipped because the action is not available: invoices."


def make_clone_cluster():
    """Return a cluster of a, b and c, in which db has its primary on a and a standby on b."""
    rows = (
        service("copy:db@a", "started", "a", service="service:db", role="primary"),
        service("copy:db@b", "started", "b", service="service:db", role="secondary"),
        service("primary:db", "started", "a", service="service:db", role="primary"),
    )
    clone = CloneStatus(
        name="service:db", state="started", owner="a", last_owner=None, restarts=0, transition_s=0,
        copies=("a", "b"), copies_wanted=2, primaries=("a",), primaries_wanted=1,
    )  # fmt: skip
    found = cluster("shop", (node("a", 1), node("b", 2), node("c", 3)), rows)
    return replace(found, status=replace(found.status, protocol=7, clones=(clone,)))


@pytest.mark.parametrize(
    ("key", "on", "subject"),
    [
        ("stop", "b", "copy:db@b"),
        ("stop", "a", "copy:db@a"),
        ("move", "b", "copy:db@b"),
        ("move", "a", "primary:db"),
        ("stop", "", "service:db"),
    ],
)
def test_node_filter_selects_that_nodes_instances(key: str, on: str, subject: str) -> None:
    found = plan_bulk_service_action(make_clone_cluster(), key, {"service:db"}, node=on)
    assert found.subjects == (subject,)
    assert ("db is a clone: this affects its copies on a, b." in found.notes) == (not on)


def test_bulk_restart_shows_its_effects(visitor: Visitor) -> None:
    assert (
        'class="effects"' in visitor.get(f"/clusters/{WELL.id}/several?do=restart&on:service:ledger=yes")[1]
    )


def test_ticked_nodes_are_asked_about_first(visitor: Visitor) -> None:
    status, text = visitor.get(f"{ONE}/several?do=drain&on:vapp1=yes")
    assert (status, "Standby for vapp1" in text) == (200, True)
    assert "standfast node standby vapp1" in text


@pytest.mark.parametrize(
    ("query", "why"),
    [
        ("do=drain", "no node is selected"),
        ("do=freeze&selection=yes", "no service is selected"),
        ("do=stop", "no service is selected"),
        ("do=startup&on:vapp1=yes", "is not available"),
    ],
)
def test_page_says_why_there_is_nothing_to_do(visitor: Visitor, query: str, why: str) -> None:
    status, text = visitor.get(f"{ONE}/several?{query}")
    assert (status, why in text) == (409, True)
