"""The console and the boot server reboot nodes through the cluster's rollout, so only one rolling reboot runs at a time."""

import ctypes
import json
import os
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest
from tests.console.browser import Browser, running_console, signed_in
from tests.corosync.booted import CONF, BootedMachine, two_machines
from tests.corosync.test_rollout import SITE, Machines, at_rest, comes_back, owner
from tests.support.waiting import eventually

from standfast.boot.settings_store import create_site
from standfast.boot.site.paths import boot_paths_under
from standfast.boot.site.settings import BootNode, Site

pytestmark = [pytest.mark.lab, pytest.mark.timeout(600), pytest.mark.long]

PINNED = """<failoverdomains><failoverdomain name="only" restricted="1"><failoverdomainnode name="vapp2"/></failoverdomain>
</failoverdomains><service name="pinned" domain="only"><process name="pinned" command="/bin/sleep 4322"/></service>"""
DISKLESS = """[Service]
# Like a diskless node: the image number is on the kernel command line, the checkpoint is lost, and sshd runs.
# A separate unit, so that a restart of the daemon does not repeat these steps.
Type=notify
RuntimeDirectory=sshd
ExecStartPre=sh -ec 'cp /root/cmdline /run/; mount --bind /run/cmdline /proc/cmdline; rm -f /var/lib/standfast/rollout.json'
ExecStartPre=-systemd-run --unit always-fails false
ExecStart=/usr/sbin/sshd -D -f /root/sshd_config
"""
AFTER_DISKLESS = "[Unit]\nRequires=diskless.service\nAfter=diskless.service\n"
SSHD = "HostKey /root/key\nAuthorizedKeysFile /root/key.pub\nStrictModes no\n"
BUSY = "another rollout is at"


@contextmanager
def enter_network(pid: int) -> Iterator[None]:
    """Move this thread, and the processes that it starts, into the machines' network."""
    setns = ctypes.CDLL(None).setns
    with Path("/proc/thread-self/ns/net").open() as own, Path(f"/proc/{pid}/ns/net").open() as other:
        assert setns(other.fileno(), 0) == 0
        try:
            subprocess.run(("ip", "link", "set", "lo", "up"), check=True)
            subprocess.run(("ip", "address", "add", "10.77.0.100/24", "dev", "net0"), check=True)
            yield
        finally:
            assert setns(own.fileno(), 0) == 0


@pytest.fixture(scope="module")
def server(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The prefix of a boot server whose nodes are to run image 2."""
    prefix = tmp_path_factory.mktemp("server")
    paths = boot_paths_under(str(prefix))
    nodes = tuple(
        BootNode(name=f"vapp{n}", macs=(f"02:00:00:00:00:0{n}",), address=f"10.77.0.{n}") for n in (1, 2)
    )
    create_site(
        paths,
        Site(
            network="10.77.0.0/24", address="10.77.0.100", interface="net0", domain="x", image=2, nodes=nodes
        ),
    )
    Path(paths.machine_secrets_dir).mkdir(parents=True)
    for node in nodes:
        Path(paths.machine_secrets_dir, node.name).touch()
    subprocess.run(("ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", paths.ssh_key), check=True)
    Path(paths.known_hosts).write_text("10.77.0.* " + Path(f"{paths.ssh_key}.pub").read_text())
    return prefix


@pytest.fixture(scope="module")
def machines(server: Path) -> Iterator[Machines]:
    with two_machines() as machines, enter_network(machines[0].switch):
        for machine in machines:
            machine.install(PINNED + SITE, CONF.replace('token="3000"', 'token="8000"'))
            for suffix in ("", ".pub"):
                machine.put(
                    f"/root/key{suffix}",
                    Path(boot_paths_under(str(server)).ssh_key + suffix).read_text(),
                    0o600,
                )
            machine.put("/root/sshd_config", SSHD)
            machine.put("/root/cmdline", "standfast.image=1\n")
            machine.put("/etc/systemd/system/diskless.service", DISKLESS)
            machine.put("/etc/systemd/system/standfastd.service.d/diskless.conf", AFTER_DISKLESS)
            machine.power_on()
        at_rest(machines)
        yield machines


@pytest.fixture(scope="module")
def admin(machines: Machines, server: Path) -> Iterator[Browser]:
    with running_console(server / "console") as lines:
        browser = signed_in(server / "console", lines)
        for machine in machines:
            code = json.loads(machine.must("standfast", "node", "pair", "--json"))["code"]
            assert browser.call("/api/clusters", address=machine.address, code=code).status == 200
        yield browser


def start_console_reboot(admin: Browser, *machines: BootedMachine) -> str:
    for machine in machines:
        page = f"/clusters/booted/several?do=reboot&on:{machine.name}=yes"
        eventually(lambda page=page: admin.get(page).status == 200, what="the console offers the reboot")
    answer = admin.send(
        "/clusters/booted/several", do="reboot", **{f"on:{one.name}": "yes" for one in machines}
    )
    return answer.headers["location"]


def await_task(admin: Browser, task: str) -> dict:
    with admin.events(f"/api{task}/events") as events:
        *_, (_, last) = events
    return json.loads(last)


def start_boot_rollout(server: Path, *names: str) -> subprocess.Popen[str]:
    command = (Path(sys.executable).with_name("standfast"), "boot", "rollout", "--limit", "120", *names)
    environ = {**os.environ, "STANDFAST_PREFIX": str(server)}
    return subprocess.Popen(command, env=environ, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)


def check_all_are_refused(admin: Browser, server: Path, node: BootedMachine) -> None:
    assert BUSY in node.run("standfast", "cluster", "rollout", "--reboot").stderr
    assert BUSY in await_task(admin, start_console_reboot(admin, node))["text"]
    assert BUSY in start_boot_rollout(server, node.name).communicate()[0]


def test_operators_rollout_excludes_the_others_and_stays_private(
    machines: Machines, admin: Browser, server: Path
) -> None:
    vapp1, vapp2 = machines
    stopped = vapp1.run(
        "standfast", "cluster", "rollout", "--without", "vapp2", "--", "sh", "-c", "echo secret; false"
    )
    assert "vapp1| secret" in stopped.stdout
    check_all_are_refused(admin, server, vapp2)
    assert "secret" not in vapp1.must("standfast", "cluster", "rollout", "--json", "--redact")
    vapp1.must("standfast", "cluster", "rollout", "--cancel")
    vapp1.must("standfast", "node", "unstandby", "vapp1", "--yes")


def test_console_reboots_both_nodes_and_excludes_the_others(
    machines: Machines, admin: Browser, server: Path
) -> None:
    vapp1, vapp2 = machines
    before = at_rest(machines)[0].name
    task = start_console_reboot(admin, *machines)
    vapp2.await_end()
    check_all_are_refused(admin, server, vapp1)
    vapp2.power_on()
    eventually(lambda: not vapp1.is_on, what="vapp1 reboots", within_s=180)
    comes_back(vapp1)
    ended = await_task(admin, task)
    assert [ended["state"], *(step["state"] for step in ended["steps"])] == ["done"] * 3, ended
    assert "vapp2: done" in admin.get(task).text
    assert owner(vapp1) == before


def test_boot_server_verifies_each_image_and_excludes_the_others(
    machines: Machines, admin: Browser, server: Path
) -> None:
    vapp1, vapp2 = machines
    vapp2.write("/root/cmdline", "standfast.image=2\n")
    process = start_boot_rollout(server, "vapp2", "vapp1")
    vapp2.await_end()
    check_all_are_refused(admin, server, vapp1)
    vapp2.power_on()
    eventually(lambda: not vapp1.is_on, what="vapp1 reboots", within_s=180)
    comes_back(vapp1)
    output = process.communicate()[0]
    assert process.returncode != 0
    assert "vapp2: done" in output
    assert "vapp1 came back with image 1, not 2" in output
    assert vapp1.must("clustat").count("started") == 2
    assert "fence.victim" not in vapp1.must("standfast", "report", "--events")
