"""What operators ask in the stories of this room: from the words of a command to a request."""

from msgspec.structs import replace

from standfast.cluster.membership import get_incarnation
from standfast.cluster.state import (
    CancelHaltRequest,
    ConfigRequest,
    DebugStartRequest,
    DrainRequest,
    ExpectedRequest,
    FencedRequest,
    FenceIntentRequest,
    HaltRequest,
    KillRequest,
    LeaveRequest,
    LockRequest,
    MaintenanceRequest,
    OperatorRequest,
    OverrideRequest,
    RemovalRequest,
    VotesRequest,
)
from standfast.cluster.tests.story_configs import nodeid_of, updated
from standfast.cluster.tests.story_world import StoryWorld, state_of
from standfast.conf.model import Cluster, StorageFeature
from standfast.ids import NodeId, ServiceName
from standfast.services.state.proposal import ServiceRequest
from standfast.wire.control.maintenance import MaintenanceAction
from standfast.wire.operations import Operation

OPERATIONS = {
    "-e": Operation.ENABLE,
    "-d": Operation.DISABLE,
    "-s": Operation.STOP,
    "-r": Operation.RELOCATE,
    "-R": Operation.RESTART,
    "-Z": Operation.FREEZE,
    "-U": Operation.UNFREEZE,
    "-M": Operation.MIGRATE,
    "cleanup": Operation.CLEANUP,
    "confirm-stopped": Operation.CONFIRM_STOPPED,
}


def request_of(
    world: StoryWorld, number: str, verb: str, rest: list[str], options: dict[str, str]
) -> OperatorRequest | None:
    """The request with this id, None where the command is about something else."""
    match verb, rest:
        case "ask", [option, name]:
            return ServiceRequest(
                id=number,
                operation=OPERATIONS[option],
                service=ServiceName(name),
                asked_by=nodeid_of(options["by"]),
                target=nodeid_of(options["on"]) if "on" in options else None,
                permanent=options.get("how") == "permanent",
            )
        case "debug", [name]:
            return DebugStartRequest(id=number, asked_by=nodeid_of(options["by"]), service=ServiceName(name))
        case "leave", [nodeid]:
            return LeaveRequest(
                id=number,
                asked_by=nodeid_of(nodeid),
                remove=options.get("how") == "remove",
                unless_busy=options.get("how") == "unless_busy",
            )
        case "stop", []:
            state = state_of(world.machines[by := nodeid_of(options["by"])])
            assert state is not None
            return HaltRequest(id=number, asked_by=by, document=state.document, cluster=state.config)
        case "cancel", []:
            return CancelHaltRequest(id=number, asked_by=nodeid_of(options["by"]))
        case "remove", [nodeid]:
            return RemovalRequest(id=number, asked_by=nodeid_of(options["by"]), nodeid=nodeid_of(nodeid))
        case "expected", [votes]:
            return ExpectedRequest(id=number, asked_by=nodeid_of(options["by"]), votes=int(votes))
        case "votes", [nodeid, votes]:
            return VotesRequest(
                id=number, asked_by=nodeid_of(options["by"]), nodeid=nodeid_of(nodeid), votes=int(votes)
            )
        case "kill", [nodeid]:
            return KillRequest(id=number, asked_by=nodeid_of(options["by"]), nodeid=nodeid_of(nodeid))
        case "override", [nodeid]:
            return OverrideRequest(id=number, asked_by=nodeid_of(options["by"]), victim=nodeid_of(nodeid))
        case (("lock" | "unlock"), []):
            return LockRequest(id=number, asked_by=nodeid_of(options["by"]), locked=verb == "lock")
        case "maintenance", [action]:
            return MaintenanceRequest(
                id=number, asked_by=nodeid_of(options["by"]), action=MaintenanceAction(action)
            )
        case (("drain" | "undrain"), [nodeid]):
            return DrainRequest(
                id=number,
                asked_by=nodeid_of(options["by"]),
                nodeid=nodeid_of(nodeid),
                drained=verb == "drain",
                reason=options.get("reason", ""),
            )
        case "fence_node", [nodeid, *how]:
            return _by_hand(world, number, nodeid_of(nodeid), nodeid_of(options["by"]), how)
        case (("update" | "halt"), []):
            cluster = updated(newest(world), options)
            if "storage" in options:
                cluster = replace(cluster, storage=tuple(map(StorageFeature, options["storage"].split())))
            document = f"version {cluster.config_version}"
            kind = ConfigRequest if verb == "update" else HaltRequest
            return kind(id=number, asked_by=nodeid_of(options["by"]), document=document, cluster=cluster)
        case _:
            return None


def newest(world: StoryWorld) -> Cluster:
    """The newest configuration that anybody uses."""
    daemons = [m.daemon for _, m in sorted(world.machines.items()) if m.daemon is not None]
    return max((d.session.config for d in daemons), key=lambda c: c.config_version)


def _by_hand(world: StoryWorld, number: str, victim: NodeId, by: NodeId, how: list[str]) -> OperatorRequest:
    state = state_of(world.machines[by])
    assert state is not None, "it knows of no nodes"
    begun = next((cut for cut in state.fence.cuts if (cut.nodeid, cut.by) == (victim, by)), None)
    life = get_incarnation(state, victim) if begun is None else begun.incarnation
    because = f"an operator fenced it from {state.name_of(by)}"
    if how in (["begins"], ["drill"]):
        daemon = world.machines[by].daemon
        assert daemon is not None, "nobody is there to be asked"
        return FenceIntentRequest(
            id=number,
            asked_by=by,
            asker=daemon.session.me.incarnation,
            victim=victim,
            incarnation=life,
            because=because,
            drill=how == ["drill"],
        )
    if not how:
        world.take_power(world.machines[victim])
    return FencedRequest(
        id=number,
        asked_by=by,
        victim=victim,
        incarnation=life,
        because=because,
        failed=how == ["fails"],
        text="it is jammed" if how == ["fails"] else "",
    )
