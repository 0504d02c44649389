"""Booted machines as an administrator receives them: with the Debian package, sshd and sudo, and without a cluster.

Both root and the user `admin`, who may use sudo without a password, can log in from any machine to any other.
"""

import json
import os
import shutil
import subprocess
import sys
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from functools import cache
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

import pytest
from tests.corosync.booted import ROOT, BootedMachine, reason_against, some_machines
from tests.fencing import bmc
from tests.support.distribution import DISTRIBUTION
from tests.support.releases import COMMITS, PREVIOUS, has_history
from tests.support.waiting import eventually

BMC_PASSWORD = "s3cret"
COMMAND_S_MAX = 400.0
AS_ADMIN = ("runuser", "--user", "admin", "--")
_UNCOMPRESSED = {"DPKG_DEB_COMPRESSOR_TYPE": "none"}
_SSHD_CONFIG = "HostKey /etc/ssh/test_key\nUsePAM yes\nSubsystem sftp internal-sftp\n"
_POWER_SWITCH = """#!/bin/sh
cd "$(dirname "$0")"
case "$2 $3 $4" in
"get power "*) echo "power:$(cat power)" ;;
"set power 0") [ ! -e pid ] || kill -KILL "$(cat pid)"; rm -f pid; echo 0 >power ;;
"set power 1") echo 1 >power ;;
esac
"""
_PREPARE = """
useradd --create-home --shell /bin/bash admin
cp -r /root/.ssh /home/admin/ && chown -R admin: /home/admin
systemctl enable --now ssh
systemctl start systemd-user-sessions
"""


def build_package(directory: Path, *options: str) -> Path:
    """Put the checkout's Debian package into a directory."""
    if reason := reason_against():
        pytest.skip(reason)
    return _copy_package(_build_current_package(*options), directory)


def build_previous_package(directory: Path, release: int = PREVIOUS) -> Path:
    """Put an earlier release's package into a directory, as that release's own packaging code builds it."""
    if not has_history():
        pytest.skip("needs the previous release; run: git fetch --unshallow")
    return _copy_package(_build_previous_package(release), directory)


def _copy_package(built: TemporaryDirectory[str], directory: Path) -> Path:
    (package,) = Path(built.name).glob("dist/*.deb")
    directory.mkdir(parents=True, exist_ok=True)
    return Path(shutil.copy(package, directory))


@cache  # the directory lasts as long as this process
def _build_current_package(*options: str) -> TemporaryDirectory[str]:
    built = TemporaryDirectory(prefix="standfast-deb-", dir="/var/tmp")
    command = (sys.executable, "-m", "packages", "deb", "--into", f"{built.name}/dist", *options)
    subprocess.run(command, cwd=ROOT, check=True, env=os.environ | _UNCOMPRESSED, stdin=subprocess.DEVNULL)
    return built


@cache
def _build_previous_package(release: int) -> TemporaryDirectory[str]:
    built = TemporaryDirectory(prefix="standfast-deb-", dir="/var/tmp")
    with TemporaryDirectory() as source, TemporaryDirectory() as installed:
        environ = os.environ | _UNCOMPRESSED | {"PYTHONPATH": f"{source}/src:{installed}"}
        install = (
            "install",
            "--no-deps",
            "--no-build-isolation",
            "--no-compile",
            f"--target={installed}",
            ".",
        )
        for command in (
            ("git", "clone", "--quiet", "--shared", "--no-checkout", ROOT, "."),
            ("git", "checkout", "--quiet", COMMITS[release]),
            (sys.executable, "-m", "pip", *install),  # the packaging reads the dependencies from the metadata
            (sys.executable, "-m", "packages", DISTRIBUTION, "--into", f"{built.name}/dist"),
        ):
            subprocess.run(command, cwd=source, env=environ, check=True, stdin=subprocess.DEVNULL)
    return built


def get_ssh_key(package: Path) -> Path:
    """Return the private key of all users and hosts, which is created next to the package."""
    key = package.with_name("ssh_key")
    if not key.exists():
        subprocess.run(("ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", key), check=True)
    return key


def boot_with_ssh(machine: BootedMachine, key: Path) -> None:
    """Power on a machine after `install_system`, and set up sshd, sudo and the user admin."""
    public = key.with_suffix(".pub").read_text()
    machine.put("/etc/ssh/sshd_config", _SSHD_CONFIG)
    machine.put("/etc/ssh/test_key", key.read_bytes(), 0o600)
    machine.put("/etc/ssh/ssh_known_hosts", f"vapp*,10.77.0.* {public}")
    machine.put("/root/.ssh/id_ed25519", key.read_bytes(), 0o600)
    machine.put("/root/.ssh/authorized_keys", public)
    machine.hide_host_files("/root/.ssh")
    machine.put("/etc/sudoers.d/admin", "admin ALL=(ALL) NOPASSWD: ALL\n", 0o440)
    machine.power_on()
    eventually(lambda: machine.unit("basic.target", "ActiveState") == "active", what="systemd has started")
    machine.must("sh", "-ec", _PREPARE, timeout_s=COMMAND_S_MAX)


def install_machine(machine: BootedMachine, package: Path) -> None:
    """Install and boot an empty machine."""
    machine.install_system()
    machine.shown += (package.parent,)
    boot_with_ssh(machine, get_ssh_key(package))
    machine.must("dpkg", "--no-triggers", "--install", str(package), timeout_s=COMMAND_S_MAX)


@contextmanager
def administered_machines(package: Path, count: int) -> Iterator[list[BootedMachine]]:
    """Yield up to four running machines, named from vapp1."""
    get_ssh_key(package)
    # A machine dies with the thread that powered it on, so the pool must outlive the machines.
    with ThreadPoolExecutor(count) as pool, some_machines(count) as machines:
        list(pool.map(lambda machine: install_machine(machine, package), machines))
        yield machines


@contextmanager
def emulated_bmcs(machines: Sequence[BootedMachine], directory: Path) -> Iterator[None]:
    """Give vappN an IPMI BMC at 10.77.0.1N with the user admin.

    It powers off the process in `directory`/NAME/pid, initially the current boot. The test powers the machine on again.
    """
    with ExitStack() as stack:
        for machine in machines:
            home, address = directory / machine.name, f"10.77.0.1{machine.name[-1]}"
            home.mkdir()
            conf = bmc.CONF.format(
                machine=machine.name, address=address, port=623, switch=home / "switch", password=BMC_PASSWORD
            )
            files = {
                "conf": conf,
                "commands": bmc.COMMANDS,
                "switch": _POWER_SWITCH,
                "power": 1,
                "pid": machine.init_pid,
            }
            for name, content in files.items():
                (home / name).write_text(str(content))
            (home / "switch").chmod(0o755)
            network = ("setpriv", "--pdeathsig", "KILL", "nsenter", "--target", str(machine.switch), "--net")
            subprocess.run((*network, "ip", "address", "add", f"{address}/24", "dev", "net0"), check=True)
            command = (*network, "ipmi_sim", "-c", "conf", "-f", "commands", "-s", ".", "-n")
            stack.callback(
                stack.enter_context(subprocess.Popen(command, cwd=home, stdin=subprocess.DEVNULL)).kill
            )
        yield


def run_json(machine: BootedMachine, command: str) -> Any:
    """Run `sudo standfast COMMAND --json` as admin, require success, and return the result."""
    words = (*AS_ADMIN, "sh", "-c", f"sudo standfast {command} --json")
    return json.loads(machine.must(*words, timeout_s=COMMAND_S_MAX))


def run_refused(machine: BootedMachine, command: str) -> str:
    """Run `sudo standfast COMMAND` as admin, require a clean failure, and return its standard error."""
    result = machine.run(
        *AS_ADMIN, "sh", "-c", f"sudo standfast {command} </dev/null", timeout_s=COMMAND_S_MAX
    )
    assert result.returncode == 1, result.stdout + result.stderr
    assert "Traceback" not in result.stderr, result.stderr
    return result.stderr
