"""How a new configuration comes in: every member puts it on its disk beside the active one, unless it refuses it; then
it is taken at one place of the log, or nowhere.

Pure.
"""

from msgspec.structs import replace

from standfast.cluster.entry import ConfigStaged
from standfast.cluster.node_work import NodeWork
from standfast.cluster.participant_effects import DropStaged, StageConfig
from standfast.cluster.proposal import BeginStaging
from standfast.cluster.state import ClusterState, ConfigRequest, HaltRequest, Staging
from standfast.ids import NodeId

STAGE_MS_MAX = 30_000  # how long the members may take; then nothing of it is taken
WRITE_MS_MAX = (
    60_000  # how long they may take to put what was taken in place of the file; then who has not is told
)


def begin(state: ClusterState, proposal: BeginStaging) -> ClusterState:
    """Ask every member to put the configuration beside the active one; one at a time."""
    request = proposed(state, proposal.request)
    if (
        request is None
        or state.staging is not None
        or state.distribution is not None
        or state.halt is not None
    ):
        return state
    staging = Staging(
        request=request.id,
        deadline_ms=state.now_ms + STAGE_MS_MAX,
        waiting=tuple(m.nodeid for m in state.members),
    )
    return replace(state, staging=staging)


def answered(state: ClusterState, fact: ConfigStaged, sender: NodeId) -> ClusterState:
    """Fold a member's answer: it has the configuration, or cannot take it."""
    staging = state.staging
    if staging is None or staging.request != fact.request or sender not in staging.waiting:
        return state
    if fact.ok:
        return replace(state, staging=without(staging, sender))
    failures = tuple(sorted({**dict(staging.failures), sender: fact.text}.items()))
    return replace(state, staging=replace(staging, failures=failures))


def joined(staging: Staging, nodeid: NodeId) -> Staging:
    """A daemon came in: it has to take the configuration like the others, whatever an earlier one said."""
    staging = without(staging, nodeid)
    return replace(staging, waiting=tuple(sorted((*staging.waiting, nodeid))))


def without(staging: Staging, nodeid: NodeId) -> Staging:
    """Nobody waits for this node any more: it has the configuration, or is gone."""
    return replace(
        staging,
        waiting=tuple(n for n in staging.waiting if n != nodeid),
        failures=tuple((n, text) for n, text in staging.failures if n != nodeid),
    )


def is_staged(state: ClusterState, request: str) -> bool:
    """Whether every member has this request's configuration on its disk."""
    return state.staging is not None and state.staging.request == request and not state.staging.waiting


def is_answered(state: ClusterState, now_ms: int) -> bool:
    """Whether there is nobody to wait for any more: all have answered, or their time is over."""
    assert state.staging is not None
    failed = {nodeid for nodeid, _ in state.staging.failures}
    return now_ms >= state.staging.deadline_ms or all(n in failed for n in state.staging.waiting)


def complaint(state: ClusterState) -> str:
    """Say which members could not take the configuration, and why; "" where all could."""
    if state.staging is None:
        return ""
    why = dict(state.staging.failures)
    silent = f"it did not answer within {STAGE_MS_MAX // 1000} s; look at its disk and its log"
    return "; ".join(f"{state.name_of(n)}: {why.get(n, silent)}" for n in state.staging.waiting)


def wanted_file(state: ClusterState) -> tuple[int, str]:
    """Return the version and the text that every member's cluster.conf is to have: the active one, or that of a halt."""
    if state.halt is not None:
        return state.halt.version, state.halt.document
    return state.config.config_version, state.document


def proposed(state: ClusterState, request_id: str) -> ConfigRequest | HaltRequest | None:
    """Return the pending request for a configuration with this id."""
    found = (r for r in state.requests if r.id == request_id)
    return next((r for r in found if isinstance(r, ConfigRequest | HaltRequest)), None)


def reconcile_staging(
    state: ClusterState, me: NodeId, own_work: NodeWork
) -> StageConfig | DropStaged | ConfigStaged | None:
    """Return what this node has to do, or to say, about the configuration that is proposed; None: nothing."""
    staging = state.staging
    if staging is None:
        is_left_over = own_work.staged and own_work.disk_version == wanted_file(state)[0]
        return DropStaged() if is_left_over and own_work.writing is None else None
    if me not in staging.waiting or own_work.staging:
        return None
    if own_work.staged == staging.request:
        return ConfigStaged(request=staging.request, ok=True)
    if own_work.stage_failed == staging.request:
        if me in dict(staging.failures):
            return None
        return ConfigStaged(request=staging.request, ok=False, text=own_work.stage_failure)
    request = proposed(state, staging.request)
    if request is None:
        return None
    return StageConfig(request=request.id, version=request.cluster.config_version, document=request.document)
