"""One node of the cluster as a step machine: what happens goes in, what the node has to do comes out.

Pure. The daemon and the simulator run this same machine; they alone wait, send, start and stop.
"""

from collections.abc import Mapping
from typing import assert_never

from msgspec import Struct
from msgspec.structs import replace

from standfast.cluster import brought_config, inquorate, log, node_work, pending_requests
from standfast.cluster import decide as policy
from standfast.cluster.coordinator_duties import lead
from standfast.cluster.entry import Barrier, Entry, label_of
from standfast.cluster.last_transitions import last_transitions
from standfast.cluster.node_work import NodeWork
from standfast.cluster.participant_effects import (
    Die,
    Effect,
    Leave,
    Note,
    OfferConfig,
    Quit,
    Restart,
    Send,
    TakeInventory,
    UseConfig,
    UseVotes,
)
from standfast.cluster.participant_events import (
    Asked,
    AttemptEnded,
    CheckFailed,
    ConfigLaidOut,
    ConfigOffered,
    ConfigStored,
    Delivered,
    DevicesChecked,
    EpochStored,
    Event,
    Noticed,
    PartStopped,
    QuorumSeen,
    StockTaken,
    Surveyed,
    TimePassed,
    Viewed,
    Woke,
    WorkEnded,
)
from standfast.cluster.quorum_news import quorum_news
from standfast.cluster.reconcile import Permission, reconcile
from standfast.cluster.replica import (
    Identity,
    Session,
    coordinator,
    has_begun,
    is_last,
    spoken,
)
from standfast.cluster.services_to_reconcile import Comparison, compare
from standfast.cluster.state import GRACE_MS, ClusterState
from standfast.cluster.state_change_text import Change, changes, warnings
from standfast.cluster.view_opening import OPEN_WAIT_MS
from standfast.conf.model import Cluster
from standfast.ids import NodeId
from standfast.membership.quorum import Ballot, in_force
from standfast.membership.votes import VoteTable, vote_table

GAP_MS = 5_000  # how long a node bears that the engine has not yet lowered the quorum, which the log has


class Participant(Struct, frozen=True, kw_only=True):
    """One node: its place in the log and its own work. `held` is the barrier that must come back before it acts.

    `told` is what its engine judges quorum by. `gap_until_ms`, on this node's clock: until then the engine's word that
    quorum is lost is not believed. `grace_until_ms`, on the same: how long that can be for want of daemons, None while there
    is quorum. `arrivals` are the Unix times at which this node saw the members come, `turns` those at which it saw services
    change their state: the state's own time stands still between two decisions. `inherited` are the estranged nodes that
    were so before this daemon began.
    """

    session: Session
    own_work: NodeWork
    told: VoteTable
    services: Comparison | None = None  # of the last step, where this node took part
    gap_until_ms: int | None = None
    grace_until_ms: int | None = None
    arrivals: tuple[tuple[NodeId, int], ...] = ()
    turns: Mapping[str, int] = {}
    inherited: frozenset[NodeId] | None = None
    held: int = 0
    barriers: int = 0
    reported: tuple[bytes, ...] = ()  # observations that are on their way in this view
    reported_in: int = -1
    had_quorum: bool | None = None  # the last that was told of it
    ended: bool = False


def create(me: Identity, config: Cluster, document: str) -> Participant:
    """Return the participant of a daemon that just started; `config` is what stands on its disk."""
    session = Session(me=me, config=config, document=document)
    brought = OfferConfig(cluster=config, document=document)
    own_work = NodeWork(disk_version=config.config_version, epoch_kept=me.epoch_seen, brought=brought)
    return Participant(session=session, own_work=own_work, told=vote_table(config))


def step(
    node: Participant, event: Event, local_ms: int, wall_s: int
) -> tuple[Participant, tuple[Effect, ...]]:
    """Take one event in and return what is to be done. `local_ms` is this node's own steady clock."""
    if node.ended:
        return node, ()
    before, ballot = node.session.state, _ballot(node.session)
    node, effects = _take(node, event, local_ms, wall_s)
    if node.inherited is None and node.session.state is not None:
        inherited = frozenset(nodeid for nodeid, _ in node.session.state.estranged)
        node = replace(node, inherited=inherited)
    news = _news(before, node.session)
    told, had_quorum = quorum_news(node.session, node.had_quorum)
    more: list[Effect] = [*effects, *told, *news]
    turns = last_transitions({} if before is None else node.turns, news, wall_s)
    if news or had_quorum is not node.had_quorum or turns is not node.turns:
        node = replace(node, session=replace(node.session, notes=()), turns=turns, had_quorum=had_quorum)
    if node.session.refused:
        return replace(node, ended=True), (*more, Quit(text=node.session.refused))
    if node.session.killed:
        _, answered = pending_requests.answers(node.own_work, node.session)
        return replace(node, ended=True), (*more, *answered, Die(because=node.session.killed))
    if _ballot(node.session) is not ballot:
        node, counted = _count_votes(node)
        more.extend(counted)
    node, followed = _lead(node, local_ms, wall_s)
    more.extend(followed)
    node, followed = _act(node)
    more.extend(followed)
    return node, tuple(more)


def next_wake_ms(node: Participant, local_ms: int) -> int | None:
    """Return this node's clock time at which it wants TimePassed, None while only events matter."""
    if node.ended:
        return None
    times: list[int | None] = []
    session = node.session
    if not session.opened and session.view is not None:
        times.append(session.since_ms + OPEN_WAIT_MS)
    if node.gap_until_ms is not None:
        times.append(node.gap_until_ms)
    if session.state is not None and coordinator(session) == session.me.nodeid:
        deadline = policy.next_deadline_ms(session.state)
        if deadline is not None:
            times.append(session.anchor_ms + deadline - session.state.now_ms)
    times += node_work.pauses(node.own_work)
    # What is already due was looked at in the last step; it waits for an event.
    ahead = [t for t in times if t is not None and t > local_ms]
    return min(ahead) if ahead else None


def permission(node: Participant) -> Permission:
    """Return what this node may do now, and what it must."""
    session = node.session
    must_stop = ""
    if session.evicted:
        must_stop = session.evicted
    elif session.quorate is False:
        must_stop = "no quorum"
    begun = has_begun(session)
    may_act = begun and session.quorate is True and not must_stop and not node.held
    return Permission(
        begun=begun,
        may_act=may_act,
        must_stop=must_stop,
        evicted=bool(session.evicted),
        is_last=session.state is not None and session.state.halt is not None and is_last(session),
        spoken=spoken(session),
    )


def _take(node: Participant, event: Event, local_ms: int, wall_s: int) -> tuple[Participant, list[Effect]]:
    match event:
        case Viewed(view=view):
            session, entries = log.on_view(node.session, view, local_ms)
            kept = [(n, at_s) for n, at_s in node.arrivals if n in view.members and n not in view.joined]
            arrivals = tuple(sorted((*kept, *((n, wall_s) for n in view.joined))))
            node = replace(node, session=session, arrivals=arrivals, gap_until_ms=None)
            return node, [Send(entry=entry) for entry in entries]
        case QuorumSeen():
            return _quorum_seen(node, event, local_ms)
        case Delivered(sender=sender, entry=entry):
            session = log.on_message(node.session, sender, entry, local_ms)
            told = () if sender == session.me.nodeid else warnings(node.session.state, entry)
            node, effects = _after_message(replace(node, session=inquorate.hear(session, sender, entry)))
            return node, [*map(_note, told), *effects]
        case Asked():
            own_work, effects = pending_requests.take(node.own_work, node.session, event.request)
            return replace(node, own_work=own_work), effects
        case WorkEnded():
            done = node_work.work_ended(
                node.own_work,
                event.service,
                ok=event.ok,
                text=event.text,
                took_ms=event.took_ms,
                runs=event.runs,
            )
            return replace(node, own_work=done), []
        case CheckFailed():
            failed = node_work.check_failed(node.own_work, event.service, event.text, event.unseen_ms)
            return replace(node, own_work=failed), []
        case PartStopped():
            return replace(
                node, own_work=node_work.part_stopped(node.own_work, event.service, event.text)
            ), []
        case AttemptEnded():
            ended = node_work.AttemptWork(
                id=event.id,
                fenced=event.fenced,
                text=event.text,
                runs=event.runs,
                took_ms=event.took_ms,
                giving_back=event.giving_back,
            )
            return replace(node, own_work=node_work.attempt_ended(node.own_work, ended)), []
        case DevicesChecked(report=report):
            return replace(node, own_work=replace(node.own_work, checked=report)), []
        case Noticed() | Surveyed():
            return replace(node, own_work=node_work.noticed(node.own_work, event)), []
        case StockTaken():
            return replace(
                node, own_work=node_work.take_stock(node.own_work, event.running, event.broken)
            ), []
        case ConfigLaidOut():
            laid = node_work.config_staged(node.own_work, event.request, ok=event.ok, text=event.text)
            return replace(node, own_work=laid), []
        case ConfigOffered():
            again_ms = local_ms + brought_config.OFFER_AGAIN_MS if event.again else None
            brought = node.own_work.brought if event.again else None
            offered = replace(node.own_work, brought=brought, offering=False, offer_again_ms=again_ms)
            return replace(node, own_work=offered), []
        case ConfigStored():
            stored = node_work.config_stored(
                node.own_work, event.version, ok=event.ok, text=event.text, local_ms=local_ms
            )
            return replace(node, own_work=stored), []
        case EpochStored():
            return _epoch_stored(node, event, local_ms)
        case Woke():
            number = node.barriers + 1
            barrier = Barrier(number=number, incarnation=node.session.me.incarnation)
            note = Note(
                event="daemon.woke", subject=node.session.me.name, text=f"it stood still for {event.ms} ms"
            )
            return replace(node, held=number, barriers=number), [Send(entry=barrier), note]
        case TimePassed():
            return _time_passed(node, local_ms)
        case _:
            assert_never(event)


def _after_message(node: Participant) -> tuple[Participant, list[Effect]]:
    if node.held and node.session.barrier >= node.held:
        node = replace(node, held=0)
    me, diverged = node.session.me, node.session.diverged
    notes = [Note(event="state.diverged", subject=me.name, text=diverged)] if diverged else []
    session, entries = log.overdue(node.session)
    return replace(node, session=session), [*notes, *[Send(entry=entry) for entry in entries]]


def _quorum_seen(node: Participant, seen: QuorumSeen, local_ms: int) -> tuple[Participant, list[Effect]]:
    session = node.session
    if session.view is None or session.view.view_id != seen.view_id:
        return node, []
    if seen.quorate:
        node = replace(node, session=replace(session, quorate=True), gap_until_ms=None, grace_until_ms=None)
        return node, []
    if node.gap_until_ms is None and inquorate.is_gap(session):
        node = replace(node, gap_until_ms=local_ms + GAP_MS)
    elif seen.attainable and inquorate.awaits_daemons(session):
        # A daemon that begins anew takes no machine away: nothing is decided without it, and nothing is stopped.
        grace_until_ms = local_ms + GRACE_MS if node.grace_until_ms is None else node.grace_until_ms
        node = replace(node, gap_until_ms=grace_until_ms, grace_until_ms=grace_until_ms)
    if node.gap_until_ms is not None and local_ms < node.gap_until_ms:
        return node, []
    return _without_quorum(node, local_ms)


def _ballot(session: Session) -> Ballot | None:
    return session.provisional if session.state is None else session.state.ballot


def _count_votes(node: Participant) -> tuple[Participant, list[Effect]]:
    """Tell the engine what quorum is judged by, where that has changed."""
    ballot = _ballot(node.session)
    if ballot is None or (table := in_force(ballot)) == node.told:
        return node, []
    return replace(node, told=table), [UseVotes(table=table)]


def _without_quorum(node: Participant, local_ms: int) -> tuple[Participant, list[Effect]]:
    session = replace(node.session, quorate=False)
    node = replace(node, session=session, gap_until_ms=None, grace_until_ms=local_ms)
    own_work, effects = pending_requests.end_unrecorded(node.own_work, node.session)
    return replace(node, own_work=own_work), effects


def _epoch_stored(node: Participant, event: EpochStored, local_ms: int) -> tuple[Participant, list[Effect]]:
    own_work = node_work.epoch_stored(node.own_work, event.epoch, ok=event.ok, local_ms=local_ms)
    node = replace(node, own_work=own_work)
    if event.ok:
        return node, []
    text = f"epoch {event.epoch.number} could not be written: {event.text}; no service starts before a majority has it"
    return node, [Note(event="epoch.not-kept", subject=node.session.me.name, text=text)]


def _time_passed(node: Participant, local_ms: int) -> tuple[Participant, list[Effect]]:
    node = replace(node, own_work=node_work.time_passed(node.own_work, local_ms))
    if node.gap_until_ms is None or local_ms < node.gap_until_ms:
        return node, []
    return _without_quorum(node, local_ms)


def _news(before: ClusterState | None, session: Session) -> list[Effect]:
    """What is to be told, and used, of a state that has changed."""
    after = session.state
    effects: list[Effect] = []
    if after is before and not session.notes:
        return effects
    if after is not None and (before is None or before.config is not after.config):
        effects.append(UseConfig(cluster=after.config, document=after.document))
    return [*effects, *map(_note, changes(before, session))]


def _note(change: Change) -> Note:
    return Note(event=change.event, subject=change.subject, text=change.text)


def _lead(node: Participant, local_ms: int, wall_s: int) -> tuple[Participant, list[Effect]]:
    """Do the coordinator's part, where this node may and it falls to it."""
    session = node.session
    if session.view is None or session.evicted or node.held:
        return node, []
    if (ruling := inquorate.ruling(session, local_ms, wall_s)) is not None:
        return replace(node, session=replace(session, deciding=True)), [Send(entry=ruling)]
    if session.quorate is not True:
        return node, []
    session, entries = lead(session, local_ms, wall_s)
    return replace(node, session=session), [Send(entry=entry) for entry in entries]


def _act(node: Participant) -> tuple[Participant, list[Effect]]:
    """Compare what the state wants of this node with what is done here, and begin or report what is missing."""
    session, own_work, services = node.session, node.own_work, None
    own_work = brought_config.weighed(session.state, session.me.nodeid, own_work)
    allowed = permission(node)
    if session.state is not None and allowed.begun:
        records, me = session.state.services, session.me.nodeid
        services = compare(records, own_work.services, me, node.services)
        if strangers := services.strangers():
            own_work = node_work.without(own_work, strangers)
            services = compare(records, own_work.services, me)
    node = replace(node, services=services)
    wanted = reconcile(session.state, session.me, own_work, allowed, services)
    effects: list[Effect] = []
    for task in wanted.tasks:
        own_work = node_work.begun(own_work, task)
        if isinstance(task, TakeInventory):
            config = session.config if session.state is None else session.state.config
            own_work = node_work.looked_at(own_work, [service.name for service in config.rm.services])
        effects.append(task)
    if session.state is not None and allowed.begun:
        node, reports = _report(node, wanted.entries)
        effects.extend(reports)
    own_work, answered = pending_requests.answers(own_work, session)
    effects.extend(answered)
    if wanted.restart:
        effects.extend(pending_requests.end_all(own_work))
        effects.append(Restart(because=session.evicted))
        return replace(node, own_work=own_work, ended=True), effects
    if wanted.leave:
        effects.append(Leave())
        return replace(node, own_work=own_work, ended=True), effects
    return replace(node, own_work=own_work), effects


def _report(node: Participant, entries: tuple[Entry, ...]) -> tuple[Participant, list[Effect]]:
    """Send what is not yet on its way in this view."""
    view = node.session.view
    assert view is not None
    if not entries and not node.reported and node.reported_in == view.view_id:
        return node, []
    on_their_way = node.reported if node.reported_in == view.view_id else ()
    labels = {label_of(entry): entry for entry in entries}
    # What is not wanted any more has arrived; forgetting it lets the same report be made again later.
    still = {label: None for label in on_their_way if label in labels}
    fresh = [label for label in labels if label not in still]
    node = replace(node, reported=(*still, *fresh), reported_in=view.view_id)
    return node, [Send(entry=labels[label]) for label in fresh]
