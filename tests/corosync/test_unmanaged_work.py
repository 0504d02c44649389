"""Two nodes on corosync, on which an operator starts and stops resources by hand."""

from collections.abc import Iterator, Sequence
from itertools import combinations

import pytest
from tests.corosync.machines import SCRIPT, Machine, add_service, machines, owner_of, short_folder, start_all
from tests.support.daemon_calls import history_at, status_at
from tests.support.waiting import eventually

from standfast.wire.control.protocol import ServiceStatus, Status
from standfast.wire.health import Severity

pytestmark = [pytest.mark.lab, pytest.mark.timeout(400)]

ADDRESS = "10.1.4.150"
SCRIPTS = {
    "web": """
start) setsid sleep 4321 </dev/null >/dev/null 2>&1 & echo $! >/run/web.pid ;;
stop) [ ! -f /run/web.pid ] || kill "$(cat /run/web.pid)"; rm -f /run/web.pid ;;
status) grep -qs "^State:.[^Z]" "/proc/$(cat /run/web.pid)/status" || exit 3 ;;
""",
    "always": "stop) echo >>/run/always.stops ;; status) exit 0 ;;",
    "shared": "start) touch SHARED ;; stop) rm -f SHARED ;; status) [ -f SHARED ] || exit 3 ;;",
}
SERVICES = f"""
<failoverdomains><failoverdomain name="first" ordered="1">
<failoverdomainnode name="vapp1" priority="1"/><failoverdomainnode name="vapp2" priority="2"/>
</failoverdomain></failoverdomains>
<service name="web" domain="first">
<ip address="{ADDRESS}"/><script name="web" file="/etc/init.d/web"/><process name="worker" command="/bin/sleep 8765"/>
</service>
<service name="liar" domain="first">
<script name="always" file="/etc/init.d/always"/><script name="shared" file="/etc/init.d/shared"/>
</service>
"""


@pytest.fixture(scope="module", name="nodes")
def _nodes() -> Iterator[Sequence[Machine]]:
    with short_folder() as folder, machines(folder, 2) as nodes:
        for node in nodes:
            for name, cases in SCRIPTS.items():
                script = node.root / "etc/init.d" / name
                script.write_text(
                    f'#!/bin/sh\ncase "$1" in {cases.replace("SHARED", f"{folder}/shared")}\nesac\n'
                )
                script.chmod(0o755)
            node.edit("<failoverdomains/>", "")
            node.edit("<resources/>", SERVICES)
        start_all(nodes)
        eventually(lambda: all(is_started_on_first(nodes[1], name) for name in ("web", "liar")))
        nodes[0].must("standfast", "service", "check")
        yield nodes


def get_status(node: Machine) -> Status:
    status = status_at(node.lab.place.control_socket(node.name))
    assert status is not None
    return status


def get_row(node: Machine, name: str) -> ServiceStatus:
    return next(row for row in eventually(lambda: get_status(node).services) if row.name == f"service:{name}")


def is_started_on_first(node: Machine, name: str) -> bool:
    row = get_row(node, name)
    return (row.owner, row.state) == ("vapp1", "started")


def list_events(node: Machine, event: str, name: str) -> list[str]:
    lines = history_at(node.lab.place.control_socket(node.name))
    return [line.text for line in lines if (line.event, line.subject) == (event, f"service:{name}")]


def list_web_resources(node: Machine) -> list[str]:
    addresses = node.must("ip", "-o", "address")
    return [text for text in ("sleep 4321", "sleep 8765", ADDRESS) if text in f"{node.runs()} {addresses}"]


def start_by_hand(node: Machine, command: str) -> None:
    node.must("setsid", "-f", "sh", "-c", f"exec {command} </dev/null >/dev/null 2>&1")


def has_no_alarm(node: Machine) -> bool:
    problems = get_status(node).problems or ()
    return all(problem.severity is Severity.HINT for problem in problems if problem.place.page == "services")


def test_second_instance_is_stopped_and_the_owner_keeps_running(nodes: Sequence[Machine]) -> None:
    owner, standby = nodes
    before = owner.must("pgrep", "-x", "sleep")
    owner.must("clusvcadm", "-l")  # so that they are reported before they are stopped
    standby.must("/etc/init.d/web", "start")
    standby.must("ip", "address", "add", f"{ADDRESS}/24", "dev", "eth0")
    start_by_hand(standby, "sleep 8765")
    start_by_hand(standby, "sleep 8766")

    checked = owner.run("standfast", "service", "check", "web")
    owner.must("clusvcadm", "-u")
    owner.run("standfast", "service", "check", "web")

    assert checked.returncode == 1
    assert 'vapp2: script "web" was started outside the cluster' in checked.stdout
    eventually(lambda: len(list_events(standby, "duplicate.stopped", "web")) == 3)
    assert list_web_resources(standby) == []
    assert "sleep 8766" in standby.runs()
    assert (len(list_web_resources(owner)), owner.must("pgrep", "-x", "sleep")) == (3, before)
    eventually(lambda: has_no_alarm(owner))
    stopped = 'stopped a second instance of script "web" on vapp2'
    eventually(lambda: stopped in owner.must("standfast", "why", "web"))


def test_status_check_that_is_not_local_is_reported_once_and_stops_nothing(nodes: Sequence[Machine]) -> None:
    owner, standby = nodes
    stops = standby.must("cat", "/run/always.stops")

    for _ in range(3):
        owner.must("standfast", "service", "check", "liar")

    assert len(list_events(standby, "duplicate.suspected", "liar")) == 2
    assert standby.must("cat", "/run/always.stops") == stops
    owner.must("/etc/init.d/shared", "status")
    (notice,) = (
        problem for problem in get_status(owner).problems or () if "service:liar" in problem.subjects
    )
    assert (notice.severity, notice.state) == (Severity.HINT, "may also run on vapp2")


@pytest.mark.long
def test_second_instance_is_found_without_a_request_and_not_stopped_for_ever(
    nodes: Sequence[Machine],
) -> None:
    owner, standby = nodes
    earlier = sum("script" in text for text in list_events(standby, "duplicate.stopped", "web"))

    for _ in range(3 - earlier):
        standby.must("/etc/init.d/web", "start")
        eventually(lambda: not list_web_resources(standby), within_s=120)
    standby.must("/etc/init.d/web", "start")

    eventually(lambda: not has_no_alarm(owner), within_s=120)
    assert list_web_resources(standby) == ["sleep 4321"]
    standby.must("/etc/init.d/web", "stop")
    eventually(lambda: has_no_alarm(owner))


@pytest.mark.long
@pytest.mark.parametrize(
    ("begin", "end"),
    [
        ("service freeze web", "service unfreeze web"),
        ("cluster maintenance on", "cluster maintenance off --yes --force"),
        ("node maintenance on vapp2", "node maintenance off vapp2"),
    ],
)
def test_nothing_is_stopped_while_an_operator_is_in_charge(
    nodes: Sequence[Machine], begin: str, end: str
) -> None:
    owner, standby = nodes
    owner.must("standfast", *begin.split())
    standby.must("ip", "address", "add", f"{ADDRESS}/24", "dev", "eth0")

    owner.run("standfast", "service", "check", "web")

    with pytest.raises(AssertionError):
        eventually(lambda: not list_web_resources(standby), within_s=8)
    standby.must("ip", "address", "delete", f"{ADDRESS}/24", "dev", "eth0")
    owner.must("standfast", *end.split())
    owner.must("standfast", "service", "check", "web")


def test_frozen_service_is_checked_but_not_recovered(nodes: Sequence[Machine]) -> None:
    owner, standby = nodes
    owner.must("standfast", "service", "freeze", "web")

    owner.must("/etc/init.d/web", "stop")

    eventually(lambda: get_row(standby, "web").condition == "stopped")
    waited = standby.run("standfast", "wait", "--timeout", "0")
    assert (waited.returncode, 'script "web"' in waited.stderr) == (1, True)
    assert ": planned outage" in standby.must("standfast", "status", "--summary")
    assert has_no_alarm(standby)
    assert list_web_resources(owner) == ["sleep 8765", ADDRESS]
    owner.must("/etc/init.d/web", "start")
    eventually(lambda: get_row(standby, "web").condition == "running")
    owner.must("standfast", "service", "unfreeze", "web")
    assert get_row(standby, "web").restarts == 0


@pytest.mark.long
def test_stop_after_a_loss_of_quorum_is_shown_when_quorum_returns() -> None:
    with short_folder() as folder, machines(folder, 3) as trio:
        add_service(trio)
        for node in trio:
            node.edit("<clusternodes>", '<fence_daemon post_fail_delay="60"/><clusternodes>')
            (node.root / "etc/init.d/web").write_text(
                SCRIPT.replace("sleep 4;", "touch /run/stopping; sleep 50;")
            )
        start_all(trio)
        owner = eventually(lambda: next((node for node in trio if node.name == owner_of(trio[0])), None))
        other = next(node for node in trio if node is not owner)
        for first, second in combinations(trio, 2):
            owner.lab.cut(first.name, second.name)
        eventually(lambda: owner.run("test", "-e", "/run/stopping").returncode == 0)

        owner.lab.heal()

        eventually(lambda: get_row(other, "web").condition == "stopping")
        assert ": down" in other.must("standfast", "status", "--summary")
        assert other.run("standfast", "wait", "--timeout", "0", "web").returncode == 1
        eventually(lambda: get_row(other, "web").condition == "running", within_s=90)
        eventually(lambda: has_no_alarm(other))


@pytest.mark.long
def test_move_waits_for_the_stop_of_a_second_instance(nodes: Sequence[Machine]) -> None:
    owner, standby = nodes
    slow = SCRIPTS["web"].replace("web.pid", "slow.pid").replace("4321", "5432")
    slow = slow.replace("stop)", "stop) [ ! -f /run/slow ] || { touch /run/stopping; sleep 8; };")
    for node in nodes:
        node.must("install", "-m755", "/dev/null", "/run/slow.sh")
        node.must("sh", "-c", 'printf %s "$0" >/run/slow.sh', f'#!/bin/sh\ncase "$1" in {slow}\nesac\n')
    create = "service create slow domain=first --wait --resource script name=slow file=/run/slow.sh"
    owner.must("standfast", *create.split())
    owner.must("standfast", "service", "check", "slow")
    standby.must("sh", "-c", "/run/slow.sh start; touch /run/slow")
    start_by_hand(owner, "standfast service check slow")
    eventually(lambda: standby.run("test", "-e", "/run/stopping").returncode == 0)

    owner.must("standfast", "service", "move", "slow", "vapp2", "--wait")

    assert standby.runs().count("sleep 5432") == 1
    standby.must("/run/slow.sh", "status")
    assert get_row(owner, "slow").restarts == 0


@pytest.mark.long
def test_second_instance_is_stopped_at_the_first_probe_of_a_new_daemon(nodes: Sequence[Machine]) -> None:
    owner, standby = nodes
    owner.must("standfast", "service", "check", "web")
    owner.must("clusvcadm", "-l")
    standby.must("/etc/init.d/web", "start")

    standby.must("standfast", "node", "restart-daemon")
    owner.must("clusvcadm", "-u")

    owner.run("standfast", "service", "check", "web")
    eventually(lambda: not list_web_resources(standby))
    assert len(list_web_resources(owner)) == 3


@pytest.mark.long
def test_second_server_mount_and_ocf_resource_are_stopped() -> None:
    resources = (
        "fs name=disk device=/dev/shared1 mountpoint=/run/disk",
        "nginx name=site config_file=/run/nginx.conf",
        "redis name=cache config_file=/run/redis.conf directory=/run/redis",
        "ocf.heartbeat.Dummy name=dummy state=/run/dummy",
    )
    prepare = """mkdir /run/disk /run/redis /run/other; chmod 777 /run/redis; echo 'port 6390' >/run/redis.conf
        echo 'pid /run/site.pid; error_log stderr; events {} http { access_log off; server { listen 81; } }' >/run/nginx.conf
        sed 's/81/82/; s/site/other/' /run/nginx.conf >/run/other.conf"""
    by_hand = """mount /dev/shared1 /run/disk; touch /run/dummy; exec >/dev/null 2>&1
        nginx -e stderr -c /run/nginx.conf; redis-server /run/redis.conf --dir /run/redis --daemonize yes
        nginx -e stderr -c /run/other.conf; redis-server --port 6391 --dir /run/other --daemonize yes"""
    with short_folder() as folder, machines(folder, 2, disks=1) as pair:
        for node in pair:
            node.must("sh", "-ec", prepare)
        pair[0].must("mkfs.ext4", "-q", "/dev/shared1")
        start_all(pair)
        words = " ".join(f"--resource {resource}" for resource in resources).split()
        pair[0].must("standfast", "service", "create", "web", "local_data=disposable", "--wait", *words)
        owner, standby = sorted(pair, key=lambda node: node.name != owner_of(pair[0]))
        owner.run("standfast", "service", "check", "web")

        standby.must("sh", "-ec", by_hand)

        eventually(
            lambda: len(list_events(standby, "duplicate.stopped", "web")) == len(resources), within_s=120
        )
        left = [line for line in standby.runs() if line.startswith(("nginx: master", "redis-server"))]
        assert left == ["nginx: master process nginx -e stderr -c /run/other.conf", "redis-server *:6391"]
        assert standby.run("sh", "-c", "mountpoint /run/disk || test -e /run/dummy").returncode == 1
        eventually(lambda: has_no_alarm(owner))
        assert (get_row(owner, "web").condition, get_row(owner, "web").restarts) == ("running", 0)
