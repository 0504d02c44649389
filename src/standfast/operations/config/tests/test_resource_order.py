"""A positioned resource starts and stops where it was asked to, in the tree that the daemon builds."""

from typing import Literal

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from standfast.conf.edit.resource_edits import ResourceSpec
from standfast.conf.edit.service_edits import create_service
from standfast.conf.load import load_cluster
from standfast.conf.syntax.document import Document
from standfast.conf.syntax.parse import parse
from standfast.operations.config.resource_order import (
    Position,
    insert_resource,
    lift_nested_resources,
    move_resource,
)
from standfast.resources.builtin import BUILTIN_AGENTS
from standfast.resources.order import start_order, stop_order
from standfast.resources.tree import build_trees

CONF = b'<cluster name="c" config_version="1"><clusternodes><clusternode name="n" nodeid="1"/></clusternodes></cluster>'
SPECS = {
    "lvm": ResourceSpec("lvm", {"name": "lvm", "vg_name": "g"}),
    "fs": ResourceSpec("fs", {"name": "fs", "device": "/dev/a", "mountpoint": "/a"}),
    "192.0.2.1": ResourceSpec("ip", {"address": "192.0.2.1"}),
    "s1": ResourceSpec("script", {"name": "s1", "file": "/s1"}),
    "s2": ResourceSpec("script", {"name": "s2", "file": "/s2"}),
    "u1": ResourceSpec("systemd", {"name": "u1", "unit": "u1"}),
    "u2": ResourceSpec("systemd", {"name": "u2", "unit": "u2"}),
}
Relation = Literal["before", "after"]
RELATIONS = st.sampled_from(["before", "after"])


def build(*names: str) -> Document:
    return create_service(parse("f", CONF), "web", {}, [SPECS[name] for name in names])


def insert(document: Document, name: str, relation: Relation, anchor: str) -> Document:
    return insert_resource(document, "web", SPECS[name], Position(relation, anchor), BUILTIN_AGENTS.get)


def read_orders(document: Document) -> tuple[list[str], list[str]]:
    root = build_trees(load_cluster("f", document.text.encode()).rm, BUILTIN_AGENTS).trees[0].root
    assert root
    return [one.name for one in start_order(root)[1:]], [one.name for one in stop_order(root)[:-1]]


def assert_positioned(old: Document, new: Document, name: str, relation: Relation, anchor: str) -> None:
    start, stop = read_orders(new)
    first, then = (name, anchor) if relation == "before" else (anchor, name)
    assert start.index(first) < start.index(then)
    assert stop.index(then) < stop.index(first)
    assert [one for one in start if one != name] == [one for one in read_orders(old)[0] if one != name]


@settings(max_examples=60, derandomize=True, deadline=None)
@given(st.permutations(list(SPECS)), st.integers(1, 5), RELATIONS, RELATIONS)
def test_inserted_resources_get_their_order_and_the_others_keep_theirs(
    names: list[str], count: int, relation: Relation, next_relation: Relation
) -> None:
    old = build(*names[:count])
    once = insert(old, names[-1], relation, names[0])
    assert_positioned(old, once, names[-1], relation, names[0])
    assert insert(once, names[-1], relation, names[0]).text == once.text
    twice = insert(once, names[-2], next_relation, names[count - 1])
    assert_positioned(once, twice, names[-2], next_relation, names[count - 1])


@settings(max_examples=40, derandomize=True, deadline=None)
@given(st.permutations(list(SPECS)), st.permutations(list(SPECS)), RELATIONS)
def test_moved_resource_gets_its_order_and_the_others_keep_theirs(
    names: list[str], chosen: list[str], relation: Relation
) -> None:
    def move(document: Document) -> Document:
        position = Position(relation, chosen[1])
        return move_resource(
            document, "web", chosen[0], target="web", position=position, describe=BUILTIN_AGENTS.get
        )

    old = build(*names)
    assert_positioned(old, move(old), chosen[0], relation, chosen[1])
    assert move(move(old)).text == move(old).text


@pytest.mark.parametrize(
    ("name", "relation", "anchor", "expected"),
    [
        ("u2", "before", "u1", ["fs", "s1", "u2", "u1"]),
        ("u2", "before", "s1", ["fs", "u2", "s1", "u1"]),
        ("192.0.2.1", "after", "s1", ["fs", "s1", "192.0.2.1", "u1"]),
    ],
)
def test_resource_starts_next_to_its_anchor(
    name: str, relation: Relation, anchor: str, expected: list[str]
) -> None:
    assert read_orders(insert(build("u1", "s1", "fs"), name, relation, anchor)) == (expected, expected[::-1])


def test_lifted_resources_follow_their_former_parent() -> None:
    nested = insert(build("fs", "s1", "u1"), "u2", "before", "s1")
    service = lift_nested_resources(nested, "web", "u2").root.find_all("rm", "service")[0]
    assert [(one.get("name"), one.children) for one in service.elements()] == [
        (name, ()) for name in ("fs", "u2", "s1", "u1")
    ]
