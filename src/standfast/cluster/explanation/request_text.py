"""Describes operator requests for display."""

from typing import assert_never

from standfast.cluster.direct_requests import DIRECT_REQUESTS
from standfast.cluster.state import (
    CancelHaltRequest,
    CheckRequest,
    ClusterState,
    ConfigRequest,
    DirectRequest,
    DrainRequest,
    ExpectedRequest,
    FencedRequest,
    FenceIntentRequest,
    HaltRequest,
    KillRequest,
    LeaveRequest,
    LockRequest,
    MaintenanceRequest,
    NodeMaintenanceRequest,
    OperatorRequest,
    OverrideRequest,
    VotesRequest,
)
from standfast.services.state.proposal import ServiceRequest
from standfast.wire.control.maintenance import MaintenanceAction
from standfast.wire.ledger import RequestKind
from standfast.wire.operations import Operation


def get_request_subject(request: OperatorRequest, state: ClusterState) -> str:
    """Return the name of the service, node or cluster that the request is about."""
    if isinstance(request, DirectRequest):
        return DIRECT_REQUESTS[type(request)].get_subject(state, request)
    match request:
        case ServiceRequest(service=service):
            return service
        case (
            OverrideRequest(victim=nodeid) | FenceIntentRequest(victim=nodeid) | FencedRequest(victim=nodeid)
        ):
            return state.name_of(nodeid)
        case KillRequest(nodeid=nodeid) | DrainRequest(nodeid=nodeid) | VotesRequest(nodeid=nodeid):
            return state.name_of(nodeid)
        case LeaveRequest(asked_by=nodeid) | NodeMaintenanceRequest(nodeid=nodeid):
            return state.name_of(nodeid)
        case (
            ConfigRequest()
            | HaltRequest()
            | CancelHaltRequest()
            | CheckRequest()
            | ExpectedRequest()
            | LockRequest()
            | MaintenanceRequest()
        ):
            return state.config.name
        case _:
            assert_never(request)


def classify_request(request: OperatorRequest, state: ClusterState) -> tuple[str, str]:
    """Return `LedgerLine.operation` and `LedgerLine.target` for a request."""
    match request:
        case ServiceRequest(operation=operation, target=target):
            if target is None or operation is Operation.CONFIRM_STOPPED:
                return operation.value, ""
            return operation.value, state.name_of(target)
        case DrainRequest(drained=drained):
            return RequestKind.DRAIN if drained else RequestKind.UNDRAIN, ""
        case FencedRequest(failed=failed):
            return RequestKind.RECORD_FAILED_FENCING if failed else RequestKind.RECORD_FENCING, ""
        case _:
            return "", ""


def describe_request(request: OperatorRequest, state: ClusterState) -> str:
    """Describe a request as a verb phrase that can follow "asked to"."""
    name = get_request_subject(request, state)
    if isinstance(request, DirectRequest):
        return DIRECT_REQUESTS[type(request)].describe(request, name)
    match request:
        case ServiceRequest(operation=Operation.CONFIRM_STOPPED, target=target):
            return f"count {name} as stopped{'' if target is None else f' on {state.name_of(target)}'}"
        case ServiceRequest(operation=operation, target=target):
            where = "" if target is None else f" to {state.name_of(target)}"
            return f"{operation.value} {name}{where}"
        case ConfigRequest(cluster=cluster, is_startup_offer=is_startup_offer):
            how = ", with which its node started" if is_startup_offer else ""
            return f"use version {cluster.config_version} of cluster.conf{how}"
        case HaltRequest(cluster=cluster):
            return f"stop the cluster; its next start uses version {cluster.config_version} of cluster.conf"
        case CancelHaltRequest():
            return "cancel the stop of the cluster"
        case LeaveRequest(remove=remove):
            return f"let {name} leave{' permanently' if remove else ''}"
        case OverrideRequest():
            return f"acknowledge that {name} is powered off"
        case FenceIntentRequest(drill=drill):
            return f"fence {name}{' as a drill' if drill else ''}"
        case FencedRequest(failed=failed):
            return f"record that {name} {'could not be' if failed else 'was'} fenced manually"
        case CheckRequest():
            return "check the fence devices"
        case ExpectedRequest(votes=votes):
            return f"expect {votes} votes"
        case VotesRequest(votes=votes):
            return f"give {name} {votes} votes"
        case KillRequest():
            return f"kill the daemon of {name}"
        case MaintenanceRequest(action=MaintenanceAction.PROBE):
            return "probe all services"
        case MaintenanceRequest(action=action, purpose=purpose):
            return f"turn maintenance mode {action}{f' ({purpose})' if purpose else ''}"
        case NodeMaintenanceRequest(is_on=is_on):
            return f"{'begin' if is_on else 'end'} the maintenance of {name}"
        case LockRequest(locked=locked):
            return "start no service" if locked else "start services again"
        case DrainRequest(drained=drained):
            return f"{'drain' if drained else 'undrain'} {name}"
        case _:
            assert_never(request)
