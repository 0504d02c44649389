"""Where cluster.conf leaves a timer open, a cluster goes by what all its members take for it."""

import pytest

from standfast.conf.corosync.release_defaults import (
    apply_current_defaults,
    apply_first_release_defaults,
    convert_to_second_release_defaults,
)
from standfast.conf.corosync.reload import describe_reloadable_changes
from standfast.conf.corosync.timers import compute_effective_token_ms, forbid_tuning
from standfast.conf.load import load
from standfast.conf.model import Cluster
from standfast.conf.syntax.document import Element

CONF = """<cluster name="c" config_version="1">{totem}<clusternodes>
<clusternode name="a" nodeid="1"/><clusternode name="b" nodeid="2"/><clusternode name="c" nodeid="3"/>
</clusternodes></cluster>"""


def read(totem: str = "") -> tuple[Cluster, Element]:
    loaded = load("f", CONF.format(totem=totem).encode())
    assert loaded.cluster is not None
    assert loaded.document is not None
    return loaded.cluster, loaded.document.root


def test_open_token_is_that_of_the_oldest_member() -> None:
    cluster, root = read()
    old = apply_first_release_defaults(cluster, root)
    assert (compute_effective_token_ms(cluster), compute_effective_token_ms(old)) == (3650, 10_000)
    assert apply_current_defaults(old, root) == cluster


@pytest.mark.parametrize("totem", ['<totem token="5000"/>', '<totem consensus="12000"/>'])
def test_token_that_a_file_has_chosen_is_the_same_for_all(totem: str) -> None:
    cluster, root = read(totem)
    assert apply_current_defaults(cluster, root) == cluster
    assert compute_effective_token_ms(
        apply_first_release_defaults(cluster, root)
    ) == compute_effective_token_ms(cluster)


def test_token_rests_sooner_only_where_no_member_is_of_the_first_release() -> None:
    cluster, root = read('<totem token="5000" window_size="60"/>')
    old = apply_first_release_defaults(cluster, root)
    assert dict(cluster.messaging.totem.settings) == {"window_size": 60, "seqno_unchanged_const": 10}
    assert dict(old.messaging.totem.settings) == {"window_size": 60}
    assert describe_reloadable_changes(old, cluster) == ()
    assert apply_current_defaults(old, root) == cluster


@pytest.mark.parametrize(
    "totem",
    [
        "",
        '<totem token="5000"/>',
        '<totem token="10000"/>',
        '<totem seqno_unchanged_const="10"/>',
        '<totem miss_count_const="7"/>',
    ],
)
def test_file_is_read_again_wherever_the_first_release_has_read_it_otherwise(totem: str) -> None:
    cluster, root = read(totem)
    old = apply_first_release_defaults(cluster, root)
    assert old != cluster
    assert convert_to_second_release_defaults(old, root) == forbid_tuning(cluster)


@pytest.mark.parametrize("name", ["seqno_unchanged_const", "miss_count_const"])
def test_file_that_counts_the_turns_of_the_token_itself_is_taken_as_it_is(name: str) -> None:
    cluster, root = read(f'<totem token="5000" {name}="25"/>')
    assert cluster.messaging.totem.settings == ((name, 25),)
    assert apply_first_release_defaults(cluster, root) == cluster
