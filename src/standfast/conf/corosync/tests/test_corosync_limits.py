"""What corosync cannot do, or does otherwise than cman: every finding's words and line."""

import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from standfast.conf.corosync.ports import list_link_ports
from standfast.conf.corosync.tests.corosync_texts import PAIR, TWO, cluster, lines, node
from standfast.conf.load import load


def ports(text: str) -> tuple[int, ...]:
    loaded = load("f", text.encode())
    assert loaded.cluster, loaded.lines
    return list_link_ports(loaded.cluster)


def linked(first: str, second: str) -> tuple[str, ...]:
    return (node("a", 1, first), node("b", 2, second))


NOT_USED = "knet uses only unicast; remove it [I91]"
ALWAYS = "is not used: cluster traffic is always encrypted and signed; remove it [I91]"
GENERATED = (
    "is ignored: addresses come from clusternode and altname, ports from cman and altname; remove it [I92]"
)


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        *(
            (
                cluster(f'<cman transport="{word}"/>'),
                (
                    f"f:2:1: warning: cman/@transport {word} is not used: the transport is always knet with encryption; "
                    "remove it [I91]"
                ),
            )
            for word in ("udp", "udpb", "udpu")
        ),
        (cluster('<cman broadcast="yes"/>'), f"f:2:1: warning: cman/@broadcast is not used: {NOT_USED}"),
        (
            cluster("<cman>", '<multicast addr="239.0.0.1"/></cman>'),
            f"f:3:1: warning: <multicast> is not used: {NOT_USED}",
        ),
        (
            cluster("<cman>", '<altmulticast addr="239.0.0.1"/></cman>'),
            f"f:3:1: warning: <altmulticast> is not used: {NOT_USED}",
        ),
        (
            cluster(nodes=linked('<altname name="a2" mcast="239.0.0.1"/>', '<altname name="b2"/>')),
            f"f:3:44: warning: altname/@mcast is not used: {NOT_USED}",
        ),
        (cluster('<totem secauth="off"/>'), f'f:2:1: warning: totem/@secauth "off" {ALWAYS}'),
        (cluster('<totem secauth="0"/>'), f'f:2:1: warning: totem/@secauth "0" {ALWAYS}'),
        (cluster('<totem crypto_cipher="none"/>'), f'f:2:1: warning: totem/@crypto_cipher "none" {ALWAYS}'),
        (cluster('<totem crypto_hash="md5"/>'), f'f:2:1: warning: totem/@crypto_hash "md5" {ALWAYS}'),
        (
            cluster('<totem rrp_problem_count_timeout="1"/>'),
            (
                "f:2:1: warning: totem/@rrp_problem_count_timeout is ignored: corosync 3 has no such setting, or gets it "
                "from elsewhere; remove it [I92]"
            ),
        ),
        (
            cluster('<totem><interface ringnumber="0" mcastport="5405"/></totem>'),
            f"f:2:8: warning: interface/@mcastport {GENERATED}",
        ),
        (
            cluster("<totem>", '<interface linknumber="1"/></totem>'),
            "f:3:1: error: interface: invalid link number, the nodes have links 0 to 0; correct linknumber [I92]",
        ),
        (
            cluster("<totem>", '<interface linknumber="x"/></totem>'),
            "f:3:1: error: interface: invalid link number, the nodes have links 0 to 0; correct linknumber [I92]",
        ),
        (
            cluster("<totem><interface/>", '<interface ringnumber="0"/></totem>'),
            "f:3:1: error: interface: link 0 is defined twice; merge the two elements [I92]",
        ),
        (
            cluster("<logging>", '<logging_daemon name="corosync" subsys="CMAN"/></logging>'),
            (
                'f:3:1: warning: logging_daemon/@subsys: corosync 3 has no subsystem "CMAN"; use one of '
                "CFG, CMAP, CPG, KNET, MAIN, MON, QB, QDEVICE, QUORUM, SERV, SYNC, TOTEM, VOTEQ, WD [I92]"
            ),
        ),
        (
            cluster('<logging debug="on"/>'),
            (
                "f:2:10: warning: logging/@debug does not apply to standfastd: corosync uses it; "
                "standfastd logs at level info until you run: standfast node debug on [I80]"
            ),
        ),
        (
            cluster('<logging><logging_daemon name="fenced"/></logging>'),
            (
                'f:2:10: warning: logging_daemon "fenced" is accepted but not implemented: only '
                "corosync's log is configurable; clulog uses the entry named rgmanager [I80]"
            ),
        ),
        (
            cluster('<totem consensus="4800"/>'),
            (
                "f:2:1: warning: consensus 4800 ms is less than 1.2 x token; 12000 ms is used, remove consensus or raise it "
                "[I93]"
            ),
        ),
        (
            cluster('<totem token="1000" token_coefficient="100" consensus="1319"/>'),
            (
                "f:2:1: warning: consensus 1319 ms is less than 1.2 x token; 1320 ms is used, remove consensus or raise it "
                "[I93]"
            ),
        ),
        (
            cluster('<totem join="12001"/>'),
            "f:2:1: error: join 12001 ms is longer than consensus (12000 ms); lower join [I94]",
        ),
        (
            cluster('<totem consensus="20000" join="20001"/>'),
            "f:2:1: error: join 20001 ms is longer than consensus (20000 ms); lower join [I94]",
        ),
        (
            cluster('<totem token="125"/>'),
            (
                "f:2:1: error: token 125 ms is too short for 4 retransmits; set token to at least 126, or lower "
                "token_retransmits_before_loss_const [I94]"
            ),
        ),
        (
            cluster('<totem token="605" token_retransmits_before_loss_const="20"/>'),
            (
                "f:2:1: error: token 605 ms is too short for 20 retransmits; set token to at least 606, or lower "
                "token_retransmits_before_loss_const [I94]"
            ),
        ),
        (
            cluster(
                '<totem token="3000"><interface knet_ping_interval="200" knet_ping_timeout="200"/></totem>'
            ),
            (
                "f:2:21: error: link 0: knet_ping_timeout (200 ms) must be longer than the ping interval "
                "(200 ms); remove knet_ping_timeout and knet_ping_interval [I94]"
            ),
        ),
        (
            cluster(
                '<totem token="3000"><interface knet_ping_interval="1500"/></totem>',
                nodes=linked('<altname name="a2"/>', '<altname name="b2"/>'),
            ),
            (
                "f:2:21: warning: link 0 is declared down after 3000 ms, but its node is declared lost "
                "after 3000 ms, so no other link takes over; remove knet_ping_interval and "
                "knet_ping_timeout [I93]"
            ),
        ),
        (
            cluster('<cman auto_tie_breaker="1"/>'),
            (
                "f:2:1: warning: auto_tie_breaker has no effect: with an odd number of votes it requires "
                'wait_for_all; add wait_for_all="1" to cman, or remove auto_tie_breaker [I95]'
            ),
        ),
        (
            cluster('<cman last_man_standing="1"/>'),
            'f:2:1: error: last_man_standing is unsafe without wait_for_all; add wait_for_all="1" to cman [I95]',
        ),
        (
            cluster('<cman last_man_standing="1" wait_for_all="1"/>', nodes=(*PAIR, node("c", 3, votes=2))),
            "f:2:1: error: last_man_standing needs 1 vote per node [I95]",
        ),
        (
            cluster('<cman two_node="1" auto_tie_breaker="1"/>', nodes=PAIR),
            "f:2:1: error: two_node and auto_tie_breaker are mutually exclusive; remove one of them [I95]",
        ),
        (
            cluster('<cman two_node="1" wait_for_all="1" last_man_standing="1"/>', nodes=PAIR),
            "f:2:1: error: two_node and last_man_standing are mutually exclusive; remove one of them [I95]",
        ),
        (
            cluster('<cman auto_tie_breaker="1"/><quorumd model="net" host="q"/>', nodes=PAIR),
            "f:2:1: error: auto_tie_breaker and quorumd are mutually exclusive: corosync would disable the device [I95]",
        ),
        (
            cluster(
                '<cman wait_for_all="1" last_man_standing="1"/><quorumd model="net" host="q"/>', nodes=PAIR
            ),
            "f:2:1: error: last_man_standing and quorumd are mutually exclusive: corosync would disable the device [I95]",
        ),
        (
            cluster('<cman port="65535"/>', nodes=linked('<altname name="a2"/>', '<altname name="b2"/>')),
            "f:4:44: error: link 1 would use port 65536; lower cman/@port, or give altname a port [I96]",
        ),
        (
            cluster(nodes=linked('<altname name="a2" port="6000"/>', '<altname name="b2" port="6001"/>')),
            (
                "f:4:44: error: node b: link 1 has port 6001, but 6000 at node a; give a link the same port at every node "
                "[I96]"
            ),
        ),
        (
            cluster('<quorumd model="nett" host="q"/>', nodes=PAIR),
            'f:2:1: error: quorumd: unknown model "nett"; use net, or omit model for a quorum disk [I97]',
        ),
        (
            cluster('<quorumd model="net"/>', nodes=PAIR),
            "f:2:1: error: quorumd: host is missing; set it to the server that runs corosync-qnetd [I97]",
        ),
        (
            cluster('<quorumd model="net" host="B"/>', nodes=PAIR),
            "f:2:1: error: quorumd: host B is a node of this cluster; use another machine [I97]",
        ),
        (
            cluster('<quorumd model="net" host="q" port="65536"/>', nodes=PAIR),
            'f:2:1: error: quorumd: port "65536" must be 1..65535 [I97]',
        ),
        (
            cluster('<quorumd model="net" host="q" algorithm="2nodelms"/>', nodes=PAIR),
            'f:2:1: error: quorumd: invalid algorithm "2nodelms"; use ffsplit or lms [I97]',
        ),
        (
            cluster('<quorumd model="net" host="q" tls="maybe"/>', nodes=PAIR),
            'f:2:1: error: quorumd: invalid tls "maybe"; use required or on or off [I97]',
        ),
        (
            cluster('<quorumd model="net" host="q" tls="off"/>', nodes=PAIR),
            'f:2:1: warning: quorumd/@tls "off" allows an attacker to impersonate the server; set tls="required" [I91]',
        ),
        (
            cluster('<quorumd model="net" host="q" tie_breaker="3"/>', nodes=PAIR),
            'f:2:1: error: quorumd: tie_breaker "3" is not a configured node id; use a node id, lowest or highest [I97]',
        ),
        (
            cluster('<quorumd model="net" host="q" tie_breaker="x"/>', nodes=PAIR),
            'f:2:1: error: quorumd: tie_breaker "x" is not a configured node id; use a node id, lowest or highest [I97]',
        ),
        (
            cluster('<quorumd model="net" host="q"/>', nodes=PAIR[:1]),
            "f:2:1: error: quorumd: a cluster of one node has no ties to break; remove quorumd [I97]",
        ),
        (
            cluster('<quorumd model="net" host="q"/>', nodes=(PAIR[0], node("b", 2, votes=2))),
            "f:2:1: error: quorumd: a quorum device needs 1 vote per node [I97]",
        ),
        (
            cluster('<quorumd model="net" host="q" votes="2"/>', nodes=PAIR),
            'f:2:1: error: quorumd: votes "2" is not allowed: ffsplit gives 1; remove votes [I97]',
        ),
        (
            cluster('<quorumd model="net" host="q" algorithm="lms" votes="1"/>'),
            'f:2:1: error: quorumd: votes "1" is not allowed: lms gives 2 with 3 nodes; remove votes [I97]',
        ),
        (
            cluster('<quorumd model="net" host="q"/>'),
            (
                "f:2:1: warning: quorumd: ffsplit is useful only with an even number of nodes, found 3; "
                "remove quorumd, or use lms [I97]"
            ),
        ),
        (
            cluster('<cman expected_votes="2"/><quorumd model="net" host="q"/>', nodes=PAIR),
            "f:2:1: warning: expected_votes 2 ignored, 3 used: the nodes' votes and the device's [I97]",
        ),
        (
            cluster('<quorumd model="net" host="q"><heuristic program="true"/></quorumd>', nodes=PAIR),
            (
                "f:2:31: warning: <heuristic> is accepted but not implemented: the quorum server "
                "decides without heuristics [I80]"
            ),
        ),
        (
            cluster(nodes=linked('<altname name="a2"/>', '<altname name="a2"/>')),
            (
                'f:4:44: error: node b: altname "a2" is already used by node a; each link of each node '
                "needs its own address [I98]"
            ),
        ),
        (
            cluster(nodes=linked('<altname name="a"/>', '<altname name="b2"/>')),
            (
                'f:3:44: error: node a: altname "a" is already used by node a; each link of each node '
                "needs its own address [I98]"
            ),
        ),
        (
            cluster(nodes=linked('<altname name="b"/>', '<altname name="b2"/>')),
            (
                'f:3:44: error: node a: altname "b" is already used by node b; each link of each node '
                "needs its own address [I98]"
            ),
        ),
        (
            cluster('<cman keyfile="/k&#10;"/>'),
            (
                "f:2:1: error: cman/@keyfile contains a brace or a control character, which is not "
                "allowed in corosync.conf [I99]"
            ),
        ),
        (
            cluster(nodes=(node("a{", 1), node("b", 2))),
            (
                "f:3:1: error: clusternode/@name contains a brace or a control character, which is "
                "not allowed in corosync.conf [I99]"
            ),
        ),
        (
            cluster('<quorumd model="net" host="q}"/>', nodes=PAIR),
            (
                "f:2:1: error: quorumd/@host contains a brace or a control character, which is not "
                "allowed in corosync.conf [I99]"
            ),
        ),
        (
            cluster('<logging logfile="/a{b"/>'),
            (
                "f:2:1: error: logging/@logfile contains a brace or a control character, which is "
                "not allowed in corosync.conf [I99]"
            ),
        ),
        (
            cluster('<totem keyfile="key"/>'),
            'f:2:1: error: totem/@keyfile "key" is not an absolute path; begin it with / [I99]',
        ),
        (
            cluster('<logging><logging_daemon name="corosync" logfile="log"/></logging>'),
            'f:2:10: error: logging_daemon/@logfile "log" is not an absolute path; begin it with / [I99]',
        ),
    ],
)
def test_unsupported_corosync_setting_is_reported_with_its_line(text: str, expected: str) -> None:
    assert expected in lines(text)
    assert (load("f", text.encode()).cluster is None) == (": error: " in expected)


@pytest.mark.parametrize(
    "text",
    [
        cluster('<cman transport="knet" broadcast="no" two_node="0"/>'),
        cluster('<totem secauth="on" crypto_cipher="AES192" crypto_hash="sha384" rrp_mode="passive"/>'),
        cluster('<totem token="126"/>'),
        cluster('<totem token="100" token_retransmit="40"/>'),
        cluster('<cman two_node="1" wait_for_all="1"/>', nodes=PAIR),
        cluster('<cman wait_for_all="1" last_man_standing="1" auto_tie_breaker="1"/>'),
        cluster('<cman expected_votes="3" quorum_dev_poll="1"/><quorumd model="NET" host="q"/>', nodes=PAIR),
        cluster('<quorumd model="net" host="q" algorithm="lms" votes="2" tie_breaker="3"/>'),
        cluster('<logging><logging_daemon name="corosync" subsys="cpg" logfile="/l"/></logging>'),
        cluster(TWO, nodes=linked('<altname name="a2" port="6000"/>', '<altname name="b2"/>')),
    ],
)
def test_supported_corosync_settings_have_no_findings(text: str) -> None:
    assert lines(text) == []


def test_the_same_thing_is_not_said_of_every_node() -> None:
    text = cluster(TWO, nodes=linked('<altname name="a2" mcast="x"/>', '<altname name="b2" mcast="x"/>'))
    assert lines(text) == [f"f:4:44: warning: altname/@mcast is not used: {NOT_USED}"]


def test_altname_without_a_name_is_not_called_a_shared_name() -> None:
    assert [line[-5:] for line in lines(cluster(TWO, nodes=linked("<altname/>", "<altname/>")))] == [
        "[I43]",
        "[I43]",
    ]


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        (cluster(), (5405,)),
        (
            cluster('<cman port="6809"/>', nodes=linked('<altname name="a2"/>', '<altname name="b2"/>')),
            (6809, 6810),
        ),
        (cluster(nodes=linked('<altname name="a2"/>', '<altname name="b2" port="7000"/>')), (5405, 7000)),
    ],
)
def test_each_link_has_a_port(text: str, expected: tuple[int, ...]) -> None:
    assert ports(text) == expected


@example(39, 1176)
@given(st.integers(1, 40), st.integers(30, 2000))
def test_token_is_refused_exactly_where_corosync_would_retransmit_too_often(
    retransmits: int, token_ms: int
) -> None:
    text = cluster(
        f'<totem token="{token_ms}" token_retransmits_before_loss_const="{retransmits}" join="30"/>'
    )
    assert (load("f", text.encode()).cluster is None) == (int(token_ms / (retransmits + 0.2)) < 30)


@pytest.mark.parametrize(
    ("interval_ms", "more", "levels"),
    [
        (5000, TWO, []),
        (15_000, TWO, ["warning"]),
        (30_000, TWO, ["warning"]),
        (30_000, TWO + '<fence_daemon post_join_delay="120"/>', []),
        (30_000, TWO + '<fence_daemon post_join_delay="-1"/>', []),
    ],
)
def test_pings_so_rare_that_a_node_is_fenced_before_it_is_heard_are_reported(
    interval_ms: int, more: str, levels: list[str]
) -> None:
    text = cluster(f'<totem><interface knet_ping_interval="{interval_ms}"/></totem>{more}', nodes=PAIR)
    said = load("f", text.encode()).lines
    assert [line.split(": ")[1] for line in said if "s to connect with" in line] == levels
