"""Parsing, help and suggestions for the commands in the table."""

import getopt
import io
import random
import subprocess
import sys

import pytest

from standfast.command_line.declaration import Invocation, UsageError, load_command
from standfast.command_line.dispatch import _CommandLineParser, dispatch_command
from standfast.command_line.suggestions import PCS_EQUIVALENTS
from standfast.command_line.table import SECTIONS, list_subcommands

NAMES = [row[0] for rows in SECTIONS.values() for row in rows]
RELEASED_USAGE_STATUSES = {
    1: "report history why why-not why-fenced forecast support version service move leave drain undrain reboot rollout "
    "daemon fence plan apply reconfigure config names",
    2: "replay adopt up down place keygen console pair alerts metrics boot lab snmp claim-guests drbd-fence-peer",
    3: "check doctor",
    255: "ports",
}


def run(line: str) -> tuple[int, str, str]:
    out, err = io.StringIO(), io.StringIO()
    return dispatch_command("standfast", line.split(), out, err), out.getvalue(), err.getvalue()


def parse(words: list[str]) -> Invocation:
    args = Invocation(load_command("standfast"), io.StringIO(), io.StringIO(), None, {})
    _CommandLineParser(args, words).parse()
    return args


def test_every_command_is_declared_and_has_help() -> None:
    reserved = set(dir(parse([])))
    for name in NAMES:
        command = load_command(f"standfast {name}")
        assert command.handler or list_subcommands(command.name), name
        assert not reserved & {one.key for one in (*command.options, *command.arguments)}, name
        status, out, err = run(f"{name} --help")
        assert (status, out.startswith(f"usage: standfast {name}"), err) == (0, True, ""), name


def test_usage_errors_keep_their_released_exit_statuses() -> None:
    wanted = {name: status for status, names in RELEASED_USAGE_STATUSES.items() for name in names.split()}
    wanted |= {"status": 2, "config diff": 2, "config show": 1, "boot image list": 2}
    assert {name: run(f"{name} --no-such-option")[0] for name in wanted} == wanted


@pytest.mark.parametrize(
    ("line", "values"),
    [
        ("move web --js vapp2", {"service": "web", "node": "vapp2", "json": True, "plan": False}),
        ("config --yes rollback 3", {"yes": True, "version": "3"}),
        ("boot image pin a b none", {"node": ["a", "b"], "number": 0}),
        ("boot init --dns a --network=n --dns=b", {"dns": ["a", "b"], "http_port": 80}),
        ("lab exec n1 ls --help", {"arguments": ["ls", "--help"], "help": False}),
        ("console --login --listen :1", {"login": True, "listen": ("", 1)}),
    ],
)
def test_values_are_bound(line: str, values: dict[str, object]) -> None:
    assert values.items() <= parse(line.split()).values.items()


@pytest.mark.parametrize(
    ("line", "message"),
    [
        ("down --forc", 'unknown option "--forc"; did you mean "--force"'),
        ("down --force=no", "option --force does not take a value"),
        ("up --name --json", "option --name requires a value"),
        ("up --engine x", "choose one of corosync, solo"),
        ("rollout --c", "ambiguous; use --cancel or --continue"),
        ("boot init", "option --network is required"),
        ("why-not web", "missing argument <node>"),
        ("cluster node add x", 'unknown command "node add"; did you mean "standfast node add"'),
        ("standby x", 'did you mean "standfast node standby"'),
        ("resource move web", 'did you mean "standfast move"'),
        ("stonith", 'did you mean "standfast fence"'),
        ("resource restart web", 'did you mean "standfast service restart"'),
        ("config checkpoint restore 3", 'did you mean "standfast config rollback"'),
        ("boot image biuld", 'did you mean "build"'),
        ("stop web", 'did you mean "standfast service disable"'),
        ("start", 'did you mean "standfast up"'),
        ("xyz", 'unknown command "xyz"$'),
    ],
)
def test_invalid_command_lines_are_explained(line: str, message: str) -> None:
    with pytest.raises(UsageError, match=message):
        parse(line.split())


def test_suggested_commands_exist() -> None:
    for line in PCS_EQUIVALENTS.values():
        parent, _, word = line.rpartition(" ")
        if word not in list_subcommands(parent):
            command = load_command(parent)
            assert word in {one.syntax.split()[0] for one in (*command.options, *command.arguments)}, line


def test_random_command_lines_are_read_as_getopt_reads_them() -> None:
    chance = random.Random(1)
    words = [
        "a",
        "b",
        "",
        "-",
        "--",
        "-n",
        "-m",
        "-nm",
        "-mn",
        "-1",
        "--json",
        "--j",
        "--plan=",
        "--=",
        "-\udcff",
    ]
    for _ in range(3000):
        argv = chance.choices(words, k=chance.randrange(6))
        try:
            options, rest = getopt.gnu_getopt(argv, "m:n", ["plan", "json"])
        except getopt.GetoptError:
            options, rest = [], []
        if len(rest) in (1, 2):
            args = parse(["move", *argv])
            assert (args.given, args.service, args.node) == (dict(options), *rest, None)[:3], argv
        else:
            with pytest.raises(UsageError):
                parse(["move", *argv])


def test_only_the_selected_command_is_imported() -> None:
    code = "import sys; from standfast.cli.standfast import run; run(); print(*sys.modules)"
    loaded = subprocess.check_output([sys.executable, "-c", code, "boot", "status", "-h"], text=True).split()
    modules = {row[2] for rows in SECTIONS.values() for row in rows if row[2:]}
    assert modules & set(loaded) == {"standfast.boot.program", "standfast.boot.commands.status"}
