"""Configuration commands report what an edit removes, and give advice that fits the finding."""

import io
import os
from pathlib import Path

import pytest

from standfast.cli.config import config
from standfast.cli.rhcs.tests.test_ccs import FOUNDING, run
from standfast.cli.tests.daemon_double import Answers
from standfast.command_line.dispatch import dispatch_command
from standfast.conf.checks.machine import MachineFacts
from standfast.conf.load import load
from standfast.wire.paths import VERSION_SUFFIX


@pytest.fixture
def conf(tmp_path: Path) -> Path:
    path = tmp_path / f"4{VERSION_SUFFIX}"
    path.write_bytes(FOUNDING.read_bytes())
    path.chmod(0o600)
    return path


def edit(conf: Path, command: str, expected: int = 0) -> str:
    status, _, err = run(conf.parent, "-f", str(conf), *command.split())
    assert status == expected, err
    return err


def test_removed_attributes_and_new_warnings_are_printed(conf: Path) -> None:
    assert "removed" not in edit(conf, "--settotem token=5000")
    assert 'removed: token="5000"' in edit(conf, "--settotem knet_mtu=1300")
    err = edit(conf, "--setcman wait_for_all=1")
    assert 'two_node="1"' in err
    assert "[I120]" in err
    assert "[I58]" in edit(conf, "--addservice web depend=service:absent")


def test_link_is_added_and_removed_in_one_command(conf: Path) -> None:
    assert "name all nodes in one command" in edit(conf, "--addalt vapp1 a1", 1)
    edit(conf, "--addalt vapp1 a1 vapp2", 2)
    edit(conf, "--addalt vapp1 a1 vapp1 a2", 2)
    assert conf.read_bytes() == FOUNDING.read_bytes()
    edit(conf, "--addalt vapp1 a1 vapp2 a2")
    assert conf.read_text().count("<altname") == 2
    edit(conf, "--rmalt vapp1 vapp2")
    assert "<altname" not in conf.read_text()


def test_repeated_action_is_updated(conf: Path) -> None:
    edit(conf, "--addservice web")
    edit(conf, "--addsubservice web ip address=10.1.4.9")
    for options in ("interval=15 timeout=9", "interval=30", "depth=10 interval=60"):
        edit(conf, f"--addaction web ip name=status {options}")
    assert conf.read_text().count("<action") == 2
    assert 'interval="30" timeout="9"' in conf.read_text()


@pytest.mark.parametrize("uid", [0, 1000])
def test_only_root_sees_secrets(conf: Path, monkeypatch: pytest.MonkeyPatch, uid: int) -> None:
    edit(conf, "--addfencedev bmc agent=fence_ipmilan passwd=hunter2")
    monkeypatch.setattr(os, "geteuid", lambda: uid)
    out = io.StringIO()
    status = dispatch_command(
        "standfast config",
        ["show", "--show-secrets"],
        out,
        io.StringIO(),
        files=config.ConfigPaths(conf.parent, conf),
        ask=Answers(),
    )
    assert (status, out.getvalue()) == ((1, "") if uid else (0, conf.read_text()))


def test_obsolete_element_has_no_effect_and_networks_are_listed_once(conf: Path) -> None:
    edit(conf, "--addservice web")
    edit(conf, "--addsubservice web ip address=10.1.4.9")
    data = conf.read_bytes().replace(b"</rm>", b'<dependencies><dependency name="a"/></dependencies></rm>')
    text = "\n".join(
        load("f", data, machine=MachineFacts(hostname="vapp1", networks=("fe80::1/64", "fe80::2/64"))).lines
    )
    assert "<dependencies> has no effect" in text
    assert text.count("<dependencies>") == text.count("fe80::/64") == 1
