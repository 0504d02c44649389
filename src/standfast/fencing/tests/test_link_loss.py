"""Which node withdraws because of packet loss, and when."""

from random import Random

import pytest

from standfast.conf.load import load_cluster
from standfast.conf.model import Cluster
from standfast.fencing.link_loss import (
    PROBES_MAX,
    WITHDRAWAL_PERCENT,
    WITNESS,
    ProbeResult,
    choose_withdrawal_percent,
    find_lossy_peer,
    find_overdue_lease_ms,
    is_link_at_fault,
    is_loss_steady,
    is_peer_staying,
    must_yield_path,
)

LOST, REFUSED, ACCEPTED = ProbeResult
LEASE = 'agent="fence_watchdog" lease="1" lease_margin="auto"'
SERVER = '<cman quorum_dev_poll="3000"/><quorumd model="net" host="witness" votes="1"/>'
DISK = '<quorumd enabled="1" label="shop" votes="1"/>'
CLEAN, SILENT = [ACCEPTED] * PROBES_MAX, [LOST] * PROBES_MAX
LOSSY = [LOST, LOST, ACCEPTED, LOST] * (PROBES_MAX // 4)


def make_cluster(count: int, extra: str = "", device: str = LEASE) -> Cluster:
    fence = '<fence><method name="1"><device name="wd"/></method></fence>'
    nodes = "".join(
        f'<clusternode name="n{n}" nodeid="{n}">{fence}</clusternode>' for n in range(1, count + 1)
    )
    text = (
        f'<cluster name="shop" config_version="1"><clusternodes>{nodes}</clusternodes>{extra}'
        f'<fencedevices><fencedevice name="wd" {device}/></fencedevices></cluster>'
    )
    return load_cluster("cluster.conf", text.encode())


@pytest.mark.parametrize(
    ("count", "extra", "me", "probes", "verdict"),
    [
        pytest.param(3, "", 3, {1: LOSSY, 2: LOSSY}, True, id="the lossy node"),
        pytest.param(3, "", 1, {2: CLEAN, 3: LOSSY}, False, id="a healthy node"),
        pytest.param(3, "", 1, {2: SILENT, 3: LOSSY}, None, id="the peer alone has no quorum"),
        pytest.param(3, "", 1, {2: [LOST, REFUSED] * 100, 3: LOSSY}, None, id="a peer has no daemon"),
        pytest.param(3, "", 1, {2: SILENT, 3: SILENT}, None, id="an outage"),
        pytest.param(3, "", 1, dict.fromkeys((2, 3), SILENT + CLEAN), None, id="an outage that ends"),
        pytest.param(3, "", 1, dict.fromkeys((2, 3), CLEAN + SILENT), None, id="an outage that begins"),
        pytest.param(3, "", 3, {1: LOSSY[:20], 2: LOSSY[:20]}, None, id="too few probes"),
        pytest.param(5, "", 5, {1: SILENT, 2: LOSSY, 3: LOSSY, 4: LOSSY}, True, id="one of five is off"),
        pytest.param(2, SERVER, 1, {2: LOSSY, WITNESS: LOSSY}, True, id="the witness sees the loss"),
        pytest.param(2, SERVER, 2, {1: LOSSY, WITNESS: CLEAN}, False, id="the witness sees none"),
        pytest.param(2, SERVER, 1, {2: SILENT, WITNESS: LOSSY}, None, id="no node could take over"),
        pytest.param(2, DISK, 1, {2: LOSSY}, None, id="with a disk the lower ID stays"),
        pytest.param(2, DISK, 2, {1: LOSSY}, True, id="and the higher one withdraws"),
    ],
)
def test_only_a_node_that_the_others_can_spare_blames_its_link(count, extra, me, probes, verdict) -> None:
    assert is_link_at_fault(make_cluster(count, extra), me, probes, WITHDRAWAL_PERCENT) is verdict


@pytest.mark.parametrize(
    ("count", "probes", "peer"),
    [
        pytest.param(3, {2: LOSSY, 3: CLEAN}, 2, id="one lossy path"),
        pytest.param(3, {2: SILENT, 3: CLEAN}, None, id="a broken path"),
        pytest.param(3, {2: [LOST, REFUSED] * 100, 3: CLEAN}, None, id="the peer has no daemon"),
        pytest.param(3, {2: [LOST, *CLEAN[:9]] * 20, 3: CLEAN}, None, id="a light loss"),
        pytest.param(5, {2: LOSSY, 3: CLEAN, 4: SILENT, 5: SILENT}, None, id="the others need this vote"),
    ],
)
def test_path_is_suspected_only_if_the_others_can_spare_this_node(count, probes, peer) -> None:
    assert find_lossy_peer(make_cluster(count), 1, probes, WITHDRAWAL_PERCENT) == peer


@pytest.mark.parametrize(
    ("ring", "ends"), [((1, 2, 3), [2]), ((1, 3), [2]), ((2, 3), [1]), ((3,), []), ((), [])]
)
def test_at_most_one_end_of_a_lossy_path_withdraws(ring, ends) -> None:
    assert [me for me, peer in ((1, 2), (2, 1)) if must_yield_path(me, peer, ring)] == ends


@pytest.mark.parametrize(("age_ms", "verdict"), [(9_000, False), (15_000, True)])
def test_light_loss_is_blamed_only_if_the_ring_stays_stalled(age_ms: int, verdict: bool) -> None:
    cluster, light = make_cluster(3), [LOST, *CLEAN[:4]] * 40
    percent = choose_withdrawal_percent(cluster, 3, age_ms)
    assert is_link_at_fault(cluster, 3, {1: light, 2: light}, percent) is verdict
    assert is_link_at_fault(cluster, 1, {2: CLEAN, 3: light}, percent) is False


def test_light_loss_is_blamed_at_once_if_a_quorum_server_must_decide_afterwards() -> None:
    cluster, light = make_cluster(2, SERVER), [LOST, *CLEAN[:4]] * 40
    percent = choose_withdrawal_percent(cluster, 2, find_overdue_lease_ms(cluster, 2))
    assert is_link_at_fault(cluster, 2, {1: light, WITNESS: light}, percent)


@pytest.mark.parametrize(
    ("results", "is_staying"),
    [
        pytest.param(LOSSY, True, id="a lossy path"),
        pytest.param([*LOSSY, REFUSED], False, id="the peer has withdrawn"),
        pytest.param(LOSSY + CLEAN[:20], False, id="the loss has ended"),
        pytest.param([*SILENT[:49], ACCEPTED] * 4, False, id="the peer may not have noticed"),
    ],
)
def test_one_of_two_nodes_yields_only_to_a_peer_that_stays(results, is_staying) -> None:
    assert is_peer_staying(results) is is_staying


def test_link_that_flaps_or_was_repaired_has_no_steady_loss() -> None:
    assert is_loss_steady(LOSSY)
    assert not is_loss_steady(LOSSY + CLEAN[:20] + LOSSY)
    assert not is_loss_steady(LOSSY[:8])


@pytest.mark.parametrize(("percent", "least", "most"), [(5, 0, 0), (15, 0, 0), (30, 95, 100), (90, 60, 100)])
def test_share_of_tests_that_blame_a_link_with_random_loss(percent: int, least: int, most: int) -> None:
    cluster, rng, answered = make_cluster(3), Random(percent), (1 - percent / 100) ** 2

    def draw() -> list[ProbeResult]:
        return [ACCEPTED if rng.random() < answered else LOST for _ in range(PROBES_MAX)]

    verdicts = [is_link_at_fault(cluster, 3, {1: draw(), 2: draw()}, WITHDRAWAL_PERCENT) for _ in range(100)]
    assert least <= verdicts.count(True) <= most


@pytest.mark.parametrize(
    ("cluster", "age_ms"),
    [
        (make_cluster(3), 8_030),
        (make_cluster(2, SERVER), 4_800),
        (make_cluster(3, device='agent="fence_watchdog" lease="1" lease_margin="2"'), 4_000),
        (make_cluster(3, device='agent="fence_watchdog"'), None),
    ],
)
def test_link_is_tested_while_the_other_leases_can_still_be_saved(
    cluster: Cluster, age_ms: int | None
) -> None:
    assert find_overdue_lease_ms(cluster, 1) == age_ms
