"""The dispatcher records every event, including one that triggers a defect, and reports an inconsistent state."""

import asyncio

import pytest
from msgspec.structs import replace

from standfast.cluster import participant as core
from standfast.cluster.participant_events import EntryDelivered, Event, TimePassed, ViewChanged
from standfast.cluster.replication.replica import Identity
from standfast.cluster.tests.constrained_cluster import ConstrainedCluster
from standfast.conf.load import load
from standfast.ids import BootId, Incarnation, NodeId
from standfast.membership.view import View
from standfast.node.daemon.participant_loop import EventDispatcher
from standfast.node.files.incidents import DEFECT_FILE, IncidentWarnings
from standfast.node.files.log_queue import FILE_QUEUE
from standfast.node.files.recorder import ProcessedEvent
from standfast.node.services.gate import AgentCallGate
from standfast.services.defects import DefectBoundary

ME = NodeId(1)
CONF = b"""<cluster name="c" config_version="1"><clusternodes><clusternode name="n" nodeid="1"/></clusternodes></cluster>"""
VIEW = View(view_id=1, members=(ME,), joined=(ME,), left=(), hosts=(ME,))


async def recorded(*events: Event) -> list[tuple[ProcessedEvent, tuple | None]]:
    """Let an owner take events, of which the last one is too much for it, and return what it has told the record."""
    config = load("c", CONF).cluster
    assert config is not None
    me = Identity(cluster="c", nodeid=ME, name="n", incarnation=Incarnation("i"), boot_id=BootId("b"))
    found: list[tuple[ProcessedEvent, tuple | None]] = []
    owner = EventDispatcher(
        core.create(me, config, ""),
        AgentCallGate(lambda: None),
        lambda: None,
        lambda: None,
        lambda *told: found.append(told),
    )
    owner.start(lambda _: None)
    for event in events[:-1]:
        owner.dispatch(event)
        await asyncio.sleep(0)  # the next one has the loop's time anew, however slow this machine is
    with pytest.raises(AttributeError):
        owner.dispatch(events[-1])
    owner.close()
    return found


def test_record_has_each_event_and_the_one_that_ended_the_daemon() -> None:
    (viewed, effects), (last, nothing) = asyncio.run(
        recorded(ViewChanged(VIEW), EntryDelivered(ME, None))  # type: ignore[arg-type]
    )

    assert viewed.event == ViewChanged(VIEW)
    assert effects
    assert viewed.after is last.before is last.after
    assert nothing is None


def test_inconsistent_state_is_reported_and_the_daemon_continues(tmp_path, monkeypatch):
    incidents = IncidentWarnings(tmp_path)
    monkeypatch.setattr(DefectBoundary, "reporter", incidents.report_defect)  # as the daemon configures it
    state = ConstrainedCluster('<service name="web"/>').state
    me = Identity(cluster="c", nodeid=ME, name="n", incarnation=Incarnation("i"), boot_id=BootId("b"))

    async def list_problems(*states):
        participant = core.create(me, load("c", CONF).cluster, "")
        dispatcher = EventDispatcher(
            participant, AgentCallGate(lambda: None), lambda: None, lambda: None, lambda *_: None
        )
        dispatcher.start(lambda _: None)
        for one in states:
            dispatcher.participant = replace(participant, session=replace(participant.session, state=one))
            dispatcher.dispatch(TimePassed())
            await dispatcher.wait_until_idle()
        dispatcher.close()
        assert dispatcher.steps == len(states)
        return [fields.problem for _, fields in incidents.list_warnings()]

    assert asyncio.run(list_problems(state)) == []
    ownerless = replace(state, services=(replace(state.services[0], owner=None),))
    assert asyncio.run(list_problems(state, ownerless, state)) == [
        "internal error while checking the cluster's state (AssertionError in _check_service)"
    ]
    assert FILE_QUEUE.flush(10)
    assert "service:web is started without an owner" in (tmp_path / DEFECT_FILE).read_text()
