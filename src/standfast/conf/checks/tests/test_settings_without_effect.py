"""What has no effect, and what somebody may have meant."""

import pytest

from standfast.conf.checks.settings_without_effect import OBSOLETE, PARTLY_IMPLEMENTED, UNIMPLEMENTED
from standfast.conf.load import load
from standfast.conf.resource_manager import SERVICE
from standfast.conf.spelling import did_you_mean, find_closest_name
from standfast.conf.syntax.grammar import SHAPES
from standfast.conf.tests.conf_texts import NODES, cluster, lines, rm

START = (
    '<cluster name="c" config_version="1"><clusternodes><clusternode name="a" nodeid="1"/></clusternodes>\n'
)


def second_line(text: str) -> list[str]:
    lines = load("f", f"{START}{text}</cluster>".encode()).lines
    return [line for line in lines if line.startswith("f:2:")]


@pytest.mark.parametrize("path", [*UNIMPLEMENTED, *sorted(PARTLY_IMPLEMENTED.keys() - {"rm/*"}), *OBSOLETE])
def test_whatever_has_no_effect_is_known_to_the_grammar(path: str) -> None:
    element, _, attribute = path.partition("/@")
    if element == "*":
        assert attribute.startswith("__")
        return
    ends = (shape for key, shape in SHAPES.items() if key == element or key.endswith(f"/{element}"))
    assert any(not attribute or attribute in shape.attributes for shape in (*ends, SERVICE))


def test_nothing_is_in_both_lists() -> None:
    assert len({*UNIMPLEMENTED, *PARTLY_IMPLEMENTED, *OBSOLETE}) == len(UNIMPLEMENTED) + len(
        PARTLY_IMPLEMENTED
    ) + len(OBSOLETE)


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        (
            '<cman ccsd_poll="1000"/>',
            (
                "f:2:7: warning: cman/@ccsd_poll has no effect: a node gets the current configuration from the cluster, "
                "without polling; remove it [I70]"
            ),
        ),
        (
            '<group groupd_compat="0"/>',
            "f:2:1: warning: <group> has no effect: there is no groupd; remove it [I70]",
        ),
        (
            '<cman two_nodes="1"/>',
            'f:2:7: warning: unknown attribute two_nodes ignored; did you mean "two_node"? [I60]',
        ),
        (
            "<fence_deamon/>",
            'f:2:1: warning: unknown element <fence_deamon> ignored; did you mean "fence_daemon"? [I60]',
        ),
        (
            "<rm><failoverdomains><failoverdomian/></failoverdomains></rm>",
            'f:2:22: warning: unknown element <failoverdomian> ignored; did you mean "failoverdomain"? [I60]',
        ),
        (
            '<rm><vm name="v" domain="x" migrat="live"/></rm>',
            'f:2:29: warning: unknown attribute migrat ignored; did you mean "migrate"? [I60]',
        ),
        (
            '<rm><service name="s"><ip address="10.0.0.1"><action name="status" intervall="5"/></ip></service></rm>',
            'f:2:68: warning: unknown attribute intervall ignored; did you mean "interval"? [I60]',
        ),
        (
            '<rm><service name="s" autostrat="0"/></rm>',
            'f:2:23: warning: unknown attribute autostrat ignored; did you mean "autostart"? [I60]',
        ),
    ],
)
def test_typo_or_obsolete_name_gets_a_suggestion(text: str, expected: str) -> None:
    assert expected in second_line(text)


def test_nearest_name_ignores_case_and_unrelated_names() -> None:
    assert (
        find_closest_name("Node_ID", ["nodeid", "votes"]),
        find_closest_name("colour", ["nodeid", "votes"]),
    ) == (
        "nodeid",
        None,
    )
    assert did_you_mean("colour", ["nodeid"]) == ""


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        (
            cluster('<cman quorum_dev_poll="1"/>'),
            (
                "f:8:1: warning: cman/@quorum_dev_poll is accepted but not implemented: it applies only to "
                'a quorum device with model="net" [I80]'
            ),
        ),
        (
            rm('<script name="v" file="/v"/>'),
            (
                "f:9:1: warning: <script> outside a service is accepted but not implemented: only a "
                "virtual machine (vm) can run outside a service [I80]"
            ),
        ),
        (
            rm('<events><event name="e" file="/e.sl"/></events>'),
            "f:9:9: warning: event e: /e.sl is an S-Lang script and is not run; write it in Python [I80]",
        ),
    ],
)
def test_valid_part_that_nothing_acts_upon_is_reported_and_accepted(text: str, expected: str) -> None:
    assert lines(text) == [expected]


def test_part_that_nothing_acts_upon_is_reported_once() -> None:
    text = cluster(nodes=NODES.replace('votes="1"', "").replace('nodeid="', 'weight="1" nodeid="'))
    assert lines(text) == [
        (
            "f:3:23: warning: weight applies to the lock manager, which is not enabled; "
            "run: standfast storage enable dlm [I300]"
        )
    ]
