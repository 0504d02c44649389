"""A cluster with the default timers on an ordinary site, set up with the manual's commands and judged by a client."""

import tempfile
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path
from typing import Literal

import pytest
from tests.corosync.storm_lab import ADDRESS, need_corosync
from tests.corosync.storm_rig import SERVICE, Rig
from tests.fencing.ordinary_site import COMMAND_S_MAX, OrdinarySite, equip_site, find_missing_packages
from tests.fencing.rack import build_device_command
from tests.support.lab_logs import report_lab_logs
from tests.support.waiting import eventually

from standfast.lab.cluster import Lab, LabOptions, wait_until_ready

_DATABASE = """#!/bin/sh
# A server whose clean stop takes as many seconds as the file stop-seconds says.
cd "${0%/*}"
case $1 in
start) touch /run/database ;;
status) [ -e /run/database ] || exit 3 ;;
stop) [ -e /run/database ] || exit 0
  echo "stopping $(hostname)" >>stops; sleep "$(cat stop-seconds)"
  echo "stopped $(hostname)" >>stops; rm /run/database ;;
esac
"""


class SiteRig(Rig):
    """One service with an address, a web server and a server that can be slow to stop."""

    def __init__(self, site: OrdinarySite, folder: Path) -> None:
        super().__init__(site.lab, site.names, ADDRESS)
        self.site = site
        self.rack = site.rack
        self._folder = folder

    def set_stop_time(self, seconds: float) -> None:
        """Let each later stop of the service take this long."""
        (self._folder / "stop-seconds").write_text(f"{seconds}\n")

    def list_stops(self) -> list[str]:
        """Return "stopping NODE" and "stopped NODE" for the beginning and the clean end of each stop."""
        return (self._folder / "stops").read_text().splitlines()

    def shut_down(self, *names: str) -> list[str]:
        """Shut these machines down at the same time, and return those that were reset or fenced instead."""
        with ThreadPoolExecutor(len(names)) as executor:
            results = list(executor.map(self.site.shut_down, names))
        return [name for name, is_clean in zip(names, results, strict=True) if not is_clean]

    def await_members(self) -> None:
        """Wait until every node is a member."""
        eventually(lambda: all(map(self.takes_part, self.names)), what="the return of all nodes")


@contextmanager
def site_rig(
    nodes: int = 2,
    *,
    fencing: Sequence[Literal["bmc", "watchdog"]] = ("bmc",),
    more: str = "",
    disks: int = 0,
    has_witness: bool = False,
) -> Iterator[SiteRig]:
    """Yield a cluster whose service runs. `fencing` lists its methods in order, and `more` is added to <rm>.

    The BMCs exist even if they are not configured. With shared `disks`, so do the watchdogs.
    A witness is a quorum server on the client's machine, which the nodes use until their next boot.
    """
    need_corosync()
    if missing := find_missing_packages():
        pytest.skip(f"not installed: {', '.join(missing)}")
    with tempfile.TemporaryDirectory(prefix="sf-site-", dir="/tmp") as directory:
        folder = Path(directory)
        (folder / "database").write_text(_DATABASE)
        (folder / "database").chmod(0o755)
        (folder / "stop-seconds").write_text("0\n")
        (folder / "stops").touch()
        (folder / "cluster.conf").write_text(_render_configuration(nodes, folder, more, has_witness))
        options = LabOptions(
            directory=folder / "lab",
            config=folder / "cluster.conf",
            corosync=True,
            disks=disks,
            watchdogs="watchdog" in fencing or bool(disks),
            router=True,
        )
        with (
            Lab.up(options) as lab,
            report_lab_logs(options.directory),
            equip_site(lab) as site,
            site.supervise_daemons(),
        ):
            rig = SiteRig(site, folder)
            with rig.probing:
                obstacle = wait_until_ready(lab, COMMAND_S_MAX)
                assert not obstacle, obstacle
                if has_witness:
                    _start_witness(rig)
                commands = {
                    "bmc": build_device_command(site.names),
                    "watchdog": ["standfast", "fence", "watchdog", "enable", "--yes"],
                }
                for method in fencing:
                    result = rig.node("vapp1").run(commands[method], timeout_s=COMMAND_S_MAX)
                    assert result.returncode == 0, result
                rig.owner()
                yield rig


def _start_witness(rig: SiteRig) -> None:
    rig.lab.core.run(("sh", "-c", "mkdir -p /run/corosync-qnetd && corosync-qnetd -s off"), check=True)
    for name in rig.names:
        rig.shell(name, "mkdir -p /run/corosync-qdevice", "corosync-qdevice")
    eventually(lambda: all("Total votes: 3" in rig.shell(name, "cman_tool status") for name in rig.names))


def _render_configuration(count: int, folder: Path, more: str, has_witness: bool) -> str:
    nodes = "".join(f'<clusternode name="vapp{number}" nodeid="{number}"/>' for number in range(1, count + 1))
    cman = '<cman two_node="1" expected_votes="1"/>' if count == 2 else "<cman/>"
    if has_witness:
        cman = '<cman/><quorumd model="net" host="10.1.4.1" tls="off"/>'
    return f"""<cluster name="site" config_version="1">
<clusternodes>{nodes}</clusternodes>{cman}
<rm><service name="{SERVICE}">
<ip address="{ADDRESS}"/>
<script name="http" file="/etc/init.d/httpd"/>
<script name="database" file="{folder}/database"/>
</service>{more}</rm></cluster>
"""
