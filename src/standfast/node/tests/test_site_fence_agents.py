"""A site's own fence script restarts its node if it switches power, and is never undone if it blocks a network."""

from pathlib import Path

import pytest

from standfast.node.tests.test_fence_devices import TWO, fence, one, victim, work

AGENT = """#!/bin/sh
cd "$(dirname "$0")"
[ $# = 0 ] || exec echo '<resource-agent name="fence_site">
<parameters><parameter name="action"/><parameter name="port"/></parameters>
<actions><action name="on"/><action name="off"/><action name="reboot"/><action name="status"/></actions>
</resource-agent>'
eval "$(grep -E '^(action|port)=')"
echo "$action" >>calls
case $action in
  status) [ ! -e off.$port ] || exit 2 ;;
  on) rm -f off.$port ;;
  off) {off} ;;
  reboot) {reboot} ;;
esac
"""
CUT = "touch off.$port"
POWER_REBOOTS = {
    "starts a stopped machine": "rm -f off.$port",
    "ignores a stopped machine": "true",
    "refuses a stopped machine": "[ ! -e off.$port ]",
    "returns during the cycle": f"[ ! -e off.$port ] && {CUT}",
}


def install_agent(directory: Path, reboot: str, off: str = CUT) -> None:
    agent = directory / "fence_plugs"
    agent.write_text(AGENT.format(reboot=reboot, off=off))
    agent.chmod(0o755)


@pytest.mark.parametrize(("method", "outlets"), [(one(), 1), (TWO, 2)], ids=["one supply", "two supplies"])
@pytest.mark.parametrize("kind", POWER_REBOOTS)
def test_power_script_is_off_when_the_failover_begins_and_then_starts_its_node(
    tmp_path, kind, method, outlets
):
    install_agent(tmp_path, POWER_REBOOTS[kind])
    node, cut = victim(tmp_path, method), []

    def note_outlets(_):
        cut.extend(tmp_path.glob("off.*"))

    assert work(tmp_path, lambda devices, cancel: devices.fence(node, (), cancel, off=note_outlets)).ok
    assert (len(cut), list(tmp_path.glob("off.*"))) == (outlets, [])


@pytest.mark.parametrize("method", [one(), TWO], ids=["one link", "two links"])
@pytest.mark.parametrize("reboot", [CUT, "exit 1"])
def test_network_script_never_gets_on(tmp_path, reboot, method):
    install_agent(tmp_path, reboot)
    node = victim(tmp_path, method)
    assert fence(tmp_path, node).ok
    assert fence(tmp_path, node).ok  # the node is already isolated
    assert "on" not in (tmp_path / "calls").read_text().split()


def test_successful_reboot_does_not_confirm_a_fencing(tmp_path):
    install_agent(tmp_path, "true", off="true")
    assert not fence(tmp_path, victim(tmp_path, one())).ok


@pytest.mark.parametrize(
    ("reboot", "stays_off"), [("true", False), ("[ ! -e off.2 ]", False), (CUT, True), ("exit 1", True)]
)
def test_resumed_power_on_knows_the_kind_of_the_script(tmp_path, reboot, stays_off):
    install_agent(tmp_path, reboot)
    node = victim(tmp_path, one())
    cuts = fence(tmp_path, node).runs[:-1]
    (tmp_path / "off.2").touch()
    work(tmp_path, lambda devices, cancel: devices.restore_power(node, cuts, cancel))
    assert (tmp_path / "off.2").exists() == stays_off
