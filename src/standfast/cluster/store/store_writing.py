"""One node's copy of the durable store: when it is written, and which answers wait for the disks."""

from msgspec import Struct
from msgspec.structs import replace

from standfast.cluster.entry import Observation
from standfast.cluster.fencing.fence_waivers import list_blocking_victims
from standfast.cluster.node_work import REASON_CHARS_MAX, WRITE_RETRY_MS
from standfast.cluster.participant_effects import AnswerRequest, Effect, WriteStore
from standfast.cluster.participant_events import StoreWritten
from standfast.cluster.replication.replica import Session
from standfast.cluster.services.unreported_failures import Failures
from standfast.cluster.state import ClusterState, OperatorRequest, Outcome, is_epoch_durable
from standfast.cluster.store.durable_store import (
    ABSENT,
    CONFIG,
    FIELDS,
    LONE_UPDATE,
    RENAME,
    Store,
    expire_records,
    get_record,
    omit_kind,
    select_kind,
)
from standfast.cluster.store.lone_updates import build_config_record, has_lone_updates
from standfast.cluster.store.renamed_services import list_unfinished_renames
from standfast.cluster.store.store_replication import StorePersisted, is_store_durable
from standfast.cluster.store.stored_decisions import should_store_request
from standfast.cluster.store.stored_fields import add_failure
from standfast.decoding import collapse_to_line
from standfast.services.state.proposal import ServiceRequest
from standfast.wire.operations import Code
from standfast.wire.reasons import ReasonCode

ANSWER_WAIT_MS = 10_000  # the longest that an answer waits for the disks
# The whole store is written each time. In a large one, changes of service fields are collected for this long.
COLLECT_MS = 100
LARGE_STORE_RECORDS = 200


class HeldAnswer(Struct, frozen=True, kw_only=True):
    """An answer that waits until the store is durable up to `index`, but not beyond `until_ms` on this node's clock."""

    outcome: Outcome
    is_permanent: bool
    index: int
    until_ms: int


class StoreWork(Struct, frozen=True, kw_only=True):
    """The progress of this node's writes. The first five fields are what the last write was derived from."""

    source: Store = ()
    index: int = 0
    view_id: int = 0
    keep_temporary: bool = False
    failures: Failures = ()
    started: int = 0  # number of the last write
    report: StorePersisted = StorePersisted(index=0)
    pending: tuple[int, ...] = ()  # the index of each write in progress, oldest first
    retry_at_ms: int | None = None
    answers: tuple[HeldAnswer, ...] = ()


def start_store_write_if_needed(
    session: Session, work: StoreWork, failures: Failures, local_ms: int
) -> tuple[StoreWork, WriteStore | None]:
    """Return the write that brings this node's files up to date, if they need one.

    Records are written only in an epoch that a majority remembers, so every later decision gets a higher version.
    `failures` are added to this node's copy alone.
    """
    state, view = session.state, session.view
    if view is None:
        return work, None
    is_due = work.retry_at_ms is not None and work.retry_at_ms <= local_ms
    if failures != work.failures:
        work, is_due = replace(work, failures=failures, source=()), True
    records, new = session.store, work
    if state is not None:
        inputs = (state.store, state.store_index, state.halt is not None)
        is_changed = inputs != (work.source, work.index, work.keep_temporary) or not work.started
        if is_changed and is_epoch_durable(state):
            if not is_due and work.view_id == view.view_id and _may_collect(state, work):
                return (work if work.retry_at_ms else replace(work, retry_at_ms=local_ms + COLLECT_MS)), None
            records = state.store
            new = replace(work, source=records, index=state.store_index, keep_temporary=inputs[2])
            is_due = True
    if not is_due and work.view_id == view.view_id:
        return work, None
    for node in session.config.nodes:
        if node.nodeid in view.members:
            records = expire_records(records, ABSENT, node.name)
    for service, text, agent_failure in failures:
        records = add_failure(records, service, session.me.nodeid, text, agent_failure)
    new = replace(new, view_id=view.view_id)
    if not is_due and records is session.store:
        return new, None
    new = replace(new, started=work.started + 1, pending=(*work.pending, new.index), retry_at_ms=None)
    return new, WriteStore(number=new.started, records=records, keep_temporary=new.keep_temporary)


def _may_collect(state: ClusterState, work: StoreWork) -> bool:
    """Return True if the store is large, and only fields of services have changed since the last write."""
    return (
        len(state.store) > LARGE_STORE_RECORDS
        and (state.store_index, state.halt is not None) == (work.index, work.keep_temporary)
        and omit_kind(state.store, FIELDS) == omit_kind(work.source, FIELDS)
    )


def is_writing_renamed_decisions(session: Session, work: StoreWork) -> bool:
    """Whether the decisions about a renamed service have yet to reach this disk. Its cluster.conf must not precede them."""
    state = session.state
    if state is None or not list_unfinished_renames(state):
        return False
    return bool(work.pending) or select_kind(work.source, RENAME) != select_kind(state.store, RENAME)


def is_writing_lone_updates(session: Session, work: StoreWork) -> bool:
    """Whether the records of configurations that were acknowledged alone have yet to reach this disk.

    Its cluster.conf must not precede them: after a power loss, the new file would lack its record, or look like an
    offline edit of the configuration that it has replaced.
    """
    state = session.state
    if state is None or not has_lone_updates(state):
        return False
    return (
        bool(work.pending)
        or select_kind(work.source, LONE_UPDATE) != select_kind(state.store, LONE_UPDATE)
        or get_record(work.source, CONFIG).value != build_config_record(state).value
    )


def finish_write(work: StoreWork, event: StoreWritten, local_ms: int) -> StoreWork:
    """Note the result of a write, which supersedes all earlier ones. A failed write is repeated after a pause."""
    count = len(work.pending) - (work.started - event.number)
    if not 0 < count <= len(work.pending):
        return work
    return replace(
        work,
        pending=work.pending[count:],
        report=StorePersisted(
            index=work.pending[count - 1], error=collapse_to_line(event.error, REASON_CHARS_MAX)
        ),
        retry_at_ms=local_ms + WRITE_RETRY_MS if event.error else None,
    )


def reset_write_progress(work: StoreWork) -> StoreWork:
    """Start over after this node has given up its state: the indexes of that state mean nothing in the next."""
    return StoreWork(started=work.started, answers=work.answers)


def build_store_persisted_report(session: Session, work: StoreWork) -> tuple[Observation, ...]:
    """Return what the cluster does not yet know about this node's last write."""
    state, report = session.state, work.report
    member = None if state is None else state.member(session.me.nodeid)
    if (
        state is None
        or member is None
        or (member.store_index, member.store_error) == (report.index, report.error)
    ):
        return ()
    return (Observation(incarnation=session.me.incarnation, fact=report),)


def hold_answers_until_durable(
    state: ClusterState | None,
    work: StoreWork,
    asked: tuple[OperatorRequest, ...],
    answers: list[Effect],
    local_ms: int,
) -> tuple[StoreWork, list[Effect]]:
    """Hold back the answers to decisions that are stored, and return the others."""
    requests = {request.id: request for request in asked}
    others = []
    for answer in answers:
        if state is not None and isinstance(answer, AnswerRequest):
            request = requests[answer.outcome.request]
            if should_store_request(request, answer.outcome):
                held = HeldAnswer(
                    outcome=answer.outcome,
                    is_permanent=isinstance(request, ServiceRequest) and request.permanent,
                    index=state.store_index,
                    until_ms=local_ms + ANSWER_WAIT_MS,
                )
                work = replace(work, answers=(*work.answers, held))
                continue
        others.append(answer)
    return work, others


def release_answers(
    state: ClusterState | None, work: StoreWork, local_ms: int
) -> tuple[StoreWork, list[Effect]]:
    """Return the held answers that need not wait any longer; all of them if `state` is None."""
    outcomes = [(held, _resolve_held_answer(state, held, local_ms)) for held in work.answers]
    waiting = tuple(held for held, outcome in outcomes if outcome is None)
    return replace(work, answers=waiting), [AnswerRequest(outcome=o) for _, o in outcomes if o is not None]


def _resolve_held_answer(state: ClusterState | None, held: HeldAnswer, local_ms: int) -> Outcome | None:
    """Return the outcome of a held answer, or None if it must keep waiting.

    A failed disk does not prevent an operator from disabling or draining, but the answer says what may be lost.
    """
    outcome = held.outcome
    if state is None:
        return replace(outcome, code=Code.AGAIN, text=ReasonCode.LEFT_BEFORE_STORED())
    if is_store_durable(state, held.index):
        return outcome
    silent = [m for m in state.members if m.store_index < held.index]
    if silent and local_ms < held.until_ms:
        return None
    reasons = [
        *(f"{state.name_of(m.nodeid)}: {m.store_error}" for m in state.members if m.store_error),
        *(f"{state.name_of(m.nodeid)} has not confirmed it" for m in silent if not m.store_error),
        *(f"{state.name_of(v.nodeid)} is neither reachable nor fenced" for v in list_blocking_victims(state)),
    ]
    text = "; ".join(reasons)
    warning = (
        ReasonCode.ALSO_NOT_DURABLE(reason=outcome.text, text=text)
        if outcome.text
        else ReasonCode.NOT_DURABLE(text=text)
    )
    return replace(outcome, code=Code.FAIL if held.is_permanent else outcome.code, text=warning)
