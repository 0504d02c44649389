"""A node loses every write that it has not flushed, immediately after it has relied on one.

/etc and /var of the node are separate file systems on dm-flakey, so that flushing one does not flush the other.
Periodic writeback is off. Source: the kernel's admin-guide/device-mapper/dm-flakey.rst.
"""

from collections.abc import Iterator
from uuid import uuid4

import pytest
from msgspec import json
from tests.machines.conftest import boot_storage_lab

from standfast.devtools.emulated.storage_lab import Machine

pytestmark = [pytest.mark.lab, pytest.mark.timeout(1800)]

CONF, STATE = "/node/etc/cluster/cluster.conf", "/node/var/lib/standfast"
SECTORS = 2**20
MOUNT_OPTIONS = {"xfs": "defaults", "ext4": "commit=3600"}
WAIT_S = 120

PREPARE = f"""systemctl stop 'systemd-udevd*'; modprobe -a loop dm-flakey xfs
sysctl vm.dirty_writeback_centisecs=0 fs.xfs.xfssyncd_centisecs=360000
for disk in etc var; do
  truncate -s {SECTORS * 512} /srv/$disk.img; ln -s $(losetup --find --show /srv/$disk.img) /srv/$disk
  dmsetup --noudevsync create $disk --table "0 {SECTORS} linear $(readlink /srv/$disk) 0"
done
dmsetup mknodes"""
SET_WRITES = f"""#!/bin/sh -e
case $1 in keep) mode='1 0' ;; drop) mode='0 1 1 drop_writes' ;; esac
for disk in var etc; do
  dmsetup --noudevsync suspend --nolockfs $disk
  dmsetup load $disk --table "0 {SECTORS} flakey $(readlink /srv/$disk) 0 $mode"
  dmsetup --noudevsync resume $disk
done
"""
RUN_NODE = """#!/bin/sh
python=/opt/standfast/bin/python3
$python -m standfast.engine.local.sequencer --token-ms 60000 /node/run/engine | {
  read -r ready
  exec $python -m standfast.node.daemon --foreground --name vapp1 --engine local --sequencer /node/run/engine
}
"""
# The peer wins the fence race: this node loses power while its own agent runs.
# An agent without metadata is given no action when it is to fence.
LOSING_AGENT = """#!/bin/sh -e
[ $# = 0 ]
if grep -q ^action=; then exit 1; fi
/srv/set-writes drop; touch /node/run/fenced; exec sleep infinity
"""
ONE_NODE = """<cluster name="one" config_version="1">
<clusternodes><clusternode name="vapp1" nodeid="1"/></clusternodes>
<rm><service name="web"><script name="web" file="/bin/true"/></service></rm>
</cluster>
"""
TWO_NODES = """<cluster name="two" config_version="1">
<cman two_node="1" expected_votes="1"/><fence_daemon post_join_delay="1"/>
<clusternodes>
<clusternode name="vapp1" nodeid="1"><fence><method name="1"><device name="power" port="1"/></method></fence></clusternode>
<clusternode name="vapp2" nodeid="2"><fence><method name="1"><device name="power" port="2"/></method></fence></clusternode>
</clusternodes>
<fencedevices><fencedevice name="power" agent="fence_losing"/></fencedevices>
</cluster>
"""


class Node:
    """A daemon on the embedded engine, with its files below /node."""

    def __init__(self, machine: Machine, file_system: str) -> None:
        self._machine = machine
        options = f"-m -t {file_system} -o {MOUNT_OPTIONS[file_system]}"
        self._mount = f"for disk in etc var; do mount {options} /dev/mapper/$disk /node/$disk; done"
        self.run(
            f"for disk in /dev/mapper/etc /dev/mapper/var; do wipefs -a $disk; mkfs.{file_system} -q $disk; done"
        )
        self.run(self._mount)

    def run(self, script: str) -> str:
        """Run a script that must succeed, and return its output."""
        return self._machine.shell(f"export STANDFAST_PREFIX=/node; {script}", timeout_s=WAIT_S)

    def wait_until(self, script: str) -> None:
        """Repeat a script until it succeeds."""
        self._machine.wait_until(script, timeout_s=WAIT_S)

    def configure(self, text: str) -> None:
        """Write and flush cluster.conf."""
        self._machine.shell(f"install -Dm 600 /dev/stdin {CONF}; sync -f {CONF}", data=text.encode())

    def boot(self) -> None:
        """Start the daemon with a new boot ID."""
        variables = f"-E STANDFAST_PREFIX -E STANDFAST_BOOT_ID={uuid4()}"
        self.run(f"mkdir /node/run; systemd-run -G -u node -p KillSignal=KILL {variables} /srv/run-node")
        self.wait_until("test -S /node/run/standfast/control.sock")

    def lose_power(self, after: str = "true") -> None:
        """Run a command, discard all unflushed writes, kill the daemon, and mount what is left on the disks."""
        self.run(f"{after}; /srv/set-writes drop")
        self.power_off()
        self.run(self._mount)

    def power_off(self) -> None:
        """Kill the node's processes, and unmount its disks."""
        self.run(
            """[ ! -d /node/run ] || systemctl stop node
            rm -rf /node/run; umount /node/etc /node/var; /srv/set-writes keep"""
        )


@pytest.fixture(name="emulated", scope="module")
def _emulated() -> Iterator[Machine]:
    with boot_storage_lab(1, ()) as lab:
        (machine,) = lab.machines
        machine.write_file("/srv/set-writes", SET_WRITES, 0o755)
        machine.write_file("/srv/run-node", RUN_NODE, 0o755)
        machine.write_file("/usr/sbin/fence_losing", LOSING_AGENT, 0o755)
        machine.shell(PREPARE)
        yield machine


@pytest.fixture(name="node", params=MOUNT_OPTIONS)
def _node(emulated: Machine, request: pytest.FixtureRequest) -> Iterator[Node]:
    node = Node(emulated, request.param)
    yield node
    node.power_off()


def test_acknowledged_changes_survive_unless_fsync_is_disabled(node: Node) -> None:
    node.configure(ONE_NODE)
    node.boot()
    epoch = node.run(f"standfast wait >&2; cat {STATE}/epoch")
    node.lose_power(after="standfast config set post_fail_delay=7")
    assert 'post_fail_delay="7"' in node.run(f"cat {CONF}")
    assert node.run(f"cat {STATE}/epoch") == epoch
    assert node.run(f"find {STATE}/versions -name '[0-9]*' -empty") == ""

    node.boot()
    node.lose_power(after="standfast wait; standfast service disable web")
    node.boot()
    assert "disabled permanently" in node.run("standfast wait >&2; standfast status || true")
    assert node.run("find /node -name '*.damaged'") == ""

    # The control: the same power loss undoes a change if fsync only pretends to succeed.
    node.run(
        """daemon=$(pgrep -of 'standfast[.]node.daemon')
        strace -f -p $daemon -o /dev/null -e inject=fsync,fdatasync:retval=0 >/node/run/strace 2>&1 &"""
    )
    node.wait_until("grep attached /node/run/strace")
    node.lose_power(after=f"standfast service enable web; grep -q enabled {STATE}/store.json")
    assert "enabled" not in node.run(f"cat {STATE}/store.json")


def test_node_that_loses_a_fence_race_remembers_its_attempt(node: Node) -> None:
    node.configure(TWO_NODES)
    node.boot()
    node.wait_until("test -e /node/run/fenced")
    node.lose_power()
    assert json.decode(node.run(f"cat {STATE}/race.json"))["tries"] == 1
