"""What a node notes of the others beside the log: whom it hears no more, and whose clock is far from its own."""

import asyncio
from pathlib import Path

from standfast.cluster.participant import Participant
from standfast.cluster.replication.ledger_sharing_entries import LedgerPage
from standfast.cluster.tests.cluster_story import ClusterStory
from standfast.ids import NodeId
from standfast.node.files.ledger import EventLogFiles
from standfast.node.ledger.event_log_sync import EventLogSync, pack_page
from standfast.node.ledger.event_log_writer import describe_lost_members, now_ms

ONE = NodeId(1)


def story() -> ClusterStory:
    made = ClusterStory()
    for command in ("nodes 1 2 3", "begin"):
        made.narrator(command)
    return made


def first(of: ClusterStory) -> Participant:
    found = of.world.machines[ONE].daemon
    assert found is not None
    return found


def test_node_says_whom_it_hears_no_more_and_whom_it_does() -> None:
    world = story()
    before = first(world)
    world.narrator("dies 2")
    after = first(world)
    assert (
        describe_lost_members(before.session, after.session)
        == "it lost contact with node2, and reaches node3"
    )
    world.narrator("dies 3")
    assert (
        describe_lost_members(after.session, first(world).session)
        == "it lost contact with node3, and reaches no other node"
    )


def test_node_that_leaves_in_order_is_not_missed() -> None:
    world = story()
    before = first(world)
    world.narrator("leave 2")
    left = first(world)
    assert describe_lost_members(before.session, left.session) == ""
    world.narrator("dies 2")  # its machine is switched off, too
    assert first(world).session.view is not left.session.view
    assert describe_lost_members(left.session, first(world).session) == ""


def test_clock_that_is_far_away_is_reported_once_and_again_when_it_is_right(tmp_path: Path) -> None:
    told: list[tuple[str, str, str]] = []
    world = story()

    async def hear() -> None:
        async with asyncio.TaskGroup() as tasks:
            sharing = EventLogSync(
                EventLogFiles(tmp_path),
                ONE,
                "i",
                get_participant=lambda: first(world),
                send=lambda _: None,
                record_event=lambda *note: told.append(note),
                tasks=tasks,
            )
            for ahead_s in (0, -60, 3600, 3600, 0):
                page = LedgerPage(
                    incarnation="", packed=pack_page(()), now_ms=now_ms() + ahead_s * 1000 + 500
                )
                sharing.handle_message(NodeId(2), page)

    asyncio.run(hear())
    assert told == [
        ("clock.differs", "node2", "its clock is 3600 s ahead of node1"),
        ("clock.agrees", "node2", "its clock is in sync with node1 again"),
    ]
