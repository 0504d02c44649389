"""Logs, descriptions and the path of a change on a terminal, with real daemons."""

import os
import pty
import subprocess
from contextlib import suppress

import pytest
from tests.processes.daemon.rig import rig
from tests.processes.daemon.test_service_commands import FAIL_ON_REQUEST, STANDFAST, run
from tests.records.keep import HERE, SUFFIX
from tests.support.waiting import eventually
from tests.wording.test_plain_words import Terminal

from standfast.cli.membership.reboot import print_reboot_effects
from standfast.command_line.declaration import Invocation, load_command

pytestmark = pytest.mark.timeout(600)


def type_command(node, command, answers="", status=0):
    """Run standfast on a terminal where the words of `answers` are typed, and return what it has written there."""
    typist, terminal = pty.openpty()
    streams, shown = dict.fromkeys(("stdin", "stdout", "stderr"), terminal), b""
    with os.fdopen(typist, "r+b", buffering=0) as screen:
        screen.write("".join(f"{one}\n" for one in (*answers.split(), "no")).encode())
        process = subprocess.Popen([STANDFAST, *command.split()], env=node.environment, **streams)
        os.close(terminal)
        with suppress(OSError):  # the end of the output
            while data := screen.read(4096):
                shown += data
    assert (process.wait(), shown.count(b"[yes/no]")) == (status, len(answers.split())), shown.decode()
    return shown.decode()


@pytest.fixture
def stack():
    """A cluster in which web runs with and after api, and api with and after db."""
    with rig() as cluster:
        services = cluster.service("db", FAIL_ON_REQUEST) + "".join(
            cluster.service(name).replace(
                "</service>", f'<colocate service="{leader}"/><after service="{leader}"/></service>'
            )
            for name, leader in (("api", "db"), ("web", "api"))
        )
        cluster.start(cluster.conf(services, join_s=120))
        yield cluster


def test_terminal_names_the_other_services(stack):
    node = stack.owner("web")
    other, pid = stack.other(node), node.pid_of("web")
    assert f"standfast service move db {other.name}" in type_command(
        node, f"service move web {other.name}", status=249
    )
    screen = Terminal()
    args = Invocation(load_command("standfast node reboot"), screen, screen, None, node.environment)
    args.command_name, args.values = "standfast node reboot", {"yes": False}
    print_reboot_effects(args)
    assert screen.getvalue().endswith("This moves web, api, db.\n")
    assert ("api" in (shown := run(node, "status api")), "web" in shown) == (True, False)
    assert node.pid_of("web") == pid
    assert "This moves web, api, db." in type_command(node, "node stop")


def test_commands_released_without_a_question_ask_none_on_a_terminal(stack):
    node = stack.owner("web")
    assert "This also moves web, api." in type_command(node, "service move db")
    assert "This also" in type_command(node, "service restart db")
    assert "This also stops web." in type_command(node, "service disable db api")
    type_command(node, "service disable web --yes")
    shown = type_command(node, "service create job --resource script file=/etc/no-such-script")
    assert ("job cannot start" in shown, "standfast config rollback 1" in shown) == (True, True)


@pytest.mark.long
def test_terminal_never_gets_the_rhcs_table(stack):
    node = stack.owner("web")
    assert "RUNS ON" in type_command(node, "status -s web")
    assert "RUNS ON" in type_command(node, f"replay --at 1s {HERE}/node-lost{SUFFIX}")


def test_script_rolls_back_a_change_that_breaks_its_service(stack):
    node, broken = stack.owner("web"), stack.script("broken", '[ "$1" = start ] && exit 1')
    result = run(node, f"resource set web script file={broken} --yes --rollback-on-failure --json", 1)
    assert (result["new"], result["rollback_version"], result["wait"]["healthy"]) == (2, 3, False)
    assert node.runs("web")


@pytest.mark.parametrize("is_automatic", [True, pytest.param(False, marks=pytest.mark.long)])
def test_rollback_restores_what_was_enabled_and_disabled(stack, is_automatic):
    node, path = stack.owner("web"), stack.folder / "next.conf"
    run(node, "service disable web api")
    broken = stack.script("broken", '[ "$1" = start ] && exit 1')
    path.write_text(
        stack.conf(f'<service name="db" recovery="disable"><script name="db" file="{broken}"/></service>')
    )
    run(
        node,
        f"config apply --auto-version {path} --yes --{'rollback-on-failure' if is_automatic else 'wait'}",
        1,
    )
    if not is_automatic:
        assert node.service("db").state == "disabled"
        run(node, "config rollback --yes --wait")
    assert [node.service(name).state for name in ("db", "api", "web")] == ["started", "disabled", "disabled"]


@pytest.mark.long
def test_terminal_suggests_the_rollback_only_for_its_own_change(stack):
    node, broken = stack.owner("web"), stack.script("broken", '[ "$1" = start ] && exit 1')
    change = f"resource set web script file={broken}"
    assert "version 3 restores version 1" in type_command(node, f"{change} --rollback-on-failure", "yes", 1)
    assert "standfast config rollback 3" in type_command(node, change, "yes")
    type_command(node, "config set post_fail_delay=1")
    run(node, "config rollback --dry-run")
    assert node.status().config_version == 5
    assert "rollback to version 4" in run(node, "config rollback --yes")


@pytest.mark.long
def test_commands_for_all_services_and_nodes(stack):
    node = stack.owner("web")
    other = stack.other(node)
    run(node, f"constraint add db prefer {other.name} nofailback=1")
    shown = type_command(node, "service move --preferred")
    assert (f"web is running on {other.name}" in shown, other.runs("web")) == (True, True)
    run(node, f"node standby {node.name}")
    assert [run(node, "node unstandby --all --json")["changed"] for _ in range(2)] == [True, False]
    os.kill(other.pid_of("web"), 9)
    eventually(lambda: (row := node.service("web")).restarts and not row.under_way)
    assert [len(run(node, "service cleanup --all --json")["services"]) for _ in range(2)] == [1, 0]
    run(node, f"service ban api {node.name}")
    assert [one["kind"] for one in run(node, "constraint list api --all --json")][-1] == "ban"


def test_logs_description_and_reason_reach_another_node():
    with rig() as cluster:
        cluster.start(cluster.conf(cluster.service("web", 'echo "$1 with password=hunter2"'), join_s=120))
        node = cluster.owner("web")
        other, pid = cluster.other(node), node.pid_of("web")
        shown = run(other, "service logs web")
        assert f"==> script:web on {node.name}: " in shown
        assert "start with password=****" in shown
        assert run(node, "service set web description=Shop --json")["plan"]["services"] == []
        run(other, f"node standby {other.name} --reason fan")
        assert other.status().descriptions == {"service:web": "Shop"}
        assert (node.sees(other.name).standby_reason, node.pid_of("web")) == ("fan", pid)
