"""Only the cluster starts a managed unit, although it is enabled on every node, as Debian leaves it."""

from collections.abc import Iterator

import pytest
from tests.corosync.booted import BootedMachine, two_machines
from tests.support.waiting import eventually

pytestmark = [pytest.mark.lab, pytest.mark.timeout(400)]

Pair = tuple[BootedMachine, BootedMachine]

ENABLED = "[Install]\nWantedBy=multi-user.target\n"
UNITS = {
    "billing.service": "[Unit]\nWants=invoices.service\nConditionPathExists=|/etc\n"
    f"[Service]\nExecStart=/bin/sleep infinity\nExecStop=/bin/sleep 0.5\nRestart=always\n{ENABLED}",
    "billing.socket": f"[Socket]\nListenStream=/run/billing.socket\n{ENABLED}",
    "invoices.service": "[Unit]\nPartOf=billing.service\n[Service]\nExecStart=/bin/sleep infinity\n",
}
RESTARTS = {"postinst": "deb-systemd-invoke restart billing.service"}
STOPS_AND_STARTS = {
    "preinst": "deb-systemd-invoke stop billing.service; sleep 2",
    "postinst": "deb-systemd-invoke start billing.service",
}
GUARDS = "/etc/systemd/system/*.d/standfast-guard.conf"


@pytest.fixture(name="pair", scope="module")
def _pair() -> Iterator[Pair]:
    """The owner of the service and the standby. Its units were running on both when it was created."""
    with two_machines() as machines:
        for count, machine in enumerate(machines, 1):
            machine.install()
            machine.put("/usr/sbin/policy-rc.d", "#!/bin/sh\nexit 0\n", 0o755)
            # These machines' root is a chroot, in which the kernel makes no user namespace.
            machine.put(
                "/etc/systemd/system/redis-server.service.d/chroot.conf", "[Service]\nPrivateUsers=no\n"
            )
            for name, text in UNITS.items():
                machine.put(f"/etc/systemd/system/{name}", text)
            machine.power_on()
            await_members(machine, count)
            machine.must("systemctl", "enable", "--now", "billing.socket", "billing.service")
        first, second = machines
        create_service(first, "billing", "recovery=relocate", "--resource", "systemd", "unit=billing")
        for machine in machines:
            await_guard(machine, "invoices")
        yield (first, second) if list_active(first, *UNITS) else (second, first)


def await_members(machine: BootedMachine, count: int) -> None:
    eventually(lambda: machine.run("clustat").stdout.count("rgmanager") == count, what=f"{count} members")


def await_guard(machine: BootedMachine, unit: str) -> None:
    eventually(lambda: "standfast-guard" in machine.unit(unit, "DropInPaths"), what=f"{unit} is guarded")


def create_service(machine: BootedMachine, *words: str) -> None:
    machine.must("standfast", "service", "create", *words, "--wait", "--yes")


def list_active(machine: BootedMachine, *units: str) -> list[str]:
    states = machine.run("systemctl", "is-active", *units).stdout.split()
    return [unit for unit, state in zip(units, states, strict=True) if state == "active"]


def can_start(machine: BootedMachine, unit: str = "billing") -> bool:
    machine.must("systemctl", "start", unit)
    return bool(list_active(machine, unit))


def install_package(machine: BootedMachine, scripts: dict[str, str]) -> None:
    """Have dpkg install a package with these maintainer scripts."""
    machine.must("rm", "-rf", "/run/deb")
    control = "Package: billing\nVersion: 1\nArchitecture: all\nMaintainer: nobody\nDescription: billing\n"
    machine.write("/run/deb/DEBIAN/control", control)
    for name, text in scripts.items():
        machine.write(f"/run/deb/DEBIAN/{name}", f"#!/bin/sh -e\n{text}\n", 0o755)
    machine.must("sh", "-ec", "dpkg-deb --build /run/deb /run/billing.deb; dpkg --install /run/billing.deb")


def test_unit_that_ran_on_every_node_runs_once(pair: Pair) -> None:
    owner, standby = pair
    assert (list_active(owner, *UNITS), list_active(standby, *UNITS)) == ([*UNITS], [])
    assert owner.unit("billing", "Restart") == "no"
    assert "healthy" in owner.must("standfast", "status", "--summary")
    assert "start at boot" not in standby.run("standfast", "doctor").stdout.partition("billing")[2]


def test_unit_and_its_part_and_trigger_do_not_start_by_hand_on_the_standby(pair: Pair) -> None:
    _, standby = pair
    standby.must("systemctl", "restart", *UNITS)
    assert list_active(standby, *UNITS) == []


@pytest.mark.parametrize("scripts", [RESTARTS, STOPS_AND_STARTS], ids=["restart", "stop-start"])
def test_package_upgrade_succeeds_on_every_node_without_a_failover(
    pair: Pair, scripts: dict[str, str]
) -> None:
    owner, standby = pair
    before = owner.unit("billing", "MainPID")
    for machine in pair:
        install_package(machine, scripts)
    pid = owner.unit("billing", "MainPID")
    assert pid not in {before, "0"}
    record = owner.seen("/run/standfast/processes/systemd%3Abilling")
    eventually(lambda: record.read_text().split()[0] == pid, what="the monitor finds the new process")
    assert list_active(standby, *UNITS) == []


@pytest.mark.parametrize(
    ("begin", "end"),
    [
        ("service freeze billing", "service unfreeze billing"),
        ("cluster maintenance on --yes", "cluster maintenance off --yes"),
    ],
)
def test_unit_is_given_back_while_it_is_unmanaged(pair: Pair, begin: str, end: str) -> None:
    owner, standby = pair
    standby.must("standfast", *begin.split())
    eventually(lambda: can_start(standby), what="the unit starts")
    standby.must("systemctl", "stop", *UNITS)
    standby.must("standfast", *end.split())
    assert not can_start(standby)
    assert list_active(owner, "billing") == ["billing"]


def test_unit_does_not_start_when_the_standby_boots(pair: Pair) -> None:
    owner, standby = pair
    standby.run("systemctl", "poweroff")
    standby.await_end()
    standby.power_on()
    await_members(standby, 2)
    assert [standby.unit(unit, "ActiveEnterTimestampMonotonic") for unit in UNITS] == ["0"] * len(UNITS)
    assert list_active(owner, *UNITS) == [*UNITS]


@pytest.mark.long
def test_frozen_unit_does_not_start_late_in_the_boot_of_the_standby(pair: Pair) -> None:
    owner, standby = pair
    late = "/etc/systemd/system/billing.service.d/late.conf"
    standby.write(late, "[Unit]\nAfter=standfastd.service\n")
    owner.must("standfast", "service", "freeze", "billing")
    standby.run("systemctl", "poweroff")
    standby.await_end()
    standby.power_on()
    eventually(lambda: standby.unit("multi-user.target", "ActiveState") == "active", what="the boot")
    assert standby.unit("billing", "ActiveEnterTimestampMonotonic") == "0"
    await_members(standby, 2)
    standby.must("sh", "-ec", f"rm {late}; systemctl daemon-reload")
    owner.must("standfast", "service", "unfreeze", "billing")


@pytest.mark.long
def test_running_unit_gets_its_guard_and_permit_from_a_new_daemon(pair: Pair) -> None:
    owner, _ = pair
    pid = owner.unit("billing", "MainPID")
    owner.must("sh", "-ec", f"rm -r {GUARDS} /run/standfast/units; systemctl daemon-reload")
    owner.must("standfast", "daemon", "restart")
    await_guard(owner, "billing")
    assert owner.unit("billing", "MainPID") == pid
    owner.must("systemctl", "restart", "billing")
    assert list_active(owner, "billing") == ["billing"]


def test_crashed_unit_starts_on_the_standby(pair: Pair) -> None:
    owner, standby = pair
    owner.must("systemctl", "kill", "--signal=KILL", "billing")
    eventually(lambda: list_active(standby, *UNITS) == [*UNITS], what="the failover")
    assert not can_start(owner)


@pytest.mark.long
@pytest.mark.parametrize(
    ("kind", "unit", "port"),
    [
        ("redis", "redis-server", 6379),
        ("apache", "apache2", 80),
        ("nginx", "nginx", 80),
        ("nginx unit=nginx", "nginx", 80),
        ("script file=/etc/init.d/apache2", "apache2", 80),
        ("postgres-8 config_file=/etc/postgresql/15/main/postgresql.conf", "postgresql", 5432),
    ],
)
def test_server_whose_unit_ran_on_every_node_runs_once(pair: Pair, kind: str, unit: str, port: int) -> None:
    def list_hosts() -> list[BootedMachine]:
        return [machine for machine in pair if machine.must("ss", "-Hltn", f"sport = {port}")]

    for machine in pair:
        machine.must("systemctl", "enable", "--now", unit)
    create_service(pair[0], "server", "--resource", *kind.split())
    hosts = list_hosts()
    assert len(hosts) == 1, [machine.journal(unit) + machine.must("ps", "axf") for machine in hosts]
    for machine in pair:
        machine.must("deb-systemd-invoke", "restart", f"{unit}.service")
    assert list_hosts() == hosts
    assert "healthy" in pair[0].must("standfast", "status", "--summary")
    pair[0].must("standfast", "service", "delete", "server", "--yes")
    eventually(lambda: not list_hosts(), what="the server stops")
    for machine in pair:
        machine.must("systemctl", "disable", "--now", unit)


@pytest.mark.long
def test_second_instance_leaves_the_server_of_the_node_running(pair: Pair) -> None:
    for machine in pair:
        machine.must("sh", "-ec", "systemctl start redis-server; install -d -o redis /srv/cache")
    create_service(
        pair[0], "cache", "--resource", "redis", "directory=/srv/cache", "redis_options=--port 6380"
    )
    for machine in pair:
        assert machine.must("redis-cli", "ping") == "PONG\n"
        assert "standfast" not in machine.unit("redis-server", "DropInPaths")


def test_deleted_service_gives_its_units_back(pair: Pair) -> None:
    pair[0].must("standfast", "service", "delete", "billing", "--yes", "--wait")
    for machine in pair:
        eventually(lambda machine=machine: not list_active(machine, *UNITS), what="the service stops")
        eventually(lambda machine=machine: machine.unit("billing", "Restart") == "always", what="no guard")
        assert can_start(machine)


@pytest.mark.long
def test_destroyed_cluster_gives_its_units_back() -> None:
    with two_machines() as (node, _):
        node.install('<service name="billing"><systemd name="billing" unit="billing"/></service>')
        for name, text in UNITS.items():
            node.put(f"/etc/systemd/system/{name}", text)
        node.power_on()
        await_guard(node, "billing")
        eventually(lambda: " started" in node.run("clustat").stdout, what="the service runs")
        node.must("standfast", "cluster", "destroy", "--without", "vapp2", "--yes")
        assert node.run("sh", "-c", f"ls {GUARDS}").stdout == ""
        assert can_start(node)
