"""Canaries: secrets planted wherever a cluster.conf can have them, and then searched for in all that is printed of it."""

import io
from collections.abc import Callable, Sequence
from pathlib import Path

import pytest

from standfast.cli.config import config
from standfast.cli.doctor.fact_gathering import gather_facts
from standfast.cli.rhcs import ccs, ccs_config_dump, ccs_config_validate, ccs_test, ccs_tool
from standfast.cli.rhcs.ccs_lists import LISTINGS
from standfast.cli.tests.config_daemon import ConfigDaemon
from standfast.command_line.dispatch import dispatch_command
from standfast.conf.checks.machine import NO_MACHINE_FACTS
from standfast.conf.load import load
from standfast.errors import UnreachableError
from standfast.wire.control.protocol import Answer, Call
from standfast.wire.paths import VERSION_SUFFIX, paths_under

CANARY = "c4n4ry"
CONF = """\
<?xml version="1.0"?>
<!-- old password="c4n4ry0" -->
<cluster name="c" config_version="1">
  <cman two_node="many"/>
  <clusternodes>
    <clusternode name="a" nodeid="1">
      <fence>
        <method name="m"><device name="pdu" port="1" passwd="c4n4ry1"/></method>
        <method name="n"><device name="snmp" snmp_priv_passwd="c4n4ry2"/></method>
      </fence>
    </clusternode>
  </clusternodes>
  <fencedevices>
    <fencedevice name="pdu" agent="fence_apc" login="ops" password="c4n4ry3"/>
    <fencedevice name="snmp" agent="fence_ifmib" community="c4n4ry4" key="c4n4ry5" secret="c4n4ry6"/>
    <fencedevice name="aws" agent="fence_aws" secret_key="c4n4ry7"/>
  </fencedevices>
  <quorumd label="q"><heuristic program="ask --password=c4n4ry13 disk"/></quorumd>
  <rm log_level="7">
    <failoverdomains><failoverdomain name="d"/></failoverdomains>
    <resources>
      <netfs name="n" mountpoint="/n" options="rw,username=x,password=c4n4ry8,vers=3"/>
      <mysql name="m" password="c4n4ry9"/>
    </resources>
    <service name="s" recovery="relocate">password=c4n4ry10<netfs ref="n"/></service>
  </rm>
</cluster>
"""
SOUND = CONF.replace('  <cman two_node="many"/>\n', "")
BROKEN = CONF.replace('password="c4n4ry3"', 'password="c4n4ry3')

Command = Callable[[Sequence[str], Callable[[Call], Answer], io.StringIO, io.StringIO, dict[str, str]], int]


def tool(
    argv: Sequence[str],
    ask: Callable[[Call], Answer],
    out: io.StringIO,
    err: io.StringIO,
    environ: dict[str, str],
) -> int:
    return ccs_tool.main(argv, ask, out, err, paths_under(environ["STANDFAST_PREFIX"]))


def rhel6(
    argv: Sequence[str],
    ask: Callable[[Call], Answer],
    out: io.StringIO,
    err: io.StringIO,
    environ: dict[str, str],
) -> int:
    return ccs.main(argv, ask, lambda *_, **__: NO_MACHINE_FACTS, out, err, environ=environ)


def versions(
    argv: Sequence[str],
    ask: Callable[[Call], Answer],
    out: io.StringIO,
    err: io.StringIO,
    environ: dict[str, str],
) -> int:
    """`standfast config` on two versions in which every secret is another."""
    files = config.get_config_paths(environ)
    files.versions.mkdir(parents=True)
    for version in (1, 2):
        text = SOUND.replace('config_version="1"', f'config_version="{version}"')
        kept = files.versions / f"{version}{VERSION_SUFFIX}"
        kept.write_text(text.replace(CANARY, f"{CANARY}{version}"), encoding="utf-8")
    return dispatch_command("standfast config", argv, out, err, files=files, ask=lambda call, **_: ask(call))


COMMANDS: tuple[tuple[Command, tuple[str, ...]], ...] = (
    (tool, ("lsnode", "-v")),
    (tool, ("lsfence", "-v")),
    (tool, ("query", "//fencedevice/@*")),
    (tool, ("query", "//netfs/@options")),
    (tool, ("query", "//service")),
    (tool, ("addfence", "new", "fence_lab", "passwd=c4n4ry11")),
    (tool, ("addnode", "b", "-n", "1", "-f", "pdu", "passwd=c4n4ry12", "passwd=c4n4ry12")),
    (tool, ("update", "{conf}")),
    *((rhel6, (f"--{name}",)) for name in LISTINGS),
    (rhel6, ("--getconf",)),
    (rhel6, ("-f", "{conf}", "--getconf")),
    (rhel6, ("--setrm", "password=c4n4ry1")),
    (versions, ("history",)),
    (versions, ("show",)),
    (versions, ("diff", "1", "2")),
    (ccs_config_dump.main, ()),
    (ccs_config_validate.main, ("-v",)),
    (ccs_config_validate.main, ("--json",)),
    (ccs_test.main, ("get_list", "1", "//fencedevice/@*")),
)


@pytest.mark.parametrize("text", [CONF, SOUND, BROKEN], ids=["against the rules", "sound", "no XML"])
@pytest.mark.parametrize(
    ("command", "words"), COMMANDS, ids=lambda part: " ".join(part) if isinstance(part, tuple) else ""
)
def test_no_command_prints_a_secret(
    tmp_path: Path, text: str, command: Command, words: tuple[str, ...]
) -> None:
    conf = tmp_path / "etc/cluster/cluster.conf"
    conf.parent.mkdir(parents=True)
    conf.write_text(text, encoding="utf-8")
    cluster = load("c", SOUND.encode()).cluster
    assert cluster is not None
    out, err = io.StringIO(), io.StringIO()
    argv = [word.format(conf=conf) for word in words]
    command(argv, ConfigDaemon(cluster), out, err, {"STANDFAST_PREFIX": str(tmp_path)})
    assert out.getvalue() + err.getvalue()
    assert CANARY not in out.getvalue() + err.getvalue()


@pytest.mark.parametrize("text", [CONF, SOUND, BROKEN], ids=["against the rules", "sound", "no XML"])
def test_neither_check_nor_doctor_nor_ports_print_a_secret(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, text: str
) -> None:
    conf = tmp_path / "etc/cluster/cluster.conf"
    conf.parent.mkdir(parents=True)
    conf.write_text(text, encoding="utf-8")
    monkeypatch.setenv("STANDFAST_PREFIX", str(tmp_path))

    def ask(call: Call, **_: object) -> Answer:
        raise UnreachableError(f"nobody answers {type(call).__name__}", code="daemon-down")

    said = io.StringIO()
    for options in ((), ("--json",)):
        dispatch_command("standfast config check", options, said, said)
        dispatch_command("standfast cluster ports", options, said, said)
        dispatch_command(
            "standfast doctor",
            options,
            said,
            said,
            facts=gather_facts(ask, {"STANDFAST_PREFIX": str(tmp_path)}),
        )
    assert "cluster.conf" in said.getvalue()
    assert CANARY not in said.getvalue()


def test_file_with_secrets_is_closed_to_others_when_it_is_edited(tmp_path: Path) -> None:
    conf = tmp_path / "c"
    conf.write_text(SOUND, encoding="utf-8")
    conf.chmod(0o666)
    cluster = load("c", SOUND.encode()).cluster
    assert cluster is not None
    err = io.StringIO()
    argv = ("addfence", "-C", "-c", str(conf), "x", "fence_lab")
    ccs_tool.main(argv, ConfigDaemon(cluster), err, err, paths_under(""))
    assert err.getvalue() == (
        f"ccs_tool: {conf} had mode 0666, which gave other users access; changed it to 0640\n"
    )
    assert {file.stat().st_mode & 0o777 for file in tmp_path.iterdir()} == {0o640}


def test_mask_of_a_password_is_no_password() -> None:
    text = SOUND.replace("c4n4ry3", "****").encode()
    assert any("password is ****, the password mask" in line for line in load("f", text).lines)
