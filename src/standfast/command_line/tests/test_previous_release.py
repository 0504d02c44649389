"""The calls that 0.4.0 makes under its own command names work, and no other use of those names does."""

import io
import subprocess
import sys
from pathlib import Path

import pytest

from standfast.command_line.dispatch import dispatch_command, read_parameters
from standfast.command_line.previous_release import convert_standby_query, translate_call
from standfast.command_line.remote_access import get_required_permission

AGENT = {"STANDFAST_ASKED_BY": "kim by the console at 10.1.4.9"}


def select_command(line: str, environ: dict[str, str]) -> str:
    arguments = translate_call(line.split(), environ, is_terminal=False)
    return read_parameters("standfast", arguments, is_getopt=False)[0].name.removeprefix("standfast ")


@pytest.mark.parametrize(
    ("line", "command"),
    [
        ("up --prepare", "node start"),
        ("up --membership-only --engine corosync --wait-quorum 20", "node start"),
        ("up --engine corosync --wait-quorum 20", "node start"),
        ("up --no-wait --engine corosync", "node start"),
        ("up --json --no-wait", "node start"),
        ("down", "node stop"),
        ("down --services-only", "node stop"),
        ("down --if-leaving", "node stop"),
        ("down --keep-services", "node stop"),
        ("rollout --before apt-daily-upgrade --may-stop backup", "cluster rollout"),
        ("rollout --after apt-daily-upgrade", "cluster rollout"),
        ("rollout --reboot --no-wait --without=a,b --limit=600", "cluster rollout"),
        ("rollout --continue --no-wait", "cluster rollout"),
        ("version --back-to 0.4.0", "cluster version"),
        ("drain vapp1 -n --json", "node standby"),
        ("undrain vapp1", "node unstandby"),
        ("reconfigure --yes /run/standfast/from-boot-server.conf", "config apply --full-stop"),
        ("maintenance off --yes --json --force --wait --timeout=120", "cluster maintenance off"),
        ("pair --json", "node pair"),
    ],
)
def test_call_from_a_unit_a_script_or_ssh_is_translated(line: str, command: str) -> None:
    assert select_command(line, {}) == command
    assert translate_call(line.split(), {}, is_terminal=True) == line.split()


@pytest.mark.parametrize(
    "line",
    [
        *("up", "down", "reboot", "daemon restart", "drain a b --force", "undrain a", "maintenance on"),
        *("move web a --json", "apply --plan 1f -", "plan --json -", "check --json --programs -"),
        *("reconfigure --yes -", "attribute delete site --node a", "fence test - --json --node=a --device=b"),
        *("why-fenced a --json", "history --output=web --json", "rollout --json --redact", "version --help"),
    ],
)
def test_call_from_a_console_is_permitted(line: str) -> None:
    assert get_required_permission(["standfast", *translate_call(line.split(), AGENT, is_terminal=False)])


def test_stop_from_a_unit_cannot_be_refused() -> None:
    assert translate_call(["down"], {}, is_terminal=False) == ("node", "stop", "--no-check")


def test_program_translates_only_the_known_calls(tmp_path: Path) -> None:
    def run(*words: str) -> tuple[int, str]:
        command = (Path(sys.executable).with_name("standfast"), *words)
        environ = {"STANDFAST_PREFIX": str(tmp_path)}
        done = subprocess.run(command, env=environ, capture_output=True, text=True, check=False)
        return done.returncode, done.stdout + done.stderr

    assert run("down") == run("node", "stop", "--no-check")
    assert run("down", "--force")[0] == 2


@pytest.mark.parametrize(
    ("line", "expected"),
    [
        ("node standby a --yes -n --json", "drain a --yes -n --json"),
        ("node unstandby a -n --json", "undrain a -n --json"),
        ("node standby a --yes", "node standby a --yes"),
        ("service move web -n --json", "service move web -n --json"),
    ],
)
def test_only_a_dry_run_of_a_standby_is_converted_for_the_previous_release(line: str, expected: str) -> None:
    assert convert_standby_query(["standfast", *line.split()]) == ("standfast", *expected.split())


@pytest.mark.parametrize(
    ("line", "replacement"),
    [
        *(("adopt nginx", "service adopt"), ("move web a", "service move")),
        *((f"{word} new.conf", f"config {word}") for word in ("apply", "check", "plan")),
        *((word, f"cluster {word}") for word in ("keygen", "ports", "rollout", "version")),
        *((line, f"cluster {line}") for line in ("link list", "maintenance on", "quorum expect")),
        *((line, f"node {line}") for line in ("attribute list", "pair", "reboot")),
        *(("up", "node start"), ("down", "node stop"), ("leave", "node stop")),
        *(("drain a", "node standby"), ("undrain a", "node unstandby"), ("daemon", "node restart-daemon")),
        *(("history", "report --events"), ("support", "report --bundle"), ("locks", "lock list")),
        *(("why-not web a", "why"), ("why-fenced a", "why"), ("fence why a", "why")),
        *(("domain list", "constraint domain list"), ("import pacemaker", "cluster import")),
        *(("place a.conf", "forecast --file"), ("reconfigure a.conf", "config apply --full-stop")),
        ("fence test a.conf", "fence check"),
    ],
)
def test_former_name_is_refused_with_its_replacement(line: str, replacement: str) -> None:
    out = io.StringIO()
    assert dispatch_command("standfast", line.split(), out, out) == 2
    assert f'"standfast {replacement}"' in out.getvalue()
