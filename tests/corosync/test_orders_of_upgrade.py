"""Nodes of release 0.1.0 and of this one on corosync: in every order of nodes, forth and back, and when one is lost."""

from collections.abc import Iterator
from itertools import permutations

import pytest
from tests.corosync.mixed_town import MixedTown, mixed_town
from tests.corosync.storm_audit import lost
from tests.corosync.storm_town import SERVICE, now_ms

pytestmark = [pytest.mark.lab, pytest.mark.timeout(600)]

NODES = ("vapp1", "vapp2", "vapp3")
ON_ITS_WAY = (
    "Invalid value 'Ledger"  # sent just before a daemon of 0.1.0 came; it passes over that, and says so
)


@pytest.fixture(name="cluster", scope="module")
def _cluster() -> Iterator[MixedTown]:
    with mixed_town() as mixed:
        yield mixed


@pytest.fixture(name="mixed")
def _mixed(cluster: MixedTown) -> Iterator[MixedTown]:
    """Each test finds the first release on all nodes, and leaves it there."""
    cluster.town.begin()
    yield cluster
    print(cluster.town.log())


def upgraded(mixed: MixedTown) -> set[str]:
    """The nodes whose daemons say which release they are: that of 0.1.0 does not."""
    statuses = {name: mixed.town.status(name) for name in NODES}
    return {name for name, status in statuses.items() if any(n.local and n.release for n in status.nodes)}


@pytest.mark.parametrize("order", list(permutations(NODES)), ids="-".join)
def test_upgrade_and_the_way_back_touch_no_service(mixed: MixedTown, order: tuple[str, ...]) -> None:
    town, releases = mixed.town, mixed.releases
    for source in (releases.this, releases.first):
        for done, name in enumerate(order, 1):
            owner, since_ms = town.owner(), now_ms()
            server = town.web_server(owner)
            mixed.install(name, source)
            new = order[:done] if source is releases.this else order[done:]
            assert not releases.are_two or upgraded(mixed) == set(new)
            assert (town.owner(on=name), town.web_server(owner), town.silences(since_ms)) == (
                owner,
                server,
                (),
            )
            if done == 1:  # what one release has started, the other one stops
                goal = order[2] if owner == name else name
                mixed.typed(order[1], f"clusvcadm -r {SERVICE} -m {goal}")
                assert town.owner(on=goal) == goal
    town.check_address()
    town.check_log(explained=("member.away",), possible=(ON_ITS_WAY,))


@pytest.mark.parametrize(
    ("new", "victim"),
    [(("vapp1", "vapp2"), "vapp3"), (("vapp1",), "vapp1")],
    ids=("the last of the first release", "the only one of this release"),
)
def test_lost_node_is_fenced_by_the_other_release(
    mixed: MixedTown, new: tuple[str, ...], victim: str
) -> None:
    town = mixed.town
    for name in new:
        mixed.install(name, mixed.releases.this)
    if town.owner() != victim:
        mixed.typed("vapp2", f"clusvcadm -r {SERVICE} -m {victim}")
    town.lab.kill(victim)
    town.answers(since_ms=now_ms())
    assert town.owner(on="vapp2") != victim
    mixed.comes_back(victim)
    town.check_address()
    town.check_log(
        explained=lost(victim),
        possible=("member.away", "service.recoverable", "[TOTEM ]", "[KNET  ]", ON_ITS_WAY),
    )
    for name in new:
        mixed.install(name, mixed.releases.first)
