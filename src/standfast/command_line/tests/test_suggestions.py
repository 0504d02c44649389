"""A guessed command gets the command for the object that it names, or no hint at all."""

import io
import re

import pytest

from standfast.command_line.dispatch import dispatch_command
from standfast.command_line.known_guesses import NOTES, OBJECTS, OPTION_HINTS, ROLLOUT_HINTS
from standfast.command_line.table import list_command_names


def get_error(line: str) -> str:
    err = io.StringIO()
    assert dispatch_command("standfast", line.split(), io.StringIO(), err, {})
    return err.getvalue().splitlines()[0]


@pytest.mark.parametrize(
    ("line", "command"),
    [
        ("get services -o wide", "service list"),
        ("describe service web", "service show"),
        ("uncordon vapp1", "node unstandby"),
        ("events --follow", "report --events"),
        ("is-active web", "wait --timeout 0"),
        ("resource failcount show web", "status"),
        ("resource failcount reset web", "service cleanup"),
        ("cluster rollout undo", "config rollback"),
        ("node maintenance enable", "node maintenance on"),
        ("get version", "cluster version"),
        ("get nodes", "status"),
        ("cluster standby a", "node standby"),
        ("delete node a", "node remove"),
        ("delete service/web", "service delete"),
        ("list-units", "service list"),
        ("edit-config", "config edit"),
        ("member remove a", "node remove"),
        ("restart node a", "node reboot"),
        ("stop cluster", "cluster stop"),
        ("cluster add link", "cluster link add"),
        ("service describe web", "service show"),
        ("service add resource web", "resource add"),
        ("show fence history", "fence history"),
        ("remove fence device a", "fence device remove"),
        ("boot list nodes", "boot node list"),
        ("create user bob", "console"),
        ("backup /tmp/a", "cluster backup"),
        ("restore db", "replica restore"),
        ("set token=5000", "config set"),
        ("service stop node", "service disable"),
    ],
)
def test_guess_is_resolved_by_its_object(line: str, command: str) -> None:
    assert re.findall(r'"standfast ([^"]+)"', get_error(line))[0] == command


@pytest.mark.parametrize(
    "line",
    [
        "node rename a b",
        "rename node a b",
        "node move a b",
        "node reset a",
        "node remove-all",
        "node console a",
        "cluster restart",
        "cluster up",
        "service lock web",
        "replica move db",
        "balancer delete node a",
        "storage delete a",
        "backup db",
        "logs node a",
        "config unset token",
        "fence enable",
    ],
)
def test_verb_of_another_object_gets_no_hint(line: str) -> None:
    assert re.search(r'unknown command "[\w-]+"$', get_error(line))


@pytest.mark.parametrize(
    ("line", "ending"),
    [
        ("stop a", '"standfast service disable"? For a node, use "standfast node stop".'),
        ("delete a", 'Name the kind of object first, as in "standfast service delete".'),
        ("upgrade a", '"upgrade". For a replica, use "standfast replica upgrade".'),
        ("config path", "The configuration is /etc/cluster/cluster.conf on every node."),
        ("cluster rollout apt-get", 'to run a program on every node in turn, put it after "--"'),
        ("status --full", 'unknown option "--full"; did you mean "--all"?'),
        ("status --wach", 'did you mean "--watch"?'),
    ],
)
def test_hint_states_what_it_assumes(line: str, ending: str) -> None:
    assert get_error(line).endswith(ending)


def test_hints_name_only_existing_commands() -> None:
    texts = " ".join((*NOTES.values(), *OPTION_HINTS.values(), *ROLLOUT_HINTS.values()))
    names = {
        *re.findall(r'"(standfast(?: [a-z][a-z-]*)+)', texts),
        *(f"standfast {name}" for name in OBJECTS.values()),
    }
    assert names <= set(list_command_names())
