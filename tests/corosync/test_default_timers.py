"""Real corosync follows the two-node defaults through an upgrade, a downgrade and a third node."""

import pytest
from tests.corosync.mixed_rig import mixed_rig
from tests.support.releases import CURRENT
from tests.support.waiting import eventually

pytestmark = [pytest.mark.lab, pytest.mark.long]

KEYS = ("token", "consensus", "hold")
GENERAL, TWO_NODES, THREE_NODES = (3000, 3600, 561), (3000, 1800, 180), (2800, 3360, 180)
THIRD = '<clusternode name="10.1.4.9" nodeid="3"/>'


def await_timers(rig, expected):
    commands = [f"corosync-cmapctl -g runtime.config.totem.{key}" for key in KEYS]

    def read(node):
        return tuple(int(line.split()[-1]) for line in rig.shell(node, *commands).splitlines())

    eventually(lambda: {read(node) for node in rig.names} == {expected}, what=f"timers {expected}")


def test_both_nodes_change_their_timers_together():
    with mixed_rig(2, nodes=2, totem="", edit='s/two_node="1" expected_votes="1"//') as mixed:
        rig = mixed.rig
        old = GENERAL if mixed.releases.are_distinct else TWO_NODES
        mixed.install("vapp1", CURRENT)
        await_timers(rig, old)
        mixed.install("vapp2", CURRENT)
        await_timers(rig, TWO_NODES)
        mixed.install("vapp1", 2)
        await_timers(rig, old)
        mixed.install("vapp1", CURRENT)
        await_timers(rig, TWO_NODES)

        edit = f's|</clusternodes>|{THIRD}&|; s/config_version="1"/config_version="2"/'
        mixed.typed("vapp2", f"sed '{edit}' /etc/cluster/cluster.conf >/run/new; ccs_tool update /run/new")
        await_timers(rig, THREE_NODES)
        assert "member.lost" not in rig.log()
