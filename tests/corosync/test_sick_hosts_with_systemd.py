"""Two nodes under systemd suffer one partial failure after another. The tests share the machines, and run in order."""

import json
import sys
from collections.abc import Iterator
from contextlib import contextmanager

import pytest
from tests.corosync.booted import CONF, ROOT, BootedMachine, two_machines
from tests.processes.daemon.test_damaged_state import flip_bit, truncate
from tests.support.waiting import eventually

pytestmark = [pytest.mark.lab, pytest.mark.long, pytest.mark.timeout(400)]

STATE = "/var/lib/standfast"
YEAR_S = 365 * 86400
SCRIPT = """#!/bin/sh
mark=/run/${0##*/}
case "$1" in
start) echo start >>$mark.starts; touch $mark ;;
stop) rm -f $mark ;;
status) [ -e $mark ] || exit 3 ;;
esac
"""
SERVICE = """<service name="{0}"><script name="{0}" file="/usr/local/bin/{0}">
<action name="status" interval="2"/></script></service>"""
UNIT = f"""[Service]
ExecStartPre=mkdir -p /run/faults
ExecStart=
ExecStart={sys.executable} -P {ROOT}/tests/processes/daemon/faulty_daemon.py --foreground --engine corosync
"""
FLOOD = "import os, sys, time\nfor _ in range(3000): os.kill(int(sys.argv[1]), 1); time.sleep(0.001)"

Pair = tuple[BootedMachine, BootedMachine]


def run(machine: BootedMachine, command: str, *, may_fail: bool = False) -> str:
    """Run a standfast command, and return all its output on one line."""
    result = machine.run("standfast", *command.split(), timeout_s=150)
    assert may_fail or result.returncode == 0, result
    return " ".join((result.stdout + result.stderr).split())


def await_text(machine: BootedMachine, text: str, command: str = "status") -> None:
    eventually(lambda: text in run(machine, command, may_fail=True), what=f"{command}: {text}")


def await_recovery(pair: Pair) -> None:
    def is_recovered(machine: BootedMachine) -> bool:
        nodes = json.loads(machine.run("standfast", "status", "--json").stdout or "{}").get("nodes", ())
        return sum(one["manager"] and not one.get("impairment") for one in nodes) == 2

    eventually(lambda: all(map(is_recovered, pair)), within_s=180)


def list_daemons(pair: Pair) -> list[str]:
    return [machine.unit("standfastd", "MainPID") for machine in pair]


def count_starts(pair: Pair, service: str) -> int:
    return sum(machine.run("cat", f"/run/{service}.starts").stdout.count("start") for machine in pair)


def change_config(machine: BootedMachine, *, may_fail: bool = False) -> str:
    version = json.loads(machine.run("standfast", "status", "--json").stdout)["config_version"]
    return run(machine, f"resource set app app stop.timeout={100 + version}s --yes", may_fail=may_fail)


def place(machine: BootedMachine, service: str) -> None:
    if not machine.seen(f"/run/{service}").exists():
        run(machine, f"service move {service} {machine.name} --yes")


def crash_app(owner: BootedMachine) -> None:
    owner.must("rm", "/run/app")
    eventually(owner.seen("/run/app").exists, what="the restart of app")


@contextmanager
def inject(fault: str, *machines: BootedMachine, value: object = "/") -> Iterator[None]:
    """Switch on a fault of faulty_daemon.py."""
    for machine in machines:
        machine.must("ln", "-s", "--", str(value), f"/run/faults/{fault}")
    try:
        yield
    finally:
        for machine in machines:
            machine.must("rm", f"/run/faults/{fault}")


@pytest.fixture(scope="module", name="machines")
def _machines() -> Iterator[Pair]:
    with two_machines() as pair:
        for machine in pair:
            conf = CONF.replace('token="3000"', 'token="15000"').replace(
                "<rm>", '<rm status_poll_interval="2">'
            )
            machine.install(SERVICE.format("web") + SERVICE.format("app"), conf)
            for name in ("web", "app", "new"):
                machine.put(f"/usr/local/bin/{name}", SCRIPT, 0o755)
            machine.put("/etc/systemd/system/standfastd.service.d/faults.conf", UNIT)
            machine.power_on()
        await_recovery(pair)
        eventually(lambda: pair[0].run("clustat").stdout.count("started") == 2)
        place(pair[0], "web")
        yield pair
        for machine in pair:
            assert all("injected" in line for line in machine.journal().splitlines() if ".defect" in line)
            machine.erase_disk()  # the lab fails on any logged defect


@pytest.fixture(name="pair")
def _pair(machines: Pair) -> Iterator[Pair]:
    """The first node runs the service web, which no test may interrupt."""
    await_recovery(machines)
    place(machines[0], "app")
    starts = count_starts(machines, "web")
    yield machines
    assert (count_starts(machines, "web"), machines[0].seen("/run/web").exists()) == (starts, True)


def test_change_that_breaks_the_scheduler_is_rolled_back(pair: Pair) -> None:
    (one, two), daemons = pair, list_daemons(pair)
    conf = one.must("cat", "/etc/cluster/cluster.conf")
    one.write("/run/new.conf", conf.replace("</rm>", SERVICE.format("new") + "</rm>"))
    run(one, "config apply --auto-version /run/new.conf --yes")
    eventually(lambda: count_starts(pair, "new"))
    with inject("update_context_cache", one, two):
        await_text(two, "internal error while")
        run(two, "config rollback 1 --yes")
        crash_app(one)
    with inject("build_cluster_status", two):
        await_text(two, "cannot answer because of an internal error")
    assert list_daemons(pair) == daemons


def test_crash_of_both_daemons_is_named(pair: Pair) -> None:
    with inject("step", *pair):
        for machine in pair:
            machine.run("clusvcadm", "-u")
            await_recovery(pair)
    for command in ("status", "report"):
        await_text(pair[0], "exited with an internal error", command)


def test_change_needs_no_new_thread(pair: Pair) -> None:
    (one, two), daemons = pair, list_daemons(pair)
    with inject("start_new_thread", one, two):
        await_text(one, "it cannot run agents")
        change_config(two)
    assert list_daemons(pair) == daemons


def test_change_refused_for_lack_of_descriptors_names_the_shortage(pair: Pair) -> None:
    (one, two), daemon = pair, list_daemons(pair)[1]
    limit = two.must("prlimit", "-p", daemon, "--nofile", "--noheadings", "-o", "SOFT").strip()
    two.must("prlimit", "-p", daemon, "--nofile=8:")
    refusal = change_config(one, may_fail=True)
    two.must("prlimit", "-p", daemon, f"--nofile={limit}:")
    assert "free memory, processes or file descriptors" in refusal
    assert "/etc/hosts" not in refusal


def test_slow_disk_is_named_by_the_status_and_by_a_waiting_change(pair: Pair) -> None:
    one, two = pair
    with inject("fsync", two, value=5):
        await_text(one, "take more than 4 s")
        assert "waiting for vapp2 to store the configuration; vapp2 is impaired" in change_config(one)


def test_wrong_clock_is_named_and_missed_events_are_still_fetched(pair: Pair) -> None:
    one, two = pair
    with inject("clock", two, value=YEAR_S):
        await_text(one, "ahead of that of vapp1")
        run(one, "service restart app --yes")
    await_recovery(pair)
    two.must("systemctl", "stop", "standfastd")
    run(one, "service freeze app --yes")
    run(one, "service unfreeze app --yes")
    two.must("systemctl", "start", "standfastd")
    await_text(two, "unfreeze", "report --events")


def test_service_recovers_while_the_clock_of_the_coordinator_is_wrong(pair: Pair) -> None:
    one, two = pair
    for offset_s, text in ((-3600, "behind that of vapp2"), (YEAR_S, "ahead of that of vapp2")):
        with inject("clock", one, value=offset_s):
            await_text(two, text)
            crash_app(one)


def test_read_only_disk_blocks_no_start_while_the_peer_is_absent(pair: Pair) -> None:
    one, two = pair
    place(two, "app")
    one.must("mount", "--bind", "-o", "ro", STATE, STATE)
    try:
        await_text(two, "is not writable")
        two.must("systemctl", "stop", "standfastd")
        eventually(one.seen("/run/app").exists)
        crash_app(one)
    finally:
        one.must("umount", "--lazy", STATE)
        two.must("systemctl", "start", "standfastd")


def test_overflow_of_the_log_queue_is_reported(pair: Pair) -> None:
    (one, two), daemons = pair, list_daemons(pair)
    history = f"{STATE}/history.log"

    def flood() -> bool:
        two.must(sys.executable, "-c", FLOOD, daemons[1])  # each SIGHUP is logged
        return "its daemon has dropped" in run(one, "status", may_fail=True)

    two.must("sh", "-ec", "mkfifo $0.new; mv $0.new $0", history)  # blocks its writer
    try:
        eventually(flood, within_s=180)
    finally:
        two.must("sh", "-c", "rm $0 <>$0", history)
    assert list_daemons(pair) == daemons


def test_damaged_files_lose_no_decision_in_a_cold_start(machines: Pair) -> None:
    one, two = machines
    await_recovery(machines)
    run(one, "service disable app --yes")
    for machine in (two, one):
        machine.must("systemctl", "stop", "corosync")
    flip_bit(two.seen(f"{STATE}/store.json"))
    flip_bit(two.seen(f"{STATE}/versions/1.conf"))
    truncate(two.seen("/etc/cluster/cluster.conf"))
    for machine in (two, one):
        machine.close()
        machine.power_on()
    await_recovery(machines)
    eventually(lambda: count_starts(machines, "web"))
    for name in ("store.json", "cluster.conf"):
        await_text(one, f"{name} was damaged")
    assert "its checksum does not match" in run(two, "config rollback 1 --yes", may_fail=True)
    assert count_starts(machines, "app") == 0
