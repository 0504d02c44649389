"""Agents of other people run as they are: some of the package resource-agents, and one as written for rgmanager."""

import os
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest
from tests.processes.agents.shared_disk_pair import AGENTS, FIRST, SECOND, Shelter, shelter

HEARTBEAT = Path("/usr/lib/ocf/resource.d/heartbeat")

pytestmark = [
    pytest.mark.lab,
    pytest.mark.timeout(300),
    pytest.mark.skipif(os.geteuid() != 0, reason="only root can mount"),
    pytest.mark.skipif(not (HEARTBEAT / "anything").exists(), reason="resource-agents is not installed"),
]

SERVICE = """<service name="foreign" domain="first">
<ocf.heartbeat.Filesystem name="pages" device="{folder}/pages" directory="/run/pages" fstype="none" options="bind"/>
<ocf.heartbeat.IPaddr2 name="address" ip="10.1.4.160" cidr_netmask="24" nic="eth0"/>
<ocf.heartbeat.anything name="nap" binfile="/bin/sleep" cmdline_options="100000" pidfile="/run/nap.pid"/>
<lamp name="red" colour="dark red"><action name="status" interval="10s"/></lamp>
</service>
"""
LAMP = r"""#!/bin/bash
# A lamp, written the way of /usr/share/cluster.
LC_ALL=C
export LC_ALL

metadata() {
    cat <<EOT
<?xml version="1.0" ?>
<!DOCTYPE resource-agent SYSTEM "http://www.opencf.org/conf/ra-api-1-0.dtd" >
<resource-agent name="lamp" version="rgmanager 2.0">
    <version>1.0</version>
    <longdesc lang="en">A lamp that burns where its service runs.</longdesc>
    <shortdesc lang="en">A lamp.</shortdesc>
    <parameters>
        <parameter name="name" unique="1" primary="1"><content type="string"/></parameter>
        <parameter name="colour"><content type="string" default="white"/></parameter>
        <parameter name="service_name" inherit="service%name"><content type="string"/></parameter>
    </parameters>
    <actions>
        <action name="start" timeout="5"/>
        <action name="stop" timeout="5"/>
        <action name="status" interval="30s" timeout="5"/>
        <action name="monitor" interval="30s" timeout="5"/>
        <action name="recover" timeout="5"/>
        <action name="meta-data" timeout="0"/>
        <action name="verify-all" timeout="30"/>
    </actions>
    <special tag="rgmanager"><attributes maxinstances="1"/></special>
</resource-agent>
EOT
}

file="/run/lamp-$OCF_RESKEY_name"

case "$1" in
meta-data) metadata ;;
start) echo "$OCF_RESKEY_colour of $OCF_RESKEY_service_name" >"$file" ;;
stop) rm -f "$file" ;;
recover | restart) "$0" stop && exec "$0" start ;;
status | monitor) [ -e "$file" ] || exit 1 ;;
verify-all) exit 0 ;;
*) echo "usage: $0 {start|stop|status|monitor|restart|recover|meta-data|verify-all}"; exit 1 ;;
esac
exit $?
"""
LOOK = (
    "cat /run/pages/index.html",
    "ip -brief address show dev eth0 | grep -o 10.1.4.160/24",
    "xargs ps -o args= -p </run/nap.pid",
    "cat /run/lamp-red",
)
SEEN = ["hello", "10.1.4.160/24", "/bin/sleep 100000", "dark red of foreign"]


def service(folder: Path, _stack: ExitStack) -> str:
    """The service, a folder that it shows, and the agent that is nobody's."""
    (folder / "pages").mkdir()
    (folder / "pages/index.html").write_text("hello\n")
    (folder / AGENTS).mkdir()
    (folder / AGENTS / "lamp.sh").write_text(LAMP)
    (folder / AGENTS / "lamp.sh").chmod(0o755)
    return SERVICE.format(folder=folder)


@pytest.fixture(name="made", scope="module")
def _made() -> Iterator[Shelter]:
    with shelter(service) as made:
        yield made


def test_foreign_agents_start_fail_over_and_stop(made: Shelter) -> None:
    assert made.shell(FIRST, *LOOK).splitlines() == SEEN
    made.lab.kill(FIRST)
    made.wait_for_all_on(SECOND)
    assert made.shell(SECOND, *LOOK).splitlines() == SEEN


def test_lamp_that_goes_out_is_lit_again(made: Shelter) -> None:
    made.shell(SECOND, "rm /run/lamp-red", "until [ -e /run/lamp-red ]; do sleep 0.1; done")
    made.wait_for_all_on(SECOND)


def test_nothing_is_left_where_the_service_was_stopped(made: Shelter) -> None:
    made.shell(SECOND, "clusvcadm -d foreign")
    left = (
        "ls /run/pages /run/lamp-red /run/nap.pid 2>/dev/null || true",
        "ip -brief address | grep 10.1.4.160 || true",
        "ps -eo args | grep '^/bin/sleep' || true",
    )
    assert made.shell(SECOND, *left) == "/run/pages:"
