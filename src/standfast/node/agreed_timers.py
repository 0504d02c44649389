"""The timers that all members give corosync, whichever release has parsed the configuration."""

from functools import lru_cache

from msgspec.structs import replace

from standfast.cluster.state import ClusterState
from standfast.conf.build import is_power_probe_forbidden
from standfast.conf.messaging_build import read_token_and_coefficient_ms, read_totem
from standfast.conf.model import Cluster
from standfast.conf.syntax.parse import parse_without_services

_read_settings = lru_cache(maxsize=1)(parse_without_services)


def get_effective_config(state: ClusterState) -> Cluster:
    """Return the active configuration with the timers in effect, and the setting of the probe that cuts them short.

    It may have been parsed by an earlier release with other defaults, before any number of rolling upgrades.
    """
    root = _read_settings(state.document)
    if root is None:
        return state.config
    messaging = replace(state.config.messaging, totem=read_totem(root))
    is_forbidden = is_power_probe_forbidden(root.get_section("fence_daemon"))
    return replace(
        state.config,
        token_ms=read_token_and_coefficient_ms(root)[0],
        messaging=messaging,
        fence_daemon=replace(state.config.fence_daemon, forbids_power_probe=is_forbidden),
    )
