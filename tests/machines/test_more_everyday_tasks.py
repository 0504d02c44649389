"""Twenty-five everyday tasks, typed as `--help` suggests, on three booted machines with the Debian package.

The stages share one cluster. Each is judged by what the machines really run, not by the command's output alone.
"""

import json
import re
import shlex
from pathlib import Path

import pytest
from tests.corosync.administered import (
    BMC_PASSWORD,
    COMMAND_S_MAX,
    administered_machines,
    build_package,
    emulated_bmcs,
)
from tests.corosync.booted import BootedMachine
from tests.corosync.test_everyday_tasks import CONF_PATH, SCRIPT, Site, get_service, prepare_node
from tests.support.waiting import eventually

pytestmark = [pytest.mark.lab, pytest.mark.timeout(2400)]

BMCS = " ".join(f"--node vapp{n} ip=10.77.0.1{n}" for n in (1, 2, 3))
GATEWAY = "10.77.0.11"
MISTAKES = {
    "servce list": "service",
    "service enabel web": "enable",
    "service disable wbe": '"web"',
    "service move web vap2": "vapp2",
    "service move web vapp": "vapp1",
    "service show wbe": '"web"',
    "service set web max_restart=3": "max_restarts",
    "service set web migration-threshold=3": "max_restarts",
    "service set web resource-stickiness=100": "nofailback",
    "service create x --resource script file=/opt/db copies=2": "--resource",
    "service create x --resource scirpt file=/opt/db": "script",
    "config set tokn=5000": "token",
    "node standby vap2": "vapp2",
    "node stanby vapp2": "standby",
    "constraint add web colocate dbb": '"db"',
    "constraint location web prefers vapp2": "constraint add",
    "resource disable web": "service disable",
    "resource create x Dummy": "service create",
    "resource cleanup web": "service cleanup",
    "resource ban web": "service ban",
    "stonith status": "fence",
    "property set maintenance-mode=true": "standfast",
    "cluster standby vapp2": "node standby",
    "why wbe": "web",
}


def refuse(site: Site, command: str) -> str:
    """Run a command that must fail and change nothing, and return its output."""
    before = site.read_conf()
    result = site.vapp1.run("standfast", *shlex.split(command))
    assert result.returncode, f"{command}\n{result.stdout}"
    assert "Traceback" not in result.stderr
    assert site.read_conf() == before
    return result.stdout + result.stderr


def prepare(machine: BootedMachine) -> None:
    prepare_node(machine)
    for name in ("page", "php", "cache"):
        machine.write(f"/opt/{name}", SCRIPT, 0o755)


def await_return(site: Site, machine: BootedMachine) -> None:
    machine.await_end()
    machine.power_on()
    prepare(machine)
    eventually(
        lambda: "Local, rgmanager" in machine.run("clustat").stdout,
        what=f"{machine.name} has rejoined",
        within_s=COMMAND_S_MAX,
    )


def find_primary(site: Site) -> list[BootedMachine]:
    states = {one: one.run("sh", "-c", "cat $(find /run -name Stateful-\\*)").stdout for one in site.nodes}
    return [one for one, state in states.items() if state.strip() == "master"]


def set_up(site: Site) -> None:
    site.run("cluster setup shop vapp1 vapp2 vapp3")
    for node in site.nodes:
        prepare(node)
    site.run("config set token=10000 status_poll_interval=1")
    site.run(
        f"fence device add bmc fence_ipmilan lanplus=1 cipher=3 username=admin password=old {BMCS} --force"
    )
    site.run(
        "service create old --resource ip address=10.77.0.100/24 sleeptime=0"
        " --resource script name=page file=/opt/page --wait"
    )
    site.run("service create db --resource script name=db file=/opt/db monitor.interval=1s --wait")


def change_fence_devices(site: Site) -> None:
    """Task 13."""
    assert "vapp2" in refuse(site, "fence check")
    site.run(f"fence device set bmc password={BMC_PASSWORD}")
    site.run("fence check")
    site.run(
        f"fence device add spare fence_ipmilan lanplus=1 cipher=3 username=admin password={BMC_PASSWORD} {BMCS}"
    )
    assert site.read_conf().count("<method ") == 6


def find_and_rename_service(site: Site) -> None:
    """Tasks 1, 2 and 19."""
    (node,) = site.find_nodes("page")
    assert get_service(site.run("status --json"), "old")["owner"] == node.name
    site.run("constraint add db separate old required=0 --yes --wait")
    site.run("service rename old web --yes --wait")
    assert re.search(rf"web .*{site.find_nodes('page')[0].name}", site.run("service list"))
    assert "web" in site.run("constraint list")
    assert "/opt/page" in site.run("service show web")
    version = int(re.search(r'config_version="(\d+)"', site.read_conf())[1])
    difference = site.vapp1.run("standfast", "config", "diff", str(version - 1), str(version)).stdout
    assert re.search(r'(?ms)^-.*name="old".*^\+.*name="web"', difference)
    site.run("constraint remove db separate web --yes")


def rearrange_resources(site: Site) -> None:
    """Tasks 3, 4 and 5."""
    site.run("resource add web script name=php file=/opt/php --before page --yes --wait")
    site.take_actions()
    site.run("service restart web")
    assert site.take_actions() == ["stop page", "stop php", "start php", "start page"]

    site.run("resource move web php --to db --keep-nested --yes --wait")
    assert site.find_nodes("php") == site.find_nodes("db")

    assert "only with its service" in refuse(site, "service disable web:page")
    for command in re.findall(r"(?m)^  standfast (.*)", site.run("resource --help")):
        site.run(f"{command} --yes")
    site.run("wait web")
    assert not site.find_nodes("page")
    assert site.find_address("10.77.0.100")


def prefer_without_failback(site: Site) -> None:
    """Tasks 6 and 18."""
    site.run("constraint add web prefer vapp2 nofailback=1 --yes")
    site.run("service move web vapp2")
    site.vapp2.run("standfast", "node", "reboot")
    await_return(site, site.vapp2)
    site.run("wait")
    assert site.find_address("10.77.0.100") in ([site.vapp1], [site.vapp3])
    assert "fence.victim" not in site.run("report --events")


def move_after_third_crash(site: Site) -> None:
    """Tasks 7 and 8."""
    assert "service set" in refuse(site, "config set max_restarts=3")
    site.run("service set db max_restarts=2 restart_expire_time=5m --yes --wait")
    nodes = site.find_nodes("db")
    for _ in range(3):
        nodes[-1].must("rm", "/run/db.up")
        eventually(lambda: site.find_nodes("db"), what="db has recovered")
        site.run("wait db")
        nodes += site.find_nodes("db")
    assert nodes[0] is nodes[1] is nodes[2] is not nodes[3]


def follow_attributes(site: Site) -> None:
    """Tasks 9 and 10."""
    site.run("node attribute set site a --node vapp2")
    site.run("constraint add db require attribute=site equals=a --yes --wait")
    assert site.find_nodes("db") == [site.vapp2]
    site.run("node attribute set site a --node vapp3")
    site.run("node attribute set site b --node vapp2")
    eventually(lambda: site.find_nodes("db") == [site.vapp3], what="db follows the attribute")

    site.run(f"node healthcheck add uplink ping={GATEWAY} damping=1s --yes")
    site.run("constraint add web require attribute=uplink min=1 --yes --wait")
    (node,) = site.find_address("10.77.0.100")
    node.must("ip", "route", "add", "unreachable", GATEWAY)
    eventually(lambda: site.find_address("10.77.0.100") not in ([], [node]), what="web has left the node")
    node.must("ip", "route", "delete", "unreachable", GATEWAY)


def run_clones(site: Site) -> None:
    """Tasks 11 and 12."""
    site.run("service create store primaries=1 --resource ocf:heartbeat:Stateful name=store --wait")
    site.run("service create vip --resource ip address=10.77.0.101/24 sleeptime=0")
    site.run("constraint add vip colocate store role=primary --yes")
    site.run("constraint add vip after store role=primary --yes --wait")
    assert site.find_address("10.77.0.101") == find_primary(site) != []

    site.run("service create cache copies=2 --resource script name=cache file=/opt/cache --wait")
    assert len(site.find_nodes("cache")) == 2
    site.run("service set cache copies=3 --wait")
    assert site.find_nodes("cache") == site.nodes
    site.take_actions()
    site.run("service restart copy:cache@vapp1")
    assert site.take_actions() == ["stop cache", "start cache"]


def maintain_one_node(site: Site) -> None:
    """Task 14."""
    (node,) = find_primary(site)
    site.run(f"node maintenance on {node.name} --yes")
    node.must("/opt/cache", "stop")
    assert "maintenance" in site.vapp1.run("standfast", "status").stdout
    assert "maintenance" in refuse(site, "service move vip")
    assert node not in site.find_nodes("cache")
    site.run(f"node maintenance off {node.name} --yes")
    eventually(
        lambda: site.find_nodes("cache") == site.nodes, what="the copy runs again", within_s=COMMAND_S_MAX
    )
    site.run("wait")
    assert find_primary(site) == [node]


def ban_for_a_time(site: Site) -> None:
    """Task 15."""
    (node,) = site.find_address("10.77.0.100")
    site.run("service ban web --for 2h --yes --wait")
    assert site.find_address("10.77.0.100") not in ([], [node])
    site.run("service clear web --yes --wait")
    site.run(f"service move web {node.name}")
    assert site.find_address("10.77.0.100") == [node]


def act_as_operator(site: Site) -> None:
    """Task 16."""
    site.vapp1.must("useradd", "--groups", "standfast-services", "operator1")
    operator = ("runuser", "--user", "operator1", "--", "standfast")
    site.take_actions()
    site.vapp1.must(*operator, "service", "restart", "db")
    assert "start db" in site.take_actions()
    assert "db" in site.vapp1.must(*operator, "service", "list")
    assert BMC_PASSWORD not in site.vapp1.must(*operator, "config", "show")
    assert "permission denied" in site.vapp1.run(*operator, "service", "set", "db", "max_restarts=9").stderr


def stage_changes_in_file(site: Site) -> None:
    """Task 17."""
    site.vapp1.write("/root/masked.conf", site.run("config show"))
    assert "--show-secrets" in refuse(site, "config apply --auto-version /root/masked.conf")
    assert "--show-secrets" in site.run("config show --help")
    site.vapp1.write("/root/new.conf", site.run("config show --show-secrets"), 0o600)
    site.run("service create app --resource script name=app file=/opt/app -f /root/new.conf")
    site.run("constraint add app after db -f /root/new.conf")
    assert not site.find_nodes("app")
    site.run("config apply --auto-version /root/new.conf --yes --wait")
    assert site.find_nodes("app")
    site.run("fence check")


def make_mistakes(site: Site) -> None:
    """Tasks 20 to 23."""
    outputs = {command: refuse(site, command) for command in MISTAKES}
    assert {command: text for command, text in outputs.items() if MISTAKES[command] not in text} == {}

    assert '"address"' in refuse(site, "service create x --resource ip adress=10.77.0.120")
    assert "cidr_netmask" in refuse(site, "service create x --resource IPaddr2 ip=10.77.0.120 cidr_netmsk=24")
    result = site.vapp1.run(
        "standfast", *shlex.split("service create x --resource systemd name=ngnix --wait")
    )
    assert result.returncode
    assert "ngnix" in result.stdout + result.stderr
    site.vapp1.run("standfast", "service", "delete", "x", "--yes")

    for resource in ("ip address=", "IPaddr2 ip="):
        assert "vapp2" in refuse(site, f"service create x --resource {resource}10.77.0.2")
        assert "10.77.0.100" in refuse(site, f"service create x --resource {resource}10.77.0.100")

    site.run("constraint add app colocate db --yes --wait")
    assert "db" in refuse(site, "constraint add app separate db --yes")
    assert "app" in refuse(site, "constraint add db after app --yes")


def keep_quorum_and_edit_in_place(site: Site) -> None:
    """Task 24."""
    site.vapp2.must("standfast", "node", "stop", timeout_s=COMMAND_S_MAX)
    screen = site.vapp3.run("sh", "-c", "echo no | script --quiet --command 'standfast node stop' /dev/null")
    assert "quorum" in screen.stdout
    assert site.find_nodes("db") == [site.vapp3]
    site.vapp2.must("standfast", "node", "start", timeout_s=COMMAND_S_MAX)

    site.vapp1.must("sed", "-i", 's/max_restarts="2"/max_restarts="5"/', CONF_PATH)
    eventually(
        lambda: "cluster.conf" in site.vapp1.run("standfast", "status").stdout, what="the edit is reported"
    )
    site.run(f"config apply --auto-version {CONF_PATH}")
    assert 'max_restarts="5"' in site.read_conf()


def destroy_and_set_up_again(site: Site) -> None:
    """Task 25."""
    site.run("cluster destroy --yes")
    assert not any(site.find_nodes(name) for name in ("db", "app", "cache"))
    assert not any(node.seen(CONF_PATH).exists() for node in site.nodes)
    site.run("cluster setup other vapp1 vapp2")
    status = json.loads(site.run("status --json"))
    assert ([one["name"] for one in status["nodes"]], status["services"]) == (["vapp1", "vapp2"], [])
    assert "site" not in site.run("node attribute list")


STAGES = (
    set_up,
    change_fence_devices,
    find_and_rename_service,
    rearrange_resources,
    prefer_without_failback,
    move_after_third_crash,
    follow_attributes,
    run_clones,
    maintain_one_node,
    ban_for_a_time,
    act_as_operator,
    stage_changes_in_file,
    make_mistakes,
    keep_quorum_and_edit_in_place,
    destroy_and_set_up_again,
)


def test_twenty_five_tasks(tmp_path: Path) -> None:
    package = build_package(tmp_path)
    with administered_machines(package, 4) as machines, emulated_bmcs(machines[:3], tmp_path):
        site = Site(machines, package, tmp_path)
        for stage in STAGES:
            stage(site)
