"""Independent subtrees: what is restarted, what is stopped, and when the whole service has failed."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from standfast.resources.failure_scope import (
    SubtreeFailureAction,
    choose_subtree_recovery,
    find_independent_subtrees,
    find_outermost_roots,
    find_required_file_systems,
    find_resource_and_successors,
    find_restartable_subtree,
)
from standfast.resources.resource import Independence, ResourceKey, SpecialAttributes, iter_subtree
from standfast.resources.tests.sample import tree_of

ALONE = '__independent_subtree="1"'
TREE = (
    f'<service name="s"><script name="a" file="/a" {ALONE}><script name="b" file="/b" {ALONE}/></script>'
    f'<script name="a/x" file="/x" {ALONE}/></service>'
)


@pytest.mark.parametrize(
    ("independence", "restarts", "remedy"),
    [
        (Independence.INDEPENDENT, 0, SubtreeFailureAction.RESTART),
        (Independence.NON_CRITICAL, 0, SubtreeFailureAction.STOP),
        (Independence.INDEPENDENT, 2, SubtreeFailureAction.FAIL),
        (Independence.NON_CRITICAL, 2, SubtreeFailureAction.STOP),
    ],
)
def test_subtree_that_was_restarted_too_often_is_given_up(
    independence: Independence, restarts: int, remedy: SubtreeFailureAction
) -> None:
    place = SpecialAttributes(
        independence=independence, max_restarts=restarts, restart_expire_s=60 if restarts else 0
    )
    recent: tuple[int, ...] = ()
    for now_ms in range(restarts):
        found, recent = choose_subtree_recovery(place, recent, now_ms)
        assert found is SubtreeFailureAction.RESTART
    assert choose_subtree_recovery(place, recent, 10) == (remedy, ())


@given(st.lists(st.integers(min_value=60_000), min_size=1, max_size=5))
def test_restarts_that_are_long_ago_do_not_count(pauses_ms: list[int]) -> None:
    place = SpecialAttributes(independence=Independence.INDEPENDENT, max_restarts=1, restart_expire_s=60)
    now_ms = 0
    recent: tuple[int, ...] = ()
    for pause_ms in pauses_ms:
        now_ms += pause_ms
        remedy, recent = choose_subtree_recovery(place, recent, now_ms)
        assert (remedy, recent) == (SubtreeFailureAction.RESTART, (now_ms,))


def test_subtree_inside_of_another_is_repaired_with_that() -> None:
    subtrees = find_independent_subtrees(tree_of(TREE))
    roots = [subtree.root for subtree in subtrees]
    assert set(find_outermost_roots(subtrees, roots)) == {"service:s/script:a", "service:s/script:a/x"}
    assert find_outermost_roots(subtrees, [roots[0]]) == (roots[0],)


@pytest.mark.parametrize(
    ("failed", "disks"),
    [
        ("script:db", {"fs:data"}),
        ("script:late", {"fs:data", "fs:more"}),
        ("ip:10.1.4.150", set()),
        ("fs:more", set()),
    ],
)
def test_full_disk_is_a_reason_only_for_what_may_write_there(failed: str, disks: set[str]) -> None:
    tree = tree_of(
        '<service name="s"><fs name="data" device="/dev/a" mountpoint="/a"><script name="db" file="/a"/></fs>'
        '<fs name="more" device="/dev/b" mountpoint="/b"/><ip address="10.1.4.150"/>'
        '<script name="late" file="/l"/></service>'
    )
    (key,) = (node.key for node in iter_subtree(tree) if node.key.endswith(failed))
    assert {found.rpartition("/")[2] for found in find_required_file_systems(tree, key)} == disks


def test_later_resource_may_depend_on_an_earlier_one() -> None:
    b = ResourceKey("service:s/script:a/script:b")
    assert find_resource_and_successors(tree_of(TREE), b) == {b, "service:s/script:a/x"}


@pytest.mark.parametrize(("independence", "is_restarted"), [("0", False), ("1", True), ("2", False)])
def test_only_a_critical_part_is_restarted_in_place(independence: str, is_restarted: bool) -> None:
    root = tree_of(
        f'<service name="s"><script name="a" file="/a" __independent_subtree="{independence}"/></service>'
    )
    assert (find_restartable_subtree(root, root.children[0].key) is not None) is is_restarted
