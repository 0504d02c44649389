"""standfast node start and node stop where corosync was there first: systemd's units, and the example that a package starts.

systemd itself is not run here; a small program in its place starts and stops the same programs, and notes how it is asked.
"""

from collections.abc import Iterator

import pytest
from tests.corosync.machines import DOWN, UP, Machine, machines, short_folder

pytestmark = [pytest.mark.lab, pytest.mark.timeout(300)]

EXAMPLE = """totem {
    version: 2
    cluster_name: debian
    crypto_cipher: none
    crypto_hash: none
}
logging {
    to_stderr: no
    to_syslog: no
}
quorum {
    provider: corosync_votequorum
}
nodelist {
    node {
        name: node1
        nodeid: 1
        ring0_addr: 127.0.0.1
    }
}
system {
    allow_knet_handle_fallback: yes
}
"""

SYSTEMCTL = """#!/bin/sh
echo "$*" >>/run/systemctl.calls
case "$1 $2" in
"cat corosync-qdevice.service") exit 1 ;;
"is-active "*)
    if [ -e /run/corosync.pid ]; then echo active
    elif [ -e /run/restarting ]; then echo activating
    else echo inactive; fi ;;
"start corosync.service") corosync || exit 1; until corosync-cmapctl -g totem.cluster_name; do sleep 0.1; done ;;
"start standfastd.service") standfastd --engine corosync 2>/dev/null ;;
"stop "*)
    rm -f /run/restarting
    [ ! -e /run/corosync.pid ] || kill $(cat /run/corosync.pid)
    while [ -e /run/corosync.pid ]; do sleep 0.1; done ;;
esac
"""


@pytest.fixture(name="node")
def _node() -> Iterator[Machine]:
    with short_folder() as folder, machines(folder, 2) as (node, _):
        yield node


def test_example_of_the_package_makes_room(node: Machine) -> None:
    node.corosync_conf.write_text(EXAMPLE)
    node.must("corosync")
    said = node.must(*UP)
    assert 'stopping the single-node example cluster "debian" of the corosync package' in said
    assert node.members() == ["vapp1"]
    assert (node.corosync_conf.parent / "corosync.conf.before-standfast").read_text() == EXAMPLE


def put_systemd(node: Machine) -> None:
    """Let the small program rule the machine."""
    node.must("mkdir", "-p", "/run/systemd/system")
    node.must("mount", "-t", "tmpfs", "none", "/usr/local/sbin")
    node.must("sh", "-c", f"cat >/usr/local/sbin/systemctl <<'END'\n{SYSTEMCTL}END\n")
    node.must("chmod", "755", "/usr/local/sbin/systemctl")


def changes(node: Machine) -> list[str]:
    """What systemd was asked to start and to stop."""
    calls = node.must("cat", "/run/systemctl.calls").splitlines()
    return [call for call in calls if call.startswith(("start ", "stop "))]


def test_node_that_the_units_would_not_start_is_refused(node: Machine) -> None:
    put_systemd(node)
    text = node.refuses(*UP, "--name", "vapp2")
    assert "systemd starts this machine as vapp1, not as vapp2" in text
    assert "set in /etc/default/standfast: CMAN_NODENAME=vapp2" in text
    assert node.runs() == []


def test_units_are_started_and_stopped_where_systemd_rules(node: Machine) -> None:
    put_systemd(node)
    node.must(*UP)
    assert node.members() == ["vapp1"]
    node.must(*DOWN)
    assert node.runs() == []
    assert changes(node) == [
        "start corosync.service",
        "start standfastd.service",
        "stop standfastd.service corosync.service",
    ]


def test_units_that_systemd_is_about_to_start_are_stopped_too(node: Machine) -> None:
    put_systemd(node)
    assert node.must(*DOWN).endswith("this node is already down\n[  OK  ]\n")
    node.must("touch", "/run/restarting")  # the daemon has failed, and comes back in a second, with corosync
    assert node.must(*DOWN).endswith("this node is down\n[  OK  ]\n")
    assert changes(node) == ["stop standfastd.service corosync.service"]
