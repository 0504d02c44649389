"""The operator requests that `apply` carries out at their position in the log, without the coordinator.

A request belongs here if its outcome follows from the replicated state alone. One that depends on the view or on the
time needs a proposal from `decide`.
"""

from collections.abc import Callable, Mapping
from typing import Any

from msgspec import Struct

from standfast.cluster.node_removal import apply_removal_request
from standfast.cluster.replicas.replica_set import ReplicaRequest
from standfast.cluster.replicas.requests import apply_replica_request
from standfast.cluster.services.debug_request import apply_debug_request
from standfast.cluster.state import ClusterState, DebugStartRequest, JobRequest, RemovalRequest
from standfast.cluster.store.stored_jobs import apply_job_request
from standfast.wire.control.jobs import get_job_name
from standfast.wire.control.replicas import ACTION_VERBS


class DirectRequestKind(Struct, frozen=True, kw_only=True):
    """How one type of request is carried out and shown.

    `apply` gets a state in which the request is pending, and must end it with `finish_request`. `get_subject` names
    the service, node or cluster concerned. `describe` gets that name, and returns words that can follow "asked to".
    """

    apply: Callable[[ClusterState, Any], ClusterState]
    get_subject: Callable[[ClusterState, Any], str]
    describe: Callable[[Any, str], str]


DIRECT_REQUESTS: Mapping[type, DirectRequestKind] = {
    DebugStartRequest: DirectRequestKind(
        apply=apply_debug_request,
        get_subject=lambda _state, request: request.service,
        describe=lambda _request, name: f"debug-start {name}",
    ),
    JobRequest: DirectRequestKind(
        apply=apply_job_request,
        get_subject=lambda _state, request: f"cron:{get_job_name(request.job)}",
        describe=lambda _request, name: f"record a run of {name}",
    ),
    RemovalRequest: DirectRequestKind(
        apply=apply_removal_request,
        get_subject=lambda state, request: state.name_of(request.nodeid),
        describe=lambda _request, name: f"let {name} leave for its removal",
    ),
    ReplicaRequest: DirectRequestKind(
        apply=apply_replica_request,
        get_subject=lambda _state, request: request.change.service,
        describe=lambda request, name: (
            f"{ACTION_VERBS[request.change.action]} {name} on {request.change.node}"
        ),
    ),
}
