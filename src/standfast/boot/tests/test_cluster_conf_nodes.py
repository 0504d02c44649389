"""The node entries that the boot server adds to cluster.conf."""

import os
from functools import partial

import pytest

from standfast.boot.cluster_conf_nodes import add_nodes_to_conf, remove_nodes_from_conf
from standfast.conf.load import load_cluster
from standfast.this_machine.facts import collect_machine_facts

CONF = """\
<cluster name="c" config_version="1">
  <clusternodes>
    <clusternode name="127.0.0.1" nodeid="1"><unfence><device name="switch" action="on"/></unfence></clusternode>
  </clusternodes>
  <fencedevices>
    <fencedevice name="disks" agent="fence_scsi" devices="/dev/shared" key_value="hash"/>
    <fencedevice name="switch" agent="fence_custom"/>
    <fencedevice name="manual" agent="fence_manual"/>
  </fencedevices>
</cluster>
"""


@pytest.mark.parametrize(("device", "is_unfenced"), [("disks", True), ("switch", True), ("manual", False)])
def test_added_node_is_unfenced_if_its_agent_needs_it_or_other_nodes_are(
    device: str, *, is_unfenced: bool
) -> None:
    see = partial(collect_machine_facts, os.environ)
    text = add_nodes_to_conf(CONF, ["127.0.0.2"], device, ["plug={node}", "action=off"], see)
    steps = load_cluster("f", text.encode()).nodes[1].unfence
    found = [(step.device, step.arguments[:2]) for step in steps]
    assert found == [(device, (("plug", "127.0.0.2"), ("action", "on")))] * is_unfenced


@pytest.mark.parametrize(("members", "mentions"), [("ac", 0), ("c", 1)])
def test_removed_node_leaves_a_failover_domain_that_has_others(members: str, mentions: int) -> None:
    nodes = "".join(f'<clusternode name="{name}" nodeid="{i}"/>' for i, name in enumerate("abc", 1))
    domain = "".join(f'<failoverdomainnode name="{name}"/>' for name in members)
    text = remove_nodes_from_conf(
        f'<cluster name="x" config_version="1"><clusternodes>{nodes}</clusternodes><rm><failoverdomains>'
        f'<failoverdomain name="d">{domain}</failoverdomain></failoverdomains></rm></cluster>',
        ["c"],
    )
    assert (text.count('"c"'), "two_node" in text) == (mentions, False)
