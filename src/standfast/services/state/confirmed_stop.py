"""An operator's confirmation that a service whose stop failed no longer runs on a node.

The node then forgets the service's resources without calling an agent, and reports it stopped. From there the service
continues as it does after a fencing of that node.
"""

from collections.abc import Collection, Mapping

from standfast.ids import NodeId
from standfast.services.scheduler.operator_advice import explain_blocked_start, format_service_command
from standfast.services.state.on_fail import is_left_untouched
from standfast.services.state.proposal import Answer, ConfirmStop, ServiceRequest, answer_request
from standfast.services.state.record import ServiceRecord, ServiceState
from standfast.wire.operations import Code
from standfast.wire.reasons import NO_REASON, ReasonCode


def decide_stop_confirmation(
    record: ServiceRecord, request: ServiceRequest, reachable: Collection[NodeId], names: Mapping[NodeId, str]
) -> ConfirmStop | Answer | None:
    """Accept or refuse a confirmation. Return None until the nodes have reported, and then answer with success."""
    hosts = tuple(n for n in record.may_run_on if n != record.owner and request.target in (None, n))
    if not hosts:
        return answer_request(request, Code.SUCCESS, NO_REASON)
    for nodeid in hosts:
        node = names.get(nodeid, str(nodeid))
        if nodeid not in reachable:
            return answer_request(request, Code.NODE_DEAD, ReasonCode.HOST_INACTIVE(node=node))
        if is_left_untouched(record, nodeid) or record.debug_node == nodeid:
            command = format_service_command(
                "disable" if record.debug_node == nodeid else "cleanup", record.name
            )
            return answer_request(
                request, Code.INVALID, ReasonCode.STOP_NOT_TRIED(node=node, command=command)
            )
    if record.is_new or record.state not in (ServiceState.FAILED, ServiceState.DISABLED):
        return answer_request(request, Code.AGAIN, explain_blocked_start(record, names, reachable))
    if set(hosts).issubset(record.confirmed_stopped):
        return None
    because = ReasonCode.STOP_CONFIRMED()
    return ConfirmStop(service=record.name, generation=record.generation, nodes=hosts, because=because)
