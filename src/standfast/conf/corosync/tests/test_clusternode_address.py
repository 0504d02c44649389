"""A node whose address on link 0 is not that of its name."""

import pytest

from standfast.conf.corosync.corosync_nodes import find_rendered_addresses
from standfast.conf.corosync.reload import STOP, list_reload_obstacles
from standfast.conf.corosync.tests.corosync_texts import cluster, lines
from standfast.conf.edit.link_edits import list_links
from standfast.conf.host_names import list_link_names
from standfast.conf.load import load, load_cluster

RENDERED = """# Written by Standfast from version 1 of cluster.conf
totem {
    cluster_name: c
}
nodelist {
    node {
        name: a
        ring0_addr: 10.1.5.1
    }
}
"""


def write_config(address: str, *more: str) -> str:
    return cluster(*more).replace('name="a"', f'name="a" address="{address}"')


def load_config(address: str):
    return load_cluster("f", write_config(address).encode())


def test_address_replaces_the_name_on_link_0():
    loaded = load("f", write_config("10.1.5.1").encode())
    assert not loaded.lines
    assert [list_link_names(node) for node in loaded.cluster.nodes] == [("10.1.5.1",), ("b",), ("c",)]
    assert list_links(loaded.document) == [{"a": "10.1.5.1", "b": "b", "c": "c"}]


def test_new_address_needs_a_full_stop():
    obstacles = list_reload_obstacles(load_config("10.1.5.1"), load_config("10.1.5.2"))
    assert obstacles == (f"node a: link 0 uses 10.1.5.2 instead of 10.1.5.1: {STOP}",)


def test_rendered_address_is_not_reused_for_the_name_of_another_version():
    assert find_rendered_addresses(RENDERED, load_config("a-ring")) == {"a-ring": "10.1.5.1"}
    assert find_rendered_addresses(RENDERED.replace("version 1", "version 2"), load_config("a-ring")) == {}


@pytest.mark.parametrize(
    ("text", "code"),
    [
        (write_config("b"), "I98"),
        (write_config("10.1.5.1 "), "I121"),
        (write_config("10.1.5.1", '<rm><service name="s"><ip address="10.1.5.1"/></service></rm>'), "I109"),
    ],
)
def test_unusable_address_is_an_error(text, code):
    assert any("error" in line and line.endswith(f"[{code}]") for line in lines(text))
