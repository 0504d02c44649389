"""What a valid cluster.conf means: its values, with every default filled in."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from standfast.conf.model import DomainMember, FenceDaemon, FenceMethod, FenceStep, Recovery, ResourceElement
from standfast.conf.syntax.values import read_exclusive_rank, read_flag, read_integer
from standfast.conf.tests.conf_texts import NODES, TWO, cluster, lines, loaded, node, rm
from standfast.ids import NodeId


def test_words_of_an_agent_come_in_the_order_of_the_fencing_rules() -> None:
    text = cluster(
        nodes=NODES.replace('device name="d"', 'device operation="off" name="d" vmname="a"', 1)
        .replace('name="d" agent="fence_esxi"', "")
        .replace('agent="fence_lab"', 'agent="fence_esxi" server="10.1.4.20" password="b0gus"')
    )
    first = loaded(text).cluster
    assert first
    assert first.nodes[0].methods == (
        FenceMethod(
            name="m",
            steps=(
                FenceStep(
                    device="d",
                    agent="fence_esxi",
                    arguments=(
                        ("operation", "off"),
                        ("vmname", "a"),
                        ("nodename", "a"),
                        ("agent", "fence_esxi"),
                        ("server", "10.1.4.20"),
                        ("password", "b0gus"),
                    ),
                ),
            ),
        ),
    )


def test_device_that_names_the_node_itself_is_not_given_a_second_name() -> None:
    text = cluster(nodes=NODES.replace('device name="d"', 'device name="d" nodename="a-mgmt"', 1))
    result = loaded(text).cluster
    assert result
    assert result.nodes[0].methods[0].steps[0].arguments == (("nodename", "a-mgmt"), ("agent", "fence_lab"))


def test_delay_of_minus_one_is_for_ever_and_absent_ones_have_their_defaults() -> None:
    result = loaded(cluster('<fence_daemon post_join_delay="-1" override_time=" 5 "/>')).cluster
    assert result
    assert result.fence_daemon == FenceDaemon(post_join_delay_s=None, post_fail_delay_s=0, override_time_s=5)


def test_first_of_two_nodes_gives_the_other_time_to_boot() -> None:
    texts = (cluster('<cman two_node="1"/>', nodes=TWO), cluster())
    found = [result.cluster for result in map(loaded, texts) if result.cluster]
    assert [read.fence_daemon.post_join_delay_s for read in found] == [45, 6]
    told = loaded(cluster('<cman two_node="1"/><fence_daemon post_join_delay="3"/>', nodes=TWO)).cluster
    assert told
    assert told.fence_daemon.post_join_delay_s == 3


def test_expected_votes_are_none_where_the_file_leaves_them_to_the_sum() -> None:
    assert [
        result.expected_votes
        for text in (cluster(), cluster('<cman expected_votes="0"/>'), cluster('<cman expected_votes="2"/>'))
        if (result := loaded(text).cluster)
    ] == [None, None, 2]


def test_two_node_cluster_expects_one_vote() -> None:
    result = loaded(cluster('<cman two_node="1"/>', nodes=TWO)).cluster
    assert result
    assert (result.two_node, result.expected_votes) == (True, 1)


def test_service_has_its_policy_and_its_tree_as_written() -> None:
    text = rm(
        '<failoverdomains><failoverdomain name="Web" ordered="yes" restricted="1" nofailback="on">'
        '<failoverdomainnode name="a" priority="2"/><failoverdomainnode name="b" priority="1"/>'
        "</failoverdomain></failoverdomains>\n"
        '<resources><script name="h" file="/h"/></resources>\n'
        '<service name="s" domain="web" autostart="0" exclusive="2" recovery="Restart-Disable" max_restarts="3"\n'
        ' restart_expire_time="10m" depend="t" depend_mode="soft" priority="7">\n'
        '<ip address="10.0.0.1"><action name="status" interval="5"/><script ref="h"/></ip></service><service name="t"/>'
    )
    result = loaded(text).cluster
    assert result
    domain = result.rm.domains[0]
    assert (domain.ordered, domain.restricted, domain.nofailback) == (True, True, True)
    assert domain.members == (DomainMember(name="a", priority=2), DomainMember(name="b", priority=1))
    one = result.rm.services[0]
    assert (one.name, one.domain, one.autostart, one.exclusive, one.recovery) == (
        "service:s",
        "Web",
        False,
        True,
        Recovery.RESTART_DISABLE,
    )
    assert (one.max_restarts, one.restart_expire_time_s, one.depend, one.depend_hard, one.priority) == (
        3,
        600,
        "service:t",
        False,
        7,
    )
    assert one.element.children == (
        ResourceElement(
            type="ip",
            attributes=(("address", "10.0.0.1"),),
            children=(ResourceElement(type="script", attributes=(("ref", "h"),), line=13),),
            actions=((("name", "status"), ("interval", "5")),),
            line=13,
        ),
    )


def test_service_defined_among_the_resources_has_the_policy_written_there() -> None:
    text = rm(
        '<resources><service name="s" recovery="relocate"/></resources>\n<service ref="s"><ip address="10.0.0.1"/></service>'
    )
    result = loaded(text).cluster
    assert result
    assert [(one.name, one.recovery) for one in result.rm.services] == [("service:s", Recovery.RELOCATE)]


def test_virtual_machine_is_a_group_of_its_own_beside_the_services() -> None:
    text = rm(
        '<failoverdomains><failoverdomain name="d"/></failoverdomains>\n'
        '<resources><vm name="v" recovery="relocate"/></resources>\n'
        '<vm name="s" domain="d" max_restarts="2" depend="service:s" path="/etc/xen"/>\n<service name="s"/><vm ref="v"/>'
    )
    result = loaded(text).cluster
    assert result
    assert [(one.name, one.domain, one.recovery, one.max_restarts) for one in result.rm.services] == [
        ("vm:s", "d", Recovery.RESTART, 2),
        ("service:s", None, Recovery.RESTART, 0),
        ("vm:v", None, Recovery.RELOCATE, 0),
    ]
    assert lines(text) == []


def test_unusable_status_settings_fall_back_to_the_defaults() -> None:
    result = loaded(cluster('<rm status_poll_interval="0" status_child_max="0"/>')).cluster
    assert result
    assert (result.rm.status_poll_interval_s, result.rm.status_child_max) == (10, None)


def test_node_ids_are_read_with_a_sign_and_blanks() -> None:
    result = loaded(cluster(nodes=node('name="b" nodeid=" +2 "'))).cluster
    assert result
    assert result.nodes[1].nodeid == NodeId(2)


@given(st.integers(-(10**17), 10**17), st.sampled_from(["", " ", "\t"]))
def test_every_whole_number_is_read(number: int, blank: str) -> None:
    assert read_integer(f"{blank}{number}{blank}") == number


@given(st.text())
def test_invalid_integer_is_never_guessed(text: str) -> None:
    number = read_integer(text)
    assert number is None or int(text) == number


@pytest.mark.parametrize(
    ("text", "flag", "rank"),
    [("1", True, 1), ("0", False, 0), ("Yes", True, 1), ("off", False, 0), ("2", None, 2), ("y", None, None)],
)
def test_flags_and_ranks_are_read(text: str, flag: bool | None, rank: int | None) -> None:
    assert (read_flag(text), read_exclusive_rank(text)) == (flag, rank)
