"""`standfast config check` compares clones with the agents of the package resource-agents."""

import os

import pytest

from standfast.this_machine.facts import load_with_machine_facts

pytestmark = pytest.mark.system

PGSQL = '<ocf.heartbeat.pgsql name="p" rep_mode="sync"/>'
STATEFUL = '<ocf.heartbeat.Stateful name="s"/>'
WITH_ROLE = '<ocf.heartbeat.Stateful name="s"><action name="monitor" role="{}" interval="20"/></ocf.heartbeat.Stateful>'


def make_clone(resources, attributes='primaries="1"'):
    return f'<clone copies="all" {attributes}><service name="db">{resources}</service></clone>'


@pytest.mark.parametrize(
    ("rm", "codes"),
    [
        (make_clone(PGSQL + STATEFUL), []),
        (f"<resources>{PGSQL}</resources>" + make_clone('<ocf.heartbeat.pgsql ref="p"/>'), []),
        (make_clone('<ocf.heartbeat.ethmonitor __id="link" interface="eth0"/>', ""), []),
        (
            make_clone(WITH_ROLE.format("Master")),
            [],
        ),
        (make_clone(WITH_ROLE.format("leader")), ["I453"]),
        (
            '<resources><ocf.heartbeat.Stateful name="s" __id="x"/></resources>'
            + make_clone('<ocf.heartbeat.Stateful ref="s"/>'),
            [],
        ),
        (make_clone(PGSQL, ""), ["I136"]),
        (f'<service name="db">{STATEFUL}</service>', ["I131"]),
        (make_clone('<ocf.heartbeat.Dummy name="d"/>'), ["I450"]),
        (make_clone('<ocf.absent.agent name="d"/>'), ["I71"]),
        (make_clone('<ocf.heartbeat.Stateful name="s" __id="a b"/>'), ["I451"]),
        (make_clone(STATEFUL + '<ocf.heartbeat.Dummy name="s"/>'), ["I452"]),
    ],
)
def test_findings(rm, codes):
    text = f"""<cluster name="c" config_version="1"><clusternodes><clusternode name="n" nodeid="1"/></clusternodes>
<rm>{rm}</rm></cluster>"""
    loaded = load_with_machine_facts("cluster.conf", text.encode(), os.environ)
    assert [one.code for one in loaded.findings if one.spot.line == 2] == codes
