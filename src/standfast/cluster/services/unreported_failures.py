"""Applies recovery="disable" to a service whose status check failed while its node could not report that.

Without quorum the node stops the service. If it regains quorum with its state, it then reports the failure. If its
daemon restarts or its state is replaced, the failure reaches the cluster in its copy of the durable store.
"""

from standfast.cluster.node_work import NodeWork
from standfast.cluster.replication.replica import Session
from standfast.cluster.state import ClusterState
from standfast.cluster.store.stored_services import disables_on_failure
from standfast.conf.model import Recovery
from standfast.ids import ServiceName
from standfast.services.instance_index import index_instances
from standfast.services.modes import is_supervised
from standfast.services.state.proposal import ServiceFact, ServiceMissing, StatusCheckFailed
from standfast.services.state.record import ServiceRecord
from standfast.services.work.reconcile import ServiceWork
from standfast.services.work.tasks import ServiceTask
from standfast.wire.health import AgentFailure

Failures = tuple[tuple[ServiceName, str, AgentFailure | None], ...]
"""Services, each with the description of its failed status check and its latest failed agent call."""


def list_unreported_failures(session: Session, own_work: NodeWork) -> Failures:
    """Return the failures that this node must keep in its store, because it cannot report them now."""
    state = session.state
    if session.quorate and not session.evicted:
        return ()
    services = index_instances(session.config)
    return tuple(
        (work.name, text, work.agent_failure)
        for work in own_work.services
        if (text := work.failure or work.stopped_failure)
        and work.name in services
        and services[work.name].recovery is Recovery.DISABLE
        and (state is None or _is_started(state.service(work.name)))
    )


def report_stopped_failure(
    step: ServiceTask | ServiceFact | None, work: ServiceWork, state: ClusterState
) -> ServiceTask | ServiceFact | None:
    """Replace the report that a service is missing with the failure that preceded its stop."""
    if (
        work.stopped_failure
        and isinstance(step, ServiceMissing)
        and _is_started(state.service(work.name))
        and disables_on_failure(state, work.name)
    ):
        return StatusCheckFailed(service=step.service, generation=step.generation, text=work.stopped_failure)
    return step


def _is_started(record: ServiceRecord | None) -> bool:
    return record is not None and is_supervised(record)
