"""References in a service to resources that are defined outside of it: what they take over, and when they are left out."""

from tests.support.call_counts import lines_in

from standfast.resources.agent import Action
from standfast.resources.resource import Finding, Independence, iter_subtree
from standfast.resources.tests.sample import children_of, forest, keys_below, texts, tree_of


def test_reference_takes_the_values_and_actions_of_its_definition_and_its_own_children() -> None:
    root = tree_of(
        '<service name="s"><clusterfs ref="c"><nfsexport name="e"/></clusterfs></service>',
        '<clusterfs name="c" device="/dev/c" mountpoint="/c">'
        '<action name="start" timeout="9"/><nfsexport name="unused"/></clusterfs>',
    )
    (node,) = root.children
    assert (node.name, node.shared, node.get("mountpoint")) == ("c", True, "/c")
    assert node.actions == (Action(name="start", timeout_s=9, timeout_written=True), Action(name="stop"))
    assert children_of(node) == ["nfsexport:e"]
    assert node.children[0].get("path") == "/c"


def test_reference_may_name_a_unique_required_value() -> None:
    root = tree_of('<service name="s"><script ref="/h"/></service>', '<script name="http" file="/h"/>')
    assert children_of(root) == ["script:http"]


def test_reference_to_nothing_is_left_out_and_its_siblings_are_not() -> None:
    found = forest('<service name="s"><ip ref="9"/><ip address="1"/><apache name="a"/></service>')
    assert children_of(found.trees[0].root) == ["ip:1", "apache:a"]
    assert texts(found) == ('2: "ip" refers to "9", which is not in <resources>; define it there',)


def test_reference_to_an_inline_resource_is_left_out() -> None:
    found = forest('<service name="s"><ip address="1"/></service><service name="t"><ip ref="1"/></service>')
    assert children_of(found.trees[1].root) == []
    assert texts(found) == (
        '4: "ip" refers to "1", which line 2 defines inside a service; move that definition to <resources>',
    )


def test_definition_is_used_as_often_as_its_agent_allows() -> None:
    found = forest(
        '<service name="s"><ip ref="1"/></service><service name="t"><ip ref="1"/></service>',
        '<ip address="1"/>',
    )
    assert [children_of(tree.root) for tree in found.trees] == [["ip:1"], []]
    assert texts(found) == (
        '4: "ip" refers to "1" more often than its agent allows (1); remove one reference',
    )


def test_same_definition_twice_under_one_parent_has_two_keys() -> None:
    root = tree_of(
        '<service name="s"><script ref="a"/><script ref="a"/></service>', '<script name="a" file="/a"/>'
    )
    assert keys_below(root) == ["service:s", "service:s/script:a", "service:s/script:a#2"]


def test_reference_reports_why_its_definition_cannot_be_loaded() -> None:
    found = forest('<service name="s"><script ref="x"/></service>', '<script name="x"/>')
    assert found.trees[0].missing == (
        Finding(2, '"script" refers to "x", which cannot be loaded: line 1: "script" has no "file"; add it'),
    )


def test_definition_that_cannot_be_loaded_does_not_hide_later_ones() -> None:
    found = forest('<service name="s"><ip ref="2"/></service>', '<ip/><ip address="2"/><nobody/>')
    assert children_of(found.trees[0].root) == ["ip:2"]
    assert [finding.line for finding in found.findings] == [1, 3]


def test_definition_with_several_places_is_not_non_critical_anywhere() -> None:
    place = '__independent_subtree="non-critical"'
    found = forest(
        f'<service name="s"><script ref="a" {place}/><script name="own" file="/o" {place}/></service>'
        f'<service name="t"><script ref="a"/><script ref="b" {place}/></service><nobody/>',
        '<script name="a" file="/a"/><script name="b" file="/b"/>',
    )
    independence = {
        node.key: node.place.independence
        for tree in found.trees
        if tree.root is not None
        for node in iter_subtree(tree.root)
    }
    assert independence == {
        "service:s": Independence.NONE,
        "service:s/script:a": Independence.INDEPENDENT,
        "service:s/script:own": Independence.NON_CRITICAL,
        "service:t": Independence.NONE,
        "service:t/script:a": Independence.NONE,
        "service:t/script:b": Independence.NON_CRITICAL,
    }


def test_twice_the_references_cost_twice_as_much() -> None:
    def cost(count: int) -> int:
        resources = "".join(f'<script name="s{n}" file="/s{n}"/>' for n in range(count))
        services = "".join(f'<service name="v{n}"><script ref="/s{n}"/></service>' for n in range(count))
        assert children_of(tree_of(services, resources)) == ["script:s0"]
        return lines_in(lambda: forest(services, resources))

    assert cost(600) < 2.1 * cost(300)


def test_name_goes_before_an_earlier_resource_with_that_unique_value() -> None:
    resources = '<script name="first" file="/x"/><script name="/x" file="/y"/>'
    assert children_of(tree_of('<service name="s"><script ref="/x"/></service>', resources)) == ["script:/x"]


def test_resources_of_one_type_keep_their_own_actions() -> None:
    resources = "".join(
        f'<clusterfs name="c{n}" device="/dev/c{n}" mountpoint="/c{n}"><action name="start" timeout="{s}"/></clusterfs>'
        for n, s in enumerate((9, 70, 9))
    )
    references = "".join(f'<clusterfs ref="c{n}"/>' for n in range(3))
    root = tree_of(f'<service name="s">{references}</service>', resources)
    assert [node.actions[0].timeout_s for node in root.children] == [9, 70, 9]
