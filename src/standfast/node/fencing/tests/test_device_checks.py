"""The checks of fence devices: what this node finds before a device is needed."""

import asyncio
import os
from collections.abc import Awaitable, Callable
from pathlib import Path

import pytest
from msgspec.structs import replace
from tests.support.async_waits import found_in
from tests.support.fake_power_switch import Plugs

from standfast.cluster.participant_events import DevicesChecked, Event
from standfast.cluster.replication.initial_state import create_initial_state
from standfast.cluster.state import ClusterState, Member, MemberStatus
from standfast.conf.load import load
from standfast.fencing.device_checks import CheckReport, describe_failing_devices
from standfast.fencing.domain import Attempt, FenceDomain, Victim
from standfast.ids import BootId, Incarnation, NodeId
from standfast.membership.quorum import Ballot
from standfast.membership.votes import build_vote_table
from standfast.node.agents.executor import AgentExecutor
from standfast.node.agents.forkserver import ForkServer
from standfast.node.agents.installed_fence_agents import FenceAgentCatalog, build_agent_search_path
from standfast.node.fencing.device_checks import FenceDeviceChecker
from standfast.node.fencing.devices import FenceDeviceController
from standfast.node.services.gate import AgentCallGate
from standfast.wire.control.fencing import FencePath, Proof

ME, OTHER = NodeId(1), NodeId(2)
WAIT_S_MAX = 60.0


def list_warnings(state: ClusterState, reports: tuple[CheckReport, ...]) -> tuple[str, ...]:
    return tuple(describe_failing_devices(state.config.nodes, reports).values())


def state_with(folder: Path, status: MemberStatus, agent: str = "") -> ClusterState:
    """Return a state in which somebody waits for a check, and vapp2 has two supplies, which `agent` switches."""
    text = f"""<cluster name="c" config_version="1"><clusternodes><clusternode name="vapp1" nodeid="1"/>
<clusternode name="vapp2" nodeid="2"><fence><method name="power"><device name="pdu" port="2"/><device name="pdu" port="3"/>
</method></fence></clusternode></clusternodes><cman/>
<fencedevices><fencedevice name="pdu" agent="{agent or folder / "fence_plugs"}"/></fencedevices></cluster>"""
    loaded = load("cluster.conf", text.encode())
    assert loaded.cluster is not None, loaded.lines
    present, ballot = frozenset((ME, OTHER)), Ballot(table=build_vote_table(loaded.cluster))
    state = create_initial_state(
        loaded.cluster, text, epoch=1, by=ME, view_id=1, present=present, ballot=ballot, wall_s=0
    )
    member = Member(nodeid=OTHER, incarnation=Incarnation("i"), boot_id=BootId("b"), status=status)
    return replace(state, members=(member,), fence=FenceDomain(checks_asked=1))


Meanwhile = Callable[[Callable[[ClusterState], None]], Awaitable[None]]


async def nothing_else(_: Callable[[ClusterState], None]) -> None:
    """The state stays as it is."""


def check(
    folder: Path, state: ClusterState, meanwhile: Meanwhile = nothing_else, *, is_running: bool = True
) -> CheckReport:
    """Return what this node's check finds, while the state changes as `meanwhile` says."""

    async def run() -> CheckReport:
        done: asyncio.Future[CheckReport] = asyncio.get_running_loop().create_future()

        def tell(event: Event) -> None:
            assert isinstance(event, DevicesChecked)
            done.set_result(event.report)

        async with asyncio.timeout(WAIT_S_MAX), asyncio.TaskGroup() as tasks:
            (folder / "agents").mkdir()
            server = ForkServer(tuple(os.environ.items()), tasks)
            try:
                agency = AgentExecutor(folder / "agents", server)
                devices = FenceDeviceController(
                    agency,
                    AgentCallGate(lambda: None),
                    FenceAgentCatalog(agency, build_agent_search_path(""), ""),
                )
                states = [state]
                assurance = FenceDeviceChecker(
                    me=ME,
                    devices=devices,
                    get_active_state=lambda: states[-1],
                    dispatch=tell,
                    environ={},
                    is_running=lambda *_: asyncio.sleep(0, is_running),
                )

                def become(later: ClusterState) -> None:
                    states.append(later)
                    assurance.handle_state_change(later)

                become(state)
                checks = tasks.create_task(assurance.run())
                await meanwhile(become)
                report = await done
                checks.cancel()
                return report
            finally:
                await server.close()

    return asyncio.run(run())


@pytest.mark.parametrize(
    ("status", "count"), [(MemberStatus.ONLINE, 1), (MemberStatus.AWAY, 0)], ids=["runs", "is not there"]
)
def test_supply_that_is_off_while_its_node_runs_is_an_alarm(
    tmp_path: Path, status: MemberStatus, count: int
) -> None:
    plugs = Plugs(tmp_path, "2", "3")
    (plugs.folder / "3").write_text("off\n")
    state = state_with(tmp_path, status)
    found = list_warnings(state, (check(tmp_path, state),))
    assert len(found) == count, found
    assert all("it reports the running node vapp2 as off" in alarm for alarm in found)


def test_person_who_is_to_fence_is_no_device_that_fails(tmp_path: Path) -> None:
    state = state_with(tmp_path, MemberStatus.ONLINE, "fence_manual")
    report = check(tmp_path, state)
    assert {path.proof for path in report.paths} == {Proof.UNPROVEN}
    assert list_warnings(state, (report,)) == ()


def test_check_yields_to_a_fencing_at_its_device_and_continues_afterwards(tmp_path: Path) -> None:
    plugs = Plugs(tmp_path, "2", "3")
    plugs.has_fault("silent")
    state = state_with(tmp_path, MemberStatus.AWAY)
    victim = Victim(
        nodeid=OTHER,
        generation=1,
        reason="",
        since_ms=0,
        hold_until_ms=0,
        attempt=Attempt(number=1, by=NodeId(3)),
    )

    async def fencing(become: Callable[[ClusterState], None]) -> None:
        await found_in(plugs.folder, lambda: "status 2" in plugs.asked)
        become(replace(state, fence=replace(state.fence, victims=(victim,))))
        plugs.has_fault("")
        become(state)

    report = check(tmp_path, state, fencing)
    assert {(path.proof, path.text) for path in report.paths} == {(Proof.UNPROVEN, "")}
    assert (plugs.asked.count("status 2"), plugs.asked.count("status 3")) == (2, 1)


@pytest.mark.parametrize("fault", ["", "nameless"])
def test_check_proves_no_device_whatever_its_labels(tmp_path: Path, fault: str) -> None:
    Plugs(tmp_path, "2", "3", names="2,vapp2\n3,vapp2\n").has_fault(fault)
    report = check(tmp_path, state_with(tmp_path, MemberStatus.ONLINE))
    assert {(path.proof, path.text) for path in report.paths} == {(Proof.UNPROVEN, "")}


def test_check_that_somebody_wanted_before_this_daemon_came_is_not_made_again_at_once(tmp_path: Path) -> None:
    Plugs(tmp_path, "2", "3")
    state = state_with(tmp_path, MemberStatus.ONLINE)
    before = CheckReport(by=ME, round=1, version=1, at_s=0, joined_s=-1)  # another node has come since, too

    async def later(become: Callable[[ClusterState], None]) -> None:
        for _ in range(20):
            await asyncio.sleep(0)  # a check would have begun by now
        become(replace(state, fence=replace(state.fence, checks_asked=2)))

    state = replace(state, fence=replace(state.fence, reports=(before,)))
    assert check(tmp_path, state, later).round == 2


def test_warning_names_the_method_that_still_works(tmp_path: Path) -> None:
    paths = tuple(
        FencePath(victim=OTHER, method=name, device=name, agent="fence_lab", proof=proof, text="no answer")
        for name, proof in (("power", Proof.PROVEN), ("bmc", Proof.FAILED))
    )
    state = state_with(tmp_path, MemberStatus.ONLINE, "fence_manual")
    assert list_warnings(state, (replace(check(tmp_path, state), paths=paths),)) == (
        'fence device "bmc" failed its check on vapp1 (no answer); vapp2 can still be fenced by method "power"',
    )


@pytest.mark.parametrize("is_running", [True, False])
def test_off_is_evidence_only_if_the_node_responds_afterwards(tmp_path: Path, is_running: bool) -> None:
    (Plugs(tmp_path, "2", "3").folder / "3").write_text("off\n")
    report = check(tmp_path, state_with(tmp_path, MemberStatus.ONLINE), is_running=is_running)
    assert [one.kind for one in report.evidence] == ["reports-off"] * is_running


def test_single_wrong_answer_is_neither_evidence_nor_a_failure(tmp_path: Path) -> None:
    Plugs(tmp_path, "2", "3").has_fault("off-once")
    report = check(tmp_path, state_with(tmp_path, MemberStatus.ONLINE))
    assert (report.evidence, {path.proof for path in report.paths}) == ((), {Proof.UNPROVEN})
