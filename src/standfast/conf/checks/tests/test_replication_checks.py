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
        (f'{VALID} nosync="n3" noread="n2, n3"', "fence_apc", set()),
        ('primaries="1" nosync="n3"', "fence_apc", {"I401"}),
        (f'{VALID} nosync="n2,n3"', "fence_apc", {"I465"}),
        (f'{VALID} noread="n4"', "fence_apc", {"I466"}),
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


@pytest.mark.parametrize(
    ("policy", "count", "is_valid"), [("degrade", 2, True), ("degrade", 3, False), ("strict", 2, False)]
)
def test_drbd_needs_a_degrading_pair(policy, count, is_valid):
    nodes = "".join(f'<clusternode name="n{n}" nodeid="{n + 1}"/>' for n in range(count))
    text = f"""<cluster name="c" config_version="1"><clusternodes>{nodes}</clusternodes><rm>
<clone primaries="1" replication="{policy}"><service name="d"><drbd-replica name="d" resource="r0"/></service></clone>
</rm></cluster>"""
    assert ("I463" not in {one.code for one in load("cluster.conf", text.encode()).findings}) == is_valid


@pytest.mark.parametrize(
    ("wrapper", "is_reported"),
    [("{}", True), ('<clone primaries="1">{}</clone>', True), (f"<clone {VALID}>{{}}</clone>", False)],
)
def test_replica_without_replication_is_a_warning(wrapper, is_reported):
    nodes = "".join(f'<clusternode name="n{n}" nodeid="{n}"/>' for n in (1, 2))
    service = wrapper.format('<service name="d"><postgresql-replica name="d" directory="/d"/></service>')
    text = f'<cluster name="c" config_version="1"><clusternodes>{nodes}</clusternodes><rm>{service}</rm></cluster>'
    loaded = load("cluster.conf", text.encode())
    assert loaded.cluster
    assert ("I464" in {one.code for one in loaded.findings}) == is_reported
