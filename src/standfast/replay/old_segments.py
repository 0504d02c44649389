"""Finds the segments of a recording that are too old to be replayed, and lists their contents without the core.

A segment is a snapshot line and the lines up to the next one. The core has only the rules of the protocol versions that
this release speaks, so it would compute states and events that never existed from an older segment. Views, requests
and decisions are inputs of the daemon, and can be read directly.
"""

from collections.abc import Iterable, Iterator

from msgspec import Struct
from msgspec.structs import replace

from standfast.cluster.entry import Decision, Hello, Request, Snapshot
from standfast.cluster.participant_events import EntryDelivered, Event, ViewChanged
from standfast.cluster.proposal import ActivateConfig
from standfast.cluster.recording import Line, RecordedEvent, RecordedSnapshot
from standfast.cluster.replication.replica import Session
from standfast.cluster.state import PROTOCOL_VERSION, ClusterState, ConfigRequest
from standfast.ids import NodeId
from standfast.replay import step_text
from standfast.replay.step_text import TimelineLine
from standfast.wire.protocol_versions import PROTOCOL_VERSION_MIN


class ListedStep(Struct, frozen=True):
    """One line of a segment that cannot be replayed, with the output that describes it."""

    line: Line
    timeline: tuple[TimelineLine, ...] = ()


def classify_lines(lines: Iterable[Line]) -> Iterator[tuple[bool, Line]]:
    """Yield each line after a flag that is True if its segment can be replayed.

    The snapshot of a daemon that has just started names no protocol version, and the previous release can admit an
    older node at any time. Lines are therefore buffered until the answer for their segment is known.
    """
    buffered: list[Line] = []
    is_replayable: bool | None = True
    me = NodeId(0)
    for line in lines:
        if isinstance(line, RecordedSnapshot):
            yield from ((True, earlier) for earlier in buffered)
            buffered, is_replayable, me = [], None, line.node.session.me.nodeid
        if is_replayable is None:
            is_replayable = _judge_segment(line, me)
        buffered.append(line)
        if is_replayable is not None:
            yield from ((is_replayable, earlier) for earlier in buffered)
            buffered = []
    yield from ((True, earlier) for earlier in buffered)


def list_lines(lines: Iterable[Line]) -> Iterator[ListedStep]:
    """Describe the daemon starts, views, requests and decisions in whole segments."""
    session: Session | None = None
    for line in lines:
        timeline: tuple[TimelineLine, ...] = ()
        if isinstance(line, RecordedSnapshot):
            session = line.node.session
            if session.view is None:
                timeline = (step_text.describe_daemon_start(line),)
        elif isinstance(line, RecordedEvent) and session is not None:
            timeline = tuple(_describe_event(line, session))
            session = _track_names(session, line.event)
        yield ListedStep(line, timeline)


def _judge_segment(line: Line, me: NodeId) -> bool | None:
    """Return whether the segment of node `me` can be replayed, or None if this line does not show that."""
    match line:
        case RecordedSnapshot(node=node):
            hellos, state = node.session.hellos, node.session.state
        case RecordedEvent(event=EntryDelivered(entry=Hello() as hello)):
            hellos, state = (hello,), None
        case RecordedEvent(event=EntryDelivered(entry=Snapshot() as snapshot)):
            hellos, state = (), snapshot.state
        case _:
            return None
    if any(hello.nodeid == me and hello.protocol >= PROTOCOL_VERSION for hello in hellos):
        return True  # this release has refused any older node, and does so again in the replay
    if any(hello.protocol < PROTOCOL_VERSION_MIN for hello in hellos):
        return False
    if state is not None and state.protocol < PROTOCOL_VERSION_MIN:
        return False
    return None


def _describe_event(line: RecordedEvent, session: Session) -> Iterator[TimelineLine]:
    """Describe an event. The members discard requests and decisions that arrive after their view has ended."""
    view_id = None if session.view is None else session.view.view_id
    state = session.state
    match line.event:
        case ViewChanged(view=view):
            yield step_text.describe_view(view, session, line.wall_ms)
        case EntryDelivered(entry=Decision() as decision) if state and decision.view_id == view_id:
            # The service records are outdated, so they must not supply the node on which a service stops.
            yield from step_text.describe_decisions(decision, replace(state, services=()), line.wall_ms)
        case EntryDelivered(entry=Request() as request) if state and request.view_id == view_id:
            yield step_text.describe_operator_request(request, state, line.wall_ms)
        case _:
            pass


def _track_names(session: Session, event: Event) -> Session:
    """Update what later lines refer to by number: the view, the requests, and the nodes of the configuration."""
    state = session.state
    match event:
        case ViewChanged(view=view):
            return replace(session, view=view)
        case EntryDelivered(entry=Snapshot() as snapshot):
            state = snapshot.state
        case EntryDelivered(entry=Request(request=request)) if state:
            state = replace(state, requests=(*state.requests, request))
        case EntryDelivered(entry=Decision(proposals=proposals)) if state:
            for proposal in proposals:
                if isinstance(proposal, ActivateConfig):
                    state = _switch_config(state, proposal.request)
        case _:
            return session
    return replace(session, state=state, config=state.config)


def _switch_config(state: ClusterState, request_id: str) -> ClusterState:
    for request in state.requests:
        if request.id == request_id and isinstance(request, ConfigRequest):
            former = tuple((node.nodeid, node.name) for node in state.config.nodes)
            return replace(state, config=request.cluster, estranged=former)
    return state
