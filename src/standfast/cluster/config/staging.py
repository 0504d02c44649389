"""The first phase of a configuration update: every member validates the file and stores it next to the active one.

The configuration is then activated on all members at the same log position, or on none.
"""

from msgspec.structs import replace

from standfast.cluster.entry import ConfigStaged
from standfast.cluster.impairment import index_impairments
from standfast.cluster.node_work import NodeWork
from standfast.cluster.participant_effects import DropStagedConfig, StageConfig
from standfast.cluster.proposal import BeginStaging
from standfast.cluster.state import ClusterState, ConfigRequest, HaltRequest, Staging
from standfast.conf.model import Cluster, FenceDaemon, ResourceElement
from standfast.ids import NodeId

STAGE_MS_MAX = 30_000  # staging timeout, after which the update is rejected
WRITE_MS_MAX = 60_000  # timeout for replacing cluster.conf, after which late members are reported


def begin_staging(state: ClusterState, proposal: BeginStaging) -> ClusterState:
    """Ask every member to stage a configuration, unless another update is in progress."""
    request = find_config_request(state, proposal.request)
    if (
        request is None
        or state.staging is not None
        or state.distribution is not None
        or is_blocked_by_full_stop(state, request)
    ):
        return state
    staging = Staging(
        request=request.id,
        deadline_ms=state.now_ms + STAGE_MS_MAX,
        waiting=tuple(m.nodeid for m in state.members),
    )
    return replace(state, staging=staging)


def is_blocked_by_full_stop(state: ClusterState, request: ConfigRequest | HaltRequest) -> bool:
    """Return True if a full stop rules out this update.

    A stop may be waiting for a fencing, so that can be reconfigured, unless the stop installs a configuration itself.
    """
    return state.halt is not None and not (
        isinstance(request, ConfigRequest)
        and state.halt.keeps_members
        and state.halt.version == state.config.config_version
        and _omit_fencing(request.cluster) == _omit_fencing(state.config)
    )


def _omit_fencing(config: Cluster) -> Cluster:
    """Return a configuration without its fencing, and without the version and line numbers that an edit changes."""
    rm = replace(
        config.rm,
        services=tuple(
            replace(service, element=_omit_lines(service.element)) for service in config.rm.services
        ),
        resources=tuple(map(_omit_lines, config.rm.resources)),
        resource_defaults=tuple(map(_omit_lines, config.rm.resource_defaults)),
    )
    nodes = tuple(replace(node, methods=(), unfence=()) for node in config.nodes)
    return replace(config, config_version=0, nodes=nodes, fence_daemon=FenceDaemon(), rm=rm)


def _omit_lines(element: ResourceElement) -> ResourceElement:
    return replace(element, line=0, children=tuple(map(_omit_lines, element.children)))


def apply_config_staged(state: ClusterState, fact: ConfigStaged, sender: NodeId) -> ClusterState:
    """Apply a member's report that it has staged or rejected the configuration."""
    staging = state.staging
    if staging is None or staging.request != fact.request or sender not in staging.waiting:
        return state
    if fact.ok:
        return replace(state, staging=remove_pending_node(staging, sender))
    failures = tuple(sorted({**dict(staging.failures), sender: fact.text}.items()))
    return replace(state, staging=replace(staging, failures=failures))


def add_pending_node(staging: Staging, nodeid: NodeId) -> Staging:
    """Require a joining daemon to stage the configuration, regardless of what its node's previous daemon reported."""
    staging = remove_pending_node(staging, nodeid)
    return replace(staging, waiting=tuple(sorted((*staging.waiting, nodeid))))


def remove_pending_node(staging: Staging, nodeid: NodeId) -> Staging:
    """Stop waiting for a node, because it has staged the configuration or is no longer a member."""
    return replace(
        staging,
        waiting=tuple(n for n in staging.waiting if n != nodeid),
        failures=tuple((n, text) for n, text in staging.failures if n != nodeid),
    )


def is_staged_on_all_members(state: ClusterState, request: str) -> bool:
    """Whether every member has this request's configuration on its disk."""
    return state.staging is not None and state.staging.request == request and not state.staging.waiting


def is_staging_finished(state: ClusterState, now_ms: int) -> bool:
    """Return True if every member has reported its staging result or the deadline has passed."""
    assert state.staging is not None
    failed = {nodeid for nodeid, _ in state.staging.failures}
    return now_ms >= state.staging.deadline_ms or all(n in failed for n in state.staging.waiting)


def describe_staging_failures(state: ClusterState) -> str:
    """Return which members failed to stage the configuration and why, or "" if none did."""
    if state.staging is None:
        return ""
    why = dict(state.staging.failures)
    silent = f"it did not answer within {STAGE_MS_MAX // 1000} s; check its disk and its log"
    return "; ".join(f"{state.name_of(n)}: {why.get(n, silent)}" for n in state.staging.waiting)


def describe_config_wait(state: ClusterState) -> str:
    """Name the members that have yet to store the configuration update in progress, or return ""."""
    phase = state.staging or state.distribution
    if phase is None or not phase.waiting:
        return ""
    impaired = index_impairments(state)
    causes = (f"; {state.name_of(n)} is impaired: {impaired[n]}" for n in phase.waiting if n in impaired)
    return f"waiting for {', '.join(map(state.name_of, phase.waiting))} to store the configuration{''.join(causes)}"


def get_target_config(state: ClusterState) -> tuple[int, str]:
    """Return the version and text that cluster.conf must have: those of a pending full stop, or else the active ones."""
    if state.halt is not None:
        return state.halt.version, state.halt.document
    return state.config.config_version, state.document


def find_config_request(state: ClusterState, request_id: str) -> ConfigRequest | HaltRequest | None:
    """Return the pending configuration or full-stop request with this id, if any."""
    found = (r for r in state.requests if r.id == request_id)
    return next((r for r in found if isinstance(r, ConfigRequest | HaltRequest)), None)


def get_next_staging_action(
    state: ClusterState, me: NodeId, own_work: NodeWork
) -> StageConfig | DropStagedConfig | ConfigStaged | None:
    """Return this node's next staging task or report, or None if there is none."""
    staging = state.staging
    if staging is None:
        is_left_over = own_work.staged and own_work.disk_version == get_target_config(state)[0]
        return DropStagedConfig() if is_left_over and own_work.writing is None else None
    if me not in staging.waiting or own_work.staging:
        return None
    if own_work.staged == staging.request:
        return ConfigStaged(request=staging.request, ok=True)
    if own_work.stage_failed == staging.request:
        if me in dict(staging.failures):
            return None
        return ConfigStaged(request=staging.request, ok=False, text=own_work.stage_failure)
    request = find_config_request(state, staging.request)
    if request is None:
        return None
    return StageConfig(request=request.id, version=request.cluster.config_version, document=request.document)
