"""What a cluster.conf leaves open of corosync's timers, and the first release takes otherwise than later ones.

That one takes 10 s for the token, and lets it turn as long as corosync does before it rests. A cluster goes by what all
of its members take. Pure.
"""

from msgspec.structs import replace

from standfast.conf.document import Element
from standfast.conf.messaging import Totem
from standfast.conf.messaging_build import (
    TOKEN_MS_OF_OLD,
    given_settings,
    is_token_open,
    token_parts_ms,
    with_idle_turns,
)
from standfast.conf.model import Cluster


def with_defaults_of_old(cluster: Cluster, root: Element) -> Cluster:
    """Return the configuration as a node of the first release reads it from this file."""
    if is_token_open(root):
        cluster = _with_token(cluster, TOKEN_MS_OF_OLD, Totem().token_coefficient_ms)
    return _with_totem(cluster, replace(cluster.messaging.totem, settings=given_settings(root)))


def may_be_of_old(cluster: Cluster) -> bool:
    """Whether `with_present_defaults` may change anything; only its file tells, and that may be long."""
    settings = cluster.messaging.totem.settings
    return cluster.token_ms == TOKEN_MS_OF_OLD or with_idle_turns(settings) != settings


def with_present_defaults(cluster: Cluster, root: Element) -> Cluster:
    """Return the configuration as this release reads it from this file, whoever has read it first."""
    if is_token_open(root):
        cluster = _with_token(cluster, *token_parts_ms(root))
    return _with_totem(
        cluster, replace(cluster.messaging.totem, settings=with_idle_turns(given_settings(root)))
    )


def _with_token(cluster: Cluster, token_ms: int, coefficient_ms: int) -> Cluster:
    totem = replace(cluster.messaging.totem, token_coefficient_ms=coefficient_ms)
    return _with_totem(replace(cluster, token_ms=token_ms), totem)


def _with_totem(cluster: Cluster, totem: Totem) -> Cluster:
    return replace(cluster, messaging=replace(cluster.messaging, totem=totem))
