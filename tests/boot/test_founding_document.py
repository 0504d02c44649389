"""The founding document's commands as typed, on diskless nodes: manual fencing, a changing node list, and VMware.

The tests run in order on one cluster of container nodes. tests/machines/test_founding_document_by_pxe.py emulates the nodes.
"""

import shutil
from pathlib import Path

import pytest
from tests.boot.core import reason_against
from tests.boot.diskless_site import OVERLAY, open_diskless_site
from tests.fencing import vsphere
from tests.manual.pages import read_example

from standfast.devtools.emulated.boot_site import BOOT_S, CONF, TOKEN_MS, add_service_to_conf

pytestmark = [
    pytest.mark.lab,
    pytest.mark.long,
    pytest.mark.timeout(7200),
    pytest.mark.skipif(bool(reason_against()), reason=reason_against()),
]
CREATE = """
ccs_tool create -2 VMCluster
ccs_tool addfence -C manual fence_manual
ccs_tool addnode -C vapp1 -n 1 -f manual
ccs_tool addnode -C vapp2 -n 2 -f manual
"""
SLOW_MACHINES = (
    f"ccs -f {CONF} --setfencedaemon post_join_delay={BOOT_S}; ccs -f {CONF} --settotem token={TOKEN_MS}"
)
START = "service cman start; service rgmanager start"


@pytest.fixture(scope="module")
def containers() -> bool:
    return True


@pytest.fixture(scope="module")
def site(containers):
    with open_diskless_site(0, containers=containers) as site:
        site.lab.site.write_server_file(f"{OVERLAY}/var/www/html/index.html.template", "Hello from $node\n")
        site.run("core", CREATE + SLOW_MACHINES)
        boot(site, "vapp1", "vapp2")
        yield site


def boot(site, *names: str) -> None:
    for name in names:
        site.run("core", f"standfast boot node add {name} --mac {site.lab.get_node(name).card}")
    site.nodes += names
    site.switch_on(*names)
    site.wait(lambda: all(site.count_members(name) == len(site.nodes) for name in site.nodes))
    for name in names:
        site.run(name, START)


def update(site, text: str) -> None:
    site.run("vapp1", f"cat >{CONF} <<'END'\n{text}\nEND\nccs_tool update {CONF}")


def test_service_is_added_and_administered(site) -> None:
    update(site, add_service_to_conf(site.run("vapp1", f"cat {CONF}")))
    site.await_service()
    site.run("vapp1", "clusvcadm -d VirtualHTTP; clusvcadm -e VirtualHTTP; clusvcadm -r VirtualHTTP -m vapp2")
    assert (site.find_owner(), "10.1.4.150/24" in site.run("vapp2", "ip addr list")) == ("vapp2", True)


def test_service_waits_for_the_acknowledgement_of_a_manual_fencing(site) -> None:
    site.lab.switch_off("vapp2")
    site.wait(lambda: "waiting to fence vapp2" in site.run("core", "standfast boot status"))
    assert site.find_owner() == ""
    site.wait(lambda: site.attempt("vapp1", "fence_ack_manual -O -n vapp2").returncode == 0)
    site.wait(lambda: site.find_owner() == "vapp1")
    site.switch_on()
    site.await_service()


def test_third_node_is_added_to_the_running_cluster_and_deleted(site) -> None:
    site.await_stored(CONF)
    site.run(
        "core", f"sed -i '/two_node/d' {CONF}; ccs -f {CONF} --incversion; standfast boot apply --full-stop"
    )
    site.await_service()
    for name in site.nodes:  # corosync needs the address, and the boot server does not know the machine yet
        site.run(name, f"echo {site.lab.get_node('vapp3').address} vapp3 >>/etc/hosts")
    site.run("vapp1", "ccs_tool addnode vapp3 -n 3 -f manual")
    assert "vapp3" in site.run("vapp2", "clustat")
    boot(site, "vapp3")
    site.run("vapp3", "service rgmanager stop; service cman stop")
    site.run("vapp1", "ccs_tool delnode vapp3")
    site.nodes.remove("vapp3")
    site.wait(lambda: "standfast boot node remove vapp3" in site.run("core", "standfast boot status"))
    site.run("vapp3", "ssh vapp1 true")
    key = site.run("vapp3", "cut -d' ' -f2 /etc/ssh/ssh_host_ed25519_key.pub").strip()
    site.run("core", "standfast boot node remove vapp3")
    assert key not in site.run("vapp1", "cat /root/.ssh/authorized_keys*")
    site.lab.switch_off("vapp3")
    site.await_service()


@pytest.mark.skipif(not vsphere.can_build(), reason=vsphere.NEEDS)
def test_hung_node_is_fenced_through_vmware(site, tmp_path) -> None:
    rack = site.lab.site.lab.rack
    program = shutil.copy(vsphere.build(tmp_path), Path(rack.directory))
    site.run(
        "core",
        f"ip address add 10.1.4.20/24 dev eth0; printf b0gus >/root/esxi\n"
        f"setsid -f {program} 10.1.4.20:443 root /root/esxi {rack.power_socket} >/root/esxi.log 2>&1",
    )
    fingerprint = site.wait(lambda: site.attempt("core", read_example("esxi-fingerprint")).stdout).strip()
    login = 'server="10.1.4.20" username="root" password="b0gus"'
    device = f'<fencedevice agent="fence_esxi" name="esxnode1" {login} ssl_fingerprint="{fingerprint}"/>'
    text = site.run("core", f"cat {CONF}").replace("</fencedevices>", f"{device}</fencedevices>")
    text = text.replace("<clusternodes>", '<cman expected_votes="1" two_node="1"/><clusternodes>')
    for name in site.nodes:
        text = text.replace(
            '<device name="manual"/>', f'<device name="esxnode1" operation="off" vmname="{name}"/>', 1
        )
    site.lab.site.write_server_file(CONF, text)
    site.run("core", f"ccs -f {CONF} --incversion; standfast boot apply --full-stop")
    owner = site.await_service()
    site.lab.site.lab.freeze(owner)
    site.wait(lambda: site.find_owner() not in {"", owner})
    assert not site.lab.site.lab.is_on(owner)
