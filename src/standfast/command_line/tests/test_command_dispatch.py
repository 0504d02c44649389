"""Parsing, help and suggestions for the commands in the table."""

import getopt
import io
import random
import re
import subprocess
import sys

import pytest

from standfast.command_line.declaration import Invocation, UsageError, load_command
from standfast.command_line.dispatch import _CommandLineParser, dispatch_command
from standfast.command_line.known_guesses import GUESSES, PCS_EQUIVALENTS
from standfast.command_line.table import SECTIONS, UNLISTED_SECTIONS, list_command_names, list_subcommands

NAMES = [row[0] for rows in (*SECTIONS.values(), *UNLISTED_SECTIONS.values()) for row in rows]
RELEASED_USAGE_STATUSES = {
    1: "report, report --events, report --bundle, why, why --node, forecast, cluster version, cluster rollout, service, "
    "service move, node reboot, node restart-daemon, fence, config, config plan, config apply, "
    "config apply --full-stop, names",
    2: "replay, service adopt, node start, node stop, node pair, forecast --file, cluster keygen, console, alerts, "
    "metrics, boot, lab, snmp, claim-guests, drbd-fence-peer",
    3: "config check, doctor",
    255: "cluster ports",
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
    wanted = {name: status for status, names in RELEASED_USAGE_STATUSES.items() for name in names.split(", ")}
    wanted |= {"status": 2, "config diff": 2, "config show": 1, "boot image list": 2}
    assert {name: run(f"{name} --no-such-option")[0] for name in wanted} == wanted


def test_help_lists_internal_commands_only_on_request() -> None:
    def list_words(line: str) -> set[str]:
        return {one.split()[0] for one in run(line)[1].splitlines() if re.match("    [a-z]", one)}

    assert len(list_words("--help")) == 23
    assert list_words("help --all") == set(list_subcommands("standfast", with_hidden=True))
    assert list_words("help --all node") - list_words("help node") == {"node"}  # node step


def test_unknown_subcommand_has_one_exit_status() -> None:
    groups = ["", "help", *(name for name in NAMES if list_subcommands(f"standfast {name}"))]
    assert {run(f"{name} xyz")[0] for name in groups} == {2}


@pytest.mark.parametrize(
    ("line", "values"),
    [
        ("service move web --js vapp2", {"service": ["web", "vapp2"], "json": True, "dry_run": False}),
        ("config --yes rollback 3", {"yes": True, "version": "3"}),
        ("boot image pin a b none", {"node": ["a", "b"], "number": 0}),
        ("boot init --dns a --network=n --dns=b", {"dns": ["a", "b"], "http_port": 80}),
        ("lab exec n1 ls --help", {"arguments": ["ls", "--help"], "help": False}),
        ("service move web vapp2 -n", {"service": ["web", "vapp2"], "dry_run": True}),
        ("config -n apply new.conf", {"file": "new.conf", "dry_run": True}),
        ("config -n set token=5000", {"dry_run": True}),
        ("cluster maintenance --yes off", {"yes": True, "force": False}),
        ("report -n 5 --events", {"n": 5}),
        ("forecast --online a --file=new.conf", {"file": "new.conf", "online": "a"}),
        ("lock run -t 5 backup -s -- tar -c", {"name": "backup", "shared": True, "words": ["tar", "-c"]}),
        ("lock -t 5 backup -- tar -c", {"name": "backup", "timeout": 5, "words": ["tar", "-c"]}),
        ("lock run -- git log -- a", {"name": "run", "words": ["git", "log", "--", "a"]}),
        ("lock run tar -c a", {"name": "run", "words": ["tar", "-c", "a"]}),
        ("lock list -t 5 -- true", {"name": "list", "words": ["true"]}),
        ("lock list true", {"name": "list", "words": ["true"]}),
        ("lock help -- true", {"name": "help", "words": ["true"]}),
        ("lock list --json", {"json": True}),
        ("console --login --listen :1", {"login": True, "listen": ("", 1)}),
    ],
)
def test_values_are_bound(line: str, values: dict[str, object]) -> None:
    assert values.items() <= parse(line.split()).values.items()


@pytest.mark.parametrize(
    ("line", "message"),
    [
        ("node stop --forc", 'unknown option "--forc"; did you mean "--force"'),
        ("node stop --force=no", "option --force does not take a value"),
        ("node start --name --json", "option --name requires a value"),
        ("node start --engine x", "choose one of corosync, solo"),
        ("cluster rollout --c", "ambiguous; use --cancel or --continue"),
        ("boot init", "option --network is required"),
        ("why --node", "missing argument <node>"),
        ("cluster node add x", 'unknown command "node"; did you mean "standfast node add"'),
        ("standby x", 'did you mean "standfast node standby"'),
        ("resource migrate web", 'did you mean "standfast service move"'),
        ("resource disable web", '"standfast service disable". It stops the whole service'),
        ("node maintenance vapp1", "standfast node maintenance on vapp1"),
        ("node unmaintenance a", "standfast node maintenance off"),
        ("stonith status", 'did you mean "standfast fence check"'),
        ("node drain a", 'did you mean "standfast node standby".$'),
        ("cluster doctor", 'did you mean "standfast doctor"'),
        ("fence add", 'did you mean "standfast fence device add".$'),
        ("service renew", 'unknown command "renew"$'),
        ("node stop --before x", 'unknown option "--before"$'),
        ("report --output web", 'option "--output" requires --events'),
        ("report --event", 'did you mean "--events"'),
        ("config -n check", 'unknown option "-n"'),
        ("stonith", 'did you mean "standfast fence"'),
        ("resource relocate web", 'did you mean "standfast service move"'),
        ("config checkpoint restore 3", 'did you mean "standfast config rollback"'),
        ("boot image biuld", 'did you mean "build"'),
        ("stop web", 'did you mean "standfast service disable"'),
        ("start", 'did you mean "standfast cluster start".* For a node, use "standfast node start"'),
        ("xyz", 'unknown command "xyz"$'),
    ],
)
def test_invalid_command_lines_are_explained(line: str, message: str) -> None:
    with pytest.raises(UsageError, match=message):
        parse(line.split())


def test_suggested_commands_exist() -> None:
    names = {f"standfast {line.partition(' --')[0]}" for line in (PCS_EQUIVALENTS | GUESSES).values()}
    assert names <= set(list_command_names())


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
        if rest:
            args = parse(["service", "move", *argv])
            assert (args.given, args.service) == (dict(options), rest), argv
        else:
            with pytest.raises(UsageError):
                parse(["service", "move", *argv])


def test_only_the_selected_command_is_imported() -> None:
    code = "import sys; from standfast.cli.standfast import run; run(); print(*sys.modules)"
    loaded = subprocess.check_output([sys.executable, "-c", code, "boot", "status", "-h"], text=True).split()
    modules = {row[2] for rows in SECTIONS.values() for row in rows if row[2:]}
    assert modules & set(loaded) == {"standfast.boot.program", "standfast.boot.commands.status"}
