"""Conformance entries that need Debian's kernel. tests/machines/test_kernel_conformance.py runs them.

They share one machine, so each has its own disk, directory and port.
"""

from functools import partial

from msgspec.structs import replace
from tests.contract.agents.conformance.entries_devices import ANSWERS_NFS, WRITE, run_parent
from tests.contract.agents.conformance.entry import ADDRESS, Entry
from tests.processes.agents.applications import file

from standfast.devtools.emulated.storage_lab import DISK
from standfast.wire.replica_agent import ORDER_VARIABLE

DISKS_MIB = (64, 64, 64, 64, 64, 256, 16, 64)
RAM_DISKS = "modprobe brd rd_size=32768"
READ = "dd of=/dev/null iflag=direct bs=4096 count=1 if="
NFS_OPTIONS = "vers=3,proto=tcp,nolock,soft,retry=0"  # NFSv4 would wait for the grace period
IMPORTED = {"target": "iqn.2005-03.com.example:imported", "portal": f"{ADDRESS}:3261"}
BALANCED_NETWORKS = """sysctl net.ipv4.ip_forward=1
for n in 1 2; do
  ip netns add net$n; ip link add to$n up type veth peer name eth0 netns net$n; ip address add 10.9.$n.1/24 dev to$n
  ip -n net$n address add 10.9.$n.2/24 dev eth0; ip -n net$n link set eth0 up; ip -n net$n route add default via 10.9.$n.1
done
mkdir -p /srv/real; echo real >/srv/real/index.html; ip netns exec net2 busybox httpd -h /srv/real
"""
FENCING = 'disk { fencing resource-and-stonith; } handlers { fence-peer "/usr/local/bin/standfast drbd-fence-peer"; }'


def fail_disk(index: int) -> str:
    """Return a script after which all I/O to a disk fails."""
    return (
        f"udevadm settle; echo offline >/sys/block/$(basename $(realpath {DISK.format(index)}))/device/state"
    )


def describe_nfs_server(index: int) -> Entry:
    """Return an entry for the kernel's NFS server on a disk."""
    path, device = f"/srv/nfs{index}", DISK.format(index)
    return Entry(
        type="nfsserver",
        parameters={"path": path},
        setup=f"systemctl start rpcbind; mkfs.ext4 -qF {device}; mount -m -o errors=remount-ro {device} {path}",
        serves=ANSWERS_NFS,
        fault=f"{fail_disk(index)}; while mktemp -p {path}; do sync -f {path} || true; sleep 1; done",
    )


def describe_nfs_client(index: int) -> Entry:
    """Return an entry for the export of a disk."""
    server = describe_nfs_server(index)
    return Entry(
        type="nfsclient",
        parameters={
            **server.parameters,
            "target": "*",
            "options": "rw,no_root_squash",
            "fsid": str(index + 1),
        },
        surroundings=partial(run_parent, server),
        serves=f"timeout 120 mount -t nfs -o {NFS_OPTIONS} $ADDRESS:{server.parameters['path']} /mnt; umount /mnt",
        fault=server.fault,
    )


def define_drbd(minor: int, device: str, settings: str = "") -> str:
    """Return a script that creates the resource rMINOR, whose peer is off."""
    hosts = " ".join(f"on vapp{n} {{ address 10.1.4.20{n}:{7788 + minor}; }}" for n in (1, 2))
    text = f"resource r{minor} {{ device /dev/drbd{minor}; disk {device}; meta-disk internal; {settings} {hosts} }}\n"
    return (
        file("/etc/drbd.d/global_common.conf", "global { usage-count no; }\n")
        + file(f"/etc/drbd.d/r{minor}.res", text)
        + f"modprobe drbd; drbdadm create-md --force r{minor}"
    )


ISCSI_EXPORT = Entry(
    type="iscsi-export",
    parameters={"target": "iqn.2005-03.com.example:one", "portal": ADDRESS, "device": DISK.format(6)},
    serves="bash -c ': </dev/tcp/$ADDRESS/3260'",
    fault=fail_disk(6),
)

KERNEL_ENTRIES = (
    describe_nfs_client(0),  # first, while nothing has loaded the NFS server
    describe_nfs_server(1),
    Entry(
        type="nfsexport",
        parameters={"path": "/srv/nfs2"},
        surroundings=partial(run_parent, describe_nfs_server(2)),
        serves=ANSWERS_NFS,
        is_stateless=True,
    ),
    Entry(
        type="netfs",
        parameters={
            "host": ADDRESS,
            "export": "/srv/nfs3",
            "mountpoint": "/srv/remote",
            "options": f"{NFS_OPTIONS},timeo=100",
            "force_unmount": "1",
        },
        surroundings=partial(run_parent, describe_nfs_client(3)),
        serves="touch /srv/remote/lost+found/file",
        fault="rpc.nfsd 0",
    ),
    Entry(
        type="lvm",
        parameters={"vg_name": "data"},
        setup=f"vgcreate data {DISK.format(4)}; lvcreate -an -Zn -L8 -n db data",
        serves="dmsetup info data-db | grep ACTIVE",
        fault=fail_disk(4),
    ),
    Entry(
        type="clusterfs",
        parameters={
            "device": "LABEL=VMCluster:one",
            "mountpoint": "/srv/data",
            "fstype": "gfs2",
            "force_unmount": "1",
        },
        setup=f"mkfs.gfs2 -O -p lock_nolock -t VMCluster:one -j 1 {DISK.format(5)}",
        serves=WRITE,
    ),
    Entry(
        type="lvs",
        parameters={"address": "10.9.1.1", "port": "80", "servers": "10.9.2.2:80"},
        setup=BALANCED_NETWORKS,
        serves="ip netns exec net1 timeout 30 busybox wget -qO- http://10.9.1.1/",
        fault="ip link delete to2",
    ),
    Entry(
        type="lvs-sync",
        parameters={"interface": "sync0"},
        setup="ip link add sync0 up type veth; ip address add 10.9.3.1/24 dev sync0",
        serves="ss -Hlun | grep 224.0.0.81%sync0:8848",
    ),
    ISCSI_EXPORT,
    Entry(
        type="iscsi-import",
        parameters={**IMPORTED, "timeout": "5"},
        surroundings=partial(
            run_parent, replace(ISCSI_EXPORT, parameters={**IMPORTED, "device": "/dev/ram0"}, setup=RAM_DISKS)
        ),
        serves=f"{READ}/dev/disk/iscsi/one",
        fault=f"""echo 0 >/sys/kernel/config/target/iscsi/{IMPORTED["target"]}/tpgt_1/enable
            until grep FREE /sys/class/iscsi_session/*/state; do sleep 1; done""",
    ),
    Entry(
        type="drbd-replica",
        parameters={"resource": "r1"},
        variables={ORDER_VARIABLE: '{"node": "vapp1"}'},
        setup=f"{RAM_DISKS}\n{define_drbd(1, '/dev/ram1', FENCING)}",
        serves="drbdadm role r1 | grep ^Secondary",
        fault="drbdadm detach r1",
    ),
    Entry(  # last, because it needs the daemon to know that the peer is off
        type="drbd",
        parameters={"resource": "r0"},
        setup=f"""{define_drbd(0, DISK.format(7))}
            drbdadm up r0; drbdadm primary --force r0; udevadm settle; drbdadm secondary r0
            systemctl --no-block start standfastd; until clustat | grep Online; do sleep 5; done""",
        serves=f"{READ}/dev/drbd0",
        fault=fail_disk(7),
    ),
)
