"""Edits of ccs_tool: what each changes in the text, and what is refused."""

from pathlib import Path

import pytest

from standfast.conf.edit.ccs_tool_edits import (
    AddNodeOptions,
    add_node,
    add_nodeids,
    apply_addfence,
    apply_delfence,
    get_multicast_address,
    render_new_cluster,
)
from standfast.conf.edit.node_edits import remove_node_entry
from standfast.conf.edit.tests.drafts import draft, saved
from standfast.conf.load import load
from standfast.conf.syntax.parse import parse
from standfast.errors import ConfError

EXAMPLES = Path(__file__).resolve().parents[5] / "tests/golden/conf"

BY_HAND = """<?xml version='1.0'?>
<!-- our cluster; ask Jennifer before you change it -->
<cluster name='farm'   config_version='7'>

    <clusternodes>   <!-- the nodes -->
        <clusternode name="a" nodeid="1"
                     votes="1" >
            <fence/>
        </clusternode>
        <clusternode name="b" nodeid="2"/>  <!-- second floor -->
    </clusternodes>

    <fencedevices><fencedevice name="apc" agent="fence_apc" passwd='x"2'/></fencedevices>
    <rm/></cluster>"""


def refusal(text: str, *arguments: str) -> str:
    with pytest.raises(ConfError) as caught:
        saved(apply_addfence(draft(text), arguments[0], arguments[1], arguments[2:]))
    return str(caught.value)


def node_refusal(text: str, node: AddNodeOptions) -> str:
    with pytest.raises(ConfError) as caught:
        saved(add_node(draft(text), node))
    return str(caught.value)


def test_commands_of_the_founding_document_give_its_file() -> None:
    text = render_new_cluster("VMCluster", two_node=True)
    text = saved(apply_addfence(draft(text), "manual", "fence_manual", ()))
    text = saved(add_node(draft(text), AddNodeOptions(name="vapp1", nodeid=1, fence="manual")))
    text = saved(add_node(draft(text), AddNodeOptions(name="vapp2", nodeid=2, fence="manual")))
    assert text.encode() == (EXAMPLES / "E2.xml").read_bytes()


def test_edits_of_a_file_laid_out_by_hand_touch_nothing_else() -> None:
    text = saved(
        add_node(
            draft(BY_HAND),
            AddNodeOptions(name="c", nodeid=3, votes=2, altname="c2", fence="apc", arguments=("port=3",)),
        )
    )
    text = saved(remove_node_entry(draft(text), "b"))
    text = saved(apply_addfence(draft(text), "man", "fence_manual", ("note=<&>",)))
    assert text == (
        BY_HAND.replace("'7'", "'10'")
        .replace('<clusternode name="b" nodeid="2"/>  <!--', "<!--")
        .replace(
            "floor -->\n",
            "floor -->\n"
            '        <clusternode name="c" votes="2" nodeid="3">\n'
            '            <altname name="c2"/>\n'
            "            <fence>\n"
            '                <method name="single"><device name="apc" port="3"/></method>\n'
            "            </fence>\n"
            "        </clusternode>\n",
        )
        .replace(
            "passwd='x\"2'/></fence",
            'passwd=\'x"2\'/>\n        <fencedevice name="man" agent="fence_manual" note="&lt;&amp;>"/>\n    </fence',
        )
    )


def test_first_element_goes_into_an_empty_section_and_the_last_leaves_it_empty() -> None:
    text = '<cluster name="c" config_version="1">\r\n\t<clusternodes  />\r\n</cluster>'
    added = saved(add_node(draft(text), AddNodeOptions(name="a", nodeid=1)))
    assert added == (
        '<cluster name="c" config_version="2">\r\n\t<clusternodes>\r\n'
        '\t\t<clusternode name="a" votes="1" nodeid="1"/>\r\n\t</clusternodes>\r\n</cluster>'
    )
    assert saved(remove_node_entry(draft(added), "a")) == text.replace('"1"', '"3"').replace("  />", "/>")


def test_element_among_others_on_one_line_is_removed_alone() -> None:
    devices = '<fencedevice name="a"/> <fencedevice name="b"/>'
    text = f'<cluster config_version="1"><fencedevices>{devices}</fencedevices></cluster>'
    assert saved(apply_delfence(draft(text), "b")) == text.replace(' <fencedevice name="b"/>', "").replace(
        '"1"', '"2"'
    )
    assert saved(apply_delfence(draft(text), "a")) == text.replace('<fencedevice name="a"/>', "").replace(
        '"1"', '"2"'
    )


def test_element_that_begins_its_line_is_removed_up_to_its_neighbour() -> None:
    devices = '\n <fencedevice name="a"/> <fencedevice name="b"/>'
    text = f'<cluster config_version="1"><fencedevices>{devices}</fencedevices></cluster>'
    assert '<fencedevices>\n <fencedevice name="b"/></fencedevices>' in saved(
        apply_delfence(draft(text), "a")
    )


def test_nodes_without_id_get_the_lowest_free_ones_in_order() -> None:
    text = (
        '<cluster config_version="1"><clusternodes><clusternode name="a"/><clusternode name="b" nodeid="2"/>'
        '<clusternode nodeid="" name="c"/></clusternodes><cman two_node="1"/></cluster>'
    )
    edited, given = add_nodeids(draft(text), start=0)
    assert (saved(edited), given) == (
        text.replace('"1"', '"2"', 1)
        .replace('name="a"', 'name="a" nodeid="1"')
        .replace('nodeid=""', 'nodeid="3"'),
        (("a", 1), ("c", 3)),
    )


@pytest.mark.parametrize(
    ("cman", "expected"),
    [
        ("", '\n  <cman>\n    <multicast addr="239.1.2.3"/>\n  </cman>\n</cluster>'),
        ('<cman port="1"/>', '<cman port="1">\n  <multicast addr="239.1.2.3"/>\n</cman></cluster>'),
        (
            "<cman><multicast ttl='2'/></cman>",
            "<cman><multicast ttl='2' addr=\"239.1.2.3\"/></cman></cluster>",
        ),
        ("<cman><multicast addr='1.1.1.1'/></cman>", "<cman><multicast addr='239.1.2.3'/></cman></cluster>"),
    ],
)
def test_multicast_address_goes_into_the_one_cman(cman: str, expected: str) -> None:
    text = f'<cluster config_version="1"><clusternodes/>{cman}</cluster>'
    edited, _ = add_nodeids(draft(text), multicast="239.1.2.3")
    assert edited.text.endswith(expected)
    assert get_multicast_address(edited.root) == "239.1.2.3"


def test_file_without_a_multicast_address_has_none() -> None:
    assert get_multicast_address(parse("f", b"<cluster/>").root) is None


def test_skeleton_of_a_cluster_has_its_nodes_and_a_place_for_the_arguments() -> None:
    text = render_new_cluster("c", nodes=2, agent="fence_apc")
    found = load("f", text.encode())
    assert found.findings == ()
    assert found.cluster
    assert [node.name for node in found.cluster.nodes] == ["NEEDNAME-01", "NEEDNAME-02"]
    assert "<!-- add shared options to the fence device" in text


@pytest.mark.parametrize(
    ("name", "nodes", "message"),
    [
        ("", 0, "cluster name is empty"),
        ("a b", 0, 'cluster name "a b" contains whitespace or "/"'),
        ("sixteen-bytes-ab", 0, 'cluster name "sixteen-bytes-ab" is longer than 15 bytes'),
        ("\x01", 0, "cluster name contains a character that is not allowed in XML"),
        ("c", 129, "129 nodes is out of range (0..128)"),
    ],
)
def test_cluster_that_cannot_be_created_is_refused(name: str, nodes: int, message: str) -> None:
    with pytest.raises(ConfError, match="^" + message.replace("(", r"\(").replace(")", r"\)") + "$"):
        render_new_cluster(name, nodes=nodes)


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        (("apc", "x"), "fence type apc already exists"),
        (("n", "x", "port"), "option 'port' is not opt=value pair"),
        (("n", "x", "=1"), "option '=1' is not opt=value pair"),
        (("n", "x", "name=1"), 'Can\'t use "name" as a fence argument name'),
        (("n", "x", "agent=1"), 'Can\'t use "agent" as a fence argument name'),
        (("n", "x", "1a=1"), '"1a" cannot be a fence argument name'),
        (("n", "x", "a=1", "a=2"), 'fence argument "a" is given twice'),
        (("n", "x", "a=\x02"), 'value of "a" contains a character that is not allowed in XML'),
        (("n", "x", "a=1\nb=2"), 'the value of "a" has a line break'),
        ((" ", "x"), "fence device name is empty"),
        (("n\udcff", "x"), "fence device name contains a character that is not allowed in XML"),
        (("n", ""), "agent name is empty"),
    ],
)
def test_fence_device_that_cannot_be_added_is_refused(arguments: tuple[str, ...], message: str) -> None:
    assert refusal(BY_HAND, *arguments) == message


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("<rm config_version='1'/>", "cluster.conf:1: root element is <rm>, expected <cluster>"),
        ("<cluster/>", 'Can\'t find "config_version" in config file'),
        ("<cluster config_version=' '/>", 'Can\'t find "config_version" in config file'),
        (
            "\n<cluster config_version='abc'/>",
            'cluster.conf:2: config_version "abc" is not a positive integer; correct it first',
        ),
        (
            "<cluster config_version='2147483647'/>",
            "cluster.conf:1: config_version 2147483647 cannot be raised any more",
        ),
        ("<cluster config_version='1'/>", 'Can\'t find "fencedevices" cluster.conf'),
    ],
)
def test_file_that_cannot_be_edited_is_refused(text: str, message: str) -> None:
    assert refusal(text, "n", "x") == message


@pytest.mark.parametrize(
    ("node", "message"),
    [
        (AddNodeOptions(name="a", nodeid=9), "node a already exists in cluster.conf"),
        (AddNodeOptions(name="z", nodeid=None), "nodeid not specified"),
        (AddNodeOptions(name="z", nodeid=0), "nodeid not specified"),
        (AddNodeOptions(name="z", nodeid=2), "nodeid 2 already in use"),
        (AddNodeOptions(name="z", nodeid=3, fence="ipmi"), "fence type 'ipmi' not known"),
        (
            AddNodeOptions(name="z", nodeid=3, fence="apc", arguments=("name=x",)),
            'Can\'t use "name" as a fence argument name',
        ),
        (AddNodeOptions(name="", nodeid=3), "node name is empty"),
        (AddNodeOptions(name="n" * 256, nodeid=3), "node name is longer than 255 bytes"),
        (AddNodeOptions(name="z", nodeid=3, altname=""), "alternative name is empty"),
        (AddNodeOptions(name="z", nodeid=65536), "nodeid 65536 is out of range (1..65535)"),
        (AddNodeOptions(name="z", nodeid=3, votes=256), "votes 256 is out of range (0..255)"),
    ],
)
def test_node_that_cannot_be_added_is_refused(node: AddNodeOptions, message: str) -> None:
    assert node_refusal(BY_HAND, node) == message


def test_node_is_not_added_where_there_is_no_place_for_it() -> None:
    text = "<cluster config_version='1'/>"
    assert (
        node_refusal(text, AddNodeOptions(name="z", nodeid=1)) == 'Can\'t find "clusternodes" in cluster.conf'
    )
    assert (
        node_refusal(
            "<cluster config_version='1'><clusternodes/></cluster>",
            AddNodeOptions(name="z", nodeid=1, fence="d"),
        )
        == "fence type 'd' not known"
    )


def cman_after(cman: str, *votes: int, quorum_disk: str = "") -> str | None:
    """What <cman> is, without its blanks, after nodes with these votes were added one after the other."""
    text = f'<cluster name="c" config_version="1">{cman}{quorum_disk}<clusternodes/></cluster>'
    for nodeid, count in enumerate(votes, 1):
        text = saved(add_node(draft(text), AddNodeOptions(name=f"n{nodeid}", nodeid=nodeid, votes=count)))
    found = parse("f", text.encode()).root.find_child("cman")
    return None if found is None else " ".join(f"{name}={value}" for name, value in found.attributes)


@pytest.mark.parametrize(
    ("cman", "votes", "after"),
    [
        ("", (1,), None),
        ("", (1, 1), "expected_votes=1 two_node=1"),
        ("", (1, 1, 1), ""),
        ('<cman port="5405"/>', (1, 1), "port=5405 expected_votes=1 two_node=1"),
        ('<cman port="5405"/>', (1, 1, 1, 1), "port=5405"),
        ('<cman expected_votes="1" two_node="1"/>', (1,), "expected_votes=1 two_node=1"),
        ('<cman expected_votes="1" two_node="1"/>', (1, 1, 1), ""),
        ("", (1, 2), None),
        ('<cman two_node="0"/>', (1, 1), "two_node=0"),
        ('<cman expected_votes="3"/>', (1, 1, 1), "expected_votes=3"),
        ('<cman auto_tie_breaker="1"/>', (1, 1), "auto_tie_breaker=1"),
    ],
)
def test_two_nodes_can_each_continue_alone_until_there_is_a_third(
    cman: str, votes: tuple[int, ...], after: str | None
) -> None:
    assert cman_after(cman, *votes) == after


def test_the_last_of_two_nodes_has_no_rules_for_two() -> None:
    text = '<cluster name="c" config_version="1"><clusternodes/><cman port="5405"/></cluster>'
    for nodeid, name in enumerate("abc", 1):
        text = saved(add_node(draft(text), AddNodeOptions(name=name, nodeid=nodeid)))
        if name == "b":
            alone = saved(remove_node_entry(draft(text), "a"))
    assert '<cman port="5405"/>' in alone
    assert '<cman port="5405"/>' in saved(remove_node_entry(draft(text), "a"))


def test_two_nodes_with_a_quorum_device_are_left_to_it() -> None:
    assert cman_after("", 1, 1, quorum_disk='<quorumd model="net" host="q"/>') is None


def test_file_with_two_lists_is_not_edited_before_they_are_one() -> None:
    text = '<cluster name="c" config_version="1"><clusternodes/>\n<clusternodes><clusternode name="a" nodeid="1"/>'
    with pytest.raises(ConfError) as caught:
        saved(add_node(draft(f"{text}</clusternodes></cluster>"), AddNodeOptions(name="a", nodeid=2)))
    what = "second clusternodes element (first at line 1); merge the two before editing"
    assert str(caught.value).endswith(f":2: {what}")


def test_unknown_node_or_device_is_not_removed() -> None:
    with pytest.raises(ConfError, match=r"^node z does not exist in cluster\.conf$"):
        saved(remove_node_entry(draft(BY_HAND), "z"))
    with pytest.raises(ConfError, match=r"^fence type z does not exist$"):
        saved(apply_delfence(draft(BY_HAND), "z"))


def test_ids_run_out_with_a_sentence() -> None:
    with pytest.raises(ConfError, match=r"^no free node id from 65536 to 65535$"):
        add_nodeids(
            draft('<cluster config_version="1"><clusternodes><clusternode/></clusternodes></cluster>'),
            start=65536,
        )


def test_address_that_is_not_multicast_is_refused() -> None:
    with pytest.raises(ConfError, match=r"^10\.1\.4\.1 is not a valid multicast address$"):
        add_nodeids(draft(BY_HAND), multicast="10.1.4.1")
