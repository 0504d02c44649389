"""Only the cluster starts a managed unit, although it is enabled on every node, as Debian leaves it."""

import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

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
GENERATOR = "/etc/systemd/system-generators/systemd-sysv-generator"
LDAP = "-Q -Y EXTERNAL -H ldapi:///"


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


def create_service(machine: BootedMachine, *words: str) -> str:
    return machine.must("standfast", "service", "create", *words, "--wait", "--yes")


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


def upgrade_packages(machines: Pair, directory: Path, packages: str) -> None:
    """Reinstall Debian's packages, which runs the scripts of an upgrade."""
    subprocess.run(("apt-get", "download", *packages.split()), cwd=directory, capture_output=True, check=True)
    install = (
        "DEBIAN_FRONTEND=noninteractive dpkg --install --force-confold --force-depends-version --no-triggers"
    )
    for machine in machines:
        for file in directory.glob("*.deb"):
            machine.write(f"/run/{directory.name}/{file.name}", file.read_bytes())
        machine.must("sh", "-c", f"{install} /run/{directory.name}/*.deb", timeout_s=200)


def list_listeners(machine: BootedMachine, port: int) -> str:
    return machine.must("ss", "-Hltnp", f"sport = {port}")


@contextmanager
def run_server(pair: Pair, unit: str, port: int, *resource: str) -> Iterator[Pair]:
    """Make a service of a server whose unit runs on both nodes. Yield its owner and standby, and expect no failure."""
    for machine in pair:
        machine.must("sh", "-ec", f"systemctl enable {unit}; systemctl start {unit}")
    assert "in use" not in create_service(
        pair[0], unit, "recovery=relocate", "local_data=disposable", "--resource", *resource
    )
    (owner,) = (machine for machine in pair if list_listeners(machine, port))
    (standby,) = (machine for machine in pair if machine is not owner)
    yield owner, standby
    eventually(lambda: "healthy" in owner.must("standfast", "status", "--summary"), what="it is healthy")
    assert (bool(list_listeners(owner, port)), list_listeners(standby, port)) == (True, "")
    owner.must("standfast", "service", "delete", unit, "--yes", "--wait")
    eventually(lambda: not list_listeners(owner, port), what="the server stops")
    for machine in pair:
        machine.must("systemctl", "disable", "--now", unit)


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
    eventually(lambda: owner.unit("billing", "Restart") == "always", what="systemd restarts the unit")
    standby.must("systemctl", "stop", *UNITS)
    standby.must("standfast", *end.split())
    assert not can_start(standby)
    eventually(lambda: owner.unit("billing", "Restart") == "no", what="the cluster restarts the unit")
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
    owner.must("standfast", "node", "restart-daemon")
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
@pytest.mark.parametrize("state", ["enable", "disable"])
def test_package_upgrade_stops_mariadb_while_it_opens_the_data(
    pair: Pair, tmp_path: Path, state: str
) -> None:
    with run_server(pair, "mariadb", 3306, "mariadb") as (owner, _):
        owner.must("systemctl", state, "mariadb")
        owner.must("mariadb", "-e", "create or replace database shop; create table shop.t as select 42")
        before = list_listeners(owner, 3306)

        upgrade_packages(pair, tmp_path, "mariadb-server")

        eventually(lambda: list_active(owner, "mariadb"), what="the server has started")
        assert list_listeners(owner, 3306) not in {before, ""}
        assert "lock" not in owner.must("journalctl", "--identifier=mariadb-server.postinst")
        owner.must("systemctl", "restart", "mariadb")
        assert owner.must("mariadb", "-Ne", "select * from shop.t") == "42\n"
        assert "resources.standfast" in owner.must("sh", "-c", "cat /proc/$(pidof mariadbd)/cgroup")


@pytest.mark.long
def test_package_upgrade_restarts_slapd_in_place_but_a_manual_stop_is_a_failure(
    pair: Pair, tmp_path: Path
) -> None:
    for machine in pair:
        machine.must("sh", "-ec", f"rm {GENERATOR}; systemctl daemon-reload")  # slapd has only an init script
    with run_server(pair, "slapd", 389, "openldap", "url_list=ldap:/// ldapi:///") as (owner, standby):
        change = "dn: cn=config\nchangetype: modify\nreplace: olcIdleTimeout\nolcIdleTimeout: 77\n"
        owner.must("sh", "-c", f'printf %s "$0" | ldapmodify {LDAP}', change)
        before = list_listeners(owner, 389)

        upgrade_packages(pair, tmp_path, "slapd")

        assert list_listeners(owner, 389) not in {before, ""}
        assert "olcIdleTimeout: 77" in owner.must(
            "ldapsearch", *LDAP.split(), "-b", "cn=config", "-s", "base"
        )
        owner.must("systemctl", "stop", "slapd")
        eventually(lambda: list_active(standby, "slapd"), what="the failover")
        owner.must("standfast", "service", "move", "slapd", owner.name, "--wait")
    for machine in pair:
        machine.must("sh", "-ec", f"ln -s /dev/null {GENERATOR}; systemctl daemon-reload")


@pytest.mark.long
def test_package_upgrade_replaces_the_master_of_nginx_without_a_failure(pair: Pair, tmp_path: Path) -> None:
    with run_server(pair, "nginx", 80, "nginx") as (owner, _):
        before = owner.must("cat", "/run/nginx.pid")

        upgrade_packages(pair, tmp_path, "nginx nginx-common")

        pid = owner.must("cat", "/run/nginx.pid")
        assert pid != before
        (record,) = owner.seen("/run/standfast/processes").glob("nginx%3A*")
        eventually(
            lambda: record.read_text().split()[0] == pid.strip(), what="the monitor finds the new master"
        )
        owner.write("/etc/nginx/conf.d/new.conf", "server { listen 8083; return 200; }")
        owner.must("systemctl", "reload", "nginx")
        assert list_listeners(owner, 8083)


@pytest.mark.long
def test_nfs_server_fails_over_although_its_unit_is_enabled(pair: Pair) -> None:
    for machine in pair:
        machine.must("mkdir", "/srv/files")
    with run_server(pair, "nfs-ganesha", 2049, "nfsserver", "server=ganesha", "path=/srv/files") as (
        owner,
        standby,
    ):
        for machine in (standby, owner):
            machine.must("deb-systemd-invoke", "restart", "nfs-ganesha.service")
            machine.must("standfast", "service", "move", "nfs-ganesha", machine.name, "--wait")
            assert list_listeners(machine, 2049)


@pytest.mark.long
def test_redis_with_an_included_file_replaces_its_unit(pair: Pair) -> None:
    for machine in pair:
        machine.write("/etc/redis/limits.conf", "maxclients 77\n")
    with run_server(
        pair, "redis-server", 6379, "redis", "redis_options=--include /etc/redis/limits.conf"
    ) as (_, standby):
        assert not can_start(standby, "redis-server")
        standby.must("standfast", "service", "freeze", "redis-server")
        eventually(lambda: can_start(standby, "redis-server"), what="the unit is given back")
        standby.must("standfast", "service", "unfreeze", "redis-server")
        standby.run("standfast", "service", "check", "redis-server")
        eventually(lambda: not list_active(standby, "redis-server"), what="the unit is stopped", within_s=120)


@pytest.mark.long
@pytest.mark.parametrize(
    ("kind", "unit", "port", "command"),
    [
        ("redis", "redis-server", 6379, "setpriv --reuid=redis redis-server /etc/redis/redis.conf"),
        ("mariadb", "mariadb", 3306, "mariadbd-safe"),
    ],
    ids=["redis", "mariadbd-safe"],
)
def test_server_that_is_started_manually_is_stopped(
    pair: Pair, kind: str, unit: str, port: int, command: str
) -> None:
    with run_server(pair, unit, port, kind) as (owner, standby):
        standby.must("setsid", "-f", "sh", "-c", f"exec {command} </dev/null >/dev/null 2>&1")
        eventually(lambda: list_listeners(standby, port), what="the second instance")

        def is_stopped() -> bool:
            owner.run("standfast", "service", "check", unit)
            return not list_listeners(standby, port)

        eventually(is_stopped, what="it is stopped", within_s=120)


@pytest.mark.long
def test_node_that_was_offline_stops_the_unit_of_a_new_server_when_it_joins(pair: Pair) -> None:
    first, second = sorted(pair, key=lambda machine: not list_active(machine, "billing"))
    second.must("systemctl", "enable", "apache2")
    second.run("systemctl", "poweroff")
    second.await_end()
    create_service(first, "site", "--resource", "apache")

    second.power_on()

    await_guard(second, "apache2")
    eventually(lambda: not list_listeners(second, 80), what="the unit stops")
    first.must("standfast", "service", "delete", "site", "--yes", "--wait")
    second.must("systemctl", "disable", "apache2")


@pytest.mark.long
def test_second_instance_leaves_the_server_of_the_node_running(pair: Pair) -> None:
    for machine in pair:
        machine.must("sh", "-ec", "systemctl start redis-server; install -d -o redis /srv/cache")
    create_service(
        pair[0],
        "cache",
        "local_data=disposable",
        "--resource",
        "redis",
        "directory=/srv/cache",
        "redis_options=--port 6380",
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
def test_drbd_unit_waits_for_its_backing_disks(pair: Pair) -> None:
    node, _ = pair
    node.write(
        "/usr/local/sbin/drbdadm", '#!/bin/sh\ntouch /run/asked; echo "/run/$2.disk"; echo none\n', 0o755
    )
    node.write(
        "/run/systemd/system/drbd@.service",
        "[Service]\nType=oneshot\nRemainAfterExit=yes\nExecStart=ls /run/%I.disk\n",
    )
    node.must("systemctl", "start", "--no-block", "drbd@r0")
    eventually(node.seen("/run/asked").exists, what="the unit asks for the disks")
    assert node.unit("drbd@r0", "SubState") == "start-pre"
    node.must("touch", "/run/r0.disk")
    eventually(lambda: list_active(node, "drbd@r0"), what="the unit has started")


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
