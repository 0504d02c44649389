"""The manual's recipes for DNS, BGP, AWS and Hetzner, with the real programs.

The machine `core` is the provider, and the router to a client in another subnet. The lab has no route to the outside.
"""

import re
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest
from msgspec import json
from tests.corosync.machines import short_folder
from tests.corosync.storm_lab import need_corosync
from tests.manual.pages import read_example
from tests.support.lab_logs import report_lab_logs
from tests.support.python_tools import install_from_pypi
from tests.support.readiness_checks import build_request, build_service
from tests.support.waiting import eventually

from standfast.lab.cluster import Lab, LabOptions
from standfast.linux.waiting import wait_until
from standfast.wire.readiness import CHECKER_MODULE

pytestmark = [pytest.mark.lab, pytest.mark.long, pytest.mark.timeout(900)]

NODES = ("vapp1", "vapp2")
MOTO_VERSION = "5.2.5"
PROVIDER = "http://10.1.4.1:5000"
ROUTER = """
for address in 10.1.4.53 10.1.4.254 10.2.4.254; do ip address add $address/24 dev eth0; done
ip netns add client
ip link add out type veth peer name eth0 netns client
ip address add 10.9.0.1/24 dev out; ip link set out up
ip -n client address add 10.9.0.2/24 dev eth0; ip -n client link set eth0 up
ip -n client route add default via 10.9.0.1
echo 1 >/proc/sys/net/ipv4/ip_forward
"""
NAMED_CONF = """include "/etc/cluster/web.key"; controls {};
options { directory "/etc/cluster"; pid-file "/run/named.pid"; recursion no; dnssec-validation no; notify no; };
zone "example.com" { type primary; file "zone"; POLICY };
"""
ZONE = "$TTL 60\n@ SOA ns root 1 60 60 60 1\n@ NS ns\nns A 10.1.4.53\n"
ROUTER_BIRD = """router id 10.1.4.254; protocol device {} protocol kernel { ipv4 { export all; }; }
template bgp node { local 10.1.4.254 as 65000; passive; ipv4 { import all; export none; }; }
protocol bgp from node { neighbor 10.1.4.201 as 65001; }
protocol bgp from node { neighbor 10.1.4.202 as 65001; }
"""
AWS_ENVIRONMENT = """AWS_DEFAULT_REGION=us-east-1
AWS_ACCESS_KEY_ID=dummy-id
AWS_SECRET_ACCESS_KEY=dummy-secret
AWS_EC2_METADATA_DISABLED=true
AWS_CONFIG_FILE=/dev/null
AWS_SHARED_CREDENTIALS_FILE=/dev/null
"""
AWS = f"/usr/bin/aws --endpoint-url {PROVIDER}"
IN_CLIENT = "nsenter --net=/run/netns/client"
BY_NAME = f"$({IN_CLIENT} dig +short @10.1.4.53 www.example.com)"


def run(lab: Lab, machine: str, script: str, text: str = "") -> str:
    done = lab.node(machine).run(("sh", "-ec", script), text=text)
    assert done.returncode == 0, f"{script}\n{done.stdout}{done.stderr}"
    return done.stdout + done.stderr


def write_file(lab: Lab, name: str, text: str, *machines: str) -> None:
    for machine in machines:
        run(lab, machine, f"umask 077; cat >/etc/cluster/{name}", text)


def await_output(lab: Lab, machine: str, script: str, pattern: str) -> None:
    outputs = []

    def matches() -> object:
        outputs.append(run(lab, machine, f"{script} || true"))
        return re.search(pattern, " ".join(outputs[-1].split()))

    assert wait_until(matches, 60, 1), outputs[-1]


def await_client(lab: Lab, address: str, node: str) -> None:
    await_output(lab, "core", f'{IN_CLIENT} curl -sSm1 --noproxy "*" "http://{address}/"', node)


def assert_refused(lab: Lab, command: str, pattern: str) -> None:
    before = run(lab, "vapp1", "cat /etc/cluster/cluster.conf")
    done = lab.node("vapp1").run(("sh", "-ec", command))
    assert done.returncode == 1, done.stdout + done.stderr
    assert re.search(f"(?s){pattern}.*nothing was changed", done.stdout + done.stderr), (
        done.stdout + done.stderr
    )
    assert run(lab, "vapp1", "cat /etc/cluster/cluster.conf") == before


def start_provider(lab: Lab, command: str) -> None:
    run(lab, "core", f"setsid -f env {command} </dev/null >/run/provider.log 2>&1")
    await_output(lab, "core", "cat /run/provider.log; ss -ltn", r"LISTEN \d+ \d+ 10.1.4.1:5000")


def set_up_dns(lab: Lab) -> str:
    """Start BIND, run the recipe, and return the key."""
    key = run(lab, "core", "tsig-keygen web")
    write_file(lab, "web.key", key, "core", *NODES)
    write_file(lab, "zone", ZONE, "core")
    write_file(lab, "named.conf", NAMED_CONF.replace("POLICY", read_example("pointer-bind")), "core")
    run(lab, "core", "named -4 -n 1 -c /etc/cluster/named.conf")
    run(lab, "vapp2", "ip address add 10.2.4.202/24 dev eth0")
    write_file(lab, "web.key", run(lab, "core", "tsig-keygen web"), "vapp1")
    assert_refused(lab, read_example("pointer-dns"), "vapp1: .*BADSIG")
    write_file(lab, "web.key", key, "vapp1")
    run(lab, "vapp1", read_example("pointer-dns"))
    await_client(lab, BY_NAME, "vapp1")
    return key


@pytest.fixture(name="lab")
def _lab() -> Iterator[Lab]:
    need_corosync()
    with (
        short_folder() as directory,
        Lab.up(LabOptions(directory=directory, nodes=2, corosync=True)) as lab,
        report_lab_logs(directory),
    ):
        run(lab, "core", ROUTER)
        for node in NODES:
            run(lab, node, "ip route add 10.9.0.0/24 via 10.1.4.254")
        await_output(lab, "vapp1", "clustat", "Online.*Online")
        run(
            lab,
            "vapp1",
            f"standfast service create web --wait --resource script file={lab.httpd_init_script}",
        )
        yield lab


def test_client_follows_a_failover_by_dns_and_errors_restart_nothing(lab):
    key = set_up_dns(lab)
    server = run(lab, "vapp1", "ss -Hltnp sport = 80 | grep -o 'pid=[0-9]*'")
    await_output(lab, "vapp1", "standfast service check web", "web: ready on vapp1, vapp2")
    other = "pointer name=other.example.com server=10.1.4.53 key_file=/etc/cluster/web.key targets=a=10.0.0.1"
    request = json.encode(build_request(build_service(other))).decode()
    assert "update failed: REFUSED" in run(lab, "vapp2", f"{sys.executable} -m {CHECKER_MODULE}", request)

    run(lab, "vapp1", "standfast resource set web www.example.com interval=1")
    late = "server 10.1.4.53\ndel www.example.com A\nadd www.example.com 1 A 10.2.4.202\nsend\n"
    run(lab, "vapp2", "nsupdate -k /etc/cluster/web.key", late)
    await_output(lab, "vapp1", "standfast report --events", "pointed at vapp2 and was corrected")

    write_file(lab, "web.key", run(lab, "core", "tsig-keygen web"), "vapp1")
    write_file(lab, "web.key", key.replace("secret ", ""), "vapp2")
    await_output(lab, "vapp1", "standfast service check web", "not ready on vapp2")
    await_output(lab, "vapp1", "standfast status", "cannot be checked: .* BADSIG")
    run(lab, "vapp1", "standfast resource set web www.example.com deadline=20")
    assert_refused(lab, "standfast resource set web www.example.com key_file=/etc/typo.key --yes", "typo.key")
    run(lab, "vapp1", "standfast node restart-daemon")
    await_output(lab, "vapp1", "standfast status", "cannot be checked: .* BADSIG")
    shown = run(lab, "vapp2", "standfast status --json || true") + lab.place.log("all").read_text()
    assert key.split('"')[3][:12] not in shown
    assert run(lab, "vapp1", "ss -Hltnp sport = 80 | grep -o 'pid=[0-9]*'") == server

    write_file(lab, "web.key", key, *NODES)
    targets = "vapp1=10.1.4.201 vapp2=10.2.4.202,fd00:0::2"
    run(lab, "vapp1", f"standfast resource set web www.example.com targets='{targets}'")
    lab.kill("vapp1")
    await_client(lab, BY_NAME, "vapp2")
    assert run(lab, "core", "dig +short @10.1.4.53 www.example.com AAAA") == "fd00::2\n"
    run(lab, "vapp2", "standfast wait web")


def test_without_fencing_the_name_settles_in_a_partition_and_follows_the_merge(lab):
    set_up_dns(lab)
    run(lab, "vapp1", "standfast resource set web www.example.com interval=1")
    run(lab, "vapp1", "standfast service set web requires=quorum --yes")
    unfenced = "sed -e '/<fencedevice /d' -e '/<method /d;/<device /d;/<.method>/d' /etc/cluster/cluster.conf"
    run(lab, "vapp1", f"{unfenced} >/run/new.conf; standfast config apply /run/new.conf --auto-version --yes")

    lab.cut(*NODES)
    eventually(
        lambda: any(
            "may run the service too" in run(lab, node, "standfast status --json || true") for node in NODES
        ),
        within_s=90,
    )
    await_client(lab, BY_NAME, "vapp[12]")

    lab.heal()
    await_output(lab, "vapp1", "clustat", "Online.*rgmanager.*Online.*rgmanager.*started")
    owner, other = NODES if re.search("web +vapp1", run(lab, "vapp1", "clustat")) else NODES[::-1]
    await_client(lab, BY_NAME, owner)
    lab.kill(owner)
    await_client(lab, BY_NAME, other)


def test_client_follows_a_move_and_a_failover_by_bgp(lab):
    write_file(lab, "bird.conf", ROUTER_BIRD, "core")
    write_file(lab, "bird.conf", read_example("bgp-bird"), *NODES)
    for machine in ("core", *NODES):
        run(lab, machine, "bird -c /etc/cluster/bird.conf -s /run/bird.ctl")
    run(lab, "vapp1", read_example("bgp-address"))
    await_client(lab, "203.0.113.9", "vapp1")

    run(lab, "vapp1", "standfast service move web vapp2")
    await_client(lab, "203.0.113.9", "vapp2")

    lab.cut("vapp2", "core")  # so that the router is not told of the end of the session
    lab.kill("vapp2")
    await_client(lab, "203.0.113.9", "vapp1")


def test_aws_route_follows_a_failover(lab):
    modules = install_from_pypi("moto", MOTO_VERSION, sys.executable, "flask", "flask-cors")
    variables = " ".join(AWS_ENVIRONMENT.split())
    moto = f"{sys.executable} -m moto.server -H 10.1.4.1 -p 5000"
    start_provider(lab, f"{variables} MOTO_EC2_LOAD_DEFAULT_AMIS=false PYTHONPATH={modules} {moto}")
    ec2 = f"env -i {variables} {AWS} --output text ec2"
    subnet = run(lab, "core", f"{ec2} describe-subnets --query 'Subnets[0].SubnetId'").strip()
    table = run(lab, "core", f"{ec2} describe-route-tables --query 'RouteTables[0].RouteTableId'").strip()
    create = (
        f"{ec2} create-network-interface --subnet-id {subnet} --query NetworkInterface.NetworkInterfaceId"
    )
    first, second = (run(lab, "core", create).strip() for _ in NODES)
    route = f"--route-table-id {table} --destination-cidr-block 192.168.9.9/32"
    run(lab, "core", f"{ec2} create-route {route} --network-interface-id {second}")
    write_file(lab, "aws.env", AWS_ENVIRONMENT, *NODES)
    recipe = read_example("pointer-aws").replace("/usr/bin/aws", AWS).replace("rtb-0123", table)
    recipe = recipe.replace(" targets=", " deadline=60 targets=")  # aws and moto are slow on a busy machine

    run(lab, "vapp1", recipe.replace("eni-0aaa", first).replace("eni-0bbb", second) + "standfast wait web")
    await_output(lab, "core", f"{ec2} describe-route-tables", first)

    lab.kill("vapp1")
    await_output(lab, "vapp2", "clustat", "web vapp2 started")
    run(lab, "vapp2", "standfast wait web")
    await_output(lab, "core", f"{ec2} describe-route-tables", second)


def test_hetzner_address_follows_a_failover_once_the_token_is_valid(lab):
    token, revoked = "a" * 64, "b" * 64
    start_provider(lab, f"{sys.executable} {Path(__file__).with_name('hetzner_api.py')} 10.1.4.1 {token}")
    variables = f"HCLOUD_ENDPOINT={PROVIDER}\nHOME=/run\nHCLOUD_TOKEN="
    write_file(lab, "hetzner.env", variables + token, "vapp1")
    write_file(lab, "hetzner.env", variables + revoked, "vapp2")
    add_address, add_pointer = read_example("pointer-hetzner").strip().split("\n", 1)
    run(lab, "vapp1", add_address)
    assert_refused(lab, add_pointer, "vapp2: .*unable to authenticate")
    run(lab, "vapp1", f"{add_pointer} --force")
    await_client(lab, "198.51.100.9", "vapp1")
    await_output(
        lab, "vapp1", "standfast service move web vapp2", "unable to authenticate.*nothing was stopped"
    )

    lab.kill("vapp1")
    await_output(lab, "vapp2", "standfast status", "may not point at vapp2: .*unable to authenticate")
    write_file(lab, "hetzner.env", variables + token, "vapp2")
    await_client(lab, "198.51.100.9", "vapp2")
    run(lab, "vapp2", "standfast wait web")
