"""The actions that are offered for a failure, and how previews count clones."""

import pytest
from msgspec.structs import replace

from standfast.console.pages.actions.bulk_actions import plan_bulk_service_action
from standfast.console.pages.actions.consequences import build_plan_effects, summarize_interruptions
from standfast.console.pages.actions.service_actions import list_service_actions
from standfast.console.pages.tests.example_clusters import NOW_MS, cluster, node, service
from standfast.console.pages.tests.visitor import Visitor
from standfast.wire.control.protocol import CloneStatus, Move, Moves

NODES = (node("a", 1), node("b", 2), node("c", 3))
WEB = CloneStatus(
    name="service:web", state="started", owner=None, last_owner=None, restarts=0, transition_s=0,
    copies=("a", "b", "c"), copies_wanted=3, primaries=(), primaries_wanted=0,
)  # fmt: skip


def make_cluster(*services, protocol=7, nodes=NODES, clones=()):
    built = cluster("shop", nodes, services)
    return replace(built, status=replace(built.status, protocol=protocol, clones=clones))


@pytest.mark.parametrize(
    ("row", "protocol", "commands"),
    [
        (
            service("service:x", "failed", None, fail_count=1),
            7,
            ["standfast service cleanup service:x --wait"],
        ),
        (
            service("service:x", "stopped", None, waits_for="retry"),
            7,
            ["standfast service cleanup service:x --wait"],
        ),
        (service("service:x", "started", "a", partial=True, fail_count=1), 7, ["clusvcadm -c service:x"]),
    ],
)
def test_every_failure_has_one_retry_which_comes_first(row, protocol, commands):
    retry, *others = list_service_actions(make_cluster(row, protocol=protocol), row)
    assert (retry.verb, [part.command for part in (retry, *retry.followed_by)]) == ("Retry", commands)
    assert "Retry" not in [action.verb for action in others]


@pytest.mark.parametrize(
    "action", ["lock", "clear?name=service:x", "cleanup?name=service:x", "convalesce?name=service:y"]
)
def test_urls_of_released_actions_still_work(tmp_path, action):
    shop = make_cluster(
        service("service:x", "failed", None), service("service:y", "started", "a", partial=True)
    )
    visitor = Visitor(tmp_path, (shop,), NOW_MS)
    assert visitor.get(f"/clusters/shop/do/{action}")[0] == 200
    assert "Lock services" not in visitor.get("/clusters/shop")[1]


@pytest.mark.parametrize(
    ("protocol", "nodes", "waits"),
    [(7, NODES, True), (7, (*NODES[:2], node("c", 3, online=False, victim=True)), False)],
)
def test_restart_waits_for_the_service_unless_that_cannot_succeed(protocol, nodes, waits):
    row = service("service:x", "started", "a")
    shop = make_cluster(row, protocol=protocol, nodes=nodes)
    (restart,) = (action for action in list_service_actions(shop, row) if action.key == "restart")
    bulk = plan_bulk_service_action(shop, "restart", {row.name})
    assert ("--wait" in restart.arguments) == waits
    assert ("--wait" in (bulk.batch or bulk.commands[0]).arguments) == waits


def restart_copies(*nodes):
    return [Move(service=f"copy:web@{one}", source=one, target=one, keeps_running=False) for one in nodes]


@pytest.mark.parametrize(
    ("moves", "clone", "restarted", "interrupted", "notes"),
    [
        (restart_copies(*"abc"), WEB, ["service:web"], (), ("web stays available; 3 copies restart in turn.",)),
        (restart_copies(*"abc"), WEB, ["service:db"], ("web",), ()),
        (restart_copies("a"), replace(WEB, copies=("a",)), ["service:web"], ("web",), ()),
        (restart_copies(*"abc"), replace(WEB, primaries=("a",)), ["service:web"], ("web",), ()),
        ([Move(service="copy:web@c", source="c", target=None)], WEB, [], (), ("web stays available on a, b.",)),
        ([Move(service="primary:web", source="a", target="b"), Move(service="service:ip", source="a", target="b")],
         WEB, [], ("web", "ip"), ()),
    ],
)  # fmt: skip
def test_clone_counts_once_and_only_if_it_becomes_unavailable(moves, clone, restarted, interrupted, notes):
    effects = build_plan_effects(Moves(tuple(moves))).effects
    found = summarize_interruptions(effects, make_cluster(clones=(clone,)).status, restarted)
    assert (found.services, found.notes, found.tone == "good") == (interrupted, notes, not interrupted)
