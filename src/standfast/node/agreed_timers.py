"""The timers that all members give corosync, although their releases may have different defaults."""

from functools import lru_cache

from standfast.cluster.state import ClusterState
from standfast.conf.corosync.release_defaults import (
    apply_current_defaults,
    apply_first_release_defaults,
    apply_second_release_defaults,
    convert_to_second_release_defaults,
)
from standfast.conf.corosync.timers import forbid_tuning
from standfast.conf.model import Cluster
from standfast.conf.syntax.document import Document
from standfast.conf.syntax.parse import parse_without_services
from standfast.wire.protocol_versions import TOKEN_SINCE, TUNED_TIMERS_SINCE, TWO_NODE_TIMERS_SINCE

_read_settings = lru_cache(maxsize=1)(parse_without_services)


def adapt_config_to_oldest_release(
    cluster: Cluster, document: Document | None, state: ClusterState | None
) -> Cluster:
    """Return a proposed configuration as the member with the oldest release reads it."""
    if document is None or state is None or state.protocol >= TUNED_TIMERS_SINCE:
        return cluster
    if state.protocol >= TWO_NODE_TIMERS_SINCE:
        return forbid_tuning(cluster)
    apply = apply_second_release_defaults if state.protocol >= TOKEN_SINCE else apply_first_release_defaults
    return apply(cluster, document.root)


def get_effective_config(state: ClusterState) -> Cluster:
    """Return the active configuration with the timers in effect: an older node may have read it, and have left since."""
    root = None if state.protocol < TOKEN_SINCE else _read_settings(state.document)
    config = state.config
    if root is not None and state.protocol >= TWO_NODE_TIMERS_SINCE:
        config = apply_current_defaults(config, root)
    elif root is not None:
        config = convert_to_second_release_defaults(config, root)
    return config if state.protocol >= TUNED_TIMERS_SINCE else forbid_tuning(config)
