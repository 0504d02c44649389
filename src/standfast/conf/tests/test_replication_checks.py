"""The validation of clones with `replication`."""

import pytest

from standfast.conf.load import load

VALID = 'primaries="1" replication="degrade"'


@pytest.mark.parametrize(
    ("attributes", "agent", "codes"),
    [
        ('primaries="1" replication=" Strict" sync_standbys="2" max_lag="1G"', "fence_apc", set()),
        ('primaries="1" replication="yes"', "fence_apc", {"I401"}),
        ('primaries="1" max_lag="1M"', "fence_apc", {"I401"}),
        (f'{VALID} max_lag="5s"', "fence_apc", {"I401"}),
        (f'{VALID} sync_standbys="0"', "fence_apc", {"I401"}),
        ('replication="async"', "fence_apc", {"I460"}),
        (f'{VALID} copies="2"', "fence_apc", {"I460"}),
        (f'{VALID} sync_standbys="3"', "fence_apc", {"I461"}),
        (VALID, "/usr/sbin/fence_brocade", {"I462"}),
    ],
)
def test_findings(attributes, agent, codes):
    nodes = "".join(
        f'<clusternode name="n{n}" nodeid="{n}"><fence><method name="m"><device name="d" port="{n}"/></method></fence>'
        "</clusternode>"
        for n in (1, 2, 3)
    )
    text = f"""<cluster name="c" config_version="1"><clusternodes>{nodes}</clusternodes>
<fencedevices><fencedevice name="d" agent="{agent}"/></fencedevices><rm>
<clone {attributes}>
<service name="db"><ocf.test.db name="db"/></service></clone></rm></cluster>"""
    loaded = load("cluster.conf", text.encode())
    assert {one.code for one in loaded.findings if one.spot.line == 3} == codes
    assert (loaded.cluster is None) == bool(codes)
