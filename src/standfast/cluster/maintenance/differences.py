"""Compares the members' surveys with the service records, and derives the records with which management resumes."""

from collections import defaultdict
from collections.abc import Collection, Iterable
from functools import reduce

from msgspec.structs import replace

from standfast.cluster.fencing.offline_nodes import is_exempt_from_fencing, list_pending_victims
from standfast.cluster.maintenance.freeze_requests import has_roles_or_fences
from standfast.cluster.replicas.deposed_primaries import describe_absent_rival, is_deposed
from standfast.cluster.state import ClusterState, digest_document
from standfast.conf.fencing.fence_agent_quirks import agent_name
from standfast.conf.fencing.fence_effects import FABRIC_AGENTS
from standfast.conf.fencing.self_fencing import is_fenced_by_watchdog
from standfast.conf.instances import get_configured_name, is_primary, make_copy_name
from standfast.conf.model import Cluster
from standfast.conf.policy_model import OnFail
from standfast.ids import NodeId, ServiceName
from standfast.services.instance_index import index_instances
from standfast.services.modes import is_removal_due, is_supervised
from standfast.services.state.on_fail import apply_on_fail
from standfast.services.state.proposal import StatusCheckFailed, Stop
from standfast.services.state.record import Goal, Intent, ServiceRecord, ServiceState, add_possible_host
from standfast.services.state.transitions import (
    apply_service_proposal,
    apply_service_report,
    update_state_dependent_fields,
)
from standfast.wire.control.maintenance import Difference, DifferenceKind, describe_omitted_node
from standfast.wire.health import AgentFailure
from standfast.wire.reasons import ReasonCode

_ADOPTABLE = (ServiceState.STARTED, ServiceState.STOPPED, ServiceState.RECOVERING)


class SurveyComparison:
    """`differences` are for the operator, and `records` take effect when maintenance or a freeze ends."""

    def __init__(self, state: ClusterState, unfrozen: Collection[ServiceName] | None = None) -> None:
        """Compare only the `unfrozen` instances, or all if that is None."""
        self._state = state
        self._unfrozen = unfrozen
        self._found: list[Difference] = []
        self._running: defaultdict[ServiceName, list[NodeId]] = defaultdict(list)
        self._partial: defaultdict[ServiceName, list[NodeId]] = defaultdict(list)
        self._failures: dict[tuple[ServiceName, NodeId], str] = {}
        self._agent_failures: dict[str, AgentFailure] = {}  # by text
        promoted: defaultdict[ServiceName, list[NodeId]] = defaultdict(list)
        for member in state.members:
            if (survey := member.survey) is not None:
                for name in survey.running:
                    self._running[name].append(member.nodeid)
                for name in survey.partial:
                    self._partial[name].append(member.nodeid)
                self._failures.update(((name, member.nodeid), text) for name, text in survey.failures)
                self._agent_failures.update((failure.text, failure) for failure in survey.agent_failures)
                for name in survey.promoted:
                    promoted[get_configured_name(name)].append(member.nodeid)
        for clone, nodes in promoted.items():
            self._assign_primaries(clone, nodes)
        for member in state.members:
            for name in () if member.survey is None else member.survey.unanswered:
                if member.nodeid not in promoted[get_configured_name(name)]:
                    self._report_unknown_role(get_configured_name(name), member.nodeid)
        for role in (r for r in state.services if is_primary(r.name) and self._covers(r)):
            self._report_absent_rival(role)
        for victim in list_pending_victims(state) if unfrozen is None else ():
            self._report_victim(victim.nodeid)
        self.records = tuple(self._resume(r) if self._covers(r) else r for r in state.services)
        self.differences = tuple(self._found)
        findings = [(d.kind.value, d.subject, d.text) for d in self._found]
        # The consequences of a partial stop depend on which resources are missing.
        tolerated = [m.survey.tolerated for m in state.members if m.survey and m.survey.tolerated]
        self.id = digest_document(repr((state.config.config_version, findings, *tolerated)))

    def _covers(self, record: ServiceRecord) -> bool:
        return self._unfrozen is None or record.name in self._unfrozen

    def _resume(self, record: ServiceRecord) -> ServiceRecord:
        """Return the record with which management resumes.

        After the unfreeze of an ordinary service, the status checks judge what has failed on its owner, as in RHCS.
        Unless it has moved or is about to start, only the nodes that found a part of it must stop it.
        """
        record = replace(record, debug_node=None)  # a debug-start ends like any other manual start
        name, running = record.name, self._running[record.name]
        is_ordinary = self._unfrozen is not None and not has_roles_or_fences(self._state, name)
        if not is_ordinary or (running and record.owner not in running):
            return self._require_confirmation(self._resolve(record))
        found = running + self._partial[name]
        if record.owner in found or record.parked or record.state is ServiceState.DISABLED:
            return reduce(add_possible_host, found, record)
        return self._require_confirmation(record)

    def _require_confirmation(self, record: ServiceRecord) -> ServiceRecord:
        """Block starts until every other node has stopped the service or is fenced: a failed probe proves no stop."""
        members = [member.nodeid for member in self._state.members]
        victims = [victim.nodeid for victim in self._state.fence.victims]
        record = reduce(add_possible_host, members + victims, record)
        if self._unfrozen is not None:
            return record
        # Nodes that rejoined during maintenance cause no failback.
        return replace(record, evaluate=0, retry_at_ms=None)

    def _report_victim(self, nodeid: NodeId) -> None:
        name = self._state.name_of(nodeid)
        if is_exempt_from_fencing(self._state, nodeid):
            text = "is absent and may still run services; they will start elsewhere without fencing"
            self._report(DifferenceKind.OFFLINE, name, text)
        elif self._state.node(nodeid) is None:
            self._report(DifferenceKind.CONFLICT, name, describe_omitted_node(name))
        elif gap := _describe_fencing_gap(self._state.config, nodeid):
            text = (
                f"is absent, and {gap}; "
                f"run standfast up there, or power it off and run: fence_ack_manual {name}"
            )
            self._report(DifferenceKind.CONFLICT, name, text)
        else:
            self._report(
                DifferenceKind.ABSENT, name, "is absent; it will be fenced before any service starts"
            )

    def _assign_primaries(self, clone: ServiceName, nodes: list[NodeId]) -> None:
        """Match the promoted copies of a clone with its primary roles, keeping each role where it was."""
        state = self._state
        roles = [r for r in state.services if is_primary(r.name) and get_configured_name(r.name) == clone]
        free = [r for r in roles if r.owner not in nodes and _is_adoptable(r) and self._covers(r)]
        for nodeid in nodes:
            role = next((r for r in roles if r.owner == nodeid), None)
            copy = state.service(make_copy_name(clone, state.name_of(nodeid)))
            if is_deposed(state, clone, node := state.name_of(nodeid)):
                text = (
                    f"is still promoted on {node}, whose data are outdated since a failover; stop that copy"
                )
                self._report(DifferenceKind.CONFLICT, clone, text)
                continue
            if role is None and free and copy and _is_adoptable(copy) and self._running[copy.name]:
                role = free.pop(0)
            if role is None:
                text = (
                    f"is promoted on {self._join_names(nodes)}, but {state.name_of(nodeid)} has no healthy copy or no "
                    "primary role is available for it; demote or stop the copy whose data is not to be kept"
                )
                self._report(DifferenceKind.CONFLICT, clone, text)
            else:
                self._running[role.name].append(nodeid)

    def _report_unknown_role(self, clone: ServiceName, nodeid: NodeId) -> None:
        """Report a copy that did not answer, if a promotion would follow: it may have been promoted by hand."""
        roles = (
            r for r in self._state.services if is_primary(r.name) and get_configured_name(r.name) == clone
        )
        if any(self._covers(r) and _is_adoptable(r) and not self._running[r.name] for r in roles):
            text = (
                f"lacks a primary, but its copy on {self._state.name_of(nodeid)} did not report its role; "
                "stop that copy or promote one by hand, and repeat the command"
            )
            self._report(DifferenceKind.CONFLICT, clone, text)

    def _report_absent_rival(self, role: ServiceRecord) -> None:
        """Report an absent copy that may be the true primary. The cancellation of a full stop awaits no node."""
        state, clone = self._state, get_configured_name(role.name)
        text = describe_absent_rival(state, clone, is_promoted=bool(self._running[role.name]))
        if text and (self._unfrozen is None or state.halt is None):
            self._report(DifferenceKind.CONFLICT, clone, text)

    def _resolve(self, record: ServiceRecord) -> ServiceRecord:
        name, owner = record.name, record.owner
        running, partial = self._running[name], self._partial[name]
        if not _is_adoptable(record):
            self._report_unwanted(record, running + partial)
            return record
        keeper = owner if owner in running or not running else running[0]
        for nodeid in partial:
            action = self._describe_partial_outcome(record, nodeid, keeper)
            self._report(
                DifferenceKind.PARTIAL, name, f"runs partly on {self._state.name_of(nodeid)}; {action}"
            )
        if keeper is None:
            return record
        node = self._state.name_of(keeper)
        if len(running) > 1:
            text = f"runs on {self._join_names(running)}; it will be stopped except on {node}"
            self._report(DifferenceKind.DUPLICATE, name, text)
        if keeper != owner:
            return self._adopt(record, keeper)
        is_checked = keeper in partial and not self._would_fence_unannounced(name, keeper)
        if is_checked and (failure := self._find_failure(record, keeper)):
            # Left to the node's next status check, the failure would race with the scheduler's decisions.
            return self._apply_failure(record, keeper, failure)
        if running or is_checked or self._state.member(keeper) is None:
            return record
        self._report(DifferenceKind.STOPPED, name, f"no longer runs on {node}")
        if record.frozen:
            return record
        intent = Intent(goal=Goal.RECONFIGURE, origin=keeper)
        if get_configured_name(name) != name:
            # Some agents can stop a crashed server only if the notification announces its restart.
            intent = Intent(goal=Goal.RESTART, origin=keeper, target=keeper)
        # An ordinary stop, so that the cleanup waits for the dependents.
        stop = Stop(
            service=name,
            generation=record.generation,
            intent=intent,
            because=ReasonCode.STOPPED_IN_MAINTENANCE(),
        )
        return apply_service_proposal(record, stop, self._state.wall_s) or record

    def _find_failure(self, record: ServiceRecord, nodeid: NodeId) -> str:
        """Return the probe result that counts as a failed status check of a started service, or ""."""
        return self._failures.get((record.name, nodeid), "") if is_supervised(record) else ""

    def _apply_failure(self, record: ServiceRecord, owner: NodeId, text: str) -> ServiceRecord:
        report = StatusCheckFailed(service=record.name, generation=record.generation, text=text)
        failed = apply_service_report(record, report, owner, self._state.wall_s)
        failed = replace(failed, agent_failure=self._agent_failures.get(text))
        return apply_on_fail(update_state_dependent_fields(record, failed), self._state.config, text)

    def _describe_partial_outcome(self, record: ServiceRecord, nodeid: NodeId, keeper: NodeId | None) -> str:
        if nodeid != keeper:
            return "it will be stopped there"
        if failure := self._find_failure(record, nodeid):
            return f"it counts as failed: {failure}"
        return "its status checks decide on recovery"

    def _would_fence_unannounced(self, name: ServiceName, nodeid: NodeId) -> bool:
        """Return True if a partial stop would get the node fenced after an unfreeze, which has no plan to confirm."""
        service, member = index_instances(self._state.config).get(name), self._state.member(nodeid)
        if self._unfrozen is None or service is None or member is None or member.survey is None:
            return False
        return service.on_fail is OnFail.FENCE and name not in member.survey.tolerated

    def _report_unwanted(self, record: ServiceRecord, found: list[NodeId]) -> None:
        """Report where a service that cannot be adopted will be stopped."""
        # A daemon restart also adds a node to `may_run_on`, so that does not make a disabled service expected there.
        expected = () if record.state is ServiceState.DISABLED else record.may_run_on
        if is_removal_due(record) and record.may_run_on:  # surveys cover only configured services
            nodes = self._join_names(record.may_run_on)
            text = f"may run on {nodes} although it is no longer configured; it will be stopped there"
        elif nodes := self._join_names(n for n in found if n not in expected):
            text = f"runs on {nodes} although it is {record.state}; it will be stopped there"
        else:
            return
        self._report(DifferenceKind.UNWANTED, record.name, text)

    def _adopt(self, record: ServiceRecord, nodeid: NodeId) -> ServiceRecord:
        node = self._state.name_of(nodeid)
        if record.owner is None:
            text = f"was started on {node}; it will be adopted there"
            self._report(DifferenceKind.STARTED, record.name, text, node)
        else:
            text = f"has moved from {self._state.name_of(record.owner)} to {node}; it will be adopted there"
            self._report(DifferenceKind.MOVED, record.name, text, node)
        return replace(
            record,
            state=ServiceState.STARTED,
            owner=nodeid,
            last_owner=record.owner or record.last_owner,
            generation=record.generation + 1,
            intent=None,
            parked=False,
            home=None,
            running_definition=0,
            transition_s=self._state.wall_s,
            because=ReasonCode.FOUND_AFTER_MAINTENANCE(),
        )

    def _report(self, kind: DifferenceKind, subject: str, text: str, node: str = "") -> None:
        self._found.append(Difference(kind, subject, text, node))

    def _join_names(self, nodes: Iterable[NodeId]) -> str:
        return " and ".join(map(self._state.name_of, nodes))


def _describe_fencing_gap(config: Cluster, nodeid: NodeId) -> str:
    """Return why fencing a node may not stop the services that it kept during maintenance, or ""."""
    if is_fenced_by_watchdog(config, nodeid):
        return "its watchdog does not cover services that were started manually"
    for node in (node for node in config.nodes if node.nodeid == nodeid):
        fabric = FABRIC_AGENTS.union(agent_name(step.agent) for step in node.unfence)
        for method in node.methods:
            if method.steps and all(agent_name(step.agent) in fabric for step in method.steps):
                return "fabric fencing would leave its services and virtual IPs running"
    return ""


def _is_adoptable(record: ServiceRecord) -> bool:
    is_requested = record.intent is not None and record.intent.request is not None
    return record.state in _ADOPTABLE and not record.removed and not is_requested
