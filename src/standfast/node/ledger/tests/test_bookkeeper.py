"""What the life of a daemon leaves in its ledger: lives of a story, lived again."""

from collections.abc import Iterator
from pathlib import Path

import pytest
from msgspec.structs import replace

from standfast.cluster import participant as core
from standfast.cluster.explanation.local_ledger_lines import AbsentHostTracker, HeartbeatRecord
from standfast.cluster.participant_effects import LogEvent
from standfast.cluster.tests.cluster_story import ClusterStory
from standfast.cluster.tests.story_machine import Machine
from standfast.conf.corosync.timers import DetectionDelay
from standfast.ids import BootId, NodeId
from standfast.node.files.ledger import EventLogFiles
from standfast.node.ledger.event_log_writer import TEXT_CHARS_MAX, EventLogWriter, now_ms
from standfast.wire.ledger import DAEMON_STARTED, MISSED, WOKE, LedgerLine

CONF = '<cluster name="c" config_version="{}"><fence_daemon post_join_delay="{}"/><fencedevices>{}</fencedevices></cluster>'


class Book:
    """One node's ledger, and what it would tell the others."""

    def __init__(self, folder: Path, machine: Machine, *, has_corosync: bool = False) -> None:
        self.machine = machine
        self.life = machine.lived[-1]
        self.told: list[LedgerLine] = []
        self._ledger = EventLogFiles(folder)
        self.sign = HeartbeatRecord(boot_id=BootId("before"), at_ms=now_ms() - 60_000)
        self.keeper = EventLogWriter(
            self._ledger,
            self.life.me,
            has_corosync=has_corosync,
            last_liveness=self.sign,
            share=self.told.append,
        )

    def steps(self) -> Iterator[tuple[core.Participant, core.Event, core.Participant]]:
        """Live that life again; what stands in the history is noted."""
        node = core.create(self.life.me, self.life.config, self.life.document)
        for took in self.machine.took:
            before = node
            node, effects = core.step(node, took.event, took.local_ms, took.wall_s)
            yield before, took.event, node
            for effect in effects:
                if isinstance(effect, LogEvent):
                    self.keeper.record_history_entry(
                        effect.event, effect.subject, effect.text, detail=effect.detail
                    )

    def write(self) -> list[LedgerLine]:
        """Write down all of it."""
        for before, event, after in self.steps():
            self.keeper.record_step(before, event, after)
        return self.lines()

    def lines(self) -> list[LedgerLine]:
        """What stands in the files."""
        return self._ledger.read(0, 2 * now_ms())


def machine(*commands: str) -> Machine:
    story = ClusterStory()
    for command in ("nodes 1 2 3", "service web", *commands):
        story.narrator(command)
    return story.world.machines[NodeId(1)]


def events(lines: list[LedgerLine]) -> list[str]:
    return [line.event for line in lines]


def test_cluster_events_are_written_once_and_local_events_are_shared(tmp_path: Path) -> None:
    book = Book(tmp_path, machine("begin 1 2", "time 60000", "dies 2"))
    lines = book.write()

    assert "fence.awaited" in events(lines)  # node 3, which was not there when the cluster began
    assert events(lines).count("service.started") == 1
    assert "quorum.lost" in events(book.told)
    own = [line for line in lines if line.told_by]
    assert {line.id for line in own} == {line.id for line in book.told}
    assert len({line.id for line in own}) == len(own)
    assert {(line.told_by, line.node) for line in own} == {("node1", "node1")}
    assert MISSED in events(own)


@pytest.mark.parametrize("has_corosync", [False, True])
def test_lost_machine_was_dead_for_as_long_as_the_engine_takes(tmp_path: Path, has_corosync: bool) -> None:
    book = Book(tmp_path, machine("begin", "dies 2"), has_corosync=has_corosync)
    (lost,) = (line for line in book.write() if line.event == "member.lost")
    assert (lost.silent_ms > 0) is has_corosync


def test_loss_of_which_the_log_tells_late_has_the_time_at_which_this_node_missed_the_machine() -> None:
    story = ClusterStory()
    for command in ("nodes 1 2 3", "begin"):
        story.narrator(command)
    before = story.world.machines[NodeId(1)].daemon
    story.narrator("dies 2")
    after = story.world.machines[NodeId(1)].daemon
    assert before is not None
    assert after is not None
    absent, late = AbsentHostTracker(), DetectionDelay(3000, 500)
    lost = LedgerLine(id="", at_ms=0, event="member.lost", subject="node2")
    absent.track_view(before.session, after.session, 50_000)
    assert absent.list_backdated_host_losses([lost], 50_100, late) == ()
    (missed,) = absent.list_backdated_host_losses([lost], 62_000, late)
    assert (missed.event, missed.subject, missed.silent_ms) == (MISSED, "node2", 15_000)
    absent.track_view(after.session, before.session, 70_000)  # it is heard again
    assert absent.list_backdated_host_losses([lost], 90_000, late) == ()


def test_new_configuration_is_reported_with_what_it_has_changed_and_without_passwords(tmp_path: Path) -> None:
    book = Book(tmp_path, machine("begin", "update by=1 version=2"))
    device = '<fencedevice name="p" agent="fence_apc" passwd="{}"/>'
    texts = (CONF.format(1, 3, device.format("geheim")), CONF.format(2, 4, device.format("heimlich")))
    for before, event, after in book.steps():
        old, new = before.session.state, after.session.state
        if old is not None and new is not None and old.config is not new.config:
            sessions = (
                replace(before.session, state=replace(old, document=texts[0])),
                replace(after.session, state=replace(new, document=texts[1])),
            )
            book.keeper.record_step(
                replace(before, session=sessions[0]), event, replace(after, session=sessions[1])
            )
    (activated,) = (line for line in book.lines() if line.event == "config.activated")
    assert 'post_join_delay "3" becomes "4"' in activated.words
    assert "set post_join_delay to 4 (was 3)" in activated.detail
    assert "passwd" in activated.words
    assert "heim" not in activated.words


def test_notes_are_lines_unless_the_log_tells_them(tmp_path: Path) -> None:
    book = Book(tmp_path, machine("begin"))
    for event in ("member.lost", WOKE, DAEMON_STARTED, "agent.failed"):
        book.keeper.record_history_entry(event, "x", "first\nsecond " + "x" * 2 * TEXT_CHARS_MAX)
    started, failed = book.lines()
    assert events([started, failed]) == [DAEMON_STARTED, "agent.failed"]
    assert started.took_ms >= 60_000
    assert (len(failed.text), "\n" in failed.text) == (TEXT_CHARS_MAX, False)
