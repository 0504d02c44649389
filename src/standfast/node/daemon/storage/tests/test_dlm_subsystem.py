"""Services wait for the first start of the lock manager, however busy the daemon is."""

import asyncio
import time
from pathlib import Path
from types import SimpleNamespace

import pytest
from msgspec.structs import replace

from standfast.cluster.participant import Participant
from standfast.cluster.participant_effects import Effect, Send
from standfast.cluster.participant_events import EntryDelivered, TimePassed
from standfast.cluster.replication.packed_entries import unpack_entry
from standfast.cluster.services.start_permission import may_start_resources
from standfast.cluster.tests.test_participant import WEB, synced
from standfast.conf.storage.dlm_model import Dlm
from standfast.engine.contract import Message
from standfast.engine.solo import SoloEngine
from standfast.node.daemon.participant_loop import EventDispatcher
from standfast.node.daemon.runtime import DaemonRuntime
from standfast.node.daemon.sender import EngineSender
from standfast.node.daemon.storage.dlm_subsystem import DlmSubsystem
from standfast.node.event_loop_yielding import TIME_SLICE_S
from standfast.node.files.event_history import NodeHistory
from standfast.node.files.node_paths import build_node_paths, create_node_directories
from standfast.node.services.gate import AgentCallGate
from standfast.this_machine.dlm_state import DlmFiles


def build_owner() -> Participant:
    """Return the owner of a service, which has just joined a cluster that uses the lock manager."""
    node = synced()
    state = replace(node.session.state, config=replace(node.session.state.config, dlm=Dlm(lvm=True)))
    return replace(node, session=replace(node.session, state=state))


async def read_outcome_at_first_permitted_start(prefix: Path, step_s: float) -> str:
    """Return the lock manager's error at the moment when the service may start; "" if its start has not ended.

    Each step of the state machine takes `step_s`. The lock manager fails, because the engine is not corosync.
    """
    node, paths = build_owner(), build_node_paths(str(prefix))
    create_node_directories(paths)
    me, outcome = node.session.me, asyncio.Future[str]()
    engine = SoloEngine(me.nodeid, me.name, node.engine_votes, view_id=1)
    sender = EngineSender(engine)
    dispatcher = EventDispatcher(
        node, AgentCallGate(lambda: None), lambda: None, lambda: None, lambda *_: time.sleep(step_s)
    )

    def send_entry(effect: Effect) -> None:
        if isinstance(effect, Send):
            runtime.send(effect.entry)

    async def deliver_entries() -> None:
        async for event in engine.events():
            if isinstance(event, Message):
                dispatcher.dispatch(EntryDelivered(event.sender, unpack_entry(event.payload)))

    def check_permission(_before: object, _event: object, after: Participant) -> None:
        if may_start_resources(after, WEB) and not outcome.done():
            outcome.set_result(DlmFiles(paths.prefix).read_error())

    async with asyncio.timeout(60), asyncio.TaskGroup() as tasks:
        setup = SimpleNamespace(me=me, paths=paths, engine="solo")
        runtime = DaemonRuntime(setup, dispatcher, sender, NodeHistory(paths.history), tasks, pytest.fail)
        subsystem = DlmSubsystem(runtime, fence=pytest.fail, report_blocked_leave=pytest.fail)
        log_tasks = tasks.create_task(sender.run()), tasks.create_task(deliver_entries())
        dispatcher.start(send_entry)
        dispatcher.dispatch(TimePassed())  # the subsystem sees the membership
        dispatcher.step_listeners.append(check_permission)
        await outcome
        subsystem.stop_following()
        dispatcher.close()
        for task in log_tasks:
            task.cancel()
    return outcome.result()


@pytest.mark.parametrize("step_s", [0, 1.5 * TIME_SLICE_S], ids=["idle", "busy"])
def test_service_may_not_start_until_the_lock_manager_has_started_or_failed(
    tmp_path: Path, step_s: float
) -> None:
    outcome = asyncio.run(read_outcome_at_first_permitted_start(tmp_path, step_s))
    assert "the lock manager needs corosync" in outcome
