"""The commands and faults that the explorer combines. A step is a verb, then a service or a node ID, or both."""

from collections.abc import Iterator

from tests.simulation.explorer.clusters import (
    DB,
    DETACH_WORKLOAD,
    JOB_NAME,
    JOB_WORKLOAD,
    PRIMARY,
    QUORUM_WORKLOADS,
    SERVICES,
    WEB,
    build_config,
    build_document,
    list_resources,
    read_edits,
)
from tests.simulation.explorer.machine import ExploredMachine, Fault
from tests.simulation.explorer.world import ExploredWorld

from standfast.cluster import state as requests
from standfast.cluster.attributes.values import list_attributes
from standfast.cluster.maintenance.node_marks import list_active_marks
from standfast.cluster.membership import get_incarnation
from standfast.cluster.participant_events import AttributeSubmitted
from standfast.cluster.replicas.replica_set import ReplicaRequest
from standfast.cluster.store.durable_store import JOB, get_record
from standfast.membership.view import DepartureReason
from standfast.services.state.proposal import ServiceRequest
from standfast.services.state.record import ServiceState
from standfast.wire.bans import Ban, build_ban_write, list_bans
from standfast.wire.control.jobs import make_job_key
from standfast.wire.control.maintenance import MaintenanceAction
from standfast.wire.control.replicas import ChangeReplica, ReplicaAction
from standfast.wire.operations import Code, Operation
from standfast.wire.reasons import ReasonCode

TIMEOUT_MS = 125_000  # longer than an agent call is retried, and than two retries of a failed start
TIMEOUTS_MAX = 3  # that expire one after another during a `wait`
EDITS = {"resource-move": "is_moved", "toggle-requires": "is_toggled"}
LOWERED_VOTES = "override:lowered-votes"  # the key of the problem that repeats the operator's promise
JOB_KEY = make_job_key(JOB_NAME)
DECISIONS = ("enable", "disable", "freeze", "unfreeze")


def list_steps(world: ExploredWorld) -> Iterator[str]:
    """Yield the steps that are possible now. A command is possible even if the cluster will refuse it."""
    yield "wait"
    yield from list_repairs(world)
    yield from _list_faults(world)
    stopped = [n for n, machine in world.machines.items() if not machine.daemon and not machine.fault]
    kept_off = {nodeid for nodeid in stopped if _would_break_promise(world, world.machines[nodeid])}
    yield from (f"node-start {nodeid}" for nodeid in stopped if nodeid not in kept_off)
    console = world.console
    if not kept_off and (len(stopped) > 1 or (console and console.state and console.state.halt)):
        yield "cluster-start"
    if console and console.is_quorate:
        yield from _list_cluster_commands(console.state)
        yield from _list_edits(world, console.state)
        yield from _list_node_commands(world, console.state)
        yield from _list_service_commands(world, console.state)
        yield from _list_job_starts(world)
    elif console and len(world.machines) == 3 and sum(m.is_powered for m in world.machines.values()) == 1:
        yield "expect-one-vote"


def list_repairs(world: ExploredWorld) -> Iterator[str]:
    """Yield a step that ends each present fault or ban."""
    if world.network.sides:
        yield "reconnect"
    yield from (
        f"repair {n}" for n, machine in world.machines.items() if machine.fault or machine.stalled_source
    )
    if world.failed_devices:
        yield "repair-devices"
    if world.console and world.console.is_quorate:
        yield from (f"clear {PRIMARY} {nodeid}" for nodeid in list_banned_nodes(world.console.state))


def list_banned_nodes(state: requests.ClusterState) -> list[int]:
    """Return the nodes from which the primary role is banned."""
    return [int(ban.node.removeprefix("node")) for ban in list_bans(list_attributes(state))]


def parse_step(world: ExploredWorld, step: str) -> tuple[str, str | None, ExploredMachine | None]:
    """Return the verb of a step, and the service and the machine that it names."""
    verb, *words = step.split()
    machine = world.machines[int(words.pop())] if words and words[-1].isdigit() else None
    service = next((word if ":" in word else f"service:{word}" for word in words), None)
    return verb, service, machine


def perform_step(world: ExploredWorld, step: str) -> None:
    """Carry out a step, and let the cluster react to it."""
    verb, service, machine = parse_step(world, step)
    if verb in EDITS:
        _edit_config(world, EDITS[verb], machine or world.console)
    elif verb in ("ban", "clear"):
        write = build_ban_write(Ban(service, machine.name), is_cleared=verb == "clear")
        world.feed(world.console, AttributeSubmitted(write))
    elif service:
        _act_on_service(world, verb, service, machine)
    elif machine:
        _act_on_node(world, verb, machine)
    else:
        _act_on_cluster(world, verb)
    world.finish_step()


def _would_break_promise(world: ExploredWorld, stopped: ExploredMachine) -> bool:
    """Return True if, after `quorum expect`, the status of a node that this one cannot reach says to keep it off.

    A power device would switch that node off, so only leases depend on the promise.
    """
    if not world.leases or "expect-one-vote" not in world.path:
        return False
    unreachable = (m for m in world.machines.values() if m.daemon and not world.are_connected(m, stopped))
    return any(
        problem.key == LOWERED_VOTES and stopped.name in problem.subjects
        for machine in unreachable
        for problem in world.list_problems(machine)
    )


def _list_faults(world: ExploredWorld) -> Iterator[str]:
    has_fault = any(machine.fault for machine in world.machines.values())
    for nodeid, machine in world.machines.items():
        if machine.is_powered:
            yield f"power-loss {nodeid}"
        if not world.network.sides and (nodeid == 1 or len(world.machines) == 3):
            yield f"isolate {nodeid}"
        if machine.daemon and not machine.fault:
            yield f"daemon-restart {nodeid}"
        if machine.daemon and world.workload == DETACH_WORKLOAD:
            yield f"daemon-dies {nodeid}"
            if machine.order.source and not machine.stalled_source:
                yield f"receiver-stalls {nodeid}"
        if machine.daemon and not has_fault:
            yield from (f"{fault} {nodeid}" for fault in Fault)
    if not world.failed_devices:
        if world.has_fence_device and not world.leases:
            yield "fence-device-fails"
        if world.layout == "qdevice":
            yield "quorum-device-fails"
    for name, host in world.locate_services().items():
        if host and host.fault is not Fault.CANNOT_FORK:
            yield f"crash {name.partition(':')[2]}"


def _list_cluster_commands(state: requests.ClusterState) -> Iterator[str]:
    yield from ("cluster-stop", "fence-check")
    yield "maintenance-off" if state.maintenance else "maintenance-on"
    yield "unlock" if state.locked else "lock"


def _list_edits(world: ExploredWorld, state: requests.ClusterState) -> Iterator[str]:
    """With requires="quorum", edits can be undone, and each quorate partition can make its own."""
    if world.workload in QUORUM_WORKLOADS:
        rivals = [
            f" {n}"
            for n, m in world.machines.items()
            if m.is_quorate and not world.are_connected(m, world.console)
        ]
        yield from (verb + place for verb in EDITS for place in ("", *rivals))
    elif state.config.config_version == 1:
        yield "resource-move"


def _list_node_commands(world: ExploredWorld, state: requests.ClusterState) -> Iterator[str]:
    for nodeid, machine in world.machines.items():
        if nodeid in list_active_marks(state):
            yield f"node-maintenance-off {nodeid}"
        else:
            yield f"node-maintenance-on {nodeid}"
        yield f"{'unstandby' if any(d.nodeid == nodeid for d in state.drained) else 'standby'} {nodeid}"
        if state.fence.victim(nodeid):
            yield f"fence-confirm {nodeid}"
        if machine.is_quorate:
            yield f"node-stop {nodeid}"
        if machine.is_quorate and len(world.machines) == 3:
            yield f"node-stop-remove {nodeid}"
        if machine.daemon and machine is not world.console:
            yield from (f"{verb} {nodeid}" for verb in ("fence", "kill"))
        if machine.daemon and nodeid == 3:
            yield from (f"{verb} {nodeid}" for verb in ("node-remove", "set-one-vote"))
        if world.database and machine.copy in machine.active:
            yield f"reseed {nodeid}"
        is_secondary = machine.copy in machine.active and PRIMARY not in machine.active
        if world.database and is_secondary and nodeid not in list_banned_nodes(state):
            yield f"ban {PRIMARY} {nodeid}"


def _list_service_commands(world: ExploredWorld, state: requests.ClusterState) -> Iterator[str]:
    for name, host in world.locate_services().items():
        record, word = state.service(name), name.partition(":")[2]
        yield f"{'unfreeze' if record.frozen else 'freeze'} {word}"
        yield from (f"{verb} {word}" for verb in ("disable", "cleanup"))
        yield from (f"{verb} {word}" for verb in (("relocate", "restart", "stop") if host else ("enable",)))
        if record.state is ServiceState.FAILED and host:
            yield f"confirm-stopped {word} {host.nodeid}"
        if name == WEB:
            yield f"{'debug-start' if record.state is ServiceState.DISABLED else 'convalesce'} {word}"
            yield f"migrate {word} 1"
        is_unmanaged = (record.frozen or state.maintenance) and not state.requests
        if is_unmanaged and host and not host.fault and not (name == PRIMARY and world.database):
            for nodeid, target in world.machines.items():
                is_ready = target.is_quorate and not target.fault and state.member(nodeid)
                if target is not host and is_ready and (name != PRIMARY or target.copy in target.active):
                    yield f"move-by-hand {word} {nodeid}"


def _list_job_starts(world: ExploredWorld) -> Iterator[str]:
    """The job has one due time, and the scheduler of web's node asks to begin it if it finds no record."""
    host = world.locate_services()[WEB] if world.workload == JOB_WORKLOAD else None
    if host and host.is_quorate and not get_record(host.state.store, JOB, JOB_KEY).value:
        yield f"begin-job {host.nodeid}"


def _act_on_service(world: ExploredWorld, verb: str, service: str, machine: ExploredMachine | None) -> None:
    instance = world.leader if service == DB else service
    if verb in ("crash", "move-by-hand", "confirm-stopped") and service in SERVICES:
        host = world.locate_services()[instance]
        resources = (host.trees.get(instance) or list_resources(host.disk, instance)) & host.active
        host.active -= resources
        if verb == "move-by-hand":
            machine.active |= resources
        elif instance == PRIMARY:
            host.active.discard(host.copy)
    if verb == "debug-start":
        world.submit(requests.DebugStartRequest, service=service)
    elif verb not in ("crash", "move-by-hand"):
        world.submit(
            ServiceRequest,
            operation=Operation(verb),
            service=service,
            target=machine and machine.nodeid,
            permanent=verb in DECISIONS,
        )


def _act_on_node(world: ExploredWorld, verb: str, machine: ExploredMachine) -> None:
    nodeid = machine.nodeid
    match verb:
        case "power-loss":
            world.take_power(machine)
        case "isolate":
            world.network.split([world.machines.keys() - {nodeid}, {nodeid}])
        case "daemon-restart":
            world.end_daemon(machine, DepartureReason.PROCESS_DOWN)
            world.settle()
            _start_node(world, machine)
        case "daemon-dies":
            world.end_daemon(machine, DepartureReason.PROCESS_DOWN)
        case "receiver-stalls":
            machine.stalled_source = machine.order.source
        case "repair":
            machine.stalled_source = ""
            machine.set_fault(None)
        case "node-start":
            _start_node(world, machine)
        case "node-stop" | "node-stop-remove":
            world.submit(requests.LeaveRequest, machine, remove=verb.endswith("-remove"))
        case "standby" | "unstandby":
            world.submit(requests.DrainRequest, nodeid=nodeid, drained=verb == "standby")
        case "node-maintenance-on" | "node-maintenance-off":
            world.submit(requests.NodeMaintenanceRequest, nodeid=nodeid, is_on=verb.endswith("-on"))
        case "stop-by-hand":  # only a remedy, for the server of a deposed primary
            machine.active -= {*list_resources(machine.disk, PRIMARY), machine.copy}
        case "fence":
            _fence_on_request(world, machine)
        case "fence-confirm":
            world.take_power(machine)
            world.submit(requests.OverrideRequest, victim=nodeid)
        case "kill":
            world.submit(requests.KillRequest, nodeid=nodeid)
        case "node-remove":
            world.submit(requests.RemovalRequest, nodeid=nodeid)
        case "set-one-vote":
            world.submit(requests.VotesRequest, nodeid=nodeid, votes=1)
        case "begin-job":
            world.submit(requests.JobRequest, machine, job=JOB_KEY, previous="", record=machine.name)
        case "reseed":
            change = ChangeReplica(
                action=ReplicaAction.RESEED, service=DB, node=machine.name, data_id=machine.data_id
            )
            world.submit(ReplicaRequest, change=change)
        case _:
            machine.set_fault(Fault(verb))


def _act_on_cluster(world: ExploredWorld, verb: str) -> None:
    state = world.console and world.console.state
    match verb:
        case "wait":
            _wait_for_timeouts(world)
        case "reconnect":
            world.network.split(())
        case "fence-device-fails" | "quorum-device-fails":
            world.failed_devices.add(verb.partition("-")[0])
        case "repair-devices":
            world.failed_devices.clear()
        case "cluster-stop":
            world.submit(requests.HaltRequest, document=state.document, cluster=state.config)
        case "cluster-start":
            if state and state.halt:
                world.submit(requests.CancelHaltRequest)
            for machine in world.machines.values():
                _start_node(world, machine)
        case "maintenance-on" | "maintenance-off":
            world.submit(requests.MaintenanceRequest, action=MaintenanceAction(verb.partition("-")[2]))
        case "maintenance-off-force":
            world.submit(requests.MaintenanceRequest, action=MaintenanceAction.OFF, force=True)
        case "lock" | "unlock":
            world.submit(requests.LockRequest, locked=verb == "lock")
        case "fence-check":
            world.submit(requests.CheckRequest)
        case "expect-one-vote":
            world.submit(requests.ExpectedRequest, votes=1)
        case _:
            raise ValueError(f'"{verb}" is not a step')


def _edit_config(world: ExploredWorld, edit: str, machine: ExploredMachine) -> None:
    edits, version = read_edits(machine.state.config), machine.state.config.config_version + 1
    edits[edit] = not edits[edit]
    config = build_config(world.layout, world.workload, version, **edits)
    world.submit(requests.ConfigRequest, machine, document=build_document(config), cluster=config)


def _start_node(world: ExploredWorld, machine: ExploredMachine) -> None:
    if machine.daemon is None and not machine.fault:
        (world.start_daemon if machine.is_powered else world.boot)(machine)


def _wait_for_timeouts(world: ExploredWorld) -> None:
    for _ in range(TIMEOUTS_MAX):
        world.let_pass(TIMEOUT_MS)
        blocked = [m for m in world.machines.values() if m.blocked and m.fault is Fault.CANNOT_FORK]
        if not blocked:
            return
        for machine in blocked:
            world.agents.expire_blocked(machine)
        world.settle()


def _fence_on_request(world: ExploredWorld, victim: ExploredMachine) -> None:
    console = world.console
    fields = {
        "victim": victim.nodeid,
        "incarnation": get_incarnation(console.state, victim.nodeid),
        "because": ReasonCode.TEXT(text="an operator fenced it"),
    }
    intent = world.submit(requests.FenceIntentRequest, asker=console.daemon.session.me.incarnation, **fields)
    if intent in world.outcomes and world.outcomes[intent].code is Code.SUCCESS:
        failure = world.run_fence_device(console, victim)
        if console.state:  # its own lease may have expired during the wait
            world.submit(requests.FencedRequest, console, failed=bool(failure), **fields)
