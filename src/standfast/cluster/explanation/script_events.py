"""Derives the events for administrators' event scripts: node membership changes and service state changes."""

from collections.abc import Callable

from msgspec import Struct

from standfast.cluster.state import ClusterState
from standfast.conf.instances import get_configured_name
from standfast.conf.model import EventScript
from standfast.conf.syntax.values import read_flag
from standfast.ids import BootId, NodeId, ServiceName
from standfast.services.state.sorted_records import find_changed_records


class NodeScriptEvent(Struct, frozen=True, kw_only=True, tag="node"):
    """A node has joined or left the cluster. `node_clean` is False if it did not leave cleanly."""

    node_name: str
    node_id: NodeId
    node_state: str  # up or down
    node_clean: bool


class ServiceScriptEvent(Struct, frozen=True, kw_only=True, tag="service"):
    """A service has changed its state or owner. Owners are node names, or "" if there is none."""

    service_name: str
    service_state: str
    service_state_before: str
    service_owner: str
    service_last_owner: str
    service_restarts: int


ScriptEvent = NodeScriptEvent | ServiceScriptEvent


def list_script_events(before: ClusterState, after: ClusterState) -> tuple[ScriptEvent, ...]:
    """Return the script events between two states, with node events first."""
    found: list[ScriptEvent] = []
    if before.members is not after.members:
        were, now = _list_member_boots(before), _list_member_boots(after)
        found.extend(_build_down_event(before, after, nodeid) for nodeid, _ in sorted(were - now))
        found.extend(_build_up_event(after, nodeid) for nodeid, _ in sorted(now - were))
    if before.services is not after.services:
        for record in find_changed_records(before.services, after.services):
            old = before.service(record.name)
            if old is None or (old.state is record.state and old.owner == record.owner):
                continue
            found.append(
                ServiceScriptEvent(
                    service_name=record.name,
                    service_state=record.state.value,
                    service_state_before=old.state.value,
                    service_owner="" if record.owner is None else after.name_of(record.owner),
                    service_last_owner="" if record.last_owner is None else after.name_of(record.last_owner),
                    service_restarts=record.restarts,
                )
            )
    return tuple(found)


def matches_script_filter(script: EventScript, event: ScriptEvent, me: str) -> bool:
    """Return True if an event matches a script's filters. `me` is the node that runs the script."""
    if isinstance(event, NodeScriptEvent):
        if script.kind == "service":
            return False
        wanted: dict[str, Callable[[str], bool]] = {
            "node": lambda text: text.lower() == event.node_name.lower(),
            "node_id": lambda text: text == str(event.node_id),
            "node_state": lambda text: text.lower() == event.node_state,
            "node_clean": lambda text: read_flag(text) is event.node_clean,
            "node_local": lambda text: read_flag(text) is (event.node_name.lower() == me.lower()),
        }
    else:
        if script.kind == "node":
            return False
        names = event.service_name, get_configured_name(ServiceName(event.service_name))
        wanted = {
            "service": lambda text: any(text in (name, name.partition(":")[2]) for name in names),
            "service_state": lambda text: text.lower() == event.service_state,
            "service_owner": lambda text: text.lower() == event.service_owner.lower(),
        }
    # Filters for the other event class are ignored, but a script that has only such filters does not match.
    return all(wanted[name](text) for name, text in script.conditions if name in wanted) and not (
        script.conditions and not any(name in wanted for name, _ in script.conditions)
    )


def _list_member_boots(state: ClusterState) -> set[tuple[NodeId, BootId]]:
    """Return the node id and boot id of each member that has come online, even if its daemon is now restarting."""
    return {(member.nodeid, member.boot_id) for member in state.members if member.has_been_online}


def _build_up_event(state: ClusterState, nodeid: NodeId) -> NodeScriptEvent:
    name = state.name_of(nodeid)
    return NodeScriptEvent(node_name=name, node_id=nodeid, node_state="up", node_clean=True)


def _build_down_event(before: ClusterState, after: ClusterState, nodeid: NodeId) -> NodeScriptEvent:
    """Return a node's down event. It is clean unless the node is or was a victim, or has rejoined after a reboot."""
    was_victim = any(
        done.nodeid == nodeid and done.generation > before.fence.generations for done in after.fence.history
    )
    is_back = after.member(nodeid) is not None
    return NodeScriptEvent(
        node_name=before.name_of(nodeid),
        node_id=nodeid,
        node_state="down",
        node_clean=after.fence.victim(nodeid) is None and not was_victim and not is_back,
    )
