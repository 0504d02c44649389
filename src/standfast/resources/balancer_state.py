"""The states of a load balancer's real servers, and the problem that follows from them."""

from collections.abc import Sequence
from enum import StrEnum

from standfast.wire.resource_state import ResourcePart, ResourceState

_NAMES_SHOWN = 3
_DETAILS = "see: standfast balancer status"


class ServerState(StrEnum):
    """The state of a real server."""

    UP = "up"
    DOWN = "down"
    CHECKING = "checking"  # at the start it had not answered, or no server was listening yet
    UNKNOWN = "unknown"  # it has no check, or its check cannot run; it goes on getting clients
    DRAINING = "draining"  # it gets no new clients, but has connections
    DRAINED = "drained"
    FALLBACK = "fallback"


SERVING = frozenset({ServerState.UP, ServerState.UNKNOWN})
WITHDRAWN = frozenset({ServerState.DRAINING, ServerState.DRAINED})


def summarize_servers(servers: Sequence[ResourcePart], fallback: ResourcePart | None) -> ResourceState:
    """Return a load balancer's state: a warning if a server has failed, and an outage if none is left."""
    serving = sum(server.state in SERVING for server in servers)
    parts = (*servers, *([fallback] if fallback else []))
    if not serving and any(server.state == ServerState.CHECKING for server in servers):
        return ResourceState(summary="checking the real servers", parts=parts, is_pending=True)
    drained = sum(server.state in WITHDRAWN for server in servers)
    down = [server.name for server in servers if server.state == ServerState.DOWN]
    unknown = [server for server in servers if server.state == ServerState.UNKNOWN and server.has_failed]
    is_unchecked = any(server.state == ServerState.UNKNOWN and not server.has_failed for server in servers)
    has_fallback = fallback is not None and not fallback.has_failed
    problem, remedy = "", _DETAILS
    if not serving:
        problem = "no real server is up"
        if drained == len(servers):
            problem, remedy = "all real servers are drained", "use: standfast balancer undrain"
        problem += ", so clients get the fallback server" if has_fallback else ""
    elif len(down) > _NAMES_SHOWN:
        problem = f"{len(down)} real servers are down"
    elif down:
        problem = f"real servers {', '.join(down)} are down" if down[1:] else f"real server {down[0]} is down"
    elif unknown:
        problem = f"real server {unknown[0].name} cannot be checked: {unknown[0].detail}"
    elif fallback is not None and fallback.has_failed:
        problem = f"the fallback server {fallback.name} is down"
    condition = "in use, not checked" if is_unchecked else "up"
    return ResourceState(
        summary=f"{serving} of {len(servers)} real servers {condition}"
        + (f", {drained} drained" if drained else ""),
        parts=parts,
        problem=problem,
        remedy=remedy if problem else "",
        is_outage=not serving and not (has_fallback and drained == len(servers)),
    )
