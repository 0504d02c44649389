"""The actions for maintenance mode, storage, clones, replicas and the cluster test, with their forms and permissions."""

from pathlib import Path

import pytest
from lxml import html
from msgspec.structs import replace

from standfast.command_line.declaration import Invocation, load_command
from standfast.command_line.dispatch import _CommandLineParser
from standfast.command_line.remote_access import get_required_permission
from standfast.console.cluster_picture import ClusterPicture
from standfast.console.pages.actions import cluster_actions as actions
from standfast.console.pages.actions.action import Action
from standfast.console.pages.actions.clone_actions import list_clone_actions
from standfast.console.pages.actions.consequences import parse_dry_run_output
from standfast.console.pages.actions.service_actions import list_service_actions
from standfast.console.pages.actions.storage_actions import list_storage_actions
from standfast.console.pages.tests.example_clusters import NOW_MS, WELL, cluster, node, service
from standfast.console.pages.tests.visitor import Visitor
from standfast.console.permissions import ROLES, Grants
from standfast.wire.bans import Ban, build_ban_write
from standfast.wire.control.maintenance import Maintenance
from standfast.wire.control.replicas import CopyStatus, FailoverRisk, ReplicaStatus
from standfast.wire.storage import NodeStorage, StorageItem, StorageKind

ONE = "/clusters/shop"
WEB = service("service:web", "started", "b", fail_count=1)
DB = service("service:db", "started", "a")
REPLICA = ReplicaStatus(
    service="service:db",
    policy="degrade",
    identity="1",
    term=2,
    primary="a",
    failover=FailoverRisk.SAFE,
    text="b is synchronous",
    copies=(CopyStatus(node="a", is_primary=True), CopyStatus(node="b", lag=2048)),
)
VALUES = {
    "filesystem": "data",
    "device": "/dev/sdb",
    "mountpoint": "/srv/data",
    "lvm": "vg",
    "feature": "dlm",
    "mirror": "data",
    "node1": "a",
    "disk1": "/dev/sdb",
    "node2": "b",
    "disk2": "/dev/sdc",
    "mount": "/srv/data",
    "node": "b",
    "replicas": "a, c",
    "address": "10.1.4.50/24",
    "replication": "strict",
    "health-port": "8008",
    "data": "/srv/my data",
    "for": "30m",
    "copies": "2",
    "force": "yes",
    "path": "/srv",
}


def make_cluster(**status: object) -> ClusterPicture:
    found = cluster("shop", (node("a", 1), node("b", 2), node("c", 3)), (WEB, DB))
    return replace(found, status=replace(found.status, **{"protocol": 7, "replicas": (REPLICA,), **status}))


def list_all_actions(shop: ClusterPicture) -> list[Action]:
    return [
        *actions.list_cluster_actions(shop, VALUES),
        *list_storage_actions(shop, VALUES),
        *list_service_actions(shop, WEB, VALUES),
        *actions.list_node_actions(shop, shop.nodes[0]),
        *list_clone_actions(shop, WEB, VALUES),
        *list_clone_actions(shop, DB, VALUES),
    ]


@pytest.mark.parametrize(
    "status",
    [
        {"attributes": (build_ban_write(Ban("service:web", "c")),)},
        {"maintenance": Maintenance(), "replicas": (replace(REPLICA, primary=None),)},
    ],
)
def test_nodes_accept_every_command(status: dict[str, object]) -> None:
    for action in list_all_actions(make_cluster(**status)):
        for words in (action.arguments, action.preview):
            assert not words or get_required_permission(words), words
            if words[:1] == ("standfast",):
                invocation = Invocation(load_command("standfast"), None, None, None, {})
                assert _CommandLineParser(invocation, words[1:]).parse(), words


@pytest.mark.parametrize(
    ("kinds", "verbs"),
    [((), ["enable"]), (("watchdog",), ["disable"]), ((StorageKind.FENCE_DISK, "watchdog"), [])],
)
def test_watchdog_fencing_is_offered_with_a_preview(kinds: tuple[str, ...], verbs: list[str]) -> None:
    items = tuple(StorageItem(kind=kind, name="x", condition="ok") for kind in kinds)
    offered = actions.list_fencing_actions(
        make_cluster(protocol=7, storage=(NodeStorage(node="a", items=items),))
    )
    assert [action.preview[3] for action in offered if "watchdog" in action.key] == verbs


def test_adoption_can_replace_the_health_checks_of_patroni() -> None:
    (action,) = (one for one in list_storage_actions(make_cluster(), VALUES) if one.key == "adopt")
    assert {"--replicas=a,c", "--health-port=8008", "--data=/srv/my data"} <= set(action.arguments)
    assert {"health-port", "data"} <= {field.name for field in action.fields}


def test_operator_can_neither_change_the_configuration_nor_discard_data() -> None:
    offered = list_all_actions(make_cluster())
    denied = {action.key for action in offered if not action.allowed(ROLES["operator"].rights)}
    assert denied == {
        "storage-create",
        "storage-grow",
        "storage-enable",
        "storage-disable",
        "mirror",
        "adopt",
        "clone",
        "reseed",
    }
    assert not any(action.allowed(ROLES["viewer"].rights) for action in offered)


def test_node_without_a_state_offers_only_what_needs_none() -> None:
    assert [action.key for action in actions.list_cluster_actions(WELL)] == ["check", "lock"]
    assert list_storage_actions(WELL) == list_clone_actions(WELL, WELL.services[0]) == ()


@pytest.mark.parametrize(
    ("skip", "parts"),
    [
        ("", [("a", "--without=a"), ("b", "--without=b --without=c")]),
        ("c", [("c", "--without=c")]),
    ],
)
def test_no_node_of_the_cluster_test_fences_itself(skip: str, parts: list[tuple[str, str]]) -> None:
    *_, test = actions.list_cluster_actions(make_cluster(), {"skip": skip})
    assert [(part.node, part.command) for part in (test, *test.followed_by)] == [
        (name, f"standfast cluster test {options} --yes") for name, options in parts
    ]


def test_node_can_leave_during_maintenance_although_a_drain_is_refused() -> None:
    shop = make_cluster(maintenance=Maintenance())
    (leave,) = (one for one in actions.list_node_actions(shop, shop.nodes[0]) if one.key == "shutdown")
    assert (leave.preview, leave.notes) == ((), ("In maintenance mode, the node's services keep running.",))


def test_reseed_asks_for_the_node_and_then_for_a_confirmation(tmp_path: Path) -> None:
    visitor = Visitor(tmp_path, (make_cluster(),), NOW_MS)
    form = html.fromstring(visitor.get(f"{ONE}/do/reseed?name=service:db")[1])
    assert form.xpath("//select[@name='node']/option/@value") == ["", "b"]
    assert form.xpath("//main//form/@method") == ["get"]
    visitor.commands.outputs = {"standfast replica reseed": "the plan of the reseed"}
    text = visitor.get(f"{ONE}/do/reseed?name=service:db&node=b&preview=yes")[1]
    assert "the plan of the reseed" in text
    assert "standfast replica reseed service:db b --yes" in text
    assert "the data of db on b will be deleted" in text
    status, text = visitor.send(f"{ONE}/do/reseed", name="service:db", node="b")
    assert (status, "confirmation required" in text) == (400, True)


@pytest.mark.parametrize(
    ("key", "fields", "message"),
    [
        ("reseed", {"name": "service:db", "node": "a"}, "cannot be"),
        ("storage-create", {"filesystem": "data", "device": "/dev/sdb", "mountpoint": " "}, "is required"),
        (
            "storage-create",
            {"filesystem": "-n", "device": "/dev/sdb", "mountpoint": "/srv"},
            "must not begin",
        ),
    ],
)
def test_invalid_input_is_refused(tmp_path: Path, key: str, fields: dict[str, str], message: str) -> None:
    status, text = Visitor(tmp_path, (make_cluster(),), NOW_MS).send(f"{ONE}/do/{key}", oath="yes", **fields)
    assert (status, message in text) == (400, True)


def test_failed_dry_run_returns_to_the_form_with_its_input(tmp_path: Path) -> None:
    visitor = Visitor(tmp_path, (make_cluster(),), NOW_MS)
    visitor.commands.silent = True
    query = "preview=yes&filesystem=data&device=/dev/sdb&mountpoint=/srv"
    page = html.fromstring(visitor.get(f"{ONE}/do/storage-create?{query}")[1])
    assert "timed out" in page.xpath("string(//*[@class='wrong'])")
    assert page.xpath("//input[@name='device']/@value") == ["/dev/sdb"]


def test_operator_cannot_start_a_reseed(tmp_path: Path) -> None:
    visitor = Visitor(
        tmp_path, (make_cluster(),), NOW_MS, Grants(clusters={"shop": ROLES["operator"].rights})
    )
    assert visitor.send(f"{ONE}/do/reseed", name="service:db", node="b", oath="yes")[0] == 403
    arguments = ["standfast", "replica", "reseed", "db", "b", "--yes"]
    assert visitor.call(f"/api{ONE}/run", arguments=arguments)[0] == 403


@pytest.mark.parametrize(
    ("role", "allowed"),
    [
        ("viewer", set()),
        ("operator", {"maintenance", "switchover", "cluster test"}),
        ("manager", {"maintenance", "switchover", "cluster test", "clone", "storage"}),
    ],
)
def test_rest_api_permits_the_commands_of_a_role(tmp_path: Path, role: str, allowed: set[str]) -> None:
    commands = {
        "maintenance": "cluster maintenance on",
        "switchover": "service move db b",
        "cluster test": "cluster test --yes",
        "clone": "service clone web --yes",
        "storage": "storage create data /dev/sdb /srv/data --yes",
    }
    visitor = Visitor(tmp_path, (make_cluster(),), NOW_MS, Grants(clusters={"shop": ROLES[role].rights}))
    statuses = {
        name: visitor.call(f"/api{ONE}/run", arguments=["standfast", *words.split()])[0]
        for name, words in commands.items()
    }
    assert {name for name, status in statuses.items() if status != 403} == allowed


def test_effects_of_a_ban_and_the_error_of_an_edit_are_read() -> None:
    ban = '{"changed":true,"diff":"","moves":[{"service":"service:web","source":"a","target":"b"}]}'
    assert [effect.place for effect in parse_dry_run_output(ban, "").effects] == ["a → b"]
    assert parse_dry_run_output('{"changed":false,"error":"it has an ip"}', "").refusal == "it has an ip"


def test_removing_the_third_node_offers_two_node_mode(tmp_path: Path) -> None:
    visitor = Visitor(tmp_path, (make_cluster(), WELL), NOW_MS)
    assert "Switch to two-node mode" in visitor.get(f"{ONE}/nodes/c/remove")[1]
    assert "Switch to two-node mode" not in visitor.get("/clusters/billing/nodes/bill-a/remove")[1]


def test_nodes_are_drained_together(tmp_path: Path) -> None:
    text = Visitor(tmp_path, (make_cluster(),), NOW_MS).get(f"{ONE}/several?do=drain&on:a=yes&on:b=yes")[1]
    assert "standfast node standby a b --yes\n" in text
    assert 'class="effects"' in text
