"""Machines whose interfaces take larger packets than their network, as in containers: one end of a virtual cable differs."""

import pytest
from tests.corosync.machines import machines, short_folder, start_all

pytestmark = [pytest.mark.lab, pytest.mark.timeout(300), pytest.mark.long]


def test_packets_that_are_too_large_are_named_and_cluster_conf_says_how_large_they_may_be() -> None:
    with short_folder() as folder, machines(folder, 2) as two:
        for machine in two:
            machine.must("ip", "link", "set", "eth0", "mtu", "9000")

        said = two[0].refuses("standfast", "node", "start")
        assert "packets of 9000 bytes cannot be sent to vapp2" in said
        assert "ip link set eth0 mtu 1500" in said
        assert "packets of 9000 bytes do not reach vapp2" in two[0].run("standfast", "doctor").stdout

        for machine in two:
            machine.edit("<totem ", '<totem knet_mtu="1300" ')
        start_all(two)
        assert two[0].members() == ["vapp1", "vapp2"]
