"""What a plan says of how programs are ended."""

import pytest
from msgspec.structs import replace

from standfast.resources.builtin import BUILTIN_AGENTS
from standfast.resources.resource import ResourceNode
from standfast.resources.stop_rule_text import describe_stop_timeouts
from standfast.resources.tests.sample import forest

KILLED = "then it is killed, and unwritten data is lost"
FAILS = "then the stop fails, and the service cannot start on any node"
DISK = '<fs name="a" device="/dev/a" mountpoint="/a"'


def resource(element: str) -> ResourceNode:
    root = forest(f'<service name="s">{element}</service>', agents=BUILTIN_AGENTS).trees[0].root
    assert root is not None
    return root.children[0]


@pytest.mark.parametrize(
    ("element", "rule"),
    [
        ('<script name="a" file="/a"/>', f"script:a has 10 min to exit; {KILLED}"),
        (
            '<mysql name="a" shutdown_wait="0" kill="no"/>',
            f"mysql:a has 10 min to exit; {FAILS}",
        ),
        (
            '<process name="a" command="/a" shutdown_wait="0"/>',
            f"process:a has 0 s to exit; {KILLED}",
        ),
        (
            '<apache name="a" shutdown_wait="3000"><action name="stop" timeout="90"/></apache>',
            f"apache:a has 90 s to exit; {KILLED}",
        ),
        (
            '<systemd name="a" unit="a"/>',
            f"systemd:a has 10 min to exit, or the unit's own TimeoutStopSec; {KILLED}",
        ),
        ('<redis name="a"/>', f"redis:a has 10 min to exit; {KILLED}"),
        ('<redis name="a" durable="0"/>', f"redis:a has 10 min to exit; {FAILS}"),
        (f'{DISK} force_unmount="0"/>', f"fs:a waits up to 10 min for processes that use it; {FAILS}"),
        (f"{DISK}/>", f"fs:a gives each process that uses it 10 min to exit; {KILLED}"),
    ],
)
def test_rule_follows_the_file(element: str, rule: str) -> None:
    assert list(describe_stop_timeouts([resource(element)])) == [rule]


def test_agent_of_another_make_has_its_time() -> None:
    other = replace(resource('<script name="a" file="/a"/>'), type="oracle")
    assert list(describe_stop_timeouts([other])) == [
        f"oracle:a is stopped by its own agent, with a timeout of 10 min; {FAILS}"
    ]


def test_nothing_is_said_of_what_ends_no_program() -> None:
    without_stop = replace(resource('<script name="a" file="/a"/>'), actions=())
    assert list(describe_stop_timeouts([resource('<ip address="10.0.0.1"/>'), without_stop])) == []


def test_agent_to_which_ours_has_given_way_is_of_another_make() -> None:
    (told,) = describe_stop_timeouts([resource('<nginx name="a"/>')], overridden_types=("nginx",))
    assert told == f"nginx:a is stopped by its own agent, with a timeout of 10 min; {FAILS}"
