"""Real daemons of all releases on corosync: upgrades, downgrades, fencing, and the required feature level."""

from collections.abc import Iterator
from contextlib import ExitStack
from functools import partial

import pytest
from tests.corosync.mixed_rig import MixedRig, mixed_rig
from tests.corosync.storm_audit import lost
from tests.corosync.storm_rig import SERVICE, now_ms
from tests.support.releases import COMMITS, CURRENT, EARLY_RELEASES
from tests.support.tiers import mark_long_after
from tests.support.waiting import eventually

from standfast.lab.client_protocol import DaemonAction
from standfast.wire.protocol_versions import STORE_SINCE

pytestmark = [pytest.mark.lab, pytest.mark.timeout(600)]

NODES = ("vapp1", "vapp2", "vapp3")
TOTEM = '<totem token="5000"/>'  # long enough that no node is fenced merely because the host is busy
# Queries of the event log change no state, so they need not wait while an earlier release joins.
ON_ITS_WAY = "Invalid value 'Ledger"


class ClusterKeeper:
    """Creates a cluster on first use, and keeps it until it is closed."""

    def __init__(self) -> None:
        self._stack = ExitStack()
        self._cluster: MixedRig | None = None

    def get_cluster(self) -> MixedRig:
        if self._cluster is None:
            self._cluster = self._stack.enter_context(mixed_rig(max(COMMITS), totem=TOTEM))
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


def runs_release(mixed: MixedRig, name: str, release: int) -> bool:
    """Return whether a node's daemon behaves like that release, judging by the fields of its status."""
    status = mixed.rig.status(name)
    if release not in EARLY_RELEASES:
        return status.protocol == min(mixed.installed.values())
    has_release = any(node.local and node.release for node in status.nodes)
    return not status.protocol and has_release == (release == 2)


@pytest.mark.parametrize("first", mark_long_after(1, range(len(NODES))))
@pytest.mark.parametrize("old", mark_long_after(1, reversed(COMMITS)))
def test_upgrade_and_downgrade_touch_no_service(mixed: MixedRig, old: int, first: int) -> None:
    """Each node goes first, second and last. The simulator covers all permutations."""
    rig, order = mixed.rig, NODES[first:] + NODES[:first]
    mixed.install_all([old] * 3)
    for release in (CURRENT, old):
        for done, name in enumerate(order, 1):
            owner, since_ms = rig.owner(), now_ms()
            server = rig.web_server(owner)
            mixed.install(name, release)
            if mixed.releases.are_distinct:
                eventually(partial(runs_release, mixed, name, release), what=f"release {release} on {name}")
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
    rig.check_log(explained=("member.away",), possible=(ON_ITS_WAY,))


@pytest.mark.parametrize(
    "case",
    mark_long_after(
        1,
        [
            ((7, CURRENT, 7), "vapp1"),
            ((6, CURRENT, 6), "vapp1"),
            ((5, CURRENT, 5), "vapp1"),
            ((4, CURRENT, 4), "vapp1"),
            ((CURRENT, 2, 1), "vapp1"),
            ((CURRENT, 1, 2), "vapp1"),
            ((CURRENT, 1, 2), "vapp3"),
            ((CURRENT, CURRENT, 1), "vapp3"),
            ((3, CURRENT, 3), "vapp1"),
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
        possible=("member.away", "service.recoverable", "[TOTEM ]", "[KNET  ]", ON_ITS_WAY),
    )


@pytest.mark.long
@pytest.mark.parametrize("old", EARLY_RELEASES)
def test_old_node_limits_the_protocol_only_while_it_is_a_member(mixed: MixedRig, old: int) -> None:
    """After it has left, new features work. It is refused while one is in use, and admitted again afterwards."""
    rig = mixed.rig
    mixed.install_all((CURRENT, CURRENT, old))
    if not mixed.releases.are_distinct:
        return
    assert "upgrade all nodes" in mixed.typed("vapp1", f"! standfast service freeze {SERVICE} 2>&1")
    assert "upgrade vapp3 first" in mixed.typed("vapp1", "! standfast lock job -- true 2>&1")
    mixed.typed("vapp3", "standfast leave")
    eventually(lambda: rig.status("vapp1").protocol == CURRENT, what="the current protocol")
    owner = rig.owner(on="vapp1")
    server = rig.web_server(owner)
    mixed.typed("vapp1", f"standfast service freeze {SERVICE}")

    start_daemon(mixed, "vapp3")
    rig.logs(f"standfastd: it speaks protocol version {old}, but the cluster requires version {STORE_SINCE}")
    status = eventually(
        lambda: (seen := rig.status("vapp2")) and seen.services and seen, what="the next view"
    )
    assert (status.protocol, status.services[0].freeze_lifetime) == (CURRENT, "permanent")

    mixed.typed("vapp2", f"standfast service unfreeze {SERVICE}")
    start_daemon(mixed, "vapp3")
    mixed.all_take_part()
    assert (rig.status("vapp1").protocol, rig.web_server(owner)) == (old, server)
    assert "fence.began" not in rig.log()


@pytest.mark.long
@pytest.mark.parametrize("old", EARLY_RELEASES)
def test_shared_storage_and_clones_cannot_be_enabled_during_an_upgrade(mixed: MixedRig, old: int) -> None:
    """The old node coordinates, and does not see the new settings."""
    mixed.install_all((old, CURRENT, CURRENT))
    if not mixed.releases.are_distinct:
        return
    version = mixed.rig.status("vapp2").config_version
    assert "all nodes to be upgraded" in mixed.typed("vapp2", "! standfast storage enable --yes dlm 2>&1")
    for change in ('s,</cluster>,<dlm enabled="1"/>&,', 's,</rm>,<clone><service name="c"/></clone>&,'):
        edit = f'{change}; s,config_version=",&9,'
        update = f"cd /etc/cluster; sed '{edit}' cluster.conf >new.conf; ! ccs_tool update new.conf 2>&1"
        for name in ("vapp1", "vapp2"):
            assert "upgrade vapp1 first" in mixed.typed(name, update)
    assert {mixed.rig.status(name).config_version for name in NODES} == {version}


def start_daemon(mixed: MixedRig, name: str) -> None:
    """Start a node's daemon once the previous one has exited."""
    rig = mixed.rig
    eventually(
        lambda: not any("standfast.node.daemon" in command for _, _, command in rig.processes(name)),
        what=f"the exit of the daemon on {name}",
    )
    rig.lab.operate_daemon(name, DaemonAction.START)
