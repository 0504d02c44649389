"""corosync's timers as each release derives them from a cluster.conf.

The first release uses a token of 10 s and corosync's number of idle token rotations. The second has no two-node timers,
and ignores a consensus below 1.2 x token. The third does not tune the timers of three and more nodes.
All members of a cluster must use the same values.
"""

from msgspec.structs import replace

from standfast.conf.messaging import Totem
from standfast.conf.messaging_build import (
    LEGACY_TOKEN_MS,
    add_token_hold_default,
    is_token_unconfigured,
    read_base_totem_settings,
    read_passthrough_settings,
    read_token_and_coefficient_ms,
    read_totem,
)
from standfast.conf.model import Cluster
from standfast.conf.syntax.document import Element


def apply_first_release_defaults(cluster: Cluster, root: Element) -> Cluster:
    """Return the configuration as the first release reads it from this file."""
    root = _remove_disk_activation(root)
    totem = replace(read_base_totem_settings(root), settings=read_passthrough_settings(root))
    if is_token_unconfigured(root):
        return _set_timers(cluster, LEGACY_TOKEN_MS, replace(totem, token_coefficient_ms=0))
    return _set_timers(cluster, read_token_and_coefficient_ms(root)[0], totem)


def apply_second_release_defaults(cluster: Cluster, root: Element) -> Cluster:
    """Return the configuration as the second release reads it from this file."""
    root = _remove_disk_activation(root)
    return _set_timers(cluster, read_token_and_coefficient_ms(root)[0], read_base_totem_settings(root))


def apply_current_defaults(cluster: Cluster, root: Element) -> Cluster:
    """Return the configuration as this release reads it from this file."""
    return _set_timers(cluster, read_token_and_coefficient_ms(root)[0], read_totem(root))


def convert_to_second_release_defaults(cluster: Cluster, root: Element) -> Cluster:
    """Return what the second release gives corosync for a configuration that any release has read."""
    totem = cluster.messaging.totem
    if cluster.token_ms != LEGACY_TOKEN_MS and add_token_hold_default(totem.settings) == totem.settings:
        return cluster
    root = _remove_disk_activation(root)
    totem = replace(read_base_totem_settings(root), consensus_ms=totem.consensus_ms)
    return _set_timers(cluster, read_token_and_coefficient_ms(root)[0], totem)


def _set_timers(cluster: Cluster, token_ms: int, totem: Totem) -> Cluster:
    return replace(cluster, token_ms=token_ms, messaging=replace(cluster.messaging, totem=totem))


def _remove_disk_activation(root: Element) -> Element:
    """Return the file without the `enabled` attribute of <quorumd>, which the first two releases ignore."""
    if (disk := root.find_child("quorumd")) is None:
        return root
    legacy = replace(disk, attributes=tuple(pair for pair in disk.attributes if pair[0] != "enabled"))
    return replace(root, children=tuple(legacy if child is disk else child for child in root.children))
