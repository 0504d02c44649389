"""Every rule of validation: the words, the line and the level of its finding."""

import pytest

from standfast.conf.load import load
from standfast.conf.tests.conf_texts import EXAMPLES, NODES, POLICIES, TWO, cluster, lines, node, service


def test_file_without_faults_has_no_findings() -> None:
    assert lines(cluster()) == []


@pytest.mark.parametrize("example", ["E1", "E2", "E3", "E4", "E5", "E6"])
def test_examples_of_the_specification_are_accepted(example: str) -> None:
    data = (EXAMPLES / f"{example}.xml").read_bytes()
    assert load(example, data).cluster is not None


def test_file_of_the_founding_document_is_told_only_what_that_says_itself() -> None:
    (line,) = load("E2", (EXAMPLES / "E2.xml").read_bytes()).lines
    assert "fence_manual requires manual confirmation and is not suitable for production" in line


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("<clutter/>", "f:1:1: error: root element is <clutter>, expected <cluster> [I04]"),
        (cluster(head='config_version="1"'), "f:1:1: error: cluster has no name [I06]"),
        (cluster(head='name="" config_version="1"'), "f:1:10: error: cluster name is empty [I07]"),
        (
            cluster(head='name="sixteen-bytes-ab" config_version="1"'),
            'f:1:10: error: cluster name "sixteen-bytes-ab" is longer than 15 bytes [I08]',
        ),
        (
            cluster(head='name="fifteen-bytes-é" config_version="1"'),
            'f:1:10: error: cluster name "fifteen-bytes-é" is longer than 15 bytes [I08]',
        ),
        (
            cluster(head='name="a/b" config_version="1"'),
            'f:1:10: error: cluster name "a/b" contains whitespace or "/" [I08]',
        ),
        (cluster(head='name="c"'), "f:1:1: error: cluster has no config_version [I09]"),
        (cluster(head='name="c" config_version=" "'), "f:1:1: error: cluster has no config_version [I09]"),
        (
            cluster(head='name="c" config_version="4a"'),
            'f:1:19: error: config_version "4a" is not a positive integer [I10]',
        ),
        (
            cluster(head='name="c" config_version="-1"'),
            'f:1:19: error: config_version "-1" is not a positive integer [I10]',
        ),
        (
            cluster(head='name="c" config_version="2147483648"'),
            'f:1:19: error: config_version "2147483648" is not a positive integer [I10]',
        ),
        (
            cluster(head='name="c" config_version="0"'),
            'f:1:19: error: config_version "0" is not a positive integer [I11]',
        ),
        (cluster(nodes=""), "f:1:1: error: no clusternodes [I13]"),
        (cluster(nodes="<clusternodes/>"), "f:2:1: error: no clusternode defined [I14]"),
        (cluster(nodes=node('nodeid="2"')), "f:4:1: error: clusternode without name [I16]"),
        (
            cluster(nodes=node(f'name="{"n" * 256}" nodeid="2"')),
            f'f:4:1: error: clusternode name "{"n" * 20}..." is longer than 255 bytes [I16]',
        ),
        (
            cluster(nodes=node('name="b"')),
            "f:4:1: error: no node id for b; add a nodeid attribute [I17]",
        ),
        (
            cluster(nodes=node('name="b" nodeid="x"')),
            'f:4:23: error: node b: nodeid "x" is not a positive integer [I18]',
        ),
        (
            cluster(nodes=node('name="b" nodeid="0"')),
            'f:4:23: error: node b: nodeid "0" is not a positive integer [I18]',
        ),
        (
            cluster(nodes=node('name="b" nodeid="65536"')),
            "f:4:23: error: node b: nodeid 65536 is out of range [I19]",
        ),
        (
            cluster(nodes=node('name="b" nodeid="4097"')),
            "f:4:23: warning: node b: nodeid 4097 is out of range (1..4096) for cman [I19]",
        ),
        (cluster(nodes=node('name="b" nodeid="1"')), "f:4:23: error: nodeid 1 used by a and b [I20]"),
        (cluster(nodes=node('name="a" nodeid="2"')), "f:4:14: error: node a defined twice [I21]"),
        (
            cluster(nodes=node('name="b" nodeid="2" votes="-1"')),
            'f:4:34: error: node b: votes "-1" must be 0..255 [I22]',
        ),
        (
            cluster(nodes=node('name="b" nodeid="2" votes="many"')),
            'f:4:34: error: node b: votes "many" must be 0..255 [I22]',
        ),
        (
            cluster(nodes=node('name="b" nodeid="2" votes="256"')),
            'f:4:34: error: node b: votes "256" must be 0..255 [I22]',
        ),
        (
            cluster(nodes=node('name="b" nodeid="2" votes=""')),
            "f:4:34: warning: clusternode/@votes is empty; treated as absent [I82]",
        ),
        (
            cluster('<cman two_node="1"/>'),
            "f:8:7: error: two_node needs exactly 2 nodes, found 3; stop the cluster and remove two_node [I23]",
        ),
        (
            cluster('<cman expected_votes="x"/>'),
            'f:8:7: error: expected_votes "x" is not a positive integer [I27]',
        ),
        (
            cluster('<cman expected_votes="-1"/>'),
            'f:8:7: error: expected_votes "-1" is not a positive integer [I27]',
        ),
        (
            cluster('<cman expected_votes=""/>'),
            "f:8:7: warning: cman/@expected_votes is empty; treated as absent [I82]",
        ),
        (
            cluster('<cman expected_votes="1"/>'),
            "f:8:7: warning: expected_votes 1 allows two quorate halves (3 votes configured) [I28]",
        ),
        (
            cluster('<cman expected_votes="6"/>'),
            "f:8:7: error: expected_votes 6 is never quorate: quorum requires 4 votes, more than all nodes have [I28]",
        ),
        (cluster('<cman cluster_id="0"/>'), "f:8:7: error: cluster_id 0 out of range [I29]"),
        (cluster('<cman cluster_id="65536"/>'), "f:8:7: error: cluster_id 65536 out of range [I29]"),
        (cluster('<cman cluster_id="x"/>'), 'f:8:7: error: cman/@cluster_id: "x" is not an integer [I53]'),
        (
            cluster('<cman cluster_id=""/>'),
            "f:8:7: warning: cman/@cluster_id is empty; treated as absent [I82]",
        ),
        (cluster("<cman>\n<multicast/></cman>"), "f:9:1: error: multicast without addr [I30]"),
        (
            cluster('<cman>\n<multicast addr="10.1.4.1"/></cman>'),
            "f:9:12: error: 10.1.4.1 is not a multicast address [I31]",
        ),
        (
            cluster('<cman>\n<multicast addr="everyone"/></cman>'),
            "f:9:12: error: everyone is not a multicast address [I31]",
        ),
        (cluster('<cman port="1"/>'), "f:8:7: error: port 1 out of range [I34]"),
        (
            cluster('<cman>\n<altmulticast addr="ff15::1" port="70000"/></cman>'),
            "f:9:30: error: altmulticast port 70000 out of range [I34]",
        ),
        (
            cluster(nodes=NODES.replace('device name="d"', 'device name="e"', 1)),
            'f:3:66: error: node a: fence device "e" is not defined [I36]',
        ),
        (
            cluster(
                nodes=NODES.replace("</fencedevices>", '\n<fencedevice name="d" agent="x"/></fencedevices>')
            ),
            "f:8:14: error: fence device d defined twice [I37]",
        ),
        (
            cluster(nodes=NODES.replace(' agent="fence_lab"', "")),
            "f:7:15: error: fence device d has no agent [I38]",
        ),
        (
            cluster(nodes=NODES.replace("</fencedevices>", '\n<fencedevice agent="x"/></fencedevices>')),
            "f:8:1: error: fencedevice without name [I38]",
        ),
        (
            cluster(nodes=NODES.replace('method name="m"', "method", 1)),
            "f:3:41: error: node a: method without name [I39]",
        ),
        (
            cluster(nodes=NODES.replace('device name="d"', "device", 1)),
            "f:3:58: error: node a: device without name [I39]",
        ),
        (
            cluster(
                nodes=NODES.replace("</method>", '</method>\n<method name="m"><device name="d"/></method>', 1)
            ),
            'f:4:9: warning: node a: method "m" defined twice [I40]',
        ),
        (
            cluster(
                nodes=NODES.replace('<fence><method name="m"><device name="d"/></method></fence>', "", 1)
            ),
            "f:3:1: warning: node a cannot be fenced: no method [I41]",
        ),
        (
            cluster("<fence_daemon/>\n<fence_daemon/>"),
            "f:9:1: warning: second fence_daemon element (first at line 8); the two are merged [I42]",
        ),
        (
            cluster("<rm/><rm/>"),
            "f:8:6: warning: second rm element (first at line 8); the two are merged [I42]",
        ),
        (
            cluster(nodes=NODES + "<clusternodes/>"),
            "f:7:71: warning: second clusternodes element (first at line 2); the two are merged [I42]",
        ),
        (
            cluster(nodes=node('name="b" nodeid="2"', "\n<altname/>")),
            "f:5:1: error: node b: altname without name [I43]",
        ),
        (
            cluster(nodes=node('name="b" nodeid="2"', '<altname name="b2"/>')),
            "f:2:1: error: every node needs the same number of altnames (0..7) [I44]",
        ),
        (cluster('<quorumd votes="1"/>'), "f:8:1: warning: quorumd needs device or label [I45]"),
        (
            cluster('<quorumd label="q">\n<heuristic/></quorumd>'),
            "f:9:1: warning: heuristic without program [I46]",
        ),
        (
            cluster('<quorumd label="q">' + '\n<heuristic program="true"/>' * 11 + "</quorumd>"),
            "f:19:1: warning: only the first 10 heuristics are used [I46]",
        ),
        (
            cluster('<quorumd label="q" min_score="4"><heuristic program="true" score="3"/></quorumd>'),
            "f:8:1: warning: min_score 4 can never be reached (sum of scores 3) [I47]",
        ),
        (
            cluster('<quorumd label="q" tko="10"/>'),
            "f:8:1: warning: quorum disk needs 17000 ms to fail over, token is 10000 ms; RHCS needs token 18000 [I48]",
        ),
        (
            cluster('<totem token="5000"/>\n<quorumd label="q"/>'),
            "f:9:1: warning: token 5000 ms is too short for a quorum disk (10000) [I49]",
        ),
        (
            cluster('<quorumd label="q"/>', nodes=node('name="b" nodeid="17"')),
            "f:8:1: warning: quorum disk supports node ids 1..16 [I50]",
        ),
        (
            cluster('<quorumd label="q"/>', nodes=node('name="b" nodeid="2" votes="2"')),
            "f:8:1: warning: quorumd needs explicit votes: node b has 2 votes [I50]",
        ),
        (
            cluster("<logging>\n<logging_daemon/></logging>"),
            "f:9:1: warning: logging_daemon without name ignored [I51]",
        ),
        (
            cluster('<logging to_syslog="maybe"/>'),
            'f:8:10: warning: logging/@to_syslog: unknown value "maybe" ignored; use yes or no [I52]',
        ),
        (
            cluster('<dlm protocol="udp"/>'),
            'f:8:6: warning: dlm/@protocol: unknown value "udp" ignored; use tcp, sctp or detect [I52]',
        ),
        (cluster('<totem token="abc"/>'), 'f:8:8: error: totem/@token: "abc" is not an integer [I53]'),
        (cluster('<totem token="12x"/>'), 'f:8:8: error: totem/@token: "12x" is not an integer [I53]'),
        (cluster('<totem token="0"/>'), 'f:8:8: error: totem/@token: "0" must be 1..3600000 [I53]'),
        (
            cluster(f'<totem token="{"9" * 19}"/>'),
            f'f:8:8: error: totem/@token: "{"9" * 19}" is not an integer [I53]',
        ),
        (cluster('<rm log_level="9"/>'), 'f:8:5: warning: rm/@log_level: "9" must be 0..7 [I53]'),
        (cluster('<cman two_node="2"/>'), 'f:8:7: error: cman/@two_node: "2" is not 0 or 1 [I53]'),
        (
            cluster('<fence_daemon clean_start="yes"/>'),
            'f:8:15: warning: fence_daemon/@clean_start: "yes" is read as 1; write 1 [I81]',
        ),
        (
            cluster('<fence_daemon post_join_delay=""/>'),
            "f:8:15: warning: fence_daemon/@post_join_delay is empty; treated as absent [I82]",
        ),
        (cluster("<colour/>"), "f:8:1: warning: unknown element <colour> ignored [I60]"),
        (cluster('<cman colour="red"/>'), "f:8:7: warning: unknown attribute colour ignored [I60]"),
        (
            cluster(nodes=node('name="b" nodeid="2"', '\n<multicast addr="239.0.0.1" interface="eth0"/>')),
            "f:5:1: warning: <multicast> has no effect: a node's name selects its network interface; remove it [I70]",
        ),
        (cluster("hello"), "f:8:1: warning: text ignored [I61]"),
        (cluster("<dlm>\n<lockspace/></dlm>"), "f:9:1: warning: lockspace without name [I62]"),
        (
            cluster('<dlm><lockspace name="x">\n<master/></lockspace></dlm>'),
            "f:9:1: warning: master without name [I62]",
        ),
        (
            cluster('<fence_daemon post_fail_delay="-2"/>'),
            "f:8:15: error: fence_daemon/@post_fail_delay: -2 must be -1 or more [I63]",
        ),
        (
            cluster(nodes=NODES.replace('<device name="d"/>', "", 1)),
            'f:3:41: warning: node a: method "m" has no device and always fails [I87]',
        ),
        (
            cluster(nodes=NODES.replace('device name="d"', 'device name="d" port="1&#10;action=on"', 1)),
            'f:3:75: error: node a: fence device "d": the value of port has a line break [I88]',
        ),
        (
            cluster(nodes=NODES.replace('device name="d"', 'device name="d" action="statsu"', 1)),
            (
                'f:3:58: warning: node a: method "m": "d" has action "statsu", which does not fence, so '
                "the method will not be used [I89]"
            ),
        ),
        (
            cluster(nodes=NODES.replace('device name="d"', 'device name="d" option="on"', 1)),
            'f:3:58: warning: node a: method "m": no device has action "off", so the method will not be used [I89]',
        ),
    ],
)
def test_fault_is_reported_with_its_line(text: str, expected: str) -> None:
    assert expected in lines(text)
    assert (load("f", text.encode()).cluster is None) == (": error: " in expected)


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        (
            cluster('<cman two_node="1"/>', nodes=TWO.replace('nodeid="2"', 'nodeid="2" votes="2"')),
            "f:7:7: error: two_node needs 1 vote per node [I24]",
        ),
        (
            cluster('<cman two_node="1" expected_votes="2"/>', nodes=TWO),
            "f:7:20: warning: two_node: expected_votes 2 ignored, 1 used [I25]",
        ),
        (
            cluster('<cman two_node="1"/><quorumd label="q"/>', nodes=TWO),
            (
                "f:7:7: warning: two_node applies and the quorum disk is ignored: in a network partition, "
                "the node that fences first continues [I26]"
            ),
        ),
    ],
)
def test_fault_of_a_two_node_cluster_is_reported(text: str, expected: str) -> None:
    assert expected in lines(text)


def test_findings_come_in_the_order_of_the_file() -> None:
    found = load("f", cluster('<cman colour="x"/><rm><vm/></rm>', nodes="<clusternodes/>").encode()).findings
    assert [finding.spot for finding in found] == sorted(finding.spot for finding in found)


def test_findings_never_quote_a_password() -> None:
    text = service("", 'name="s" recovery="b0gus"') + ""
    text = text.replace('agent="fence_lab"', 'agent="fence_lab" passwd="b0gus"')
    assert lines(text) == ['f:9:19: warning: service/@recovery: unknown value "****" ignored; ' + POLICIES]


@pytest.mark.parametrize("count", [128, 129])
def test_more_nodes_than_the_limit_cause_a_warning(count: int) -> None:
    nodes = "".join(f'<clusternode name="n{n}" nodeid="{n + 1}"/>' for n in range(count))
    found = lines(cluster(nodes=f"<clusternodes>{nodes}</clusternodes>"))
    assert any("nodes exceed the limit of 128" in line for line in found) is (count > 128)
