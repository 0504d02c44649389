"""Ledgers of several nodes that tell each other: real files, and the nodes of a story, whose words reach all."""

import asyncio
from collections.abc import Awaitable, Callable
from functools import partial
from pathlib import Path

import pytest
from msgspec.structs import replace

from standfast.cluster.entry import Entry
from standfast.cluster.participant import Participant
from standfast.cluster.replication.ledger_sharing_entries import LedgerPage, LedgerRequested
from standfast.cluster.state import MemberStatus
from standfast.cluster.tests.cluster_story import ClusterStory
from standfast.ids import NodeId
from standfast.node.files.ledger import EventLogFiles
from standfast.node.files.log_queue import FILE_QUEUE
from standfast.node.ledger import clock_difference
from standfast.node.ledger import event_log_sync as module
from standfast.node.ledger.event_log_sync import EventLogSync, pack_page, unpack_page
from standfast.node.ledger.event_log_writer import now_ms
from standfast.wire.ledger import Gap, LedgerLine

ONE, TWO, THREE = NodeId(1), NodeId(2), NodeId(3)
MINUTE_MS = 60_000
HOUR_MS = 60 * MINUTE_MS
WAIT_S_MAX = 60.0


class Ring:
    """Nodes that share their ledgers, as long as `play` lasts. What a node of `deaf` is told, it does not hear."""

    def __init__(self, folder: Path, *commands: str) -> None:
        self.story = ClusterStory()
        for command in (
            commands if any(c.startswith("begin") for c in commands) else ("nodes 1 2 3", "begin", *commands)
        ):
            self.story.narrator(command)
        self.ledgers = {node: EventLogFiles(folder / str(node)) for node in (ONE, TWO, THREE)}
        self.nodes: dict[NodeId, EventLogSync] = {}
        self.said: list[tuple[NodeId, Entry]] = []
        self.deaf: set[NodeId] = set()
        self.delay_s = 0.0
        self.gaps: list[Gap | None] = []  # what each one that asks lacks

    def play(self, act: Callable[[], Awaitable[None]]) -> None:
        """Carry out what a test does, in a loop."""

        async def run() -> None:
            async with asyncio.timeout(WAIT_S_MAX), asyncio.TaskGroup() as self.tasks:
                await act()

        asyncio.run(run())

    def start(self, node: NodeId, incarnation: str = "i") -> EventLogSync:
        """A daemon begins, or begins anew."""
        self.nodes[node] = sharing = EventLogSync(
            self.ledgers[node],
            node,
            incarnation,
            get_participant=lambda: self.participant(node),
            send=lambda entry: self.send(node, entry),
            record_event=lambda *_: None,
            tasks=self.tasks,
        )
        return sharing

    def participant(self, node: NodeId) -> Participant:
        """What a node knows; its incarnation is that of its sharing."""
        found = self.story.world.machines[node].daemon
        assert found is not None
        session = found.session
        return replace(found, session=replace(session, me=replace(session.me, incarnation="i")))

    def send(self, sender: NodeId, entry: Entry) -> None:
        """All hear it, the sender as well."""
        self.said.append((sender, entry))
        if isinstance(entry, LedgerRequested):
            self.gaps.append(self.ledgers[sender].gap)
        for node, sharing in list(self.nodes.items()):
            if isinstance(entry, LedgerRequested | LedgerPage) and node not in self.deaf:
                asyncio.get_running_loop().call_later(self.delay_s, sharing.handle_message, sender, entry)

    def pages(self, sender: NodeId) -> list[list[str]]:
        """The ids of the lines in each page that a node has sent."""
        pages = (entry for node, entry in self.said if node == sender and isinstance(entry, LedgerPage))
        return [[line.id for line in unpack_page(page.packed)] for page in pages]

    def has(self, node: NodeId) -> list[str]:
        """The ids of the lines in a node's ledger."""
        return [line.id for line in self.ledgers[node].read(0, 2 * now_ms())]

    def asked(self) -> list[NodeId]:
        """Who was asked for what it knows."""
        return [entry.of for _, entry in self.said if isinstance(entry, LedgerRequested)]


async def until(check: Callable[[], object]) -> None:
    """Wait for it; the ring's time limit ends what never comes."""
    while not check():
        await asyncio.sleep(0.005)


def line(name: str, ago_ms: int, told_by: str = "") -> LedgerLine:
    return LedgerLine(
        id=name, at_ms=now_ms() - ago_ms, event="service.started", subject="web", told_by=told_by
    )


@pytest.fixture(autouse=True)
def _quick(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(module, "BATCH_S", 0.01)
    monkeypatch.setattr(module, "ANSWER_S_MAX", 5.0)


def written(folder: Path, node: NodeId) -> int:
    """How many lines stand in a node's files."""
    return b"".join(file.read_bytes() for file in (folder / str(node)).glob("*.ledger")).count(b"\n")


def test_local_events_reach_the_others_after_a_daemon_restart(tmp_path: Path) -> None:
    ring = Ring(tmp_path)
    before = [line("own.1", 2 * MINUTE_MS, told_by="node1"), line("own.2", MINUTE_MS, told_by="node1")]
    ring.ledgers[ONE].add([line("1.1.1.0", 150_000), *before])

    async def act() -> None:
        ring.start(TWO)
        ring.start(THREE).handle_state_change()
        sharing = ring.start(ONE)
        for name in ("own.3", "own.4"):
            seen = line(name, 0, told_by="node1")
            ring.ledgers[ONE].add([seen])
            sharing.queue_broadcast(seen)
        await until(lambda: "own.4" in set(ring.has(TWO)) & set(ring.has(THREE)))
        sharing.queue_broadcast(line("own.5", 0, told_by="node1"))
        await until(lambda: "own.5" in ring.has(TWO))
        await until(lambda: ring.ledgers[ONE].gap is None)

    ring.play(act)
    told = [page for page in ring.pages(ONE) if "1.1.1.0" not in page and "own.5" not in page]
    assert told[0] == ["own.1", "own.2", "own.3", "own.4"]  # together, in order
    assert [] not in ring.pages(ONE)
    assert [e.of for node, e in ring.said if node == ONE and isinstance(e, LedgerRequested)] == [TWO, THREE]
    assert written(tmp_path, ONE) == 5  # what it hears of itself is no news


@pytest.mark.system
def test_node_that_was_away_gets_page_by_page_what_happened_since_a_minute_before_it_went(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(module, "PAGE_BYTES", 250)  # of three lines
    for judge in (module, clock_difference):  # the slow messages are not to pass for other clocks
        monkeypatch.setattr(judge, "SKEW_MS", 10_000)
    ring = Ring(tmp_path, "dies 3", "boots 3")
    ring.delay_s = 0.85  # all pages together take longer than one answer may
    missed = [line(f"1.1.{n}.0", HOUR_MS - n * MINUTE_MS * 2 // 3) for n in range(1, 9)]
    ring.ledgers[ONE].add([line("1.0.1.0", 3 * HOUR_MS), *missed])
    ring.ledgers[THREE].add([missed[1]])

    async def act() -> None:
        ring.start(ONE)
        ring.start(TWO)
        ring.start(THREE).handle_state_change()
        await until(lambda: ring.ledgers[THREE].gap is None)

    ring.play(act)
    assert ring.has(THREE) == [one.id for one in missed]  # not what was hours before
    assert written(tmp_path, THREE) == len(missed)  # each once
    assert ring.asked() == [ONE] * 3  # which was there longest
    assert ring.pages(TWO) == []
    ends = [gap.until_ms for gap in ring.gaps if gap is not None]
    assert len(set(ends)) == 3
    assert ends == sorted(ends, reverse=True)


def test_gap_of_an_earlier_daemon_is_filled_too(tmp_path: Path) -> None:
    ring = Ring(tmp_path)
    ring.ledgers[TWO].add([line("1.0.1.0", 9 * HOUR_MS), line("1.1.1.0", 3 * HOUR_MS)])
    ring.ledgers[ONE].add([line("1.1.2.0", 0)])
    ring.ledgers[ONE].set_missing_period(
        Gap(since_ms=now_ms() - 4 * HOUR_MS, until_ms=now_ms() - 2 * HOUR_MS)
    )

    async def act() -> None:
        ring.start(TWO)
        ring.start(THREE)
        ring.start(ONE).handle_state_change()
        await until(lambda: ring.ledgers[ONE].gap is None)

    ring.play(act)
    assert ring.has(ONE) == ["1.1.1.0", "1.1.2.0"]


def test_node_that_comes_up_alone_lacks_what_it_missed_until_another_has_told_it(tmp_path: Path) -> None:
    ring = Ring(tmp_path, "nodes 1 2", "two_node", "begin 1", "time 60000")
    ring.ledgers[ONE].add([line("1.0.1.0", 900 * HOUR_MS)])
    ring.ledgers[TWO].add([line("1.1.1.0", 90 * HOUR_MS)])

    async def act() -> None:
        ring.start(ONE).handle_state_change()
        assert ring.ledgers[ONE].gap is not None
        ring.story.narrator("boots 2")
        ring.start(TWO)
        ring.nodes[ONE].handle_state_change()
        await until(lambda: ring.ledgers[ONE].gap is None)

    ring.play(act)
    assert ring.has(ONE) == ["1.0.1.0", "1.1.1.0"]


@pytest.mark.system
def test_another_node_is_asked_where_one_does_not_answer(tmp_path: Path) -> None:
    ring = Ring(tmp_path)
    ring.ledgers[THREE].add([line("1.1.1.0", MINUTE_MS)])
    ring.deaf = {TWO}

    async def act() -> None:
        for node in (TWO, THREE, ONE):
            ring.start(node)
        ring.nodes[ONE].handle_state_change()
        ring.nodes[ONE].handle_state_change()
        await until(lambda: ring.ledgers[ONE].gap is None)

    ring.play(act)
    assert (ring.asked(), ring.has(ONE)) == ([TWO, THREE], ["1.1.1.0"])
    first, second = (entry for _, entry in ring.said if isinstance(entry, LedgerRequested))
    assert second.until_ms > first.until_ms  # something may have happened meanwhile


def test_node_whose_daemon_is_away_is_not_asked(tmp_path: Path) -> None:
    ring = Ring(tmp_path, "daemon 2 dies")

    async def act() -> None:
        ring.start(THREE)
        ring.start(ONE).handle_state_change()
        await until(lambda: ring.ledgers[ONE].gap is None)

    ring.play(act)
    assert ring.asked() == [THREE]


@pytest.mark.system
def test_only_the_answer_of_the_node_that_is_asked_counts(tmp_path: Path) -> None:
    ring = Ring(tmp_path)
    ring.deaf = {TWO, THREE}
    nothing = LedgerPage(incarnation="i", packed=pack_page([]), now_ms=now_ms())

    async def act() -> None:
        for node in (TWO, THREE, ONE):
            ring.start(node)
        sharing = ring.nodes[ONE]
        sharing.handle_state_change()
        sharing.handle_message(TWO, replace(nothing, incarnation="", packed=pack_page([line("own.1", 0)])))
        await until(lambda: ring.has(ONE))
        assert ring.asked() == [TWO]
        await until(lambda: len(ring.asked()) == 2)
        sharing.handle_message(TWO, replace(nothing, packed=pack_page([line("1.1.1.0", 0)])))  # too late
        await until(lambda: len(ring.has(ONE)) == 2)
        assert ring.ledgers[ONE].gap is not None
        sharing.handle_message(THREE, nothing)
        await until(lambda: ring.ledgers[ONE].gap is None)

    ring.play(act)


def test_answer_to_an_earlier_daemon_is_not_taken_for_ones_own(tmp_path: Path) -> None:
    ring = Ring(tmp_path)
    page = LedgerPage(incarnation="before", packed=pack_page([line("1.1.1.0", MINUTE_MS)]), now_ms=now_ms())

    async def act() -> None:
        ring.start(ONE).handle_message(TWO, page)
        ring.nodes[ONE].handle_message(
            TWO, replace(page, incarnation="", packed=pack_page([line("own.1", 0)]))
        )
        await until(lambda: ring.has(ONE))

    ring.play(act)
    assert ring.has(ONE) == ["own.1"]


def test_times_are_those_of_ones_own_clock(tmp_path: Path) -> None:
    ring = Ring(tmp_path)
    ring.ledgers[ONE].add([line("1.1.1.0", MINUTE_MS)])
    theirs = now_ms() - HOUR_MS  # the clock of node 2 is an hour behind

    async def act() -> None:
        ring.start(ONE)
        asked = LedgerRequested(
            of=ONE, incarnation="x", since_ms=theirs - 2 * MINUTE_MS, until_ms=theirs, now_ms=theirs
        )
        ring.nodes[ONE].handle_message(TWO, asked)
        await until(lambda: ring.said)  # else the answer may have what is told next, too
        told = replace(line("own.1", 0), at_ms=theirs - 5000)
        ring.nodes[ONE].handle_message(
            TWO, LedgerPage(incarnation="", packed=pack_page([told]), now_ms=theirs)
        )
        await until(lambda: "own.1" in ring.has(ONE))

    ring.play(act)
    ((_, answer),) = ring.said
    assert isinstance(answer, LedgerPage)
    assert [one.id for one in unpack_page(answer.packed)] == ["1.1.1.0"]
    (heard,) = (one for one in ring.ledgers[ONE].read(0, 2 * now_ms()) if one.id == "own.1")
    assert abs(now_ms() - 5000 - heard.at_ms) < 5000


def test_node_whose_clock_is_a_little_behind_gets_the_last_lines_too(tmp_path: Path) -> None:
    ring = Ring(tmp_path)
    ring.ledgers[ONE].add([line("1.1.1.0", 10_000)])
    theirs = now_ms() - 30_000

    async def act() -> None:
        asked = LedgerRequested(of=ONE, incarnation="x", since_ms=0, until_ms=theirs, now_ms=theirs)
        ring.start(ONE).handle_message(TWO, asked)
        await until(lambda: ring.pages(ONE))

    ring.play(act)
    assert ring.pages(ONE) == [["1.1.1.0"]]


def test_node_that_read_something_late_learns_when_it_was(tmp_path: Path) -> None:
    ring = Ring(tmp_path)
    first = line("1.1.1.0", MINUTE_MS)
    ring.ledgers[TWO].add([first, line("1.1.2.0", 0)])
    ring.ledgers[ONE].add([replace(first, at_ms=first.at_ms + 30_000)])  # it stood still then

    async def act() -> None:
        ring.start(TWO)
        ring.start(ONE).handle_state_change()
        await until(lambda: "1.1.2.0" in ring.has(ONE))

    ring.play(act)
    assert ring.ledgers[ONE].read(0, 2 * now_ms())[0] == first


def test_nothing_is_reported_where_nobody_hears_it_or_nobody_decides(tmp_path: Path) -> None:
    for commands in (("fencing by hand", "cut 1 2,3"), ("nodes 1", "begin")):
        ring = Ring(tmp_path, *commands)
        ring.play(partial(_say, ring))
        assert ring.said == []


def test_nothing_is_reported_before_the_node_is_an_active_member(tmp_path: Path) -> None:
    ring = Ring(tmp_path)
    now = ring.participant(ONE)
    state = now.session.state
    assert state is not None
    joining = tuple(replace(m, status=MemberStatus.SYNCED) if m.nodeid == ONE else m for m in state.members)
    early = replace(state, members=joining)
    ring.story.world.machines[ONE].daemon = replace(now, session=replace(now.session, state=early))
    ring.play(partial(_say, ring))
    assert ring.said == []


async def _say(ring: Ring) -> None:
    ring.start(ONE).queue_broadcast(line("own.1", 0, told_by="node1"))
    await asyncio.sleep(5 * module.BATCH_S)


@pytest.mark.parametrize("page", ["no base 64!", "AAAA"])
def test_damaged_page_costs_nothing(page: str) -> None:
    assert unpack_page(page) == []


def test_page_that_is_longer_than_any_of_ours_is_cut() -> None:
    long = pack_page([replace(line("1", 0), text="x" * 60_000)] * (2 * module.PAGE_BYTES_MAX // 60_000))
    assert len(long) < module.PAGE_BYTES
    assert 0 < len(unpack_page(long)) <= module.PAGE_BYTES_MAX // 60_000


@pytest.mark.parametrize("gap", [None, Gap(since_ms=2**50, until_ms=2**50)])
def test_node_whose_clock_was_ahead_fetches_what_it_missed(tmp_path: Path, gap: Gap | None) -> None:
    ring = Ring(tmp_path, "dies 3", "boots 3")
    ring.ledgers[ONE].add([line("1.1.2.0", 2 * HOUR_MS), line("1.1.3.0", HOUR_MS)])
    ring.ledgers[THREE].add([line("1.1.1.0", 3 * HOUR_MS), line("1.1.2.0", -9000 * HOUR_MS)])
    ring.ledgers[THREE].set_missing_period(gap)

    async def act() -> None:
        ring.start(ONE)
        ring.start(THREE).handle_state_change()
        await until(lambda: ring.ledgers[THREE].gap is None)

    ring.play(act)
    assert ring.has(THREE) == ["1.1.1.0", "1.1.2.0", "1.1.3.0"]


@pytest.mark.parametrize(
    ("last_event", "shared"), [("service.stopped", ["2.2.4.0", "2.2.5.0", "2.2.6.0"]), ("member.joined", [])]
)
def test_one_of_two_nodes_shares_the_events_of_a_split_unless_its_peer_has_rejoined(
    tmp_path: Path, last_event: str, shared: list[str]
) -> None:
    ring = Ring(tmp_path, "nodes 1 2", "two_node", "begin")
    ring.ledgers[ONE].add(
        [
            replace(line("1.1.2.0", 50 * HOUR_MS), event="member.online", subject="node2"),
            line("1.1.3.0", 49 * HOUR_MS),
            replace(line("2.2.4.0", 30 * HOUR_MS), event="member.lost", subject="node2"),
            line("2.2.5.0", 29 * HOUR_MS),
            replace(line("2.2.6.0", MINUTE_MS), event=last_event),
        ]
    )
    FILE_QUEUE.flush()

    async def act() -> None:
        ring.start(TWO)
        ring.start(ONE).handle_state_change()
        await until(lambda: ring.ledgers[ONE].gap is None and ring.asked() and ring.has(TWO) == shared)

    ring.play(act)
    assert ring.pages(ONE) == [shared] * bool(shared)
