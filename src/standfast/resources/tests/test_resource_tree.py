"""From elements to trees: references, inheritance, defaults, and what is left out, and with which words."""

from collections.abc import Iterator
from itertools import count

import msgspec
import pytest
from hypothesis import given
from hypothesis import strategies as st

from standfast.conf.model import ResourceElement, ResourceManager, Service
from standfast.ids import ServiceName
from standfast.resources.agent import AgentMetadata, ChildTypeOrdering, Parameter, index_agents_by_type
from standfast.resources.resource import ResourceKey, Tree, find_resource, get_startable_root, iter_subtree
from standfast.resources.tests.sample import (
    STOCK,
    children_of,
    forest,
    keys_below,
    resource_at,
    texts,
    tree_of,
)
from standfast.resources.tree import build_trees

SEED = """
<service name="VirtualHTTP" domain="VirtualHTTP" autostart="1" recovery="relocate">
  <ip address="10.1.4.150" monitor_link="1"/>
  <script name="http" file="/etc/init.d/httpd"/>
</service>"""

NFS = """
<service name="NAME" nfslock="0">
  <fs name="f1" mountpoint="/f1" device="/dev/f1" fsid="77">
    <nfsexport name="exp"><nfsclient name="cli" target="*"/></nfsexport>
    <fs name="inner" mountpoint="/f1/i" device="/dev/i"/>
  </fs>
</service>"""


_NAME = Parameter(name="name", primary=True)


def test_seed_service_has_all_values_that_its_agents_get() -> None:
    root = tree_of(SEED)
    assert keys_below(root) == [
        "service:VirtualHTTP",
        "service:VirtualHTTP/ip:10.1.4.150",
        "service:VirtualHTTP/script:http",
    ]
    ip, script = root.children
    assert ip.parameters == (("address", "10.1.4.150"), ("monitor_link", "1"), ("nfslock", "0"))
    assert (ip.inherited, ip.start_level, ip.stop_level, ip.line) == (("nfslock",), 7, 2, 2)
    assert script.parameters == (
        ("name", "http"),
        ("file", "/etc/init.d/httpd"),
        ("service_name", "VirtualHTTP"),
    )
    assert (script.get("file"), script.get("colour")) == ("/etc/init.d/httpd", None)
    assert root.get("recovery") == "relocate"
    assert dict(root.parameters).keys() - root.reconfig == {"name", "nfslock"}


def test_good_file_has_no_findings() -> None:
    assert texts(forest(SEED + NFS)) == ()


def test_tree_is_saved_as_json_and_read_back_equal() -> None:
    (tree,) = forest(NFS).trees
    assert msgspec.json.decode(msgspec.json.encode(tree), type=Tree) == tree


def test_resource_that_is_not_in_the_tree_is_not_found() -> None:
    assert find_resource(tree_of(SEED), ResourceKey("service:VirtualHTTP/ip:10.1.4.151")) is None


def test_values_go_down_the_chain_of_an_nfs_export() -> None:
    root = tree_of(NFS)
    export = resource_at(root, "service:NAME/fs:f1/nfsexport:exp")
    client = resource_at(root, "service:NAME/fs:f1/nfsexport:exp/nfsclient:cli")
    assert export.parameters == (("name", "exp"), ("device", "/dev/f1"), ("path", "/f1"), ("fsid", "77"))
    assert client.parameters == (
        ("name", "cli"),
        ("target", "*"),
        ("path", "/f1"),
        ("svcname", "NAME"),
        ("fsid", "77"),
        ("service_name", "NAME"),
        ("use_cache", "0"),
    )
    assert resource_at(root, "service:NAME/fs:f1/fs:inner").get("nfslock") == "0"


def test_nothing_is_inherited_where_no_ancestor_has_it() -> None:
    found = forest('<vm name="guest"><nfsexport name="exp"/></vm><ip address="10.1.1.1"/>')
    vm, ip = (tree.root for tree in found.trees)
    assert vm is not None
    assert vm.children[0].parameters == (("name", "exp"),)
    assert ip is not None
    assert ip.parameters == (("address", "10.1.1.1"), ("monitor_link", "1"))


def test_written_value_wins_over_an_inherited_one_and_that_over_a_default() -> None:
    agent = AgentMetadata(
        type="a",
        parameters=(
            Parameter(name="name", primary=True),
            Parameter(name="x", inherit="x", default="default"),
        ),
    )
    found = forest(
        '<a name="1"><a name="2" x="written"><a name="3"/></a></a>', agents=index_agents_by_type([agent])
    )
    root = found.trees[0].root
    assert root is not None
    nodes = list(iter_subtree(root))
    assert [node.get("x") for node in nodes] == ["default", "written", "written"]
    assert [node.inherited for node in nodes] == [(), (), ("x",)]


def test_empty_default_is_a_value() -> None:
    agent = AgentMetadata(
        type="a", parameters=(Parameter(name="name"), Parameter(name="x", default=""), Parameter(name="y"))
    )
    root = forest('<a name="1"/>', agents=index_agents_by_type([agent])).trees[0].root
    assert root is not None
    assert root.parameters == (("name", "1"), ("x", ""))


def test_default_satisfies_a_required_parameter() -> None:
    agent = AgentMetadata(
        type="a", parameters=(Parameter(name="name"), Parameter(name="x", required=True, default="d"))
    )
    found = forest('<a name="1"/>', agents=index_agents_by_type([agent]))
    assert texts(found) == ()


def test_resource_defaults_hold_for_definitions_and_inline_resources() -> None:
    found = forest(
        '<service name="s"><ip address="1"/><ip ref="2"/></service>',
        '<ip address="2"/>',
        '<ip monitor_link="0"/>',
    )
    root = found.trees[0].root
    assert root is not None
    assert [child.get("monitor_link") for child in root.children] == ["0", "0"]


def test_vm_is_neither_stopped_when_new_nor_when_removed() -> None:
    (tree,) = forest('<vm name="guest"/>').trees
    assert (tree.init_on_add, tree.destroy_on_delete) == (False, False)


def test_type_names_do_not_care_about_case() -> None:
    root = tree_of('<SERVICE name="s"><IP address="1"/><Apache name="a"/></SERVICE>')
    assert keys_below(root) == ["service:s", "service:s/ip:1", "service:s/apache:a"]


@pytest.mark.parametrize(
    ("element", "finding"),
    [
        ("<apache/>", '2: "apache" has no "name"; add it'),
        ('<apache name=""/>', '2: "apache" has no name; add it'),
        ('<script name="x"/>', '2: "script" has no "file"; add it'),
        ("<nobody/>", '2: there is no agent for "nobody"; install one, or remove it'),
        (
            '<ip address="1"/>',
            (
                '3: "ip" with address="1" is already in line 2; '
                "change one of them, or define it once in <resources> and use ref"
            ),
        ),
    ],
)
def test_element_that_cannot_be_loaded_is_left_out_alone(element: str, finding: str) -> None:
    found = forest(f'<service name="s">{element}<ip address="1"/><apache name="last"/></service>')
    assert children_of(found.trees[0].root) == ["ip:1", "apache:last"]
    assert texts(found) == (finding,)


def test_service_starts_whole_or_not_at_all() -> None:
    found = forest(
        '<service name="s"><nobody name="x"><ip address="1"/></nobody></service><service name="t"/>'
    )
    assert get_startable_root(found.trees[0]) == (
        None,
        'line 2: there is no agent for "nobody"; install one, or remove it',
    )
    assert get_startable_root(found.trees[1]) == (found.trees[1].root, "")


def test_ignored_attribute_keeps_no_service_from_starting() -> None:
    tree = forest('<service name="s"><ip address="1" colour="red"/></service>').trees[0]
    assert tree.findings
    assert get_startable_root(tree) == (tree.root, "")


def test_nearest_agent_is_offered_for_an_unknown_one() -> None:
    found = forest('<service name="s"><apach name="x"/></service>')
    assert texts(found) == (
        '2: there is no agent for "apach"; install one, or remove it; did you mean <apache>?',
    )


def test_agent_that_cannot_run_here_says_why() -> None:
    agents = index_agents_by_type([AgentMetadata(type="a", parameters=(_NAME,), refusal="it needs the moon")])
    assert get_startable_root(forest('<a name="1"/>', agents=agents).trees[0]) == (
        None,
        "line 1: a cannot run here: it needs the moon",
    )


def test_hints_of_an_agent_warn_and_leave_nothing_out() -> None:
    device = Parameter(name="device", required=True)
    place = Parameter(name="place", unique=True)
    agents = index_agents_by_type([AgentMetadata(type="a", parameters=(_NAME, device, place), hints=True)])
    found = forest('<a name="1" place="x"/><a name="2" device="y" place="x"/>', agents=agents)
    assert [tree.missing for tree in found.trees] == [(), ()]
    assert texts(found) == (
        '1: a has no "device", which its agent requires; it may fail',
        '2: a: place="x" is also used in line 1, but should be unique',
    )


def test_agent_without_parameters_cannot_be_named() -> None:
    found = forest('<a name="1"/>', agents=index_agents_by_type([AgentMetadata(type="a")]))
    assert found.trees[0].root is None
    assert texts(found) == ('1: "a" has no name; add it',)


def test_unique_values_do_not_meet_across_types_but_across_services() -> None:
    found = forest(
        '<service name="s"><fs name="f" device="/d" mountpoint="/m"/></service>'
        '<service name="t"><clusterfs name="f" device="/d" mountpoint="/m"/>'
        '<fs name="g" device="/d" mountpoint="/g"/></service>'
    )
    assert [children_of(tree.root) for tree in found.trees] == [["fs:f"], ["clusterfs:f"]]
    assert len(texts(found)) == 1
    assert '"fs" with device="/d" is already in line 2' in texts(found)[0]


def test_service_that_cannot_be_loaded_has_no_root_and_the_others_have() -> None:
    found = forest('<service/><nobody name="x"/><service name="s"/>')
    assert [tree.root is None for tree in found.trees] == [True, True, False]
    assert [len(tree.findings) for tree in found.trees] == [1, 1, 0]


def test_forbidden_child_is_left_out() -> None:
    found = forest('<service name="s"><ip address="1"><nfsexport name="e"/></ip></service>')
    assert texts(found) == ('3: "nfsexport" is not allowed below "ip"; move it',)


def test_children_are_in_the_order_of_their_types_then_as_written() -> None:
    root = tree_of(
        '<service name="s"><apache name="a"/><script name="x" file="/x"/><mysql name="m"/>'
        '<lvm name="l" vg_name="v"/><apache name="b"/></service>'
    )
    assert children_of(root) == ["lvm:l", "script:x", "apache:a", "mysql:m", "apache:b"]


def test_child_type_that_an_agent_declares_twice_counts_once() -> None:
    agent = AgentMetadata(
        type="a",
        parameters=(Parameter(name="name"),),
        children=(ChildTypeOrdering(type="A", start=3), ChildTypeOrdering(type="a", start=4)),
    )
    root = forest('<a name="1"><a name="2"/></a>', agents=index_agents_by_type([agent])).trees[0].root
    assert root is not None
    assert [(child.name, child.start_level) for child in root.children] == [("2", 3)]


def test_setting_without_effect_is_reported() -> None:
    found = forest(
        '<service name="s" colour="red"><ip ref="1" monitor_link="0" __enforce_timeouts="1">'
        '<action name="status" interval="5"/></ip>'
        '<script name="x" file="/x" __max_failures="1"><action name="dance"/></script></service>',
        '<ip address="1" mask="24"/>',
    )
    assert texts(found) == (
        '1: "mask" is not a parameter of ip and is ignored; remove it',
        '1: "colour" is not a parameter of service and is ignored; remove it',
        '2: "monitor_link" has no effect together with ref and is ignored; remove it',
        '2: <action> has no effect together with ref; move it to "1" in <resources>',
        '4: "__max_failures" and "__failure_expire_time" have an effect only together, both above 0; set both',
        (
            '4: <action name="dance"> is never run; use one of start, stop, status, recover, reconfig, migrate, '
            "can-spare, reload-server"
        ),
    )
    root = found.trees[0].root
    assert root is not None
    assert root.children[0].place.enforce_timeouts


_KINDS = st.sampled_from(
    ["service", "ip", "script", "fs", "nfsexport", "nfsclient", "apache", "vm", "nobody"]
)
_ATTRIBUTES = st.dictionaries(
    st.sampled_from(["name", "address", "ref", "file", "device", "mountpoint", "target", "__max_failures"]),
    st.sampled_from(["", "a", "b", "c", "1"]),
)


def _resource(children: st.SearchStrategy[tuple[ResourceElement, ...]]) -> st.SearchStrategy[ResourceElement]:
    return st.builds(
        ResourceElement,
        type=_KINDS,
        attributes=_ATTRIBUTES.map(lambda found: tuple(found.items())),
        children=children,
        actions=st.sampled_from([(), ((("name", "status"), ("interval", "5")),)]),
    )


_ELEMENTS = st.recursive(
    _resource(st.just(())), lambda below: _resource(st.lists(below, max_size=4).map(tuple)), max_leaves=12
)


def _numbered(element: ResourceElement, lines: Iterator[int]) -> ResourceElement:
    """Return the element with every element of it in a line of its own."""
    line = next(lines)
    children = tuple(_numbered(child, lines) for child in element.children)
    return msgspec.structs.replace(element, line=line, children=children)


def _reached(element: ResourceElement, loaded: set[int]) -> Iterator[int]:
    """Yield the lines of the elements that the builder comes to: the top one, and those below loaded ones."""
    yield element.line
    if element.line in loaded:
        yield from (line for child in element.children for line in _reached(child, loaded))


@given(st.lists(_ELEMENTS, max_size=4), st.lists(_ELEMENTS, min_size=1, max_size=4))
def test_every_element_is_loaded_once_or_left_out_with_a_finding(
    shared: list[ResourceElement], groups: list[ResourceElement]
) -> None:
    lines = count(1)
    services = tuple(
        Service(name=ServiceName(f"service:{place}"), element=_numbered(group, lines))
        for place, group in enumerate(groups)
    )
    rm = ResourceManager(services=services, resources=tuple(_numbered(each, lines) for each in shared))
    trees = build_trees(rm, STOCK).trees
    nodes = [node for tree in trees if tree.root is not None for node in iter_subtree(tree.root)]
    loaded = [node.line for node in nodes]
    left_out = [finding.line for tree in trees for finding in tree.missing]
    reached = [line for service in services for line in _reached(service.element, set(loaded))]
    assert sorted(loaded + left_out) == sorted(reached)
    assert len({node.key for node in nodes}) == len(nodes)
