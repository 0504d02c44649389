"""Finds the ban that keeps an instance off a node. An unusable copy of its directory has the same effect."""

from collections.abc import Mapping
from functools import lru_cache

from standfast.conf.instances import get_configured_name, is_primary, make_primary_name
from standfast.ids import NodeId, ServiceName
from standfast.wire.bans import BAN_PREFIX, make_ban_name
from standfast.wire.reasons import Reason, ReasonCode


def make_unusable_copy_name(service: ServiceName) -> str:
    """Return the derived attribute whose value says why a node's data cannot be served. No real name has a space."""
    return f"{BAN_PREFIX}copy {service}"


def find_ban(
    name: ServiceName, nodeid: NodeId, attributes: Mapping[NodeId, Mapping[str, str]]
) -> Reason | None:
    """Return the reason if the instance, its clone or its role is banned from the node."""
    if values := attributes.get(nodeid):
        for subject, attribute in _list_ban_names(name):
            if attribute in values:
                return ReasonCode.BANNED(service=subject)
        if text := values.get(make_unusable_copy_name(name)):
            return ReasonCode.COPY_UNUSABLE(text=text)
    return None


def has_ban(name: ServiceName, attributes: Mapping[NodeId, Mapping[str, str]]) -> bool:
    """Return True if the instance is banned from any node."""
    return bool(attributes) and any(find_ban(name, nodeid, attributes) for nodeid in attributes)


def has_any_ban(attributes: Mapping[NodeId, Mapping[str, str]]) -> bool:
    """Return True if any instance is banned from any node."""
    return any(name.startswith(BAN_PREFIX) for values in attributes.values() for name in values)


@lru_cache(maxsize=16384)
def _list_ban_names(name: ServiceName) -> tuple[tuple[str, str], ...]:
    service = get_configured_name(name)
    subjects = (service, make_primary_name(service)) if is_primary(name) else (service,)
    return tuple((subject, make_ban_name(subject)) for subject in subjects)
