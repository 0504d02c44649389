"""Real daemons of this release and the previous one on corosync: upgrades, downgrades, fencing, and the floor."""

import json
from collections.abc import Iterator
from contextlib import ExitStack
from functools import partial
from shlex import quote

import pytest
from packages.scripts import pieces
from tests.corosync.mixed_rig import MixedRig, mixed_rig
from tests.corosync.storm_audit import lost
from tests.corosync.storm_rig import SERVICE, now_ms
from tests.support.releases import CURRENT, PREVIOUS, has_history
from tests.support.tiers import mark_long_after
from tests.support.waiting import eventually

from standfast.wire.protocol_versions import CLUSTER_TOO_OLD

pytestmark = [pytest.mark.lab, pytest.mark.timeout(600)]

NODES = ("vapp1", "vapp2", "vapp3")
TOTEM = '<totem token="5000"/>'  # long enough that no node is fenced merely because the host is busy


class ClusterKeeper:
    """Creates a cluster on first use, and keeps it until it is closed."""

    def __init__(self) -> None:
        self._stack = ExitStack()
        self._cluster: MixedRig | None = None

    def get_cluster(self) -> MixedRig:
        if self._cluster is None:
            self._cluster = self._stack.enter_context(mixed_rig(PREVIOUS, totem=TOTEM))
        return self._cluster

    def close(self) -> None:
        self._cluster = None
        self._stack.close()


@pytest.fixture(name="keeper", scope="module")
def _keeper() -> Iterator[ClusterKeeper]:
    keeper = ClusterKeeper()
    yield keeper
    keeper.close()


@pytest.fixture(name="mixed")
def _mixed(keeper: ClusterKeeper, request: pytest.FixtureRequest) -> Iterator[MixedRig]:
    """The shared cluster, with whatever releases the previous test installed. It is replaced after a failure."""
    cluster, failures = keeper.get_cluster(), request.session.testsfailed
    cluster.rig.begin()
    yield cluster
    print(cluster.rig.log())
    if request.session.testsfailed > failures:
        keeper.close()


def speaks_oldest_protocol(mixed: MixedRig, name: str) -> bool:
    return mixed.rig.status(name).protocol == min(mixed.installed.values())


@pytest.mark.parametrize("first", mark_long_after(1, range(len(NODES))))
def test_upgrade_and_downgrade_touch_no_service(mixed: MixedRig, first: int) -> None:
    """Each node goes first, second and last. The simulator covers all permutations."""
    rig, order = mixed.rig, NODES[first:] + NODES[:first]
    mixed.install_all([PREVIOUS] * 3)
    assert run_package_check(mixed, order[0]) == "accepted\n"
    for release in (CURRENT, PREVIOUS):
        for done, name in enumerate(order, 1):
            owner, since_ms = rig.owner(), now_ms()
            server = rig.web_server(owner)
            mixed.install(name, release)
            if mixed.releases.are_distinct:
                eventually(partial(speaks_oldest_protocol, mixed, name), what=f"release {release} on {name}")
            assert (rig.owner(on=name), rig.web_server(owner), rig.silences(since_ms)) == (
                owner,
                server,
                (),
            )
            if done == 1:  # what one release has started, the other one stops
                goal = order[2] if owner == name else name
                mixed.typed(order[1], f"clusvcadm -r {SERVICE} -m {goal}")
                assert rig.owner(on=goal) == goal
    rig.check_address()
    rig.check_log(explained=("member.away",))


@pytest.mark.parametrize(
    "case",
    mark_long_after(
        1,
        [
            ((PREVIOUS, CURRENT, PREVIOUS), "vapp1"),
            ((CURRENT, PREVIOUS, CURRENT), "vapp1"),
            ((CURRENT, CURRENT, PREVIOUS), "vapp3"),
        ],
    ),
    ids=str,
)
def test_lost_node_is_fenced_by_another_release(mixed: MixedRig, case: tuple[tuple[int, ...], str]) -> None:
    rig, (releases, victim) = mixed.rig, case
    mixed.install_all(releases)
    if rig.owner() != victim:
        mixed.typed("vapp2", f"clusvcadm -r {SERVICE} -m {victim}")
    rig.lab.kill(victim)
    rig.answers(since_ms=now_ms())
    assert rig.owner(on="vapp2") != victim
    mixed.comes_back(victim)
    rig.check_address()
    rig.check_log(
        explained=lost(victim),
        possible=("member.away", "service.recoverable", "[TOTEM ]", "[KNET  ]"),
    )


def run_package_check(mixed: MixedRig, name: str) -> str:
    """Run the script with which this release's package begins an upgrade, and return its output and exit status."""
    programs = mixed.releases.python.parent
    script = pieces("99.0.0", programs)["replacing"].replace("/usr/lib/standfast/bin", str(programs))
    return mixed.typed(name, f"sh -ec {quote(script)} 2>&1 && echo accepted || echo refused")


@pytest.mark.long
@pytest.mark.skipif(not has_history(), reason="a shallow clone has no earlier release")
def test_older_cluster_refuses_the_package_and_the_restart_and_upgrades_after_a_full_stop() -> None:
    with mixed_rig(PREVIOUS - 1, nodes=2, totem=TOTEM) as mixed:
        rig = mixed.rig
        owner, since_ms = rig.owner(), now_ms()
        server = rig.web_server(owner)
        assert run_package_check(mixed, owner).endswith(f"{CLUSTER_TOO_OLD}\nrefused\n")
        mixed.put(owner, CURRENT)

        assert CLUSTER_TOO_OLD in mixed.typed(owner, "! standfast node restart-daemon 2>&1")
        assert (rig.owner(), rig.web_server(owner), rig.silences(since_ms)) == (owner, server, ())
        assert "member.away" not in rig.log()

        (other,) = rig.others(owner)
        mixed.typed(other, "setsid standfast-ricci </dev/null >/dev/null 2>&1 &")
        eventually(lambda: mixed.typed(other, "sleep 0.5; ss -Hltn sport 11111"), what="the management agent")
        code = json.loads(mixed.typed(other, "standfast node pair --json"))["code"]
        mixed.typed(owner, f"standfast cluster stop --yes --pair {other}={code}")  # as the refusal advises
        eventually(lambda: all(rig.status(name) is None for name in rig.names), what="the end of all daemons")
        assert run_package_check(mixed, other) == "accepted\n"
        mixed.start(CURRENT)

        assert rig.status(rig.owner()).protocol == CURRENT
        assert "fence.began" not in rig.log()
