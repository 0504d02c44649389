"""Which failures of a service get its node fenced: `on_fail`, `hardrecovery`, and the default for a blocked stop.

With `on_fail="fence"` or `on_fail="block"`, a failed status check makes the service failed, and nothing stops it.
"""

from collections.abc import Iterator

from msgspec.structs import replace

from standfast.conf.instances import is_primary, list_instances
from standfast.conf.model import Cluster, ResourceElement, Service, walk_resources
from standfast.conf.policy_model import OnFail
from standfast.conf.syntax.values import read_flag
from standfast.ids import NodeId, ServiceName
from standfast.services.identity_cache import cache_by_identity
from standfast.services.instance_index import index_instances, resolve_instance_definitions
from standfast.services.state.proposal import Stop
from standfast.services.state.record import FailedStop, Goal, Intent, ServiceRecord, ServiceState
from standfast.wire.reasons import ReasonCode

BLOCKED_STOP = "a blocked stop"
"""In `ServiceRecord.delays`: the node's latest stop has failed because storage hangs or a process cannot be killed."""


def is_fenced_on_failed_stop(service: Service) -> bool:
    """Return True for on_fail="fence". For a failed stop, that is the default of a clone with primaries."""
    has_primaries = service.clone is not None and service.clone.primaries > 0
    return service.on_fail is OnFail.FENCE or (has_primaries and service.on_fail is OnFail.RECOVER)


@cache_by_identity
def list_hard_recovery_services(config: Cluster) -> tuple[ServiceName, ...]:
    """Return the instances whose failed stop gets their node fenced. `hardrecovery` may be on a shared definition."""
    return tuple(
        service.name
        for service, element in _iter_policy_elements(config)
        if is_fenced_on_failed_stop(service) or read_flag(element.get("hardrecovery") or "0")
    )


def may_fence_blocked_stop(config: Cluster, name: ServiceName) -> bool:
    """Return False if `on_fail="block"`, `hardrecovery="0"` or a resource's `kill="no"` rules out that fencing."""
    service, tree = index_instances(config).get(name), resolve_instance_definitions(config).get(name)
    if service is None or tree is None or service.on_fail is OnFail.BLOCK:
        return False
    element = next(element for other, element in _iter_policy_elements(config) if other.name == name)
    is_hard = read_flag(element.get("hardrecovery") or "")
    return not _forbids_killing(tree) if is_hard is None else is_hard


def uses_file_server(config: Cluster, name: ServiceName) -> bool:
    """Return True if the instance has a `netfs` resource. An outage of its server blocks the service on every node."""
    tree = resolve_instance_definitions(config).get(name)
    return tree is not None and any(element.type.lower() == "netfs" for element in walk_resources((tree,)))


def _forbids_killing(element: ResourceElement) -> bool:
    is_spared = (
        read_flag(element.get("kill") or "") is False or read_flag(element.get("no_kill") or "") is True
    )
    return is_spared or any(map(_forbids_killing, element.children))


@cache_by_identity
def list_services_with_max_restarts(config: Cluster) -> frozenset[ServiceName]:
    """Return the instances for which `max_restarts` is set, even to 0, or on a shared definition."""
    return frozenset(
        service.name
        for service, element in _iter_policy_elements(config)
        if element.get("max_restarts") is not None
    )


def _iter_policy_elements(config: Cluster) -> Iterator[tuple[Service, ResourceElement]]:
    rm = config.rm
    shared = {(element.type, element.get("name")): element for element in rm.resources if element.get("name")}
    return (
        (s, shared.get((s.element.type, s.element.get("ref")), s.element)) for s in list_instances(config)
    )


def apply_on_fail(record: ServiceRecord, config: Cluster, text: str) -> ServiceRecord:
    """Replace the recovery that a failed status check has just begun, if the policy says so."""
    service = index_instances(config).get(record.name)
    policy = OnFail.RECOVER if service is None else service.on_fail
    if policy is OnFail.RECOVER or is_primary(record.name):  # the copy carries the failure
        return record
    is_fenced = policy is OnFail.FENCE
    return replace(
        record,
        state=ServiceState.FAILED,
        owner=None,
        last_owner=record.owner,
        intent=record.intent if record.intent is not None and record.intent.request is not None else None,
        # Once the node is fenced, the service recovers as after a failed stop.
        failed_stop=FailedStop(Goal.RECOVER, record.owner) if is_fenced else None,
        because=(ReasonCode.ON_FAIL_FENCE if is_fenced else ReasonCode.ON_FAIL_BLOCK)(text=text),
    )


def is_left_untouched(record: ServiceRecord, nodeid: NodeId) -> bool:
    """Return True if the service has failed on the node, which must not stop it."""
    return (
        record.state is ServiceState.FAILED
        and record.last_owner == nodeid
        and nodeid in record.may_run_on
        and record.because.code in (ReasonCode.ON_FAIL_FENCE, ReasonCode.ON_FAIL_BLOCK)
    )


def recover_without_fencing(record: ServiceRecord, nodeid: NodeId, why: str) -> Stop:
    """Return the decision to recover a service normally. `why` says why its node is not fenced."""
    return Stop(
        service=record.name,
        generation=record.generation,
        intent=Intent(goal=Goal.RECOVER, origin=nodeid),
        because=ReasonCode.CHECK_FAILED(text=f"{record.because.arguments['text']} ({why})"),
        owner=nodeid,
    )
