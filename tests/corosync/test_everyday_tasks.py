"""The 30 tasks of docs/dev/everyday-tasks.md, performed with `standfast` on one node of a cluster with the Debian package.

vapp1 to vapp3 are the nodes; vapp4 is the client, the quorum server and the webhook receiver.
The stages share one cluster, and are ordered so that it needs few reboots.
"""

import json
import re
import shlex
import tarfile
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest
from tests.corosync.administered import (
    BMC_PASSWORD,
    COMMAND_S_MAX,
    administered_machines,
    build_package,
    emulated_bmcs,
    install_machine,
    run_refused,
)
from tests.corosync.booted import ROOT, BootedMachine
from tests.support.waiting import eventually

pytestmark = [pytest.mark.lab, pytest.mark.timeout(2400), pytest.mark.long]

ROWS = re.findall(r"(?m)^\| (\d+) \|.*\|(.*)\|(.*)\|$", (ROOT / "docs/dev/everyday-tasks.md").read_text())
PCS_COUNTS = Counter({int(task): pcs.count("`") // 2 for task, pcs, _ in ROWS})
DOCUMENTED = {int(task): commands for task, _, commands in ROWS}
ADDRESS = "10.77.0.100"
CONF_PATH = "/etc/cluster/cluster.conf"
WEB_UNIT = "[Service]\nExecStart=/bin/busybox httpd -f -p 8080 -h /etc\n"
URL = f"http://{ADDRESS}:8080/hostname"
POLL = f"while sleep 0.1; do busybox wget -qO- {URL} || echo failed; done >>/run/polls"
WEBHOOK = "#!/bin/sh\nhead -c $CONTENT_LENGTH >>/run/alerts\nprintf 'Content-Length: 0\\r\\n\\r\\n'\n"
SCRIPT = """#!/bin/sh
name=$(basename "$0")
case $1 in
start) touch /run/$name.up ;;
stop) rm /run/$name.up 2>/dev/null || exit 0 ;;
status) echo >>/run/$name.checks; exec test -e /run/$name.up ;;
*) exit 0 ;;
esac
echo "$(date +%s%N) $1 $name" >>/run/actions
"""


class Site:
    """The machines, and the number of commands that each task has taken."""

    def __init__(self, machines: list[BootedMachine], package: Path, bmcs: Path) -> None:
        *self.nodes, self.client = machines
        self.vapp1, self.vapp2, self.vapp3 = self.nodes
        self.package, self.bmcs = package, bmcs
        self.counts: Counter[int] = Counter()

    def run(self, command: str) -> str:
        """Run a command that prepares or verifies a task."""
        return self.vapp1.must("standfast", *shlex.split(command), timeout_s=COMMAND_S_MAX)

    def perform(self, task: int, command: str) -> str:
        """Run a command that counts towards a task."""
        assert f"`{re.match(r'[a-z]+( [a-z][a-z-]+(?= |$))?', command)[0]}" in DOCUMENTED[task]
        self.counts[task] += 1
        return self.run(command)

    def find_nodes(self, script: str) -> list[BootedMachine]:
        return [one for one in self.nodes if one.seen(f"/run/{script}.up").exists()]

    def find_address(self, address: str) -> list[BootedMachine]:
        return [one for one in self.nodes if f" {address}/" in one.must("ip", "-brief", "address")]

    def fetch_page(self) -> str:
        """Return the name of the node that answers the client."""
        return self.client.must("curl", "-sS", "--retry", "5", "--retry-all-errors", URL).strip()

    def take_actions(self) -> list[str]:
        """Return the starts and stops of all scripts since the last call, in order."""
        logs = "".join(one.run("sh", "-c", "cat /run/actions; rm /run/actions").stdout for one in self.nodes)
        return [line.partition(" ")[2] for line in sorted(logs.splitlines())]

    def count_votes(self) -> int:
        return int(re.search(r"Total votes: +(\d+)", self.vapp2.run("corosync-quorumtool", "-s").stdout)[1])

    def read_conf(self) -> str:
        return self.vapp2.seen(CONF_PATH).read_text()

    @contextmanager
    def expect_no_interruption(self) -> Iterator[None]:
        polls, pid = self.client.seen("/run/polls"), self.vapp2.unit("web", "MainPID")
        polls.write_text("")
        self.take_actions()
        self.client.must("systemd-run", "--unit=poll", "--collect", "sh", "-c", POLL)
        eventually(polls.read_text, what="the client polls")
        yield
        self.run("wait")
        before = polls.read_text()
        eventually(lambda: polls.read_text() != before, what="the client still polls")
        answers = set(polls.read_text().split())
        self.client.must("systemctl", "stop", "poll")
        assert (answers, self.vapp2.unit("web", "MainPID"), self.take_actions()) == ({"vapp2"}, pid, [])


def test_thirty_tasks_need_no_more_commands_than_pcs(tmp_path: Path) -> None:
    package = build_package(tmp_path)
    with administered_machines(package, 4) as machines, emulated_bmcs(machines[:3], tmp_path):
        site = Site(machines, package, tmp_path)
        for stage in STAGES:
            stage(site)
    assert sorted(site.counts) == list(range(1, 31))
    assert site.counts <= PCS_COUNTS


def prepare_node(machine: BootedMachine) -> None:
    machine.run("arping", "-U", "-c1", "-Ieth0", machine.address)  # each boot has a new MAC address
    machine.must(
        "mount", "--make-shared", "/run"
    )  # as on a real machine; systemd needs it to pass credentials
    machine.write("/etc/systemd/system/web.service", WEB_UNIT)
    for name in ("db", "app"):
        machine.write(f"/opt/{name}", SCRIPT, 0o755)


def get_service(status: str, name: str) -> dict:
    return next(one for one in json.loads(status)["services"] if one["name"] == f"service:{name}")


def set_up_cluster(site: Site) -> None:
    site.perform(1, "cluster setup shop vapp1 vapp2 vapp3")
    assert site.count_votes() == 3
    for node in site.nodes:
        assert node.unit("standfastd", "UnitFileState") == "enabled"
        prepare_node(node)

    site.perform(24, "config set token=8000 status_poll_interval=1")
    eventually(
        lambda: "= 8000" in site.vapp2.must("corosync-cmapctl", "totem.token"),
        what="corosync has the timeout",
    )

    assert re.search(r"fence_ipmilan .*IPMI", site.perform(2, "agent list fence"))
    assert "Use Lanplus" in site.perform(2, "agent describe fence_ipmilan")
    assert "IPaddr2" in site.perform(5, "agent list ocf")
    assert "cidr_netmask" in site.perform(5, "agent describe IPaddr2")

    nodes = " ".join(f"--node vapp{n} ip=10.77.0.1{n}" for n in (1, 2, 3))
    site.perform(
        3,
        f"fence device add bmc fence_ipmilan lanplus=1 cipher=3 username=admin password={BMC_PASSWORD} {nodes}",
    )


def create_web_service(site: Site) -> None:
    site.perform(6, "service create web --resource ip address=10.77.0.99/24 sleeptime=0")
    site.perform(28, "wait")
    assert site.find_address("10.77.0.99") == [site.vapp1]

    site.perform(8, f"resource set web ip address={ADDRESS}/24 --yes")
    eventually(lambda: site.find_address(ADDRESS), what="the address has changed")
    assert not site.find_address("10.77.0.99")

    site.perform(7, "resource add web systemd name=web --yes --wait")
    assert site.fetch_page() == "vapp1"

    site.perform(10, "constraint add web prefer vapp2 --yes")
    assert site.fetch_page() == "vapp2"

    site.perform(13, "service ban web vapp2 --yes --wait")
    assert site.fetch_page() != "vapp2"
    assert "banned" in site.vapp1.run("standfast", "service", "move", "web", "vapp2").stderr
    site.perform(13, "service clear web --yes --wait")
    site.run("service move web vapp2")
    assert site.fetch_page() == "vapp2"


def constrain_services(site: Site) -> None:
    site.run("service create db --resource script file=/opt/db")
    site.run("service create app --resource script file=/opt/app --wait")
    site.run("service move db vapp2")
    site.perform(12, "constraint add db separate web --yes --wait")
    assert site.find_nodes("db") in ([site.vapp1], [site.vapp3])
    assert site.fetch_page() == "vapp2"

    site.run("service move app vapp2")
    site.perform(11, "constraint add app after db --yes")
    site.perform(11, "constraint add app colocate db --yes --wait")
    assert site.find_nodes("app") == site.find_nodes("db") != []


def stop_and_restore_cluster(site: Site) -> None:
    site.perform(27, "cluster backup /root/shop.tar.gz")
    site.take_actions()
    site.perform(21, "cluster stop --yes")
    assert site.take_actions() == ["stop app", "stop db"]
    assert {one.unit("corosync", "MainPID") for one in site.nodes} == {"0"}
    for node in site.nodes:
        node.must("rm", "-r", "/etc/cluster")
    site.perform(27, "cluster restore /root/shop.tar.gz --yes")
    site.perform(21, "cluster start --wait")
    assert site.take_actions()[:2] == ["start db", "start app"]
    site.run("constraint remove db separate web --yes")
    site.perform(19, "service delete app --yes --wait")
    assert not site.find_nodes("app")
    assert "/opt/app" not in site.read_conf()
    site.run("service move web vapp2")


def control_service(site: Site) -> None:
    site.perform(16, "service disable db")
    assert not site.find_nodes("db")
    site.perform(18, "service debug-start db")
    assert site.find_nodes("db") == [site.vapp1]
    site.perform(18, "service debug-stop db")
    assert not site.find_nodes("db")
    site.perform(16, "service enable db --node vapp1")
    assert site.find_nodes("db") == [site.vapp1]
    site.take_actions()
    site.perform(16, "service restart db")
    assert site.take_actions() == ["stop db", "start db"]

    site.perform(9, "resource set db script monitor.interval=1s")
    checks = site.vapp1.seen("/run/db.checks")
    checks.write_text("")
    eventually(
        lambda: len(checks.read_text()) >= 4, what="there are more checks than the default interval allows"
    )

    site.vapp1.must("rm", "/run/db.up")
    eventually(lambda: site.find_nodes("db"), what="db has recovered")
    site.run("wait db")
    assert get_service(site.perform(17, "status --json"), "db")["fail_count"] == 1
    site.perform(17, "service cleanup db")
    assert not get_service(site.run("status --json"), "db").get("fail_count")

    site.perform(15, "cluster maintenance on")
    site.vapp1.must("/opt/db", "stop")
    site.vapp3.must("/opt/db", "start")
    result = json.loads(site.perform(15, "cluster maintenance off --yes --wait --json"))
    assert [one["kind"] for one in result["differences"]] == ["moved"]
    assert site.find_nodes("db") == [site.vapp3]


def add_alert(site: Site) -> None:
    site.client.write("/srv/cgi-bin/t0ken", WEBHOOK, 0o755)
    site.client.write("/run/alerts", "")
    site.client.must("systemd-run", "busybox", "httpd", "-f", "-h", "/srv")
    command = "alert add webhook url=http://vapp4/cgi-bin/t0ken --json"
    assert "t0ken" not in site.perform(30, command)
    assert {one.unit("standfast-alerts", "ActiveState") for one in site.nodes} == {"active"}
    assert not json.loads(site.run(command))["changed"]

    assert re.search(r"web.*vapp[13]", site.perform(30, "forecast vapp2"))
    site.perform(30, "report --bundle /root/support.tar.gz --yes")
    with tarfile.open(site.vapp1.seen("/root/support.tar.gz")) as archive:
        assert all(one.name in " ".join(archive.getnames()) for one in site.nodes)


def fence_node_in_standby(site: Site) -> None:
    site.perform(14, "node standby vapp3 --yes")
    assert site.find_nodes("db") == [site.vapp1]
    assert site.vapp1.run("sh", "-c", "echo no | standfast fence node vapp3").returncode == 1
    assert site.vapp3.is_on
    site.perform(4, "fence node vapp3 --yes")
    site.vapp3.await_end()
    site.vapp3.power_on()
    prepare_node(site.vapp3)
    eventually(
        lambda: re.search(r"vapp3.*Online, Local.*rgmanager", site.vapp3.run("clustat").stdout),
        what="vapp3 has rejoined",
        within_s=COMMAND_S_MAX,
    )
    assert site.vapp1.run("standfast", "service", "move", "db", "vapp3").returncode
    site.perform(14, "node unstandby vapp3 --yes")
    site.run("service move db vapp3")
    assert site.find_nodes("db") == [site.vapp3]


def replace_dead_node(site: Site) -> None:
    switch = site.bmcs / "vapp3/switch"
    switch.write_text("#!/bin/sh\necho power:1\n")  # the BMC can no longer power it off
    site.vapp3.erase_disk()
    install_machine(site.vapp3, site.package)
    prepare_node(site.vapp3)
    eventually(lambda: json.loads(site.run("why --node vapp3 --json"))["now"], what="vapp3 awaits fencing")
    assert not site.find_nodes("db")
    assert "has not been fenced" in run_refused(site.vapp1, "node replace vapp3")
    site.perform(4, "fence confirm vapp3 --yes")
    eventually(lambda: site.find_nodes("db"), what="db has failed over")
    site.perform(23, "node replace vapp3")
    assert site.count_votes() == 3
    eventually(lambda: "vapp3" in site.client.seen("/run/alerts").read_text(), what="the webhook is called")
    site.run("alert remove webhook host=vapp4")
    assert {one.unit("standfast-alerts", "MainPID") for one in site.nodes} == {"0"}


def make_live_changes(site: Site) -> None:
    with site.expect_no_interruption():
        site.perform(23, "node remove vapp3")
        assert (site.count_votes(), site.vapp3.seen(CONF_PATH).exists()) == (2, False)

        site.perform(25, "cluster quorum device add vapp4")
        eventually(lambda: site.count_votes() == 3, what="the quorum device votes")
        assert "client certificate verified" in site.client.must("corosync-qnetd-tool", "-lv")
        site.run("cluster quorum device remove --yes")
        assert "2Node" in site.vapp2.must("corosync-quorumtool", "-s")

        site.perform(22, "node add vapp3 --fence bmc ip=10.77.0.13")
        assert site.count_votes() == 3

        old_key = site.vapp1.seen("/etc/cluster/authkey").read_bytes()
        site.perform(26, "cluster rotate-key")
        (key,) = {one.seen("/etc/cluster/authkey").read_bytes() for one in site.nodes}
        assert key != old_key

        for number, node in enumerate(site.nodes, 1):
            node.must("ip", "address", "add", f"10.78.0.{number}/24", "dev", "eth0")
        site.perform(24, "cluster link add vapp1=10.78.0.1 vapp2=10.78.0.2 vapp3=10.78.0.3")
        eventually(
            lambda: site.vapp2.run("corosync-cfgtool", "-n").stdout.count("enabled connected") == 4,
            what="both links reach both peers",
        )


def apply_and_roll_back(site: Site) -> None:
    site.vapp1.write("/root/template.conf", site.run("config show --show-secrets"), 0o600)
    site.run("service create app --resource script file=/opt/app -f /root/template.conf")
    command = "config apply --auto-version /root/template.conf --json"
    result = json.loads(site.perform(29, f"{command} --wait"))
    assert site.find_nodes("app")
    assert not json.loads(site.run(command))["changed"]

    site.perform(27, f"config rollback {result['old']} --yes")
    eventually(lambda: not site.find_nodes("app"), what="app has stopped")

    site.perform(20, "service clone db --yes --wait")
    assert site.find_nodes("db") == site.nodes


STAGES = (
    set_up_cluster,
    create_web_service,
    constrain_services,
    stop_and_restore_cluster,
    control_service,
    add_alert,
    fence_node_in_standby,
    replace_dead_node,
    make_live_changes,
    apply_and_roll_back,
)
