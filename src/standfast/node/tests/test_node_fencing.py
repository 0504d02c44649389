"""Fencing one victim from this node: methods in order, all devices of a method, and the second look before anything."""

import asyncio
import logging
import os
import time
from collections.abc import Callable
from pathlib import Path

import pytest
from msgspec.structs import replace
from tests.support.fake_power_switch import Plugs

from standfast.cluster.participant_events import Event, FenceAttemptEnded
from standfast.cluster.replication.initial_state import create_initial_state
from standfast.cluster.state import ClusterState, Member, MemberStatus
from standfast.conf.load import load
from standfast.conf.model import ClusterNode, FenceMethod, FenceStep
from standfast.fencing.domain import AttemptId, BeginFencing, add_victim, begin_attempt
from standfast.fencing.two_node_race import RaceAction, RaceDecision, Turn
from standfast.ids import BootId, Incarnation, NodeId
from standfast.membership.quorum import Ballot
from standfast.membership.votes import build_vote_table
from standfast.node.agents.executor import AgentExecutor
from standfast.node.agents.forkserver import ForkServer
from standfast.node.agents.installed_fence_agents import FenceAgentCatalog, build_agent_search_path
from standfast.node.fencing.attempts import DecideFenceRace, FenceAttemptRunner
from standfast.node.fencing.devices import FenceDeviceController
from standfast.node.services.gate import AgentCallGate
from standfast.node.tests.test_fence_devices import fence
from standfast.wire.control.fencing import NO_METHOD_TEXT

ME, VICTIM = NodeId(1), NodeId(2)
ATTEMPT: AttemptId = (VICTIM, 1, 1)
WAIT_S_MAX = 20.0
TWO_NODE = 'two_node="1" expected_votes="1"'

AGENT = """#!/bin/sh
# An agent without metadata. Notes its input; fails, with that input, where it is told to.
[ "$1" = -o ] && exit 1
input=$(cat)
{ echo "begin $*"; echo "$input"; env | grep -c .; } >>%(folder)s/asked
case "$input" in *fail=yes*) echo "$input" | grep passwd; echo "cannot, for $input" | grep cannot; exit 1 ;; esac
"""


async def at_once(nodeid: NodeId, give_up: asyncio.Future[None]) -> None:
    """No victim is only late."""


async def unhindered(victim: ClusterNode, number: int, give_up: asyncio.Future[None]) -> None:
    """A majority has decided."""


def state_with(methods: str, *, by: NodeId = ME, cman: str = "") -> ClusterState:
    """Return a state in which the victim has these methods and an attempt on it is under way."""
    text = f"""<cluster name="c" config_version="1"><clusternodes>
<clusternode name="vapp1" nodeid="1"/>
<clusternode name="vapp2" nodeid="2"><fence>{methods}</fence></clusternode></clusternodes><cman {cman}/>
<fencedevices><fencedevice name="good" agent="fence_note" passwd="hush-7"/>
<fencedevice name="bad" agent="fence_note" passwd="hush-7" fail="yes"/>
<fencedevice name="plugs" agent="fence_plugs"/>
<fencedevice name="gone" agent="fence_that_is_not_there"/><fencedevice name="yes" agent="true"/></fencedevices></cluster>"""
    loaded = load("cluster.conf", text.encode())
    assert loaded.cluster is not None, loaded.lines
    present = frozenset((ME,))
    ballot = Ballot(table=build_vote_table(loaded.cluster))
    state = create_initial_state(
        loaded.cluster, text, epoch=1, by=ME, view_id=1, present=present, ballot=ballot, wall_s=0
    )
    domain = replace(state.fence, victims=(), generations=0)
    domain = add_victim(
        domain, VICTIM, reason="lost", now_ms=0, hold_until_ms=0, incarnation=None, boot_id=None
    )
    begin = BeginFencing(nodeid=VICTIM, generation=1, number=1, by=by, because="lost")
    return replace(state, fence=begin_attempt(domain, begin, 0))


def method(name: str, *devices: str) -> str:
    rows = "".join(f'<device name="{device}" port="{number}"/>' for number, device in enumerate(devices, 1))
    return f'<method name="{name}">{rows}</method>'


class Bench:
    """A folder with a fence agent, and what it was asked."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        (folder / "agents").mkdir()
        agent = folder / "fence_note"
        agent.write_text(AGENT % {"folder": folder})
        agent.chmod(0o755)

    @property
    def asked(self) -> str:
        """All input that the agent has got."""
        path = self.folder / "asked"
        return path.read_text() if path.exists() else ""

    def fence(
        self,
        state: ClusterState | None,
        attempt: AttemptId = ATTEMPT,
        *,
        synced: tuple[NodeId, ...] = (ME,),
        meanwhile: Callable[[FenceAttemptRunner], None] | None = None,
        then: Callable[[FenceAttemptRunner, int], None] = lambda attempts, number: None,
        judge: DecideFenceRace = unhindered,
    ) -> list[Event]:
        """Make one attempt and return what was told; `then` is called after each event, with its number."""

        async def run() -> list[Event]:
            told: list[Event] = []
            async with asyncio.timeout(WAIT_S_MAX), asyncio.TaskGroup() as tasks:
                server = ForkServer(tuple(os.environ.items()), tasks)
                try:
                    async with asyncio.TaskGroup() as work:
                        agency = AgentExecutor(self.folder / "agents", server)
                        book = FenceAgentCatalog(agency, build_agent_search_path(str(self.folder)), "")

                        def tell(event: Event) -> None:
                            told.append(event)
                            then(attempts, len(told))

                        attempts = FenceAttemptRunner(
                            me=ME,
                            devices=FenceDeviceController(agency, AgentCallGate(lambda: None), book),
                            tasks=work,
                            dispatch=tell,
                            synced=lambda: (state, synced),
                            let_start=at_once,
                            decide_race=judge,
                        )
                        attempts.start_attempt(attempt)
                        if meanwhile is not None:
                            meanwhile(attempts)
                finally:
                    await server.close()
            return told

        return asyncio.run(run())


@pytest.fixture
def bench(tmp_path: Path) -> Bench:
    return Bench(tmp_path)


def ended(told: list[Event]) -> FenceAttemptEnded:
    (event,) = told
    assert isinstance(event, FenceAttemptEnded)
    return event


def test_first_method_that_succeeds_whole_ends_the_attempt(bench: Bench) -> None:
    told = bench.fence(state_with(method("power", "good", "good") + method("fabric", "good")))
    assert (ended(told).fenced, ended(told).text) == (True, "method power, agent fence_note")
    assert [line for line in bench.asked.splitlines() if line.startswith("port=")] == ["port=1", "port=2"]


def test_wait_for_a_watchdog_runs_while_the_first_method_is_tried(tmp_path: Path) -> None:
    slow = tmp_path / "fence_slow"
    slow.write_text('#!/bin/sh\n[ "$1" = -o ] || sleep 2\nexit 1\n')
    slow.chmod(0o755)
    steps = (
        FenceStep(device="bmc", agent=str(slow), arguments=()),
        FenceStep(device="watchdog", agent="fence_watchdog", arguments=(("wait", "3"),)),
    )
    methods = tuple(FenceMethod(name=step.device, steps=(step,)) for step in steps)
    done = fence(tmp_path, ClusterNode(name="vapp2", nodeid=VICTIM, methods=methods))
    assert (done.ok, done.runs[-1].said.startswith("Success: 1 s have passed")) == (True, True), done


def test_agent_gets_its_lines_in_order_and_no_argument(bench: Bench) -> None:
    bench.fence(state_with(method("power", "good")))
    lines = bench.asked.splitlines()
    assert lines[:5] == ["begin ", "port=1", "nodename=vapp2", "agent=fence_note", "passwd=hush-7"]


def test_device_that_fails_ends_its_method_and_the_next_one_is_tried(bench: Bench) -> None:
    told = bench.fence(state_with(method("power", "good", "bad", "good") + method("fabric", "good")))
    assert (ended(told).fenced, ended(told).text) == (True, "method fabric, agent fence_note")
    assert [line for line in bench.asked.splitlines() if line.startswith("port=")] == [
        "port=1",
        "port=2",
        "port=1",
    ]


def test_attempt_fails_with_every_methods_reason_and_no_password(bench: Bench) -> None:
    told = ended(bench.fence(state_with(method("power", "bad") + method("fabric", "gone"))))
    assert not told.fenced
    assert 'method "power": fence_note for device "bad" returned 1: cannot' in told.text
    assert 'method "fabric": agent "fence_that_is_not_there" is not installed' in told.text
    assert "hush-7" not in told.text


def test_reason_is_what_an_snmp_agent_says_before_its_advice(bench: Bench) -> None:
    (bench.folder / "fence_note").write_text("""#!/bin/sh
[ "$1" = -o ] && exit 1
cat >&2 <<'END'
ERROR:root:Returned 1: Timeout: No Response from 10.1.4.21:161.


ERROR:root:Please use '-h' for usage

END
exit 1
""")
    told = ended(bench.fence(state_with(method("power", "good"))))
    assert told.text.endswith(
        'for device "good" returned 1: Returned 1: Timeout: No Response from 10.1.4.21:161.'
    )


def test_program_that_is_no_fence_agent_fences_nobody(bench: Bench) -> None:
    told = ended(bench.fence(state_with(method("power", "yes"))))
    assert not told.fenced
    assert '"true" is not a fence agent' in told.text


def test_agent_that_may_not_be_executed_is_distinguished_from_one_that_is_not_there(bench: Bench) -> None:
    (bench.folder / "fence_note").chmod(0o644)
    told = ended(bench.fence(state_with(method("power", "good"))))
    assert f"is not executable; run: chmod 755 {bench.folder}/fence_note" in told.text


def test_device_that_fails_again_and_again_is_logged_once(
    bench: Bench, caplog: pytest.LogCaptureFixture
) -> None:
    def again(attempts: FenceAttemptRunner, number: int) -> None:
        if number < 3:
            attempts.start_attempt(ATTEMPT)

    with caplog.at_level(logging.INFO):
        told = bench.fence(state_with(method("power", "good", "bad")), then=again)
    assert [isinstance(event, FenceAttemptEnded) and "cannot" in event.text for event in told] == [True] * 3
    lines = [record.getMessage() for record in caplog.records]
    assert (lines.count("fence.agent-done"), lines.count("fence.agent-failed")) == (1, 1)


def test_victim_without_a_method_is_for_a_person(bench: Bench) -> None:
    told = ended(bench.fence(state_with("")))
    assert told.text == NO_METHOD_TEXT


@pytest.mark.parametrize(
    ("attempt", "synced", "words"),
    [
        ((ME, 1, 1), (ME,), "refuses to fence itself"),
        ((VICTIM, 2, 1), (ME,), "is not the victim"),
        ((VICTIM, 1, 2), (ME,), "is not assigned to this node"),
        ((NodeId(3), 1, 1), (ME,), "is not the victim"),
        ((VICTIM, 1, 1), (ME, VICTIM), "is an active cluster member"),
    ],
    ids=["itself", "old generation", "other attempt", "nobody", "member"],
)
def test_attempt_that_the_state_does_not_confirm_is_refused(
    bench: Bench, attempt: AttemptId, synced: tuple[NodeId, ...], words: str
) -> None:
    told = ended(bench.fence(state_with(method("power", "good")), attempt, synced=synced))
    assert (told.fenced, words in told.text, bench.asked) == (False, True, "")


@pytest.mark.parametrize(
    ("status", "fenced"), [(MemberStatus.ONLINE, True), (MemberStatus.SYNCED, False)], ids=["told", "looks"]
)
def test_victim_that_is_back_is_cut_only_once_it_has_told_what_it_could_not_stop(
    bench: Bench, status: MemberStatus, fenced: bool
) -> None:
    state = state_with(method("power", "good"))
    back = Member(nodeid=VICTIM, incarnation=Incarnation("second"), boot_id=BootId("the same"), status=status)
    state = replace(state, members=(*state.members, back))
    told = ended(bench.fence(state, synced=(ME, VICTIM)))
    assert (told.fenced, "port=1" in bench.asked) == (fenced, fenced), told


def test_attempt_of_another_node_is_refused(bench: Bench) -> None:
    told = ended(bench.fence(state_with(method("power", "good"), by=NodeId(3))))
    assert (told.fenced, bench.asked) == (False, "")


def test_node_without_a_state_fences_nobody(bench: Bench) -> None:
    assert not ended(bench.fence(None)).fenced


def test_cancelled_attempt_reports_nothing(bench: Bench) -> None:
    told = bench.fence(
        state_with(method("power", "good")), meanwhile=lambda attempts: attempts.cancel(ATTEMPT)
    )
    assert told == []


@pytest.mark.parametrize(
    ("stop", "is_on"),
    [(lambda attempts: attempts.cancel(ATTEMPT), True), (FenceAttemptRunner.cancel_all, False)],
    ids=["victim is back", "daemon ends"],
)
def test_victim_counts_as_off_before_it_gets_its_power_back_and_gets_all_of_it(
    bench: Bench, stop: Callable[[FenceAttemptRunner], None], is_on: bool
) -> None:
    plugs = Plugs(bench.folder, "1", "2")

    def comes_back(attempts: FenceAttemptRunner, number: int) -> None:
        if number == 1:
            assert not plugs.is_on("1")
            stop(attempts)

    told = bench.fence(state_with(method("power", "plugs", "plugs")), then=comes_back)
    assert (plugs.is_on("1"), plugs.is_on("2")) == (is_on, is_on)
    events = [(e.fenced, e.giving_back, len(e.runs)) for e in told if isinstance(e, FenceAttemptEnded)]
    assert events == [(True, True, 2), (True, False, 4)][: 1 + is_on]


def test_one_of_two_nodes_that_was_alone_listens_before_it_cuts(bench: Bench) -> None:
    plugs = Plugs(bench.folder, "1")

    def is_heard_when_the_device_is(attempts: FenceAttemptRunner) -> None:
        if "status 1" in plugs.asked:
            attempts.cancel(ATTEMPT)
        else:
            asyncio.get_running_loop().call_later(0.02, is_heard_when_the_device_is, attempts)

    state = state_with(method("power", "plugs"), cman=TWO_NODE)
    bench.fence(state, meanwhile=is_heard_when_the_device_is)
    assert (plugs.is_on("1"), plugs.asked) == (True, ["status 1"])


def test_device_that_does_not_answer_is_not_told_to_switch_by_one_of_two_nodes(bench: Bench) -> None:
    plugs = Plugs(bench.folder, "1")
    plugs.has_fault("mute")
    state = state_with(method("power", "plugs"), cman=TWO_NODE)
    told = ended(bench.fence(state))
    assert (told.fenced, plugs.asked) == (False, ["status 1"])


def test_one_of_two_nodes_that_cannot_serve_leaves_the_other_and_its_device_alone(bench: Bench) -> None:
    plugs = Plugs(bench.folder, "1")

    async def has_no_link(victim: ClusterNode, number: int, give_up: asyncio.Future[None]) -> RaceDecision:
        return RaceDecision(RaceAction.STAND_BACK, "has no link")

    state = state_with(method("power", "plugs"), cman=TWO_NODE)
    told = ended(bench.fence(state, judge=has_no_link))
    assert (told.fenced, told.text) == (False, "vapp1 has no link, and does not fence vapp2")
    assert (plugs.is_on("1"), plugs.asked) == (True, [])


def test_agent_without_metadata_is_not_asked_whether_a_node_is_off(bench: Bench) -> None:
    """It would fence."""

    async def look() -> bool:
        async with asyncio.timeout(WAIT_S_MAX), asyncio.TaskGroup() as tasks:
            server = ForkServer(tuple(os.environ.items()), tasks)
            agency = AgentExecutor(bench.folder / "agents", server)
            devices = FenceDeviceController(
                agency,
                AgentCallGate(lambda: None),
                FenceAgentCatalog(agency, build_agent_search_path(str(bench.folder)), ""),
            )
            try:
                return await devices.is_powered_off(
                    state_with(method("own", "good")).config.nodes[1], asyncio.Future()
                )
            finally:
                await server.close()

    assert (asyncio.run(look()), bench.asked) == (False, "")


def test_one_of_two_nodes_that_has_stood_back_listens_before_it_cuts(bench: Bench) -> None:
    plugs = Plugs(bench.folder, "1")
    verdicts = [
        RaceDecision(RaceAction.FENCE, "fences first"),
        RaceDecision(RaceAction.STAND_BACK, "has no link"),
    ]

    async def gets_its_link_back(
        victim: ClusterNode, number: int, give_up: asyncio.Future[None]
    ) -> RaceDecision:
        return verdicts.pop()

    def is_heard_a_second_after_the_device(attempts: FenceAttemptRunner) -> None:
        if "status 1" in plugs.asked:
            asyncio.get_running_loop().call_later(1.0, attempts.cancel, ATTEMPT)
        else:
            asyncio.get_running_loop().call_later(0.02, is_heard_a_second_after_the_device, attempts)

    state = state_with(method("power", "plugs"), cman=TWO_NODE)
    heard = replace(state.fence.victims[0], incarnation=Incarnation("i"))
    bench.fence(
        replace(state, fence=replace(state.fence, victims=(heard,))),
        judge=gets_its_link_back,
        meanwhile=is_heard_a_second_after_the_device,
        then=lambda attempts, number: attempts.start_attempt(ATTEMPT) if number == 1 else None,
    )
    assert plugs.asked == ["status 1"]


@pytest.mark.parametrize(("power", "head_start_s", "took_s_min"), [("off", 60, 0), ("on", 2, 2)])
def test_head_start_delays_only_the_fencing_of_a_peer_that_is_on(
    bench: Bench, power: str, head_start_s: int, took_s_min: int
) -> None:
    async def go_second(victim: ClusterNode, number: int, give_up: asyncio.Future[None]) -> RaceDecision:
        return RaceDecision(RaceAction.FENCE, "gives its peer a head start", 1000 * head_start_s)

    (Plugs(bench.folder, "1").folder / "1").write_text(f"{power}\n")
    state = state_with(method("power", "plugs"), cman=TWO_NODE)
    fence = replace(state.fence, victims=(replace(state.fence.victims[0], incarnation=Incarnation("lost")),))
    began_s = time.monotonic()
    assert bench.fence(replace(state, fence=fence), judge=go_second)[0].fenced
    assert took_s_min <= time.monotonic() - began_s < WAIT_S_MAX


@pytest.mark.parametrize(("is_late", "first_ms", "took_s_min"), [(False, 60_000, 0), (True, 2_500, 2.5)])
def test_node_waits_for_its_turn_only_if_its_first_method_has_failed(
    bench: Bench, is_late: bool, first_ms: int, took_s_min: float
) -> None:
    async def go_first(victim: ClusterNode, number: int, give_up: asyncio.Future[None]) -> RaceDecision:
        return RaceDecision(RaceAction.FENCE, "fences first", turn=Turn(first_ms, 2_000))

    Plugs(bench.folder, "1")
    failing = method("bmc", "gone") if is_late else ""
    state = state_with(failing + method("power", "plugs"), cman=TWO_NODE)
    fence = replace(state.fence, victims=(replace(state.fence.victims[0], incarnation=Incarnation("lost")),))
    began_s = time.monotonic()
    assert bench.fence(replace(state, fence=fence), judge=go_first)[0].fenced
    assert took_s_min <= time.monotonic() - began_s < WAIT_S_MAX
