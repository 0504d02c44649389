"""The files that the packages bring for logrotate and firewalld, in the hands of those programs."""

import gzip
import shutil
import subprocess
import tomllib
from io import StringIO
from pathlib import Path

import pytest
from packages.contents import CONFIGURATION
from tests.corosync.booted import CONF
from tests.manual.pages import read_example
from tests.support.releases import COMMITS, extract_release

from standfast.cli.rollout.operator_command import LOG
from standfast.command_line.dispatch import dispatch_command
from standfast.node.startstop.launcher import COROSYNC_LOG, DAEMON_LOG

pytestmark = pytest.mark.system

ROOT = Path(__file__).resolve().parents[2]
FILES = ROOT / "packages/files"
READER = """
import sys
from firewall.core.io.service import service_reader
for port, protocol in service_reader("firewalld.xml", sys.argv[1]).ports:
    print(f"{port}/{protocol}")
"""


@pytest.mark.skipif(not shutil.which("logrotate"), reason="the package logrotate is not installed")
@pytest.mark.parametrize("name", [DAEMON_LOG, COROSYNC_LOG, Path(LOG).name])
def test_log_is_rotated_under_a_writer_that_keeps_it_open(tmp_path: Path, name: str) -> None:
    rules = tmp_path / "rules"
    rules.write_text((FILES / "logrotate").read_text().replace("/var/log/cluster", str(tmp_path)))
    rules.chmod(0o644)
    rotate = ("logrotate", "--force", "--state", tmp_path / "state", rules)
    with (tmp_path / name).open("ab", buffering=0) as log:
        log.write(b"first\n")
        subprocess.run(rotate, check=True)
        log.write(b"second\n")
        subprocess.run(rotate, check=True)
        log.write(b"third\n")
    assert gzip.decompress((tmp_path / f"{name}.2.gz").read_bytes()) == b"first\n"
    assert ((tmp_path / f"{name}.1").read_text(), (tmp_path / name).read_text()) == ("second\n", "third\n")


@pytest.mark.skipif(
    not Path("/usr/lib/python3/dist-packages/firewall").exists(),
    reason="the package python3-firewall is not installed",
)
def test_firewalld_reads_the_ports_that_an_ordinary_cluster_needs(tmp_path: Path) -> None:
    conf = tmp_path / "cluster.conf"
    conf.write_text(CONF.format(services=""))
    out = StringIO()
    assert dispatch_command("standfast cluster ports", (str(conf),), out, out) == 0
    needed = {line.split()[0] for line in out.getvalue().splitlines()[1:] if "RHEL 6" not in line}
    read = subprocess.run(
        ("/usr/bin/python3", "-c", READER, FILES), capture_output=True, check=True, text=True
    )
    assert (set(read.stdout.split()), read.stderr) == (needed, "")


def test_documented_apt_command_installs_new_kernels_and_never_prompts() -> None:
    lines = read_example("rollout-apt").splitlines()
    command = next(line for line in lines if line.startswith("standfast cluster rollout"))
    assert {"--with-new-pkgs", "Dpkg::Options::=--force-confold"} <= set(command.split())


@pytest.mark.parametrize("example", ["install-units", "upgrade-with-pip"])
def test_installation_with_pip_links_every_command(tmp_path: Path, example: str) -> None:
    commands = set(tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]["scripts"])
    for name in (*commands, "pip", "python3"):
        (tmp_path / name).touch()
    pattern = read_example(example).partition("ln -sf /opt/standfast/bin/")[2].split()[0]
    linked = subprocess.check_output(("bash", "-c", f"echo {pattern}"), cwd=tmp_path, text=True)
    assert set(linked.split()) == commands


def test_configuration_files_are_as_released(tmp_path: Path) -> None:
    """If the package and the operator have both changed one, dpkg stops the upgrade to ask, which fails a rollout."""
    released = extract_release(max(COMMITS), tmp_path / "old", "packages/files") / "packages/files"
    for name in CONFIGURATION:
        assert (FILES / name).read_text() == (released / name).read_text()
