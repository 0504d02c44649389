"""Simulated operators, who send requests and receive the replies."""

from collections import Counter
from collections.abc import Callable, Iterable
from itertools import product

from standfast.cluster.config.startup_offer import is_transient_rejection
from standfast.cluster.participant_effects import OfferConfig
from standfast.cluster.participant_events import ConfigOffered
from standfast.cluster.replicas.replica_set import ReplicaRequest
from standfast.cluster.state import (
    CancelHaltRequest,
    ConfigRequest,
    DrainRequest,
    ExpectedRequest,
    HaltRequest,
    KillRequest,
    LeaveRequest,
    MaintenanceRequest,
    MemberStatus,
    NodeMaintenanceRequest,
    OperatorRequest,
    Outcome,
    OverrideRequest,
    VotesRequest,
)
from standfast.conf.model import Cluster
from standfast.devtools.simulation import chronicle as steps
from standfast.devtools.simulation.config.configs import make_placeholder_document
from standfast.devtools.simulation.config.structured_services import describe_services
from standfast.devtools.simulation.faults.fault import Ask, AskVotes, Drain
from standfast.devtools.simulation.machine import Machine
from standfast.devtools.simulation.timeline import Timeline
from standfast.ids import NodeId, ServiceName
from standfast.services.state.proposal import ServiceRequest
from standfast.wire.control.maintenance import MaintenanceAction
from standfast.wire.control.replicas import ChangeReplica
from standfast.wire.operations import Code, Operation


class Operators:
    """All operators. Request IDs are numbered sequentially."""

    def __init__(self, time: Timeline, chronicle: list[steps.Step], counts: Counter[str]) -> None:
        self._time = time
        self._chronicle = chronicle
        self._counts = counts
        self._requests: dict[str, OperatorRequest] = {}
        self._succeeded: set[str] = set()
        self._last_maintenance_request = ""
        self.may_work_by_hand = False  # all nodes have confirmed maintenance mode
        self._asked: set[tuple[str, Operation]] = set()
        self._renames: list[tuple[str, str]] = []  # each removed service with each that the same update added

    def service_request(self, machine: Machine, ask: Ask, name: ServiceName) -> OperatorRequest:
        """Ask for one operation on a service."""
        request_id = self._next_id(machine, ask.operation.value, name)
        self._asked.add((name, ask.operation))
        return self._register_request(
            ServiceRequest(
                id=request_id,
                operation=ask.operation,
                service=name,
                asked_by=machine.nodeid,
                target=ask.target,
                permanent=ask.permanent,
            )
        )

    def config_request(self, machine: Machine, edit: Callable[[Cluster], Cluster]) -> OperatorRequest | None:
        """Propose a changed version of the active configuration; None if that is unknown."""
        state = None if machine.daemon is None else machine.daemon.participant.session.state
        if state is None:
            return None
        cluster = edit(state.config)
        old, new = ({service.name for service in config.rm.services} for config in (state.config, cluster))
        self._renames += product(sorted(old - new), sorted(new - old))
        self._time.log_line(f"version {cluster.config_version}: {describe_services(cluster)}")
        document = make_placeholder_document(cluster)
        request_id = self._next_id(machine, "update")
        return self._register_request(
            ConfigRequest(id=request_id, asked_by=machine.nodeid, document=document, cluster=cluster)
        )

    def propose_startup_config(self, machine: Machine, offer: OfferConfig) -> OperatorRequest:
        """Propose the machine's own configuration file on behalf of its daemon."""
        return self._register_request(
            ConfigRequest(
                id=self._next_id(machine, "offer"),
                asked_by=machine.nodeid,
                document=offer.document,
                cluster=offer.cluster,
                is_startup_offer=True,
            )
        )

    def replica_request(self, machine: Machine, change: ChangeReplica) -> OperatorRequest:
        """Force a promotion, or reseed a copy."""
        request_id = self._next_id(machine, change.action.value, change.service)
        return self._register_request(ReplicaRequest(id=request_id, asked_by=machine.nodeid, change=change))

    def drain_request(self, machine: Machine, drain: Drain) -> OperatorRequest:
        """Drain or undrain a node."""
        request_id = self._next_id(machine, "drain" if drain.drained else "undrain", f"node{drain.target}")
        return self._register_request(
            DrainRequest(id=request_id, asked_by=machine.nodeid, nodeid=drain.target, drained=drain.drained)
        )

    def node_maintenance_request(self, machine: Machine, target: NodeId, *, is_on: bool) -> OperatorRequest:
        """Begin or end the maintenance of a node."""
        request_id = self._next_id(machine, f"node maintenance {'on' if is_on else 'off'}", f"node{target}")
        return self._register_request(
            NodeMaintenanceRequest(id=request_id, asked_by=machine.nodeid, nodeid=target, is_on=is_on)
        )

    def maintenance_request(self, machine: Machine, action: MaintenanceAction) -> OperatorRequest:
        """Turn maintenance mode on or off, or probe the nodes."""
        self._last_maintenance_request = request_id = self._next_id(machine, f"maintenance {action}")
        if action is MaintenanceAction.OFF:
            self._set_maintenance(is_on=False)
        return self._register_request(
            MaintenanceRequest(id=request_id, asked_by=machine.nodeid, action=action, force=True)
        )

    def distrust_maintenance(self) -> None:
        """Expect nothing of the mode any more: a node with an armed watchdog stops its services when it loses quorum."""
        if self.may_work_by_hand:
            self._set_maintenance(is_on=False)

    def _set_maintenance(self, *, is_on: bool) -> None:
        self.may_work_by_hand = is_on
        self._chronicle.append(steps.MaintenanceChanged(self._time.now_ms, is_on))

    def stop_request(self, machine: Machine) -> OperatorRequest | None:
        """Request a full stop with the active configuration; None if that is unknown."""
        state = None if machine.daemon is None else machine.daemon.participant.session.state
        if state is None:
            return None
        request_id = self._next_id(machine, "full stop")
        return self._register_request(
            HaltRequest(id=request_id, asked_by=machine.nodeid, document=state.document, cluster=state.config)
        )

    def cancel_stop_request(self, machine: Machine) -> OperatorRequest:
        """Cancel the full stop."""
        return self._register_request(
            CancelHaltRequest(id=self._next_id(machine, "cancel stop"), asked_by=machine.nodeid)
        )

    def leave_request(self, machine: Machine) -> OperatorRequest:
        """Request that the node leave the cluster."""
        return self._register_request(
            LeaveRequest(id=self._next_id(machine, "leave"), asked_by=machine.nodeid)
        )

    def votes_request(
        self, machine: Machine, ask: AskVotes, machines: Iterable[Machine]
    ) -> OperatorRequest | None:
        """Return a request to change votes or membership, or None if a careful operator would not make it."""
        me = machine.nodeid
        view = None if machine.daemon is None else machine.daemon.participant.session.view
        present = () if view is None else view.members
        lit = [m.nodeid for m in machines if m.belongs and m.powered and m.nodeid not in present]
        if ask.what == "expected" and lit:
            return None
        request_id = self._next_id(machine, ask.what)
        match ask.what:
            case "expected":
                return self._register_request(
                    ExpectedRequest(id=request_id, asked_by=me, votes=ask.number + 1)
                )
            case "votes":
                return self._register_request(
                    VotesRequest(id=request_id, asked_by=me, nodeid=ask.target, votes=ask.number)
                )
            case "kill":
                return self._register_request(KillRequest(id=request_id, asked_by=me, nodeid=ask.target))
            case _:
                return self._register_request(LeaveRequest(id=request_id, asked_by=me, remove=True))

    def override_requests(
        self, machine: Machine, machines: Iterable[Machine], mistaken: NodeId | None
    ) -> list[OperatorRequest]:
        """Override fencing for each victim that the operator sees powered off, or for one healthy node."""
        if mistaken is not None:
            request_id = self._next_id(machine, "override")
            return [
                self._register_request(
                    OverrideRequest(id=request_id, asked_by=machine.nodeid, victim=mistaken)
                )
            ]
        state = None if machine.daemon is None else machine.daemon.participant.session.state
        dark = [m.nodeid for m in machines if not m.powered]
        victims = () if state is None else tuple(v.nodeid for v in state.fence.victims)
        requests: list[OperatorRequest] = []
        for victim in (n for n in victims if n in dark):
            self._chronicle.append(steps.FencingOverridden(self._time.now_ms, machine.nodeid, victim))
            request_id = self._next_id(machine, "override")
            requests.append(
                self._register_request(OverrideRequest(id=request_id, asked_by=machine.nodeid, victim=victim))
            )
        return requests

    def record_outcome(self, machine: Machine, outcome: Outcome) -> ConfigOffered | None:
        """Record a request's outcome. If the daemon made the request itself, return the event for it."""
        at_ms = self._time.now_ms
        self._counts[f"answers: {outcome.code.name.lower().replace('_', ' ')}"] += 1
        self._time.log_line(f"answer to {outcome.request}: {outcome.code.name} {outcome.text}")
        request = self._requests.get(outcome.request)
        if outcome.code is Code.SUCCESS:
            self._succeeded.add(outcome.request)
        if (
            isinstance(request, MaintenanceRequest)
            and (request.id, request.action) == (self._last_maintenance_request, MaintenanceAction.ON)
            and _is_durable_success(machine, outcome)
            and len(_list_active_members(machine)) == len(machine.disk.nodes)
        ):
            self._set_maintenance(is_on=True)
        is_decision = isinstance(request, ServiceRequest | DrainRequest | NodeMaintenanceRequest)
        if request is not None and is_decision and _is_durable_success(machine, outcome):
            is_permanent = not isinstance(request, ServiceRequest) or request.permanent
            self._chronicle.append(
                steps.DecisionAcknowledged(at_ms, request.id, is_permanent, _list_active_members(machine))
            )
        self._chronicle.append(
            steps.OperatorRequestAnswered(at_ms, machine.nodeid, outcome.request, outcome.code, outcome.owner)
        )
        if isinstance(request, ConfigRequest) and outcome.code is Code.SUCCESS:
            content = hash(request.cluster)
            version = request.cluster.config_version
            self._chronicle.append(
                steps.ConfigUpdateAcknowledged(at_ms, version, content, _list_active_members(machine))
            )
        if isinstance(request, ConfigRequest) and request.is_startup_offer:
            return ConfigOffered(again=is_transient_rejection(outcome.reason))
        return None

    def list_requested_operations(self) -> frozenset[tuple[str, Operation]]:
        """Return what was ever requested for each service, including under a name that it may have had before."""
        asked = set(self._asked)
        for old, new in self._renames:
            asked |= {(new, operation) for name, operation in asked if name == old}
        return frozenset(asked)

    def has_last_request_succeeded(self) -> bool:
        """Return True if the latest request has been answered with success."""
        return next(reversed(self._requests), "") in self._succeeded

    def _next_id(self, machine: Machine, operation: str, service: str = "") -> str:
        request_id = f"{machine.name}-{len(self._requests) + 1}"
        self._counts[f"requests: {operation}"] += 1
        self._time.log_line(f"operator asks {machine.name}: {request_id} {operation} {service}")
        step = steps.OperatorRequestSent(self._time.now_ms, machine.nodeid, request_id, operation, service)
        self._chronicle.append(step)
        return request_id

    def _register_request(self, request: OperatorRequest) -> OperatorRequest:
        self._requests[request.id] = request
        return request


def _is_durable_success(machine: Machine, outcome: Outcome) -> bool:
    """Whether the answer is a success without a warning, from a cluster that has the durable store."""
    state = None if machine.daemon is None else machine.daemon.participant.session.state
    has_store = state is not None and bool(state.store)
    return has_store and outcome.code is Code.SUCCESS and not outcome.not_durable


def _list_active_members(machine: Machine) -> tuple[NodeId, ...]:
    """Return the active members, as the answering node knows them."""
    state = None if machine.daemon is None else machine.daemon.participant.session.state
    members = () if state is None else state.members
    return tuple(m.nodeid for m in members if m.status is MemberStatus.ONLINE)
