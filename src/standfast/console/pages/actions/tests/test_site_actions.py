"""The console shows a standby cluster, and offers to change the role of a site."""

from msgspec.structs import replace

from standfast.command_line.remote_access import get_required_permission
from standfast.console.pages.actions.tests.test_action_pages import NOW_MS, ONE, Visitor
from standfast.console.pages.actions.tests.test_replacement_actions import DATABASE, list_actions
from standfast.console.pages.tests.example_clusters import cluster, node, service
from standfast.wire.control.protocol import CloneStatus
from standfast.wire.management.ricci import Right

STANDBY = replace(DATABASE, primary=None, upstream=("far1",), text="it follows far1")


def test_standby_cluster_can_be_promoted_but_not_restored():
    actions = list_actions(STANDBY, protocol=8, values={"upstream": "far1,far2", "port": "5433"})
    assert list(actions) == ["promote-site", "follow"]
    commands = [words for action in actions.values() for words in (action.arguments, action.preview)]
    assert set(map(get_required_permission, commands)) == {Right.CONFIG}


def test_only_an_accepted_loss_forces_the_promotion():
    offered = (list_actions(STANDBY, protocol=8, values={"loss": loss}) for loss in ("", "accept"))
    assert ["--force" in actions["promote-site"].arguments for actions in offered] == [False, True]


def test_service_page_shows_the_upstream(tmp_path):
    rows = [
        service(f"copy:db@{name}", "started", name, service="service:db", role="secondary") for name in "ab"
    ]
    clone = CloneStatus(
        name="service:db", state="started", owner=None, last_owner=None, restarts=0, transition_s=0,
        copies=("a", "b"), copies_wanted=2, primaries=(), primaries_wanted=0,
    )  # fmt: skip
    shop = cluster("shop", (node("a", 1), node("b", 2)), tuple(rows))
    shop = replace(shop, status=replace(shop.status, protocol=8, clones=(clone,), replicas=(STANDBY,)))
    visitor = Visitor(tmp_path, (shop,), NOW_MS)
    visitor.commands.outputs["standfast replica promote"] = "Plan:"
    assert "Standby cluster: it follows far1" in visitor.get(f"{ONE}/services/service:db")[1]
    assert 'name="loss"' in visitor.get(f"{ONE}/do/promote-site?name=service:db")[1]
    assert 'name="upstream"' in visitor.get(f"{ONE}/do/follow?name=service:db")[1]
