"""The manual's recipes on Debian's own files: the data of nginx, Samba and BIND, addresses, and images."""

import re
from collections.abc import Iterator
from pathlib import Path

import pytest
from tests.corosync.booted import BootedMachine, reason_against
from tests.processes.agents.applications import ZONE, file
from tests.scorecard.lab import Lab, open_lab
from tests.scorecard.standfast_manager import RecipeStandfast
from tests.scorecard.workloads import Workload, read_recipe
from tests.support.waiting import eventually

pytestmark = [pytest.mark.lab, pytest.mark.long, pytest.mark.timeout(600)]

PAGE = Path(__file__).parents[2] / "docs/workloads/servers.md"
ADD_USER = "printf 'word\\nword\\n' | smbpasswd -sa daemon"
DYNAMIC_ZONE = 'zone "{}" {{ type primary; file "{}"; allow-update {{ any; }}; }};'
ADD_RECORD = "printf 'server 10.1.4.169\\nzone {0}\\nadd new.{0} 60 TXT row\\nsend\\n' | nsupdate -v"
REGISTRY = """#!/usr/bin/python3
"Serves the image app:1, which has one empty layer."
import hashlib, http.server, json
OCI, files = "application/vnd.oci.image.", {"/v2/": b"{}"}
def store(kind, data):
    digest = "sha256:" + hashlib.sha256(data).hexdigest()
    files["/v2/app/blobs/" + digest] = data
    return {"mediaType": OCI + kind, "digest": digest, "size": len(data)}
layer = store("layer.v1.tar", bytes(1024))
image = {"os": "linux", "architecture": "amd64", "rootfs": {"type": "layers", "diff_ids": [layer["digest"]]}}
manifest = {"schemaVersion": 2, "config": store("config.v1+json", json.dumps(image).encode()), "layers": [layer]}
files["/v2/app/manifests/1"] = json.dumps(manifest).encode()
class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(200 if self.path in files else 404)
        self.send_header("Content-Type", OCI + "manifest.v1+json")
        self.end_headers()
        self.wfile.write(files.get(self.path, b""))
http.server.ThreadingHTTPServer(("127.0.0.1", 5000), Handler).serve_forever()
"""


def build_workload(server: str, program: str, address: str, port: int, prepare: str) -> Workload:
    """Return the service that a server's row in the manual's table describes."""
    (row,) = re.findall(rf"(?m)^\| {server} \| `.*", PAGE.read_text())
    mountpoint, *resources = re.findall("`(.*?)`", row)
    specs = (f"fs device=LABEL={program} mountpoint={mountpoint}", f"ip address={address}", *resources)
    return Workload(
        name=program,
        service=program,
        program=program,
        address=address,
        port=port,
        request=lambda _: None,
        prepare=prepare,
        recipe=" --resource ".join((f"standfast service create {program}", *specs)),
        package=server,
        mountpoint=mountpoint,
    )


@pytest.fixture(scope="module")
def lab() -> Iterator[Lab]:
    if reason := reason_against():
        pytest.skip(reason)
    share = "install -d -o daemon /var/lib/samba/files\n" + file(
        ">/etc/samba/smb.conf", "[files]\npath = /var/lib/samba/files\nread only = no\n"
    )
    zones = (
        # The lab has no root servers to ask.
        "sed -i 's/dnssec-validation auto;/dnssec-validation no; recursion no; notify no;/' /etc/bind/named.conf.options\n"
        + file("/var/lib/bind/zone", ZONE)
        + file("/etc/bind/named.conf.local", DYNAMIC_ZONE.format("test", "zone") + "\n")
        + "chown bind /var/lib/bind/zone\n"
    )
    workloads = (
        build_workload("nginx", "nginx", "10.1.4.161", 80, "")._replace(recipe=read_recipe("nginx")),
        build_workload("Samba", "smbd", "10.1.4.168", 445, share),
        build_workload("BIND", "named", "10.1.4.169", 53, zones),
    )
    manager = RecipeStandfast()
    with open_lab(manager, 2, workloads) as lab:
        manager.create_services(lab)
        eventually(lambda: all(client.is_served(0) for client in lab.clients.values()), within_s=180)
        yield lab


def locate(lab: Lab, service: str) -> tuple[BootedMachine, BootedMachine]:
    """Return the service's node and the other one."""
    ((owner,),) = (nodes for workload, nodes in lab.locate_services().items() if workload.service == service)
    (other,) = {*lab.nodes} - {owner}
    return owner, other


@pytest.mark.parametrize(
    ("service", "write", "read"),
    [
        ("nginx", "echo row >/var/www/html/new", "curl --noproxy '*' -sS http://10.1.4.161/new"),
        (
            "smbd",
            f"{ADD_USER}; touch /var/lib/samba/files/row",
            "smbclient -s /dev/null -U daemon%word //10.1.4.168/files -c ls",
        ),
        ("named", ADD_RECORD.format("test"), "dig +short @10.1.4.169 new.test TXT"),
    ],
    ids=["page", "user", "relative zone file"],
)
def test_data_follow_a_move(lab: Lab, service: str, write: str, read: str) -> None:
    owner, other = locate(lab, service)
    lab.run_script(owner, write)
    lab.run_script(owner, f"standfast service move {service} {other.name} --wait")
    assert "row" in lab.run_script(owner, read)


@pytest.mark.parametrize(
    ("service", "configure", "write", "path"),
    [
        (
            "smbd",
            "mkdir -p /srv/users; sed -i '/^.global./a private dir = /srv/users' /etc/samba/smb.conf",
            ADD_USER,
            "/srv/users/passdb.tdb",
        ),
        (
            "named",
            "install -d -o bind /srv/zones\n"
            + file("/srv/zones/local", ZONE)
            + file(">/etc/bind/named.conf.local", DYNAMIC_ZONE.format("lan", "/srv/zones/local") + "\n"),
            f"standfast service reload named; {ADD_RECORD.format('lan')}",
            "/srv/zones/local",
        ),
    ],
    ids=["user", "zone"],
)
def test_move_that_would_leave_data_behind_is_refused(
    lab: Lab, service: str, configure: str, write: str, path: str
) -> None:
    owner, other = locate(lab, service)
    for node in lab.nodes:
        lab.run_script(node, configure)
    assert "not ready" not in owner.run("standfast", "service", "check", service).stdout
    lab.run_script(owner, write)
    owner.run("standfast", "service", "check", service)
    refused = owner.run("standfast", "service", "move", service, other.name)
    assert f"the data in {path} is not on the service's disk" in refused.stderr, refused
    assert locate(lab, service) == (owner, other)


def test_static_address_becomes_a_virtual_ip_only_with_force(lab: Lab) -> None:
    node = lab.nodes[1]
    node.write("/etc/network/interfaces.d/second", "iface eth1 inet static\n    address 10.1.4.77/24\n")
    node.must("ip", "address", "add", "10.1.4.77/24", "dev", "eth1")
    command = "standfast service create vip --resource ip address=10.1.4.77 --yes"
    refusal = lab.run_script(lab.nodes[0], f"! {command} 2>&1")
    assert f"{node.name} would lose its own address" in refusal
    assert "10.1.4.77" in node.must("ip", "address")


def test_every_node_pulls_a_missing_image_or_is_not_ready(lab: Lab) -> None:
    storage = '[storage]\ndriver="vfs"\ngraphroot="/var/lib/images"\nrunroot="/run/images"\n'
    for node in lab.nodes:
        node.write("/etc/containers/storage.conf", storage)
        node.write("/usr/local/bin/registry", REGISTRY, 0o755)
        node.must("systemd-run", "/usr/local/bin/registry")
    for name in ("app", "absent"):
        resource = f"podman image=127.0.0.1:5000/{name}:1 run_opts=--tls-verify=false"
        lab.run_script(node, f"standfast service create {name} autostart=0 --resource {resource}")
    exists = ("podman", "image", "exists", "127.0.0.1:5000/app:1")
    eventually(lambda: all(not node.run(*exists).returncode for node in lab.nodes), within_s=120)
    failure = 'the image "127.0.0.1:5000/absent:1" cannot be pulled'
    eventually(lambda: failure in node.run("standfast", "service", "check", "absent").stdout, within_s=120)
