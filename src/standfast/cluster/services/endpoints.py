"""Endpoint checks in the replicated state: which nodes check an instance, and what their results mean together.

Source: docs/dev/decisions/endpoints.md.
"""

from collections.abc import Mapping, Sequence
from itertools import islice

from msgspec import Struct
from msgspec.structs import replace

from standfast.cluster.health_entries import EndpointsReported
from standfast.cluster.modes import is_in_standby
from standfast.cluster.state import ClusterState, Member, MemberStatus
from standfast.conf.instances import get_configured_name, make_primary_name
from standfast.ids import NodeId, ServiceName
from standfast.resources.endpoint import Endpoint
from standfast.services.dependencies import build_dependency_graph, iter_leader_rules
from standfast.services.instance_index import index_endpoints
from standfast.services.state.record import ServiceRecord, ServiceState
from standfast.services.state.sorted_records import upsert_record
from standfast.wire.endpoints import (
    FAILURES,
    CheckOutcome,
    EndpointCheck,
    EndpointCondition,
    EndpointResult,
    EndpointResults,
    EndpointStatus,
)
from standfast.wire.protocol_versions import SAFE_DEFAULTS_SINCE

REPORTED_INSTANCES_MAX = 200  # per log entry


class EndpointVerdict(Struct, frozen=True):
    """The condition of an endpoint, and the result of each checking node, the owner first; None if it has none yet."""

    endpoint: Endpoint
    condition: EndpointCondition
    results: dict[NodeId, EndpointResult | None]

    @property
    def failures(self) -> list[EndpointResult]:
        """The results that show a failure."""
        return [result for result in self.results.values() if result and result.outcome in FAILURES]

    @property
    def is_disputed(self) -> bool:
        """Whether the owner gets an answer, and its only observer gets none."""
        own, *observed = self.results.values()
        return (
            own is not None
            and own.outcome is CheckOutcome.PASSED
            and len(observed) == len(self.failures) == 1
        )


class StartTimes:
    """When one node has seen each instance's start end. `now_s` is that node's monotonic time.

    A record's own times omit any wait before the agent's start, such as for the notifications of a clone.
    """

    def __init__(self) -> None:
        self._starting: list[ServiceName] = []
        self._ended_s: dict[ServiceName, float] = {}

    def observe_state(self, state: ClusterState, now_s: float) -> None:
        """Note that the starts which the previous state showed have lasted until now."""
        self._ended_s.update(dict.fromkeys(self._starting, now_s))
        self._starting = [record.name for record in state.services if record.state is ServiceState.STARTING]

    def estimate_running_s(self, state: ClusterState, record: ServiceRecord, now_s: float) -> float:
        """Return how long a started instance has run."""
        recorded_s = max(0, state.wall_s - record.transition_s - record.start_ms // 1000 - 1)
        return min(recorded_s, now_s - self._ended_s.get(record.name, now_s - recorded_s))


def list_checking_members(state: ClusterState, record: ServiceRecord) -> list[Member]:
    """Return the owner of a started instance, then the possible observers in order; nothing for any other instance."""
    owner = None if record.owner is None else state.member(record.owner)
    if owner is None or record.state is not ServiceState.STARTED or state.fence.victim(owner.nodeid):
        return []
    others = (
        member for member in state.members if member is not owner and member.status is MemberStatus.ONLINE
    )
    return [
        owner,
        *sorted(
            others, key=lambda member: (is_in_standby(state, member.nodeid), member.nodeid < owner.nodeid)
        ),
    ]


def find_replication_source(state: ClusterState, copy: ServiceRecord) -> ServiceRecord | None:
    """Return the primary role that a copy should replicate from; None unless it is started on another live node."""
    role = state.service(make_primary_name(get_configured_name(copy.name)))
    return role if role and role.owner != copy.owner and list_checking_members(state, role) else None


def find_leader(state: ClusterState, record: ServiceRecord) -> ServiceName:
    """Return the service or the clone whose primary an instance must run with, or "" if it can move by itself."""
    graph = build_dependency_graph(state.config, state.removed_edges)
    service = graph.services.get(record.name)
    rules = iter_leader_rules(service, graph.targets) if service else ()
    return next((rule.service for rule in rules), ServiceName(""))


def get_checked_definition(record: ServiceRecord) -> int:
    """Return the definition that results must refer to. A rolling change needs results from after a copy's turn."""
    return record.definition if record.pinned_to is None else record.running_definition


def may_recover(state: ClusterState, endpoint: Endpoint) -> bool:
    """Return True if a failure of the endpoint can cause a recovery. Earlier releases require `recover` for that."""
    return state.protocol >= SAFE_DEFAULTS_SINCE if endpoint.recover is None else endpoint.recover


def judge_outcomes(own: CheckOutcome | None, observed: Sequence[CheckOutcome | None]) -> EndpointCondition:
    """Return the condition for the outcomes of the owner and of the observers. None is an outstanding result.

    One observer that is served proves that the service works. One that is not served proves nothing by itself.
    """
    failures = sum(outcome in FAILURES for outcome in observed)
    if CheckOutcome.PASSED in observed:
        return EndpointCondition.ANSWERS
    if own is CheckOutcome.PASSED and failures:
        return EndpointCondition.LOCAL_ONLY if failures > 1 else EndpointCondition.UNCONFIRMED
    if own in FAILURES or failures > 1:
        return EndpointCondition.DOWN
    if own is None or None in observed:
        return EndpointCondition.CHECKING
    return EndpointCondition.ANSWERS if own is CheckOutcome.PASSED else EndpointCondition.UNKNOWN


def judge_endpoints(state: ClusterState, record: ServiceRecord) -> list[EndpointVerdict]:
    """Return the verdict on each endpoint of an instance; nothing unless it is started."""
    endpoints = index_endpoints(state.config).get(record.name, ())
    members = list_checking_members(state, record) if endpoints else []
    verdicts = []
    for endpoint in endpoints if members else ():
        if endpoint.checks_replication and find_replication_source(state, record) is None:
            continue
        results = {m.nodeid: _get_result(m, record, endpoint) for m in members[: 1 + endpoint.observers]}
        own, *observed = (result.outcome if result else None for result in results.values())
        verdict = EndpointVerdict(endpoint, judge_outcomes(own, observed), results)
        if verdict.is_disputed and [result.reaches_router for result in results.values() if result] == [
            False,
            True,
        ]:
            verdict = replace(
                verdict, condition=EndpointCondition.LOCAL_ONLY
            )  # the router is the second observer
        if endpoint.checks_replication and verdict.failures:
            verdict = replace(verdict, condition=EndpointCondition.STALE)
        verdicts.append(verdict)
    return verdicts


def build_endpoint_status(
    state: ClusterState, record: ServiceRecord, verdict: EndpointVerdict
) -> EndpointStatus:
    """Return a verdict as the status shows it."""
    checks = tuple(
        EndpointCheck(state.name_of(nodeid), result.outcome.value, result.text, result.reaches_router)
        if result
        else EndpointCheck(state.name_of(nodeid), "")
        for nodeid, result in verdict.results.items()
    )
    return EndpointStatus(
        name=verdict.endpoint.name,
        target=verdict.endpoint.bind_to_node(checks[0].node).target,
        condition=verdict.condition.value,
        checks=checks,
        checks_replication=verdict.endpoint.checks_replication,
        leader=find_leader(state, record),
        recoveries=record.endpoint_recoveries if may_recover(state, verdict.endpoint) else 0,
    )


def list_endpoint_statuses(state: ClusterState, record: ServiceRecord) -> tuple[EndpointStatus, ...]:
    """Return the status of each endpoint of an instance; nothing unless it is started."""
    return tuple(
        build_endpoint_status(state, record, endpoint) for endpoint in judge_endpoints(state, record)
    )


def build_endpoint_report(
    reported: Mapping[ServiceName, EndpointResults], current: Mapping[ServiceName, EndpointResults]
) -> EndpointsReported:
    """Return the next report that brings a member's record closer to the node's current results."""
    names = (name for name in sorted({*reported, *current}) if reported.get(name) != current.get(name))
    return EndpointsReported(
        changes={name: current.get(name) for name in islice(names, REPORTED_INSTANCES_MAX)}
    )


def apply_endpoint_report(state: ClusterState, fact: EndpointsReported, member: Member) -> ClusterState:
    """Update a member's results, and allow further recoveries of the instances that have answered for long enough."""
    results = {
        name: results for name, results in {**member.endpoints, **fact.changes}.items() if results is not None
    }
    members = tuple(
        replace(other, endpoints=frozendict(results)) if other is member else other for other in state.members
    )
    state = replace(state, members=members)
    for record in map(state.service, sorted(fact.changes)):
        if record is not None and record.endpoint_recoveries and _is_stable(state, record):
            state = replace(
                state, services=upsert_record(state.services, replace(record, endpoint_recoveries=0))
            )
    return state


def _get_result(member: Member, record: ServiceRecord, endpoint: Endpoint) -> EndpointResult | None:
    found = member.endpoints.get(record.name) if member.status is MemberStatus.ONLINE else None
    run = record.generation, get_checked_definition(record)
    if found is None or (found.generation, found.definition) != run:
        return None
    return found.by_name.get(endpoint.name)


def _is_stable(state: ClusterState, record: ServiceRecord) -> bool:
    verdicts = judge_endpoints(state, record)
    return bool(verdicts) and all(
        verdict.condition is EndpointCondition.ANSWERS
        and all(
            result.is_lasting
            for result in verdict.results.values()
            if result and result.outcome is CheckOutcome.PASSED
        )
        for verdict in verdicts
        if may_recover(state, verdict.endpoint)
    )
