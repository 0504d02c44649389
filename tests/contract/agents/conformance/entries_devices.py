"""Conformance entries for the storage, network, NFS and guest agents. kernel_entries.py has the remaining ones."""

import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from pathlib import Path

from msgspec.structs import replace
from tests.contract.agents.conformance.entry import ADDRESS, FREEZE, Entry, Node
from tests.processes.agents import guests, small_guest
from tests.processes.agents.applications import file
from tests.processes.agents.disks import disk
from tests.support.podman_host import IMAGE, USR

from standfast.agents.network.departure import RESET_S_MAX
from standfast.linux.block_device import inspect_device

MOUNT = "mount -m /dev/data /srv/data"
FAIL_DISK = "xfs_io -x -c shutdown /srv/data"  # all further access fails with EIO
WRITE = "mountpoint /srv/data; touch /srv/data/file"
ANSWERS_NFS = "bash -c ': </dev/tcp/$ADDRESS/2049'"
GANESHA = {"server": "ganesha", "path": "/srv/data"}
CONTAINERS_CONF = """[containers]
cgroups = "disabled"
netns = "host"
default_ulimits = ["nofile=1024:1024", "nproc=1024:1024"]
[engine]
cgroup_manager = "cgroupfs"
runtime = "crun"
"""
STORAGE_CONF = '[storage]\ndriver = "vfs"\ngraphroot = "/var/lib/store"\nrunroot = "/run/store"\n'
FETCH = f"curl -fsS http://{ADDRESS}:8000/"
IS_COUNTING = "pgrep -r R,S,D qemu-system; test -s /srv/one.numbers"


@contextmanager
def attach_disk(node: Node) -> Iterator[None]:
    """Give the node /dev/data, an XFS with the label "data"."""
    with tempfile.TemporaryDirectory() as directory, disk(Path(directory), "data", "xfs") as device:
        number = inspect_device(device).number.replace(":", " ")
        node.run_script(f"mknod {device} b {number}; ln -s {device} /dev/data; xfs_admin -L data {device}")
        yield


@contextmanager
def run_parent(parent: Entry, node: Node) -> Iterator[None]:
    """Run a resource on which the tested one depends."""
    with parent.surroundings(node):
        node.run_script(parent.setup)
        node.require(parent, "start")
        try:
            yield
        finally:
            node.require(parent, "stop")


@contextmanager
def define_guest(node: Node) -> Iterator[None]:
    """Put the files of the guest "one" into /srv."""
    directory = node.machine.seen("/srv")
    definition = small_guest.define(directory, "one")
    definition.write_text(definition.read_text().replace(str(directory), "/srv"))
    yield


FS = Entry(
    type="fs",
    parameters={"device": "LABEL=data", "mountpoint": "/srv/data", "force_unmount": "1"},
    surroundings=attach_disk,
    serves=WRITE,
    fault=FAIL_DISK,
    slow_down="fsfreeze -f /srv/data; (sleep 7; fsfreeze -u /srv/data) >/dev/null 2>&1 &",
)
NFS_SERVER = Entry(
    type="nfsserver",
    parameters=GANESHA,
    surroundings=attach_disk,
    setup=MOUNT,
    serves=ANSWERS_NFS,
    fault=FAIL_DISK,
    slow_down=FREEZE,
    is_long=True,
)
PODMAN = Entry(
    type="podman",
    parameters={
        "image": IMAGE,
        "run_opts": f"{USR} --stop-signal INT",
        "run_cmd": "sh -c 'sleep 2; exec python3 -m http.server'",
        "monitor_cmd": FETCH,
    },
    setup=file("/etc/containers/containers.conf", CONTAINERS_CONF)
    + file("/etc/containers/storage.conf", STORAGE_CONF)
    + f"mkdir -p /srv/empty/usr; cd /srv/empty; ln -s usr/bin usr/lib usr/lib64 .; tar -c . | podman import - {IMAGE}",
    serves=FETCH,
    slow_down="pid=$(podman inspect -f {{.State.Pid}} one); kill -STOP $pid; (sleep 7; kill -CONT $pid) >/dev/null 2>&1 &",
    linger_s=10,  # Podman's own cleanup
)

ENTRIES = (
    FS,
    replace(FS, type="clusterfs", is_long=True),
    Entry(
        type="bind-mount",
        parameters={"source": "/srv/data/www", "mountpoint": "/srv/www"},
        surroundings=attach_disk,
        setup=f"{MOUNT}; mkdir /srv/data/www; touch /srv/data/www/page",
        serves="cat /srv/www/page",
        fault=FAIL_DISK,
        is_long=True,
    ),
    Entry(
        type="ip",
        parameters={"address": "10.77.0.151"},
        serves="ip route get 10.77.0.151 | grep ^local",
        fault="ip link set eth0 down",
        linger_s=RESET_S_MAX + 5,  # vip-resetter
        is_long=True,
    ),
    Entry(
        type="route",
        parameters={
            "destination": "192.0.2.0/24",
            "gateway": "10.77.0.254",
            "source": ADDRESS,
            "metric": "7",
        },
        serves='ip route get 192.0.2.1 | grep "via 10.77.0.254 .*src $ADDRESS"; ip route | grep "metric 7"',
        fault="ip link delete eth0",
    ),
    NFS_SERVER,
    Entry(
        type="nfsexport",
        parameters=GANESHA,
        surroundings=partial(run_parent, NFS_SERVER),
        serves=ANSWERS_NFS,
        is_stateless=True,
        is_long=True,
    ),
    Entry(
        type="nfsclient",
        parameters={**GANESHA, "target": "*"},
        surroundings=partial(run_parent, NFS_SERVER),
        serves='nfs-ls "nfs://$ADDRESS/srv/data?version=4"',
        fault=FAIL_DISK,
    ),
    PODMAN,
    replace(
        PODMAN,
        type="docker",
        variant="podman-docker",
        setup=f"{PODMAN.setup}; ln -s /usr/bin/podman /usr/local/sbin/docker",
        is_long=True,
    ),
    Entry(
        type="vm",
        parameters={
            "xmlfile": "/srv/one.xml",
            "status_program": f"sh -ec '{IS_COUNTING}'",
            "RGMANAGER_meta_timeout": "12",
        },
        surroundings=define_guest,
        setup=f"""mkdir -p /etc/libvirt; echo '{guests.QEMU}' >/etc/libvirt/qemu.conf
            id libvirt-qemu || useradd --system --user-group libvirt-qemu
            systemd-run --unit=hypervisor -p Type=notify -p KillMode=process libvirtd""",
        serves=IS_COUNTING,
        fault="systemctl stop hypervisor",
        is_long=True,
    ),
)
