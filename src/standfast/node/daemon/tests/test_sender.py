"""What waits for the engine: all that it can take, and nothing that it cannot."""

import asyncio

from standfast.engine.contract import MESSAGE_BYTES_MAX, Message
from standfast.engine.solo import SoloEngine
from standfast.ids import NodeId
from standfast.membership.votes import VoteTable
from standfast.node.daemon.sender import EngineSender

ME = NodeId(1)


def test_oversized_message_is_refused_and_others_are_sent() -> None:
    async def sent() -> list[int]:
        engine = SoloEngine(ME, "one", VoteTable(votes=((ME, 1),), expected_votes=1), view_id=1)
        sender = EngineSender(engine)
        assert not sender.enqueue(bytes(MESSAGE_BYTES_MAX + 1))
        assert sender.enqueue(bytes(MESSAGE_BYTES_MAX))
        async with asyncio.timeout(30), asyncio.TaskGroup() as tasks:
            running = tasks.create_task(sender.run())
            lengths = [await _next_length(engine)]
            running.cancel()
        return lengths

    assert asyncio.run(sent()) == [MESSAGE_BYTES_MAX]


async def _next_length(engine: SoloEngine) -> int:
    async for event in engine.events():
        if isinstance(event, Message):
            return len(event.payload)
    raise AssertionError("it has ended")
