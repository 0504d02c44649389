"""Refusals, rollbacks and repeated runs of standfast cluster and standfast node, on booted machines with sshd and sudo.

test_everyday_tasks.py covers their ordinary use with the package.
"""

import os
import pty
import re
import signal
import subprocess
from pathlib import Path

import pytest
from tests.corosync.administered import (
    AS_ADMIN,
    COMMAND_S_MAX,
    boot_with_ssh,
    get_ssh_key,
    run_json,
    run_refused,
)
from tests.corosync.booted import CONF, HOSTS, BootedMachine, some_machines
from tests.support.waiting import eventually

pytestmark = [pytest.mark.lab, pytest.mark.timeout(1800), pytest.mark.long]

SETUP = "cluster setup shop vapp1 vapp2 vapp3"
CONF_PATH = "/etc/cluster/cluster.conf"
SCRIPT = """#!/bin/sh
name=$(basename "$0")
case $1 in
start) touch /run/$name.up ;;
stop) [ -e /run/$name.up ] || exit 0; [ ! -e /run/$name.stuck ] || exit 1
    while [ -e /run/$name.slow ]; do sleep 0.2; done
    [ $name = db ] || sleep 1; rm /run/$name.up ;;
status) exec test -e /run/$name.up ;;
*) exit 0 ;;
esac
echo "$(date +%s%N) $1 $name" >>/var/log/actions
"""
FIREWALL = "table inet test { chain input { type filter hook input priority 0; udp dport 5405 drop; }; }"


def test_cluster_life_cycle(tmp_path: Path) -> None:
    with some_machines(4) as (*machines, vapp4):
        for machine in (*machines, vapp4):
            machine.install_free()
            boot_with_ssh(machine, get_ssh_key(tmp_path / "key"))
        check_preflight(*machines)
        check_rollback(*machines)
        check_setup(*machines)
        check_incomplete_stop(*machines)
        check_full_stop(*machines)
        check_restore(*machines)
        check_fourth_node(machines[0], vapp4)
        check_replacement(machines[0], vapp4)
        check_restore_without_a_node(machines[0], vapp4)
        check_destruction(*machines)


def assert_unconfigured(*machines: BootedMachine) -> None:
    for machine in machines:
        assert not machine.seen(CONF_PATH).exists()
        assert not machine.seen("/etc/cluster/authkey").exists()
        assert machine.unit("standfastd", "UnitFileState") == "disabled"
        assert machine.unit("standfastd", "MainPID") == "0"


def take_actions(*machines: BootedMachine) -> list[str]:
    """Return the starts and stops of all services since the last call, in order."""
    logs = "".join(
        one.run("sh", "-c", "cat /var/log/actions; rm /var/log/actions").stdout for one in machines
    )
    return [line.partition(" ")[2] for line in sorted(logs.splitlines())]


def change_once(machine: BootedMachine, command: str) -> None:
    assert [run_json(machine, command)["changed"] for _ in range(2)] == [True, False]


def interrupt(machine: BootedMachine, command: str, progress: str, number: signal.Signals) -> str:
    """Signal a command when it prints a line that begins with `progress`, and return the rest of its output."""
    words = (*machine.within, "sh", "-c", f"echo $$; exec env --default-signal standfast {command} 2>&1")
    with subprocess.Popen(words, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, text=True) as process:
        assert process.stdout is not None
        pid = process.stdout.readline().strip()
        assert any(line.startswith(progress) for line in process.stdout)
        machine.must("kill", f"-{number.value}", pid)
        return process.stdout.read()


def run_on_terminal(machine: BootedMachine, command: str, prompt: bytes, answer: bytes) -> str:
    controller, terminal = pty.openpty()
    words = (*machine.within, "setsid", "--ctty", "--wait", "standfast", *command.split())
    with (
        subprocess.Popen(
            words, stdin=terminal, stderr=terminal, stdout=subprocess.PIPE, text=True
        ) as process,
        os.fdopen(controller, "r+b", 0) as screen,
    ):
        os.close(terminal)
        shown = b""
        while prompt not in shown:
            shown += screen.read(1024)
        screen.write(answer)
        return process.communicate(timeout=COMMAND_S_MAX)[0]


def check_preflight(vapp1: BootedMachine, vapp2: BootedMachine, vapp3: BootedMachine) -> None:
    assert "10.77.0.9: cannot run commands there" in run_refused(vapp1, f"{SETUP} 10.77.0.9")
    vapp3.write(CONF_PATH, CONF.format(services=""))
    assert 'vapp3: it belongs to another cluster, "booted"' in run_refused(vapp1, SETUP)
    vapp3.must("rm", CONF_PATH)

    vapp2.write("/etc/hosts", HOSTS.replace("10.77.0.2", "127.0.1.1"))
    vapp3.write("/etc/hosts", HOSTS.replace("10.77.0.1", "10.77.0.9"))
    error = run_refused(vapp1, SETUP)
    assert "vapp2: its address 127.0.1.1 is a loopback address" in error
    assert "vapp1 resolves to 10.77.0.1 on vapp1, but 10.77.0.9 on vapp3" in error
    vapp2.write("/etc/hosts", HOSTS)
    vapp3.write("/etc/hosts", HOSTS)

    vapp3.must("nft", FIREWALL)
    assert "vapp3: no packets arrive from vapp1 on port 5405/udp" in run_refused(vapp1, SETUP)
    vapp3.must("nft", "delete table inet test")
    vapp3.must("nft", FIREWALL.replace("udp dport 5405 drop", "tcp dport 5405 reject"))
    vapp2.write("/etc/cluster/alerts.toml", "")
    vapp2.write("/etc/cluster/authkey", "the key of a former cluster")
    plan = vapp1.must(
        *AS_ADMIN, "sh", "-c", f"sudo standfast {SETUP} --dry-run 2>&1", timeout_s=COMMAND_S_MAX
    )
    assert re.findall(r"(\w+): port 5405/tcp cannot be reached from (.*);", plan) == [
        ("vapp3", "vapp1, vapp2")
    ]
    assert "alerts.toml to /var/lib/standfast/former-cluster on vapp2\n" in plan
    vapp2.must("rm", "/etc/cluster/authkey", "/etc/cluster/alerts.toml")
    vapp3.must("nft", "delete table inet test")

    vapp2.must("sh", "-c", "echo admin:s3cret | chpasswd")
    vapp2.write("/etc/sudoers.d/password", "admin ALL=(ALL) PASSWD: ALL\n", 0o440)
    assert "on a terminal" in run_refused(vapp1, f"{SETUP} --ssh-user admin")
    plan = run_on_terminal(
        vapp1, f"{SETUP} --ssh-user admin --dry-run", b"sudo password on vapp2: ", b"s3cret\n"
    )
    assert "start vapp1, vapp2, vapp3" in plan
    vapp2.must("rm", "/etc/sudoers.d/password")
    assert_unconfigured(vapp1, vapp2, vapp3)


def check_rollback(vapp1: BootedMachine, vapp2: BootedMachine, vapp3: BootedMachine) -> None:
    interrupt(vapp1, f"{SETUP} --dry-run", "Checking", signal.SIGKILL)
    eventually(lambda: ":22" not in vapp1.must("ss", "-Htn", "state", "established"), what="ssh has ended")
    eventually(lambda: not list(vapp1.seen("/tmp").glob("standfast-*")), what="its sockets are gone")
    eventually(
        lambda: all(":5405" not in one.must("ss", "-Huln") for one in (vapp1, vapp2, vapp3)),
        what="the checks have ended",
    )
    assert "Rolling back" in interrupt(vapp1, SETUP, "Installing", signal.SIGINT)
    assert_unconfigured(vapp1, vapp2, vapp3)
    vapp3.must("systemctl", "mask", "--now", "corosync")
    assert 'vapp3: "standfast node start" failed' in run_refused(vapp1, SETUP)
    assert_unconfigured(vapp1, vapp2, vapp3)
    vapp3.must("systemctl", "unmask", "corosync")


def check_setup(vapp1: BootedMachine, vapp2: BootedMachine, vapp3: BootedMachine) -> None:
    """Complete a setup that ended after one node. vapp2 is reached with sudo, and vapp3 through its agent."""
    vapp2.must("standfast", *SETUP.split(), "-f", "/root/shop.conf")
    vapp2.must(
        "sh",
        "-ec",
        f"install -D /root/shop.conf {CONF_PATH}; standfast cluster keygen; rm /root/.ssh/authorized_keys",
    )
    key = vapp2.seen("/etc/cluster/authkey").read_bytes()
    vapp3.must("systemctl", "stop", "ssh")
    code = run_json(vapp3, "node pair")["code"]
    eventually(lambda: ":11111" in vapp3.must("ss", "-ltn"), what="the agent listens")
    change_once(vapp1, f"{SETUP} --pair vapp3={code}")
    for machine in (vapp1, vapp2, vapp3):
        assert machine.seen("/etc/cluster/authkey").read_bytes() == key
        assert machine.unit("standfastd", "UnitFileState") == "enabled"
        for name in ("db", "app"):
            machine.write(f"/etc/cluster/{name}", SCRIPT, 0o755)
    assert "standfast node remove" in run_refused(vapp1, "cluster setup shop vapp1 vapp2")
    run_json(vapp1, "config set token=10000")
    run_json(vapp1, "fence device add person fence_manual")
    run_json(vapp1, "service create db --resource script name=db file=/etc/cluster/db")
    run_json(
        vapp1, "service create app depend=service:db --wait --resource script name=app file=/etc/cluster/app"
    )


def check_incomplete_stop(vapp1: BootedMachine, *others: BootedMachine) -> None:
    """Cancel a stop that has failed, and then a slow one whose command was interrupted."""

    def run_everywhere(*command: str) -> None:
        for machine in (vapp1, *others):
            machine.must(*command)

    run_everywhere("touch", "/run/db.stuck")
    assert "service:db could not be stopped on" in run_refused(vapp1, "cluster stop --yes")
    assert "nothing was deleted" in run_refused(vapp1, "cluster destroy --yes")
    run_everywhere("rm", "/run/db.stuck")
    remedies = re.findall("Run: (.*)", vapp1.run("standfast", "status", "--summary").stdout)
    for remedy in ("standfast service cleanup db", "standfast cluster start"):
        assert remedy in remedies
        run_json(vapp1, remedy.removeprefix("standfast "))
    assert len(run_json(vapp1, "wait")["running"]) == 2

    run_everywhere("touch", "/run/db.slow")
    others[0].must("cp", "/home/admin/.ssh/authorized_keys", "/root/.ssh")  # interrupt() runs as root
    assert "keeps stopping" in interrupt(
        vapp1, "cluster stop --yes", "Waiting: still stopping db", signal.SIGINT
    )
    others[0].must("rm", "/root/.ssh/authorized_keys")
    assert run_json(vapp1, "cluster start")["changes"] == ["cancel the stop of the cluster"]
    run_everywhere("rm", "/run/db.slow")
    assert len(run_json(vapp1, "wait")["running"]) == 2


def check_full_stop(vapp1: BootedMachine, *others: BootedMachine) -> None:
    vapp1.must("standfast", "service", "move", "app", "vapp2")
    assert "--yes" in run_refused(vapp1, "node standby vapp2")
    change_once(vapp1, "node standby vapp2 --yes")
    assert len(set(run_json(vapp1, "wait")["running"].values())) == 2
    take_actions(vapp1, *others)
    assert "confirm with --yes" in run_refused(vapp1, "cluster stop")
    run_json(vapp1, "cluster backup /root/shop.tar.gz")
    run_json(vapp1, "service set db max_restarts=7 restart_expire_time=60")
    assert "standfast cluster stop" in run_refused(vapp1, "cluster restore /root/shop.tar.gz --yes")
    change_once(vapp1, "cluster stop --yes")
    assert take_actions(vapp1, *others) == ["stop app", "stop db"]
    assert {one.unit("corosync", "MainPID") for one in (vapp1, *others)} == {"0"}


def check_restore(vapp1: BootedMachine, *others: BootedMachine) -> None:
    """Restore over a newer configuration on vapp1, after the loss of all other files and of every store."""
    for machine in others:
        machine.must(
            "sh", "-ec", "rm -r /etc/cluster; cd /var/lib/standfast; rm -r store.json epoch versions"
        )
    vapp1.must("rm", "/var/lib/standfast/store.json")
    assert "vapp2: it has no cluster.conf" in run_refused(vapp1, "cluster start")
    change_once(vapp1, "cluster restore /root/shop.tar.gz --yes")
    change_once(vapp1, "cluster start --wait")
    assert take_actions(vapp1, *others) == ["start db", "start app"]
    conf = vapp1.must("cat", CONF_PATH)
    assert ("max_restarts" in conf, 'config_version="7"' in conf) == (False, True)
    assert not run_json(vapp1, "node standby vapp2 --dry-run")["changed"]
    change_once(vapp1, "node unstandby vapp2 --yes")


def check_fourth_node(vapp1: BootedMachine, vapp4: BootedMachine) -> None:
    vapp4.must("systemctl", "mask", "--now", "corosync")
    assert 'vapp4: "standfast node start" failed' in run_refused(vapp1, "node add vapp4 --fence person")
    assert "vapp4" not in vapp1.must("cat", CONF_PATH)
    assert_unconfigured(vapp4)
    vapp4.must("systemctl", "unmask", "corosync")
    change_once(vapp1, "node add vapp4 --fence person")
    vapp1.must("standfast", "service", "move", "app", "vapp4")
    assert take_actions(vapp4) == ["start app"]

    assert "interrupts service:app" in run_refused(vapp1, "node remove vapp4")
    change_once(vapp1, "node remove vapp4 --yes")
    assert take_actions(vapp4) == ["stop app"]
    assert_unconfigured(vapp4)


def check_replacement(vapp1: BootedMachine, vapp4: BootedMachine) -> None:
    """An empty machine takes the place of a node that has a promotion score."""
    vapp1.must("ccs_tool", "addnode", "vapp4", "-n", "4", "-f", "person")
    for name in ("master-db", "rack"):
        vapp1.must("standfast", "node", "attribute", "set", name, "9", "--node", "vapp4")
    assert "master-db" not in str(
        run_json(vapp1, "node replace vapp4 --keep-attributes --dry-run")["changes"]
    )
    run_json(vapp1, "node replace vapp4")
    attributes = vapp4.must("standfast", "node", "attribute", "list")
    assert ("master-db" in attributes, "rack" in attributes) == (False, True)


def check_restore_without_a_node(vapp1: BootedMachine, vapp4: BootedMachine) -> None:
    """The backup is from before vapp4 was added."""
    run_json(vapp1, "cluster stop --yes")
    vapp4.must("standfast", "node", "start", "--no-wait", "--engine", "corosync")
    assert "vapp4: it is not in the backup" in run_refused(vapp1, "cluster restore /root/shop.tar.gz --yes")
    vapp4.must("standfast", "node", "stop")
    change_once(vapp1, "cluster restore /root/shop.tar.gz --yes")
    assert_unconfigured(vapp4)
    run_json(vapp1, "cluster start --wait")
    assert "rack" not in vapp1.must("standfast", "node", "attribute", "list")


def check_destruction(vapp1: BootedMachine, vapp2: BootedMachine, vapp3: BootedMachine) -> None:
    """A new cluster with the same names inherits no decision."""
    run_json(vapp1, "service disable app --yes")
    run_json(vapp1, "node standby vapp2 --yes")
    take_actions(vapp1, vapp2, vapp3)
    vapp2.must("systemctl", "stop", "ssh")
    assert "standfast cluster destroy --without vapp2" in run_refused(vapp1, "cluster destroy --yes")
    vapp2.must("systemctl", "start", "ssh")
    run_json(vapp1, "service freeze db")
    assert "standfast service unfreeze" in run_refused(vapp1, "cluster destroy --dry-run")
    run_json(vapp1, "service unfreeze db")
    assert "stops all services and destroys the cluster shop" in run_refused(vapp1, "cluster destroy")
    plan = run_json(vapp1, "cluster destroy --dry-run")["changes"]
    assert plan[-1] == "delete the configuration and key on vapp1, vapp2, vapp3"
    assert take_actions(vapp1, vapp2, vapp3) == []
    change_once(vapp1, "cluster destroy --yes")
    assert take_actions(vapp1, vapp2, vapp3) == ["stop db"]
    assert_unconfigured(vapp1, vapp2, vapp3)

    run_json(vapp1, "cluster setup shop vapp1 vapp2")
    run_json(vapp1, "service create app --wait --resource script name=app file=/etc/cluster/app")
    assert take_actions(vapp1, vapp2) == ["start app"]
    assert run_json(vapp1, "node standby vapp2 --dry-run")["changed"]
