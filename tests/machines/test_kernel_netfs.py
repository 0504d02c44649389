"""The netfs agent with the kernel's NFS and CIFS clients, on one emulated machine."""

from collections.abc import Iterator

import pytest
from tests.contract.agents.conformance.entry import Entry, Node
from tests.machines.extra_packages import boot_with_packages
from tests.machines.test_kernel_conformance import EmulatedNode
from tests.processes.agents.applications import file
from tests.support.waiting import eventually

pytestmark = [pytest.mark.lab, pytest.mark.timeout(1800)]

PACKAGES = ("cifs-utils",)
START_NFS = (
    file("/etc/nfs.conf", "[nfsd]\ngrace-time=10\nlease-time=10\n")
    + file("/etc/exports", "/srv/nfs *(rw,no_root_squash,no_subtree_check,fsid=0)\n")
    + "mkdir /srv/nfs/data; echo served >/srv/nfs/data/file; systemctl start rpcbind nfs-server"
)
START_SAMBA = (
    file(
        "/run/smb.conf",
        "[global]\nmap to guest=bad user\n[data]\npath=/run/data\nguest ok=yes\nwritable=yes\n",
    )
    + "mkdir -pm 777 /run/data; mkdir -p /run/samba; echo served >/run/data/file\n"
    + "setsid smbd -F --no-process-group -s /run/smb.conf </dev/null >/dev/null 2>&1 &"
)
MOUNTS = {
    "cifs": {"fstype": "cifs", "host": "core", "export": "data"},
    "nfs3": {"host": "vapp1", "export": "/srv/nfs/data", "options": "vers=3,nolock"},
    "nfs4": {"host": "vapp1", "export": "/data/"},
}


@pytest.fixture(name="node", scope="module")
def _node() -> Iterator[Node]:
    with boot_with_packages(PACKAGES, "/srv/nfs") as lab:
        lab.core.run(("sh", "-ec", START_SAMBA), check=True)
        node = EmulatedNode(lab.machines[0])
        node.run_script(START_NFS)
        eventually(lambda: node.succeeds("bash -c ': </dev/tcp/core/445'"))
        yield node


@pytest.mark.parametrize("protocol", MOUNTS)
def test_share_is_mounted_once_monitored_and_unmounted_while_in_use(node: Node, protocol: str) -> None:
    point = f"/mnt/{protocol}"
    parameters = {**MOUNTS[protocol], "mountpoint": point, "force_unmount": "1"}
    entry = Entry(
        type="netfs", parameters=parameters, serves=f"cd {point}; grep served file; cp file {protocol}"
    )
    node.require(entry, "start")
    node.require(entry, "start")
    assert node.run_script(f"findmnt -no FSTYPE {point}") == protocol.removesuffix("3")
    user = node.run_script(f"{entry.serves}; sleep 1000 >>{protocol} 2>&1 & echo $!").split()[-1]
    node.require(entry, "status", 20)
    node.require(entry, "stop")
    assert not node.succeeds(f"findmnt {point} || test -e /proc/{user}/exe")
    assert node.run_agent(entry, "status")[0] == 7


def test_cifs_guest_mount_needs_the_helper_as_the_readiness_check_assumes(node: Node) -> None:
    mount = "mount --internal-only -m -t cifs //10.1.4.1/data /mnt/plain -o"
    assert not node.succeeds(f"{mount} guest")
    node.run_script(f"{mount} username=,password=; umount /mnt/plain")


@pytest.mark.parametrize(("protocol", "port"), [("cifs", 445), ("nfs4", 2049)])
def test_stop_fails_in_time_and_names_a_server_that_does_not_respond(node: Node, protocol, port) -> None:
    parameters = {**MOUNTS[protocol], "mountpoint": f"/mnt/{protocol}", "force_unmount": "1"}
    entry = Entry(type="netfs", parameters=parameters, serves="")
    node.require(entry, "start")
    chain = "add table ip cut; add chain ip cut in { type filter hook input priority 0; }"
    node.run_script(f"nft '{chain}; add rule ip cut in tcp sport {port} drop'")
    status, text = node.run_agent(entry, "stop", timeout_s=20)
    node.run_script("nft delete table ip cut")
    assert (status, "/data does not respond" in text) == (150, True), text
    node.require(entry, "stop")
    assert not node.succeeds(f"findmnt /mnt/{protocol}")
