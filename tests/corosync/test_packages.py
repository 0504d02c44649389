"""Debian's package on machines that systemd boots, by the commands of the pages: installed, used, upgraded and removed."""

import re
import subprocess
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from functools import partial
from pathlib import Path

import pytest
from tests.corosync.administered import (
    AS_ADMIN,
    BMC_PASSWORD,
    COMMAND_S_MAX,
    boot_with_ssh,
    build_package,
    build_previous_package,
    emulated_bmcs,
    get_ssh_key,
)
from tests.corosync.booted import CONF, BootedMachine, two_machines
from tests.corosync.fresh_cluster import ADDRESS, FreshCluster, await_answers, fresh_cluster, read_readme
from tests.corosync.packaged import (
    APT,
    YES,
    check_new_service,
    configure,
    prepare_machine,
    type_in,
)
from tests.manual.pages import read_example
from tests.scorecard.outside import Alert, Client
from tests.support.waiting import eventually

import standfast

pytestmark = [pytest.mark.lab, pytest.mark.timeout(900)]

Machines = tuple[BootedMachine, BootedMachine]
SITE = '<service name="site"><process name="worker" command="/root/worker"/></service>'
CREATE_SITE = "standfast service create site --resource process name=worker command=/root/worker"
UNITS = ("standfastd", "standfast-ricci", "standfast-console")
HASTY = "[Login]\nInhibitDelayMaxSec=30\n"  # as the package unattended-upgrades has it
SERVE_PAGE = "systemd-run python3 -m http.server 80 --directory /usr/share/doc/standfast"
DOWNGRADE = "dpkg --install previous/*.deb"
FAILOVER_S_MAX = 30  # several times what an idle machine needs
WATCHDOG_FAILOVER_S_MAX = 70
MOVE_S_MAX = 10
PYTHON = "/usr/lib/standfast/bin/python3"
SHOW_TRUST = """import ssl, zoneinfo
print(len(ssl.create_default_context().get_ca_certs()), open(zoneinfo.TZPATH[0] + "/Example").read())
"""
SHOW_LIBRARIES = "import ctypes, ssl; ctypes.CDLL('libssl.so.3'); print(open('/proc/self/maps').read())"
SHOW_COROSYNC_CONF = ("sh", "-c", "cd /etc/corosync; stat -c %a corosync.conf; cat corosync.conf")


@pytest.fixture(name="package", scope="module")
def _package(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return build_package(tmp_path_factory.mktemp("dist"))


@pytest.fixture(name="previous", scope="module")
def _previous(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return build_previous_package(tmp_path_factory.mktemp("previous"))


@contextmanager
def fresh_machines(packages: dict[str, Path], ssh_key: Path | None = None) -> Iterator[Machines]:
    """Two machines as Debian has set them up, with packages in these folders."""
    with two_machines() as machines:
        for machine in machines:
            prepare_machine(machine, packages)
            if ssh_key:
                boot_with_ssh(machine, ssh_key)
            else:
                machine.power_on()
        yield machines


def read_step(name: str) -> str:
    """Return an example of the first cluster, with the addresses of these machines."""
    return re.sub(r"10\.1\.4\.(20)?", "10.77.0.", read_example(f"first-cluster-{name}"))


def check_coexistence(node: BootedMachine) -> None:
    """The package owns none of Pacemaker's files, and exempts cluster units from needrestart."""
    owned = set(node.must("dpkg", "--listfiles", "standfast").split())
    assert not owned & {"/usr/sbin/fence_watchdog", "/usr/share/man/man8/fence_watchdog.8.gz"}
    assert "/usr/share/selinux/packages/standfast.cil" in owned
    assert 'name="wait"' in node.must("fence_watchdog", "-o", "metadata")
    node.write("/usr/local/sbin/fence_watchdog", "#!/bin/sh\nexit 1\n", 0o755)
    assert "wait" in node.must("ccs", "--lsfenceopts", "fence_watchdog")

    node.write("/run/systemd/system/db@1.service.d/standfast.conf", "")
    exempt = [f"{name}.service" for name in ("standfastd", "corosync", "corosync-qdevice", "db@1")]
    script = """do "/etc/needrestart/conf.d/standfast.conf"; %rules = %{$nrconf{override_rc}};
        for $unit (@ARGV) { print "$unit " if grep { $unit =~ /$_/ && !$rules{$_} } keys %rules }"""
    assert node.must("perl", "-e", script, *exempt, "standfast-metrics.service").split() == exempt


def check_runtime(node: BootedMachine) -> None:
    """The bundled Python uses the system's certificates and time zones, and does not replace the system's OpenSSL."""
    node.write("/usr/share/zoneinfo/Example", "local")
    node.must("sed", "-i", "/END CERTIFICATE/q", "/etc/ssl/certs/ca-certificates.crt")
    assert node.must(PYTHON, "-c", SHOW_TRUST) == "1 local\n"
    libraries = set(re.findall(r"\S+/libssl\S+", node.must(PYTHON, "-c", SHOW_LIBRARIES)))
    assert {Path(name).name for name in libraries} == {"libssl.sf.3", "libssl.so.3"}
    node.must("env", "PYTHONHOME=/nowhere", "standfast", "--version")


def test_package_has_a_stripped_interpreter_and_bytecode(package: Path, tmp_path: Path) -> None:
    subprocess.run(("dpkg-deb", "--extract", package, tmp_path), check=True)
    assert (tmp_path / PYTHON[1:]).stat().st_size < 10 * 2**20
    modules = list(tmp_path.glob("usr/lib/standfast/lib/python3.15/**/*.py"))
    assert len(modules) == len(list(tmp_path.glob("usr/lib/standfast/lib/**/*.pyc")))
    assert "python" not in subprocess.check_output(("dpkg-deb", "--field", package, "Depends"), text=True)


def test_programs_are_where_selinux_labels_them_as_programs(package: Path, tmp_path: Path) -> None:
    subprocess.run(("dpkg-deb", "--extract", package, tmp_path), check=True)
    usr = tmp_path.resolve() / "usr"
    released = [path for path in usr.glob("lib/standfast/bin/*") if not path.name.startswith("python")]
    assert {"standfast", "standfastd", "fence_watchdog"} <= {path.name for path in released}
    for path in (*released, usr / "lib/standfast/agent", *usr.glob("*bin/*")):
        assert path.resolve() == usr / "libexec/standfast" / path.name
        assert path.stat().st_mode & 0o777 == 0o755


def test_programs_among_the_modules_stay_executable(package: Path, tmp_path: Path) -> None:
    subprocess.run(("dpkg-deb", "--extract", package, tmp_path), check=True)
    installed = tmp_path / "usr/lib/standfast/lib/python3.15/site-packages/standfast"
    programs = find_programs(Path(standfast.__file__).parent)
    assert Path("node/attributes/bin/pacemaker-command") in programs
    assert find_programs(installed) == programs


def find_programs(directory: Path) -> set[Path]:
    files = filter(Path.is_file, directory.rglob("*"))
    return {path.relative_to(directory) for path in files if path.stat().st_mode & 0o100}


def test_only_the_description_has_several_lines(package: Path) -> None:
    control = subprocess.check_output(("dpkg-deb", "--field", package), text=True)
    assert re.findall(r"(?m)^(\S+):.*\n ", control) == ["Description"]


def test_getting_started_leads_to_a_fenced_cluster(package: Path, tmp_path: Path) -> None:
    install = read_example("install-package")
    setup, fencing, service = map(read_step, ("setup", "fencing", "service"))
    assert len((setup + fencing + service).replace("\\\n", "").splitlines()) == 3
    fencing = fencing.replace("lanplus=1", "lanplus=1 cipher=3")  # ipmi_sim does not list its ciphers
    move, explain = read_step("move"), read_step("explain")
    with (
        fresh_machines({"/root": package}, get_ssh_key(package)) as machines,
        emulated_bmcs(machines, tmp_path),
    ):
        vapp1, vapp2 = machines
        type_in(vapp1, install, "/root")
        type_in(vapp2, read_example("readme-install"), "/root")
        assert [vapp1.unit(unit, "ActiveState") for unit in UNITS] == [
            "inactive"
        ] * 3  # nothing starts unasked
        check_coexistence(vapp1)
        check_runtime(vapp1)
        vapp1.must("/usr/bin/python3", "-I", "-c", "from standfast.client import Client")
        assert vapp1.must("getent", "group", "standfast")
        assert "clustat - show the members" in vapp1.must("man", "clustat")
        assert '<resource-agent name="ip"' in vapp1.must("/usr/share/cluster/ip.sh", "meta-data")
        vapp1.must(
            *AS_ADMIN,
            "sh",
            "-ec",
            f"{setup}echo {BMC_PASSWORD} | {fencing}{service}",
            timeout_s=COMMAND_S_MAX,
        )
        assert "/usr/share/cluster" not in vapp1.run("standfast", "config", "check").stdout + vapp1.journal()
        assert "index.md" in type_in(vapp1, move)
        assert "10.77.0.150" in vapp2.must("ip", "address")
        vapp2.unplug()
        eventually(lambda: not vapp2.is_on, what="the BMC has powered vapp2 off", within_s=COMMAND_S_MAX)
        eventually(
            lambda: "index.md" in vapp1.run("curl", "-m5", "http://10.77.0.150/").stdout,
            what="the page is back",
            within_s=COMMAND_S_MAX,
        )
        assert "bmc" in type_in(vapp1, f"set +e\n{explain}")
        vapp2.close()
        vapp2.power_on()
        eventually(lambda: "Online, rgmanager" in vapp1.must("clustat"), what="it is ready to take over")


def owner(node: BootedMachine) -> str:
    found = re.search(r"service:site +(\S+) +started", node.run("clustat").stdout)
    return "" if found is None else found[1]


def starts(machines: Machines) -> int:
    return sum(machine.run("cat", "/var/log/worker.starts").stdout.count("started") for machine in machines)


def traces(machine: BootedMachine) -> set[str]:
    places = (
        "/etc",
        "/usr/bin",
        "/usr/sbin",
        "/usr/lib/standfast",
        "/usr/libexec",
        "/usr/share/cluster",
        "/var/lib/standfast",
        "/var/lib/private",
    )
    return set(
        machine.run("find", *places, "-path", "*standfast*", "-o", "-lname", "*standfast*").stdout.split()
    )


@pytest.mark.long
def test_previous_package_is_upgraded_restored_and_removed(package: Path, previous: Path) -> None:
    upgrade = read_example("upgrade-package")
    with fresh_machines({"/root/previous": previous, "/root": package}) as machines:
        before, corosync_conf = traces(machines[0]), machines[0].must(*SHOW_COROSYNC_CONF)
        for machine in machines:
            machine.write("/etc/systemd/logind.conf.d/unattended.conf", HASTY)
            type_in(machine, DOWNGRADE, "/root")
            machine.write(APT, YES)
            configure(machine, CONF.format(services=SITE))
            machine.must("standfast", "node", "start", "--no-wait")
        eventually(
            lambda: owner(machines[0]) and owner(machines[0]) == owner(machines[1]), what="the service runs"
        )
        node, other = machines if owner(machines[0]) == "vapp1" else machines[::-1]

        # The service goes on, and a changed setting stays.
        node.write("/etc/default/standfast", "STANDFAST_WATCHDOG=none\n")
        # Until its restart, the previous daemon runs with the new files.
        node.must("dpkg", "--unpack", f"/root/{package.name}", timeout_s=300)
        node.must("sh", "-c", "! find /run/standfast -xtype l | grep .")
        job = (
            "cron",
            "name=job",
            "schedule=0 0 * * *",
            "timezone=Europe/Paris",
            "path=/root",
            "command=/bin/true",
        )
        node.must("standfast", "service", "create", "nightly", "--wait", "--resource", *job)
        node.must("dpkg", "--configure", "standfast", timeout_s=300)
        assert read_stages(node) == ["cman", "rgmanager"]
        type_in(other, upgrade, "/root")
        assert f"{other.name}: same version" in node.must("standfast", "cluster", "version")
        assert (starts(machines), owner(other)) == (1, node.name)
        assert node.must("cat", "/etc/default/standfast") == "STANDFAST_WATCHDOG=none\n"
        eventually(
            lambda: "shutdown.awaited seconds=900" in node.journal(), what="logind has read our setting"
        )

        conf = other.must("cat", "/etc/cluster/cluster.conf")
        later = conf.replace(
            "</service>", '<ip address="10.77.0.150"/><endpoint name="e" tcp=":80"/></service>', 1
        )
        other.write("/etc/cluster/cluster.conf", later)
        refused = other.run("dpkg", "--install", f"/root/previous/{previous.name}", timeout_s=300)
        assert "cannot downgrade this node" in refused.stderr
        other.write("/etc/cluster/cluster.conf", conf)
        for machine in machines:
            machine.must("/usr/bin/python3", "-I", "-c", "from standfast.client import Client")
            assert "has restarted" in type_in(machine, DOWNGRADE, "/root")
        await_health(node)
        assert not node.seen("/usr/lib/standfast/lib/python3.15").exists()
        assert "has restarted" in type_in(node, upgrade, "/root")
        assert (starts(machines), owner(other)) == (1, node.name)
        for machine in machines:
            assert not re.findall(r".*(?:agent\.failed|Traceback).*", machine.journal())

        # Its removal: not from a node that may not leave; else the service goes elsewhere first.
        node.must("systemctl", "enable", "standfastd", "standfast-ask@apt-daily-upgrade")
        node.write("/var/lib/private/standfast/console/client.pem", "as systemd keeps it for the console")
        node.must("clusvcadm", "-Z", "site")
        assert "nothing was removed" in node.run("dpkg", "--remove", "standfast", timeout_s=300).stderr
        node.must("clusvcadm", "-U", "site")
        node.must("dpkg", "--purge", "standfast", timeout_s=300)
        eventually(lambda: owner(other) == other.name, what="the service has moved")
        assert traces(node) - before == set()
        assert node.must(*SHOW_COROSYNC_CONF) == corosync_conf
        assert node.must("ls", "/etc/cluster").split() == ["cluster.conf.saved"]


def read_stages(node: BootedMachine) -> list[str]:
    return [name for name in ("cman", "rgmanager") if node.run("service", name, "status").returncode == 0]


def crash_daemon(node: BootedMachine) -> None:
    """Kill the daemon, and wait until its successor is a member."""
    joined = f"member.online subject={node.name}"
    before = node.journal().count(joined)
    node.must("kill", "-KILL", node.unit("standfastd", "MainPID"))
    eventually(lambda: node.journal().count(joined) > before, what="the daemon is back")


@pytest.mark.long
def test_cman_and_rgmanager_are_two_stages(package: Path) -> None:
    with fresh_machines({"/root": package}) as machines:
        vapp1, vapp2 = machines
        for node in machines:
            node.must("dpkg", "--install", f"/root/{package.name}", timeout_s=300)
            assert node.run("service", "cman", "start").returncode == 1  # no cluster.conf yet
            configure(node, CONF.format(services=SITE))
            node.must("service", "cman", "start")
            assert read_stages(node) == ["cman"]
        crash_daemon(vapp1)
        screen = vapp1.must("clustat")
        assert re.search(r"Quorate\n.* 1 Online, Local\n vapp2 +2 Online\n+$", screen, re.DOTALL), screen
        assert "vapp2: rgmanager is stopped" in vapp1.run("standfast", "status").stdout
        assert (starts(machines), read_stages(vapp1)) == (0, ["cman"])

        vapp2.must("service", "rgmanager", "start")
        eventually(lambda: owner(vapp2) == "vapp2", what="the service runs")
        vapp1.must("standfast", "node", "start")
        crash_daemon(vapp2)
        assert read_stages(vapp1) == read_stages(vapp2) == ["cman", "rgmanager"]
        assert (vapp2.must("clustat").count(", rgmanager"), starts(machines)) == (2, 1)

        vapp2.must("clusvcadm", "-Z", "site")
        for name in ("rgmanager", "cman"):
            assert vapp2.run("service", name, "stop").returncode == 1
            eventually(lambda: read_stages(vapp2) == ["cman", "rgmanager"], what="both stay active")
            assert "service:site is frozen" in vapp2.journal(name)
        vapp2.must("clusvcadm", "-U", "site")
        vapp2.must("service", "rgmanager", "stop")
        assert (vapp2.run("pgrep", "-xf", "sleep infinity").stdout, read_stages(vapp2)) == ("", ["cman"])
        eventually(lambda: owner(vapp1) == "vapp1", what="the service has moved")

        vapp2.must("service", "cman", "stop")
        assert (vapp2.unit("corosync", "ActiveState"), read_stages(vapp2)) == ("inactive", [])
        vapp2.must("systemctl", "start", "standfastd")
        assert read_stages(vapp2) == ["cman", "rgmanager"]
        vapp2.must("standfast", "node", "stop", "--services-only")
        assert read_stages(vapp2) == ["cman"]

        # Without rgmanager a node still fences, and the service waits for both.
        vapp1.close()
        eventually(
            lambda: "standfast fence confirm vapp1" in vapp2.run("standfast", "status").stdout,
            what="it fences",
        )
        type_in(vapp2, "echo absolutely | fence_ack_manual vapp1")
        assert vapp2.run("pgrep", "-xf", "sleep infinity").stdout == ""
        vapp2.must("service", "rgmanager", "start")
        eventually(lambda: owner(vapp2) == "vapp2", what="the service is back")
        vapp2.must("systemctl", "stop", "standfastd")
        assert read_stages(vapp2) == []


def check_failover(cluster: FreshCluster, client: Client, outage_s_max: float) -> None:
    outage_s = cluster.measure_failover_s(client)
    print(f"outage after the power loss: {outage_s:.1f} s")
    assert (outage_s < outage_s_max, client.lost_writes) == (True, 0)


@pytest.mark.long
def test_readme_leads_to_a_floating_address_and_a_console(package: Path) -> None:
    with fresh_cluster({"/root": package}, 2) as cluster:
        first = cluster.nodes[0]
        cluster.run_on_all(read_readme("install") + SERVE_PAGE)
        type_in(first, read_readme("address"), "/root")
        (url,) = re.findall(r"(?m)^https://\S+$", type_in(first, read_readme("console"), "/root"))
        assert "Choose a password" in cluster.run_outside(
            "curl", "-ksm30", url.replace("vapp1", first.address)
        )
        check_failover(cluster, cluster.start_client("nginx"), FAILOVER_S_MAX)


@pytest.mark.long
def test_readme_leads_to_a_failover_of_postgresql(package: Path) -> None:
    create = (
        "pg_dropcluster --stop 15 main; pg_createcluster 15 main --start; systemctl enable --now postgresql"
    )
    admit_client = """echo 'host all postgres samenet trust' >>/etc/postgresql/15/main/pg_hba.conf
        runuser -u postgres -- psql -c 'create table counter as select 0 as n'"""
    with fresh_cluster({"/root": package}, 3) as cluster:
        first = cluster.nodes[0]
        cluster.run_on_all(read_readme("install") + create)
        type_in(first, admit_client, "/")
        type_in(first, f"{read_readme('postgresql').rstrip()} --yes", "/root")  # a terminal is asked instead
        check_failover(cluster, cluster.start_client("postgresql"), FAILOVER_S_MAX)


def install_previous(cluster: FreshCluster) -> None:
    cluster.run_on_all(DOWNGRADE)
    for node in cluster.nodes:
        node.write(APT, YES)  # permits upgrades


def await_health(node: BootedMachine) -> None:
    eventually(
        lambda: node.run("standfast", "wait", "--timeout=30").returncode == 0, what="a healthy cluster"
    )


def change_release(
    cluster: FreshCluster,
    client: Client,
    command: str,
    while_mixed: Callable[[BootedMachine], None] = lambda _node: None,
) -> None:
    """Install a package on every node, the holder first. The address never moves, and every request is served.

    `while_mixed` is called with a node that still has the other release.
    """
    holder, failed_s = cluster.find_holder(), client.failed_s
    others = [node for node in cluster.nodes if node is not holder]
    monitor = "systemd-run --property=StandardOutput=truncate:/run/addresses ip -4 monitor address"
    cluster.run_on_all(monitor)
    assert "has restarted" in type_in(holder, command, "/root")
    check_new_service(holder, others[0])
    check_new_service(others[0], holder)
    while_mixed(others[-1])
    for node in others:
        assert "has restarted" in type_in(node, command, "/root")
    names = ", ".join(node.name for node in others)
    assert f"{names}: same version" in holder.must("standfast", "cluster", "version")
    await_health(holder)
    await_answers(client)
    assert (client.failed_s, cluster.find_holder()) == (failed_s, holder)
    for node in cluster.nodes:
        changes = node.run("cat", "/run/addresses").stdout
        assert not re.findall(f"Deleted.*{ADDRESS}" if node is holder else ADDRESS, changes)
        assert not re.findall(r".*(?:agent\.failed|Traceback).*", node.journal())


def list_false_alarms(alerts: list[Alert]) -> list[str]:
    """Return the alerts other than the one that the manual announces for an upgrade."""
    return [alert.text for alert in alerts if "different releases" not in alert.text]


@pytest.mark.long
def test_upgrade_and_downgrade_do_not_interrupt_an_address(package: Path, previous: Path) -> None:
    with fresh_cluster({"/root": package, "/root/previous": previous}, 2) as cluster:
        install_previous(cluster)
        cluster.run_on_all(SERVE_PAGE)
        type_in(cluster.nodes[0], read_readme("address"), "/root")
        alerts, client = cluster.add_webhook(), cluster.start_client("nginx")
        type_in(cluster.nodes[0], "standfast cluster backup /root/before-upgrade.tar.gz", "/root")

        change_release(cluster, client, read_example("upgrade-package"))
        change_release(cluster, client, DOWNGRADE)
        assert list_false_alarms(alerts) == []

        check_failover(cluster, client, FAILOVER_S_MAX)
        eventually(lambda: list_false_alarms(alerts), what="an alert for the power loss")


def check_drill(cluster: FreshCluster, node: BootedMachine, client: Client) -> None:
    """Test the watchdog of a node without services. The client notices nothing."""
    tester, failed_s = cluster.find_holder(), client.failed_s
    with ThreadPoolExecutor(1) as thread:
        drill = thread.submit(type_in, tester, f"standfast fence drill {node.name} --yes", "/root")
        eventually(lambda: cluster.resets or drill.done(), what="the reset")
        assert cluster.resets == [node.name], drill.result()
        cluster.boot_after_reset(node)
        drill.result()
    await_health(tester)
    assert client.failed_s == failed_s


def check_fencing(cluster: FreshCluster, victim: BootedMachine) -> None:
    """Let the daemons of a node with the service "site" hang. It must reset before the service starts elsewhere."""

    def has_failed_over() -> bool:
        others = (node for node in cluster.nodes if node is not victim)
        return any(node.run("sh", "-c", "sleep 1; pgrep -xf 'sleep infinity'").stdout for node in others)

    holder, resets = cluster.find_holder(), list(cluster.resets)
    type_in(holder, f"clusvcadm -d site\nclusvcadm -e site -m {victim.name}", "/root")
    victim.must("kill", "-STOP", victim.unit("standfastd", "MainPID"), victim.unit("corosync", "MainPID"))
    eventually(has_failed_over, what="the failover", within_s=2 * WATCHDOG_FAILOVER_S_MAX)
    assert cluster.resets == [*resets, victim.name]
    cluster.boot_after_reset(victim)
    eventually(
        lambda: holder.must("sh", "-c", "sleep 1; clustat").count(", rgmanager") == 3, what="its return"
    )


def set_up_previous_with_watchdogs(cluster: FreshCluster) -> None:
    create_service = read_readme("fencing").replace("\\\n", "").splitlines()[-1]
    install_previous(cluster)
    cluster.add_watchdogs()
    setup = "standfast cluster setup shop vapp1 vapp2 vapp3 --watchdog --yes"
    type_in(cluster.nodes[0], f"{setup}\n{create_service}", "/root")


@pytest.mark.long
@pytest.mark.timeout(1500)
def test_upgrade_and_downgrade_reset_only_hung_nodes(package: Path, previous: Path) -> None:
    with fresh_cluster({"/root": package, "/root/previous": previous}, 3) as cluster:
        set_up_previous_with_watchdogs(cluster)
        type_in(cluster.nodes[0], CREATE_SITE, "/root")
        client = cluster.start_client("nginx")

        change_release(cluster, client, read_example("upgrade-package"), partial(check_fencing, cluster))
        (victim,) = (node for node in cluster.nodes if [node.name] == cluster.resets)
        type_in(victim, "standfast node stop\nstandfast node start", "/root")  # replaces its watcher
        change_release(cluster, client, DOWNGRADE, partial(check_fencing, cluster))

        assert cluster.resets == [victim.name] * 2


@pytest.mark.long
@pytest.mark.timeout(1500)
def test_upgrade_resets_no_node_with_watchdog_fencing(package: Path, previous: Path) -> None:
    with fresh_cluster({"/root": package, "/root/previous": previous}, 3) as cluster:
        set_up_previous_with_watchdogs(cluster)
        alerts, client = cluster.add_webhook(), cluster.start_client("nginx")

        change_release(cluster, client, read_example("upgrade-package"))

        holder, began_s = cluster.find_holder(), time.monotonic()
        for node in sorted(cluster.nodes, key=lambda node: node is holder):
            watcher = node.must("pgrep", "-x", "standfast-watch").strip()
            type_in(node, "standfast node stop\nstandfast node start", "/root")
            assert not node.seen(f"/proc/{watcher}").exists()
        await_health(holder)
        outage_s = client.measure_outage_s(began_s)
        print(f"longest pause while each node is stopped and started: {outage_s:.1f} s")
        assert (outage_s < MOVE_S_MAX, cluster.resets, list_false_alarms(alerts)) == (True, [], [])

        check_drill(cluster, holder, client)
        check_failover(cluster, client, WATCHDOG_FAILOVER_S_MAX)
        assert cluster.resets == [holder.name]
        assert list_false_alarms(alerts)
