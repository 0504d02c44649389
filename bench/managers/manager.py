"""The interface of a benchmarked cluster manager, and the lab in which it runs.

Both managers get the same corosync, `fence_lab`, web server script and dummy agent. The machines have private
disks, so installing packages leaves the host unchanged.
"""

import sys
import tempfile
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Protocol

from bench.managers.constrained import Scene
from msgspec.structs import replace
from tests.corosync.storm_lab import configuration, serve_switch
from tests.support.waiting import eventually

from standfast.lab import starting
from standfast.lab.client_protocol import DaemonAction
from standfast.lab.cluster import Lab, LabOptions, Node, build_lab_layout

INTERVAL_S = 10  # of all checks
WEB_SCRIPT = "/etc/init.d/web"
COMMAND_S_MAX = 120.0
# corosync's default count. If it is set, Standfast keeps the ping timers that corosync derives from the token.
DERIVED_PINGS = '<interface knet_pong_count="2"/>'

_WEB = """#!/bin/sh
pid=
[ ! -e /run/web.pid ] || read -r pid </run/web.pid
runs() { [ -n "$pid" ] && kill -0 "$pid" 2>/dev/null; }
case "$1" in
start) runs || { setsid busybox httpd -f -h /srv/web >/dev/null 2>&1 & echo $! >/run/web.pid; } ;;
stop) ! runs || kill "$pid"; rm -f /run/web.pid ;;
status) runs || exit 3 ;;
esac
"""
_IDLE = """#!/bin/sh
read -r node </etc/hostname
mark=%(marks)s/$OCF_RESKEY_mark@$node
case "$1" in
start) : >"$mark" ;;
stop) [ ! -e "$mark" ] || rm "$mark" ;;
monitor) [ -e "$mark" ] || exit 7 ;;
meta-data) echo '<resource-agent name="Idle"><version>1.0</version>
<parameters><parameter name="mark" unique="1" required="1"><content type="string"/></parameter></parameters>
<actions><action name="start" timeout="60s"/><action name="stop" timeout="60s"/>
<action name="monitor" timeout="60s" interval="%(interval)ds"/><action name="meta-data" timeout="5s"/></actions>
</resource-agent>' ;;
esac
"""
_FURNISH = """
mkdir -p /etc/cluster /etc/corosync /var/lib/corosync /var/log/cluster /srv/web /usr/lib/ocf/resource.d/bench
install -m 0400 {folder}/lab/authkey /etc/cluster/
install -m 0640 {folder}/cluster.conf /etc/cluster/
install {folder}/web {web}
install {folder}/Idle /usr/lib/ocf/resource.d/bench/
sed 's|<actions>|&<action name="promote"/><action name="demote"/>|' {folder}/Idle >{folder}/Role
install {folder}/Role /usr/lib/ocf/resource.d/bench/
ln -sf {programs}/fence_lab /usr/sbin/
ln -sf /bin/false /usr/bin/systemd-detect-virt  # the machine stands for a physical server
hostname >/srv/web/index.html
"""

Command = Sequence[str]


class Site:
    """The machines of one manager; `folder` is the same on all of them and on the host."""

    def __init__(self, lab: Lab, folder: Path, names: tuple[str, ...]) -> None:
        self.lab = lab
        self.folder = folder
        self.names = names
        self.first = lab.node(names[0])
        self.marks = folder / "marks"  # a file NAME@NODE for each idle service that runs
        self.device_s = 0.0  # how long the fence device takes for each request

    def answer_slowly(self, action: str, node: str, switch: Callable[[str, str], str]) -> str:
        """Pass a request on to the lab's power switch."""
        time.sleep(self.device_s)
        return switch(action, node)


class Software(Protocol):
    """A program that keeps the web service available on the lab's machines."""

    name: str
    daemon: tuple[str, ...]  # what a node runs once corosync does
    totem: str  # the element of cluster.conf that yields its default timers

    def install(self, site: Site, node: Node) -> None:
        """Put it on a machine, configured with fencing and the web service: an address, and the server's script."""

    def is_whole(self, site: Site) -> bool:
        """Whether all nodes take part, and nothing is under way."""


class Manager(Software, Protocol):
    """A cluster manager. Its commands are made ready here, and are timed on the first node."""

    status: Command

    def enable_power_probe(self, site: Site) -> bool:
        """Turn the power probe on, and return False if it has none."""

    def delay_fencing(self, site: Site, seconds: int) -> None:
        """Give one of two nodes this head start in a fence race, unless it has one by default."""

    def is_own(self, command_line: str) -> bool:
        """Whether a process is one of its daemons."""

    def load(self, site: Site, idle: Sequence[str]) -> Command:
        """Return the command that replaces the configuration by one with these idle services beside the web service."""

    def add(self, site: Site, name: str) -> Command:
        """Return the command that adds one idle service."""

    def change(self, site: Site) -> Command:
        """Return the command of a small change that starts and stops nothing."""

    def changed_at_s(self, site: Site, node: Node) -> float | None:
        """Return the Unix time at which a node has logged the last of these changes as active; None before."""

    def plan(self, site: Site, nodes: int, services: int, *, is_new: bool) -> Command:
        """Return the command that says where idle services go: at first, or when the last node is lost."""

    def plan_constrained(self, site: Site, scene: Scene) -> Command:
        """Return the command that plans the loss of the scene's last node."""

    def list_planned(self, site: Site, scene: Scene, output: str) -> list[str]:
        """Return the services that this command has decided to start, and the clones that it promotes."""


def must(node: Node, command: Command) -> str:
    """Run a command that has to succeed, and return what it prints."""
    done = node.run(command, timeout_s=COMMAND_S_MAX)
    assert done.returncode == 0, f"{node.name}: {' '.join(command)}: {done.stdout}{done.stderr}"
    return done.stdout


def install_packages(node: Node, directory: Path) -> None:
    """Install the Debian packages of a directory on a machine."""
    if packages := [str(path) for path in directory.glob("*.deb")]:
        # Unlike apt, dpkg does not order by Pre-Depends, so every package is unpacked before any is configured.
        dpkg = ("dpkg", "--force-unsafe-io", "--no-triggers")
        must(node, [*dpkg, "--force-depends", "--unpack", *packages])
        must(node, [*dpkg, "--configure", "--pending"])


def cluster_conf(site_folder: Path, names: Sequence[str], more: str = "", totem: str = "") -> str:
    """Return Standfast's configuration; corosync.conf is generated from it for both managers."""
    checked = f'<action name="status" interval="{INTERVAL_S}s"/>'
    web = f'<ip address="10.1.4.150"/><script name="web" file="{WEB_SCRIPT}">{checked}</script>'
    power = str(site_folder / "switch.sock")
    return configuration(names, power, fence='action="off"', totem=totem, service=web, more=more)


@contextmanager
def site_of(manager: Software, nodes: int, shared: Path, *, disks: int = 0) -> Iterator[Site]:
    """Make machines on which the manager is installed, and does not run yet; they see the host's folder `shared`."""
    names = tuple(f"vapp{number}" for number in range(1, nodes + 1))
    with tempfile.TemporaryDirectory(dir=shared) as name:
        folder = Path(name)
        folder.chmod(0o755)
        (folder / "marks").mkdir()
        (folder / "cluster.conf").write_text(cluster_conf(folder, names, totem=manager.totem))
        (folder / "web").write_text(_WEB)
        (folder / "Idle").write_text(_IDLE % {"marks": folder / "marks", "interval": INTERVAL_S})
        wanted = LabOptions(
            directory=folder / "lab",
            config=folder / "cluster.conf",
            corosync=True,
            daemon=manager.daemon,
            start_daemons=False,
            disks=disks,
        )
        layout = replace(build_lab_layout(wanted), own_disks=True, shared=(str(shared),))
        with Lab(wanted.directory, starting.start(layout, lambda _text: None)) as lab:
            site = Site(lab, folder, names)
            furnish = _FURNISH.format(folder=folder, web=WEB_SCRIPT, programs=Path(sys.executable).parent)
            for node in map(lab.node, names):
                must(node, ["sh", "-ec", furnish])
                manager.install(site, node)
            with serve_switch(folder / "switch.sock", lab, site.answer_slowly):
                yield site


def start(manager: Software, site: Site, *names: str) -> None:
    """Start corosync and the manager on these nodes, and wait until the cluster is whole."""
    for name in names:
        site.lab.operate_daemon(name, DaemonAction.START)
    settle(manager, site)


def settle(manager: Software, site: Site) -> None:
    """Wait until the cluster is whole."""
    eventually(lambda: manager.is_whole(site), what=f"a whole cluster of {manager.name}")
