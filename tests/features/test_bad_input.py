"""What is wrong with services and resources of a cluster.conf, as a user hears of it: from `standfast config check`,
`ccs_config_validate` and `rg_test`. Nothing of it is a traceback, and what is only left out leaves the rest in place.
"""

import io
import subprocess
import sys
from collections.abc import Sequence
from pathlib import Path

import pytest
from msgspec import Struct

from standfast.cli.rhcs import ccs_config_validate
from standfast.command_line.dispatch import dispatch_command
from standfast.errors import UnreachableError
from standfast.node import rg_test
from standfast.wire.control.protocol import Answer, Call

CONF = """<?xml version="1.0"?>
<cluster name="bad" config_version="1">
<clusternodes><clusternode name="vapp1" nodeid="1"/></clusternodes>
<rm>
{}
</rm>
</cluster>
"""
DEEP = "".join(f'<script name="s{n}" file="/s{n}">' for n in range(1000)) + "</script>" * 1000
FS = '<resources><fs name="a" device="/dev/sda" mountpoint="/a"/></resources>'


class Case(Struct, frozen=True):
    """What stands in <rm> from line 5 on, what is said of it, and the trees that are left: None where it is refused."""

    rm: str
    said: str
    tree: tuple[str, ...] | None = None


REFUSED = {
    "a thousand levels": Case(
        f'<service name="s">{DEEP}</service>', "error: elements are nested deeper than 64"
    ),
    "one primary value twice": Case(
        '<service name="s"><script name="a" file="/a"/>\n<script name="a" file="/b"/></service>',
        ':6:1: error: script "a" defined twice (first at line 5)',
    ),
    "one service twice": Case(
        '<service name="s"/>\n<service name="s"/>', ":6:10: error: service s defined twice"
    ),
    "a service without a name": Case("<service/>", ":5:1: error: service without name"),
    "a name of blanks": Case('<service name=" "/>', ":5:1: error: service without name"),
    "a line break in a name": Case(
        '<service name="a&#10;b"/>', ":5:10: error: service/@name 'a\\nb' contains a line break"
    ),
    "a name that turns the line around": Case(
        '<service name="s"><script name="a\u202eb" file="/a"/></service>',
        ":5:27: error: script/@name 'a\\u202eb' contains a line break or another unprintable character",
    ),
    "an escape sequence": Case('<service name="&#27;[31m"/>', ":5:20: error: not well-formed"),
    "a reference to nothing": Case(
        '<service name="s"><fs ref="a"/></service>', ':5:23: error: service s: no fs resource "a"'
    ),
}
LEFT_OUT = {
    "a resource inside itself": Case(
        f'{FS}\n<service name="s"><fs ref="a"><fs ref="a"/></fs></service>',
        ':6:35: warning: fs "a" may be used 1 time, so this service does not start',
        ("service:s", "fs:a"),
    ),
    "a type that its parent forbids": Case(
        '<service name="s"><ip address="10.1.4.150"><nfsexport name="e"/></ip><ip address="10.1.4.151"/></service>',
        ":5:44: warning: nfsexport is not allowed inside ip, so its service does not start",
        ("service:s", "ip:10.1.4.150", "ip:10.1.4.151"),
    ),
    "services that wait for each other": Case(
        '<service name="a" depend="b"/>\n<service name="b" depend="service:c"/>\n<service name="c" depend="a"/>',
        ":5:19: warning: service a: depends on itself through service:b, service:c, so it is never started",
        ("service:a", "service:b", "service:c"),
    ),
    "a service that waits for itself": Case(
        '<service name="a" depend="a"/>', ":5:19: warning: service a: depends on itself, so", ("service:a",)
    ),
    "a service without a resource": Case('<service name="s"/>', "Configuration validates", ("service:s",)),
    "names of all kinds": Case(
        '<service name="it\'s &quot;$(id)&quot; `id`;|&amp;"><script name="büro 日本" file="/a\'b $(id)"/></service>',
        "Configuration validates",
        ('service:it\'s "$(id)" `id`;|&', "script:büro 日本"),
    ),
}


def written(folder: Path, rm: str) -> str:
    """A cluster.conf with this in <rm>."""
    path = folder / "cluster.conf"
    path.write_text(CONF.format(rm), encoding="utf-8")
    return str(path)


def checked(file: str) -> tuple[int, str]:
    out = io.StringIO()
    return dispatch_command("standfast config check", [file], out, out), out.getvalue()


def validated(file: str) -> tuple[int, str]:
    def ask(_: Call) -> Answer:
        raise UnreachableError("nobody answers", code="daemon-down")

    out = io.StringIO()
    return ccs_config_validate.main(["-f", file], ask, out, out, {}), out.getvalue()


def rg_tested(words: Sequence[str]) -> tuple[int, str]:
    out = io.StringIO()
    return rg_test.main(words, {}, out, out), out.getvalue()


def calls(file: str, services: Sequence[str]) -> list[str]:
    """What a start of these services would call, as TYPE:NAME."""
    out = [rg_tested(["noop", file, "start", *service.split(":", 1)])[1] for service in services]
    lines = [line for text in out for line in text.splitlines() if line.startswith("[start] ")]
    return [line.removeprefix("[start] ") for line in lines]


@pytest.mark.parametrize("what", REFUSED)
def test_file_is_refused_by_every_command(what: str, tmp_path: Path) -> None:
    case = REFUSED[what]
    file = written(tmp_path, case.rm)
    for status, text in (checked(file), validated(file), rg_tested(["test", file])):
        assert (status > 0, case.said in text) == (True, True), text
    assert "Configuration fails to validate" in checked(file)[1]


@pytest.mark.parametrize("what", LEFT_OUT)
def test_invalid_part_is_reported_and_the_rest_is_used(what: str, tmp_path: Path) -> None:
    case = LEFT_OUT[what]
    file = written(tmp_path, case.rm)
    for status, text in (checked(file), validated(file)):
        assert (status < 2, case.said in text) == (True, True), text
    services = [name for name in case.tree or () if name.startswith("service:")]
    assert calls(file, services) == list(case.tree or ())


@pytest.mark.system
@pytest.mark.parametrize(
    ("agent", "said"),
    [
        ("echo \"<resource-agent name='lamp'><oops\"", "is not XML"),
        ("exec yes '<resource-agent>'", "the output is too long"),
        ("sleep 1000", "its metadata query timed out after"),
    ],
)
def test_agent_that_describes_itself_badly_is_named_and_left_out(
    agent: str, said: str, tmp_path: Path
) -> None:
    folder = tmp_path / "agents"
    folder.mkdir()
    (folder / "lamp.sh").write_text(f"#!/bin/sh\n{agent}\n")
    (folder / "lamp.sh").chmod(0o755)
    file = written(tmp_path, '<service name="s"><lamp name="l"/><script name="a" file="/a"/></service>')
    done = subprocess.run(
        [sys.executable, "-m", "standfast.node.rg_test", str(folder), "noop", file, "start", "service", "s"],
        check=False, capture_output=True, text=True, timeout=60,
    )  # fmt: skip
    assert (done.returncode, said in done.stderr) == (0, True), done.stderr
    assert f"{folder}/lamp.sh" in done.stderr
    assert 'there is no agent for "lamp"; install one' in done.stderr


@pytest.mark.parametrize(
    ("module", "words"),
    [("standfast.node.rg_test", ("test", "FILE")), ("standfast.node.offline.placement_command", ("FILE",))],
)
def test_name_beyond_the_locale_is_escaped(module: str, words: Sequence[str], tmp_path: Path) -> None:
    file = written(tmp_path, '<service name="büro"/>')
    done = subprocess.run(
        [sys.executable, "-m", module, *(file if word == "FILE" else word for word in words)],
        check=False, capture_output=True, env={"PYTHONIOENCODING": "ascii"}, text=True, timeout=60,
    )  # fmt: skip
    assert (done.returncode, "b\\xfcro" in done.stdout) == (0, True), done.stderr


def test_without_a_locale_names_are_printed_as_the_file_has_them(tmp_path: Path) -> None:
    file = written(tmp_path, '<service name="büro"/>')
    done = subprocess.run(
        [sys.executable, "-m", "standfast.node.rg_test", "test", file],
        check=False, capture_output=True, env={"LC_ALL": "C", "PYTHONUTF8": "0"}, timeout=60,
    )  # fmt: skip
    assert (done.returncode, "name = büro".encode() in done.stdout) == (0, True), done.stderr
