"""standfast node pair on a machine that systemd rules: the agent is off until then, and on from then on."""

import pytest
from tests.corosync.booted import two_machines
from tests.support.waiting import eventually

pytestmark = [pytest.mark.lab, pytest.mark.timeout(300), pytest.mark.long]


def test_agent_is_off_until_somebody_pairs_and_on_from_then_on() -> None:
    with two_machines() as (node, _):
        node.install()
        node.power_on()
        eventually(lambda: node.unit("multi-user.target", "ActiveState") == "active", what="it is booted")
        assert node.unit("standfast-ricci", "ActiveState") == "inactive"

        said = node.must("standfast", "node", "pair")

        assert "start it" not in said
        assert node.unit("ricci", "Id") == "standfast-ricci.service"
        assert node.unit("ricci", "ActiveState") == "active"
        assert node.unit("ricci", "UnitFileState") == "enabled"
        assert "11111" in node.must("ss", "--listening", "--tcp", "--numeric")


def test_agent_starts_at_boot_where_a_file_says_so() -> None:
    with two_machines() as (node, _):
        node.install()
        node.put(
            "/etc/systemd/system/multi-user.target.d/ricci.conf", "[Unit]\nWants=standfast-ricci.service\n"
        )
        node.power_on()
        eventually(lambda: node.unit("standfast-ricci", "ActiveState") == "active", what="the agent runs")
