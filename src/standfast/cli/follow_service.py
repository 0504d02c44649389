"""A bundled event script that keeps two services, such as a server and its replica, on different nodes.

The follower takes over where the leader runs: when the follower fails, or loses its node, it is started where the leader
is, since the data are there, and the leader moves away.
"""

from standfast.cli.events import (
    event,
    nodes_online,
    notice,
    service_relocate,
    service_start,
    service_status,
    service_stop,
)
from standfast.cli.service_state import qualify_service_name
from standfast.wire.control.protocol import ServiceStatus
from standfast.wire.operations import Code


def follow_service(follower: str, leader: str, master: str | None = None) -> None:
    """Keep two services on different nodes. If only one can run, `master` names the one that does."""
    a, b = service_status(follower), service_status(leader)
    is_master = None if master is None else qualify_service_name(master)
    if b.state != "started":
        return
    if a.state == "started" and a.owner == b.owner:
        _part(a.name, b.name, is_master)
    elif event.get("service_name") == a.name and (_has_failed(b) or _has_lost_its_node(a)):
        _follow(a, b, is_master)


def _has_failed(leader: ServiceStatus) -> bool:
    """Return True if the follower failed while running. Reacting to failed starts would chase the leader."""
    is_failure = event["service_state"] in ("recoverable", "recovering")
    return is_failure and event["service_state_before"] == "started" and _where_it_was() != leader.owner


def _where_it_was() -> str:
    """The follower's node at the event; one that is stopped already has no owner any more."""
    return str(event["service_owner"] or event["service_last_owner"])


def _has_lost_its_node(follower: ServiceStatus) -> bool:
    return follower.state == "started" and follower.last_owner not in (None, follower.owner, *nodes_online())


def _follow(follower: ServiceStatus, leader: ServiceStatus, master: str | None) -> None:
    """Stop the follower, move the leader away, and start the follower on the leader's former node."""
    home = leader.owner
    refuge = follower.owner or _where_it_was()
    if service_stop(follower.name) is not Code.SUCCESS or service_status(follower.name).state == "disabled":
        return
    service_relocate(leader.name)
    if service_status(leader.name).owner == home:
        if master != follower.name:
            notice(f"{leader.name} cannot leave {home}; {follower.name} does not follow")
            service_start(follower.name, refuge)
            return
        service_stop(leader.name)
    service_start(follower.name, home)
    notice(f"{follower.name} has followed {leader.name} to {home}")


def _part(follower: str, leader: str, master: str | None) -> None:
    """Separate the services by moving the leader. If that fails and a master is set, stop the other service."""
    if service_relocate(leader) is Code.SUCCESS:
        notice(f"{leader} was moved away from {follower}")
    elif master is not None:
        service_stop(leader if master == follower else follower)
        notice(f"only {master} can run")
