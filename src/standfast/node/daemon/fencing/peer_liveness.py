"""Finds out whether a member that a fence device has reported as off is still running."""

import asyncio
from itertools import count

from standfast.cluster.participant_events import EntryDelivered, Event
from standfast.cluster.replication.query_entries import PeerAnswered, PeerAsked
from standfast.cluster.state import Member
from standfast.node.daemon.runtime import DaemonRuntime
from standfast.wire.storage_inspection import InspectStorage

POLL_S = 0.25
ANSWER_S_MAX = 15.0  # in addition to the time in which a new membership may form
MEMBERSHIP_TOKENS = 3  # that time, in token timeouts
_numbers = count(1)


async def is_member_running(runtime: DaemonRuntime, member: Member, grace_s: float) -> bool:
    """Return True if the member, without having rebooted, answers a question that is sent after `grace_s`.

    Membership alone proves nothing, because a node without power remains a member until the timers expire.
    """
    me, loop, answered = runtime.setup.me, asyncio.get_running_loop(), asyncio.Event()
    # An empty inspection reads no disk.
    question = PeerAsked(
        id=f"{me.nodeid}.{me.incarnation}.alive.{next(_numbers)}",
        nodeid=member.nodeid,
        question=InspectStorage(),
    )

    def detect_answer(_before: object, event: Event, _after: object) -> None:
        if (
            isinstance(event, EntryDelivered)
            and isinstance(event.entry, PeerAnswered)
            and event.entry.id == question.id
        ):
            answered.set()

    ask_at, asked_view = loop.time() + grace_s, None
    token_s = runtime.get_participant().session.config.token_ms / 1000
    runtime.dispatcher.step_listeners.append(detect_answer)
    try:
        while loop.time() < ask_at + ANSWER_S_MAX + MEMBERSHIP_TOKENS * token_s:
            node = runtime.get_participant()
            state, view = node.session.state, node.session.view
            current = None if state is None else state.member(member.nodeid)
            if (
                view is None
                or member.nodeid not in view.hosts
                or current is None
                or current.boot_id != member.boot_id
            ):
                return False
            if answered.is_set() and member.nodeid in node.session.synced:
                return True
            if loop.time() >= ask_at and asked_view != view.view_id:
                asked_view = view.view_id
                runtime.send(question)
            await asyncio.sleep(POLL_S)
    finally:
        runtime.dispatcher.step_listeners.remove(detect_answer)
    return False
