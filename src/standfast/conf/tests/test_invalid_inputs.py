"""The specification's table of invalid inputs, row by row: the exact words, and whether the file is refused.

What needs more than the file (I15, I32, I33 at a join; I64 to I68 at an update)
stands below the table; ELSEWHERE says which rows no file can show, and where they are tested.
"""

import pytest

from standfast.conf.checks.update import check_update, format_stale_version_error
from standfast.conf.corosync.node_addresses import check_addresses
from standfast.conf.load import load
from standfast.conf.model import Cluster
from standfast.conf.own_node import find_own_node
from standfast.ids import NodeId

FENCE = '<fence><method name="m"><device name="d"/></method></fence>'
DEVICES = '<fencedevices><fencedevice name="d" agent="fence_lab"/></fencedevices>'


def node(name: str, nodeid: int, more: str = "", inside: str = "") -> str:
    return f'<clusternode name="{name}" nodeid="{nodeid}" {more}>{inside}{FENCE}</clusternode>'


def cluster(
    *more: str, nodes: str = node("a", 1) + node("b", 2) + node("c", 3), devices: str = DEVICES
) -> str:
    section = f"<clusternodes>{nodes}</clusternodes>" if nodes else ""
    return f'<cluster name="c" config_version="1">{section}{devices}{"".join(more)}</cluster>'


def head(attributes: str) -> str:
    return cluster().replace('name="c" config_version="1"', attributes, 1)


def rm(inside: str) -> str:
    return cluster(f"<rm>{inside}</rm>")


def domain(member: str) -> str:
    return rm(
        f'<failoverdomains><failoverdomain name="web" ordered="1">{member}</failoverdomain></failoverdomains>'
    )


PAIR = node("a", 1) + node("b", 2)
TWO = '<cman two_node="1" expected_votes="1"/>'

TABLE = (
    ("I01", "<cluster><cman></cluster>", "F", "not well-formed: Opening and ending tag mismatch: cman line 1 and cluster"),
    ("I02", "", "F", "file is empty"),
    ("I04", "<clutter/>", "F", "root element is <clutter>, expected <cluster>"),
    ("I05", "<!DOCTYPE cluster><cluster/>", "F", "DTD is not allowed"),
    ("I06", head('config_version="1"'), "F", "cluster has no name"),
    ("I07", head('name="" config_version="1"'), "F", "cluster name is empty"),
    ("I08", head('name="sixteen-bytes-ab" config_version="1"'), "F",
     'cluster name "sixteen-bytes-ab" is longer than 15 bytes'),
    ("I09", head('name="c"'), "F", "cluster has no config_version"),
    ("I10", head('name="c" config_version="4a"'), "F", 'config_version "4a" is not a positive integer'),
    ("I11", head('name="c" config_version="0"'), "E", 'config_version "0" is not a positive integer'),
    ("I12", rm("<cluster/>"), "F", "cluster inside <rm>"),
    ("I13", cluster(nodes=""), "E", "no clusternodes"),
    ("I14", '<cluster name="c" config_version="1"><clusternodes/></cluster>', "E", "no clusternode defined"),
    ("I16", cluster(nodes=node("a", 1).replace('name="a" ', "")), "E", "clusternode without name"),
    ("I17", cluster(nodes=node("a", 1).replace('nodeid="1" ', "")), "E",
     "no node id for a; add a nodeid attribute"),
    ("I18", cluster(nodes=node("a", 0)), "E", 'node a: nodeid "0" is not a positive integer'),
    ("I19", cluster(nodes=node("a", 65536)), "E", "node a: nodeid 65536 is out of range"),
    ("I20", cluster(nodes=node("a", 1) + node("b", 1)), "E", "nodeid 1 used by a and b"),
    ("I21", cluster(nodes=node("a", 1) + node("a", 2)), "E", "node a defined twice"),
    ("I22", cluster(nodes=node("a", 1, 'votes="300"')), "E", 'node a: votes "300" must be 0..255'),
    ("I23", cluster(TWO), "E", "two_node needs exactly 2 nodes, found 3; stop the cluster and remove two_node"),
    ("I24", cluster(TWO, nodes=node("a", 1) + node("b", 2, 'votes="2"')), "E", "two_node needs 1 vote per node"),
    ("I25", cluster('<cman two_node="1" expected_votes="2"/>', nodes=PAIR), "W",
     "two_node: expected_votes 2 ignored, 1 used"),
    ("I26", cluster(TWO, '<quorumd model="net" host="q"/>', nodes=PAIR), "E", "two_node and quorumd are mutually exclusive"),
    ("I27", cluster('<cman expected_votes="many"/>'), "E", 'expected_votes "many" is not a positive integer'),
    ("I28", cluster('<cman expected_votes="1"/>'), "W", "expected_votes 1 allows two quorate halves (3 votes configured)"),
    ("I29", cluster('<cman cluster_id="65536"/>'), "E", "cluster_id 65536 out of range"),
    ("I30", cluster("<cman><multicast/></cman>"), "E", "multicast without addr"),
    ("I31", cluster('<cman><multicast addr="10.1.4.1"/></cman>'), "E", "10.1.4.1 is not a multicast address"),
    ("I34", cluster('<cman port="1"/>'), "E", "port 1 out of range"),
    ("I36", cluster(devices="<fencedevices/>", nodes=node("a", 1)), "E", 'node a: fence device "d" is not defined'),
    ("I37", cluster('<fencedevices><fencedevice name="d" agent="x"/><fencedevice name="d" agent="x"/></fencedevices>',
                    devices=""), "E", "fence device d defined twice"),
    ("I38", cluster(devices='<fencedevices><fencedevice name="d"/></fencedevices>'), "E", "fence device d has no agent"),
    ("I38", cluster(devices='<fencedevices><fencedevice agent="x"/></fencedevices>'), "E", "fencedevice without name"),
    ("I39", cluster().replace(' name="m"', "", 1), "E", "node a: method without name"),
    ("I39", cluster().replace('device name="d"', "device", 1), "E", "node a: device without name"),
    ("I40", cluster().replace("</fence>", '<method name="m"><device name="d"/></method></fence>', 1), "W",
     'node a: method "m" defined twice'),
    ("I41", cluster().replace(FENCE, "", 1), "W", "node a cannot be fenced: no method"),
    ("I42", cluster("<cman/>\n<cman/>"), "W", "second cman element (first at line 1); the two are merged"),
    ("I43", cluster(nodes=node("a", 1, inside="<altname/>")), "E", "node a: altname without name"),
    ("I44", cluster(nodes=node("a", 1, inside='<altname name="a2"/>') + node("b", 2)), "E",
     "every node needs the same number of altnames (0..7)"),
    ("I45", cluster("<quorumd/>"), "W", "quorumd needs device or label"),
    ("I46", cluster('<quorumd label="q"><heuristic/></quorumd>'), "W", "heuristic without program"),
    ("I46", cluster('<quorumd label="q">' + '<heuristic program="true"/>' * 11 + "</quorumd>"), "W",
     "only the first 10 heuristics are used"),
    ("I47", cluster('<quorumd label="q" min_score="3"><heuristic program="true"/></quorumd>'), "W",
     "min_score 3 can never be reached (sum of scores 1)"),
    ("I48", cluster('<quorumd label="q" tko="10"/>'), "W",
     "quorum disk needs 17000 ms to fail over, token is 10000 ms; RHCS needs token 18000"),
    ("I49", cluster('<totem token="5000"/><quorumd label="q"/>'), "W",
     "token 5000 ms is too short for a quorum disk (10000)"),
    ("I50", cluster('<quorumd label="q"/>', nodes=node("a", 17)), "W", "quorum disk supports node ids 1..16"),
    ("I50", cluster('<quorumd label="q"/>', nodes=node("a", 1, 'votes="2"')), "W",
     "quorumd needs explicit votes: node a has 2 votes"),
    ("I51", cluster("<logging><logging_daemon/></logging>"), "W", "logging_daemon without name ignored"),
    ("I52", cluster('<totem rrp_mode="fast"/>'), "W",
     'totem/@rrp_mode: unknown value "fast" ignored; use none, active or passive'),
    ("I53", cluster('<totem token="abc"/>'), "E", 'totem/@token: "abc" is not an integer'),
    ("I54", domain('<failoverdomainnode name="z" priority="1"/>'), "W", 'domain web: node "z" is not a cluster node'),
    ("I54", domain('<failoverdomainnode priority="1"/>'), "E", "domain web: node without name"),
    ("I55", domain('<failoverdomainnode name="a" priority="101"/>'), "E", 'domain web: priority "101" must be 1..100'),
    ("I56", rm("<service/>"), "E", "service without name"),
    ("I57", rm('<service name="s"/><service name="s"/>'), "E", "service s defined twice"),
    ("I58", rm('<service name="s" domain="x"/>'), "E", 'service s: domain "x" is not defined'),
    ("I59", rm('<service name="s"><ip ref="10.0.0.1"/></service>'), "E", 'service s: no ip resource "10.0.0.1"'),
    ("I60", cluster("<colour/>"), "W", "unknown element <colour> ignored"),
    ("I60", cluster('<cman colour="red"/>'), "W", "unknown attribute colour ignored"),
    ("I61", cluster("hello"), "W", "text ignored"),
    ("I62", cluster("<dlm><lockspace/></dlm>"), "W", "lockspace without name"),
    ("I63", cluster('<fence_daemon post_join_delay="-2"/>'), "E", "fence_daemon/@post_join_delay: -2 must be -1 or more"),
)  # fmt: skip

BESIDE = frozenset(
    {"I15", "I32", "I33", "I64", "I65", "I66", "I67", "I68"}
)  # below, with what else they need
ELSEWHERE = {
    "I03": "there is no file: tests/golden/ccs_tool/mistakes.txt and updates.txt",
    "I35": "corosync's key is another file, which standfast doctor looks at: cli/doctor/tests/test_node_checks.py",
    "I69": "the cluster has no quorum, whatever the file says: tests/golden/ccs_tool/updates.txt",
}


def test_no_row_of_the_table_is_forgotten() -> None:
    shown = [*sorted({row[0] for row in TABLE}), *BESIDE, *ELSEWHERE]
    assert sorted(shown) == [f"I{number:02}" for number in range(1, 70)]


@pytest.mark.parametrize(("code", "text", "level", "words"), TABLE)
def test_invalid_input_is_reported_as_the_table_says(code: str, text: str, level: str, words: str) -> None:
    loaded = load("f", text.encode())
    assert (code, level, words) in {(one.code, str(one.level), one.text) for one in loaded.findings}
    assert (loaded.cluster is None) == (level != "W")


def running(text: str) -> Cluster:
    loaded = load("f", text.encode()).cluster
    assert loaded is not None
    return loaded


def test_host_that_is_no_node_has_no_entry() -> None:
    assert find_own_node(running(cluster()), "", "stranger.example.com") is None  # I15


@pytest.mark.parametrize(
    ("addresses", "words"),
    [
        (("10.0.0.1", "fd00::2"), ("link 0: node a has an IPv4 address and node b an IPv6 one; a link must use a single "
        "address family")),
        (("10.0.0.1", "127.0.1.1"), "b resolves to 127.0.1.1; fix /etc/hosts"),
    ],
)  # fmt: skip
def test_address_that_others_cannot_reach_is_reported(addresses: tuple[str, str], words: str) -> None:
    found = check_addresses(
        running(cluster(nodes=PAIR)), {NodeId(i + 1): (one,) for i, one in enumerate(addresses)}
    )
    assert [one.text for one in found] == [words]  # I32, I33


@pytest.mark.parametrize(
    ("code", "new", "words"),
    [
        ("I64", cluster(), "\n".join(format_stale_version_error(1, 1))),
        ("I65", cluster().replace('name="c" config_version="1"', 'name="x" config_version="2"', 1),
         'cluster name "x" differs from running cluster "c"'),
        ("I66", cluster(nodes=node("a", 1) + node("b", 2) + node("c", 4)).replace('version="1"', 'version="2"', 1),
         "node c: nodeid changed from 3 to 4; restart needed"),
        ("I67", cluster(nodes=PAIR).replace('version="1"', 'version="2"', 1), "node c is a member; stop it first"),
    ],
)  # fmt: skip
def test_update_that_cannot_be_is_reported_as_the_table_says(code: str, new: str, words: str) -> None:
    found = check_update(running(cluster()), running(new), {NodeId(3)})
    assert (code, words) in {(one.code, one.text) for one in found}


def test_third_node_of_a_two_node_cluster_is_refused_with_the_file() -> None:
    loaded = load("f", cluster(TWO).replace('version="1"', 'version="2"', 1).encode())
    words = "two_node needs exactly 2 nodes, found 3; stop the cluster and remove two_node"
    assert (loaded.cluster, [(one.code, one.text) for one in loaded.findings]) == (
        None,
        [("I23", words)],
    )  # I68


@pytest.mark.parametrize(("old", "new"), [(TWO, "<cman/>"), ("<cman/>", TWO)])
def test_two_node_mode_stays_as_it_is_while_the_cluster_runs(old: str, new: str) -> None:
    proposed = running(cluster(new, nodes=PAIR).replace('version="1"', 'version="2"', 1))
    found = check_update(running(cluster(old, nodes=PAIR)), proposed, {NodeId(1), NodeId(2)})
    words = "two_node cannot change while the cluster runs; stop all nodes, change it, start them"
    assert [(one.code, one.text) for one in found] == [("I68", words)]
