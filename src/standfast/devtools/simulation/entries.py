"""Converts log entries and replicated states to the form used in a run's log and history."""

from standfast.cluster.entry import Decision, Entry, Hello, Observation
from standfast.cluster.replication.releases import encode_for_protocol
from standfast.cluster.state import PROTOCOL_VERSION, ClusterState, digest
from standfast.devtools.simulation.chronicle import ConfigCommitted, StateAtPosition
from standfast.ids import NodeId


def make_state_step(now_ms: int, nodeid: NodeId, state: ClusterState) -> StateAtPosition:
    """Return the history step that records a node's state."""
    point = (state.epoch, state.begun_view, state.index)
    if state.protocol < PROTOCOL_VERSION:  # what an earlier release drops may differ
        return StateAtPosition(now_ms, nodeid, point, hash(digest(state)), cluster_ms=state.now_ms)
    content = hash(
        (
            state.now_ms,
            state.wall_s,
            state.protocol,
            state.document,
            state.config.config_version,
            state.services,
            encode_for_protocol(state.members, state.protocol),  # they contain dictionaries
            state.boots,
            state.fence,
            state.requests,
            state.outcomes,
            state.staging,
            state.distribution,
            state.kept,
            state.estranged,
        )
    )
    return StateAtPosition(now_ms, nodeid, point, content, cluster_ms=state.now_ms)


def has_committed_config(before: ClusterState, after: ClusterState) -> bool:
    """Whether the entry between these two states made a proposed configuration the active one."""
    is_next = (after.epoch, after.begun_view, after.index) == (
        before.epoch,
        before.begun_view,
        before.index + 1,
    )
    return is_next and before.staging is not None and before.config is not after.config


def make_config_commit_step(now_ms: int, nodeid: NodeId, state: ClusterState) -> ConfigCommitted:
    """Return the history step that records a configuration commit and the members at that time."""
    members = tuple(m.nodeid for m in state.members)
    return ConfigCommitted(now_ms, nodeid, state.config.config_version, hash(state.config), members)


def format_log_entry(entry: Entry) -> str:
    """Return an entry as the log of a run shows it."""
    match entry:
        case Decision():
            return f"Decision {entry.proposals}"
        case Observation():
            return f"Observation {entry.fact}"
        case Hello():
            return f"Hello {entry.lineage} in view {entry.view_id}"
        case _:
            return type(entry).__name__
