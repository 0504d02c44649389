"""The copies of one clone as the scheduler sees them: which count towards the maximum, and which are preferred."""

from collections.abc import Callable, Collection, Iterable
from functools import cached_property
from shlex import quote

from msgspec.structs import replace

from standfast.conf.instances import get_configured_name
from standfast.conf.model import Service
from standfast.conf.policy_model import Role
from standfast.ids import NodeId, ServiceName
from standfast.services.clones.standby_condition import make_condition_name, make_stall_name
from standfast.services.scheduler.placement import (
    NodeVerdict,
    Score,
    check_promotion_score,
    evaluate_nodes,
    get_counts,
    get_promotion_scores,
    make_constraints,
)
from standfast.services.scheduler.scheduler_context import SchedulerContext
from standfast.services.state.handover import Handovers
from standfast.services.state.proposal import ServiceProposal, ServiceRequest, Start
from standfast.services.state.record import Goal, ServiceRecord, ServiceState
from standfast.services.state.sorted_records import select_by_prefix
from standfast.wire.node_maintenance import MAINTENANCE_ATTRIBUTE

Decide = Callable[[ServiceRecord, Service, ServiceRequest | None, SchedulerContext], ServiceProposal | None]
"""Returns the next proposal for an instance, given the first request that is queued for it."""


class CopySet:
    """The copies of a configured clone, including the effects of the decision that is being made."""

    def __init__(self, name: ServiceName, context: SchedulerContext) -> None:
        """`name` is the clone or any of its instances."""
        self.context = context
        self.name = get_configured_name(name)
        self._counts = get_counts(context.placement)
        names = self._counts.targets.copies[self.name]
        self.service = context.placement.services[names[0]]
        assert self.service.clone is not None
        self.clone = self.service.clone
        self.has_spares = self.clone.copies < len(names)

    @cached_property
    def records(self) -> list[ServiceRecord]:
        """The records of the copies, in the order of the nodes in cluster.conf."""
        return self._counts.targets.list_records(self._counts.get_record, self.name, Role.ANY)

    @cached_property
    def primaries(self) -> list[ServiceRecord]:
        """The records of the primary roles."""
        return self._counts.targets.list_records(self._counts.get_record, self.name, Role.PRIMARY)

    @cached_property
    def started(self) -> list[ServiceRecord]:
        """The started copies whose node is reachable, with those under a primary last."""
        reachable = self.context.reachable
        found = (r for r in self.records if r.state is ServiceState.STARTED and r.owner in reachable)
        return sorted(found, key=self.is_promoted)

    @property
    def recovery_verb(self) -> str:
        """What a restarted copy must do before the next one is interrupted, for messages."""
        return "catch up" if self.clone.replication else "serve again"

    def is_promoted(self, copy: ServiceRecord) -> bool:
        """Return True if the copy is a primary, or is being promoted or demoted."""
        return any(primary.owner == copy.pinned_to for primary in self.primaries)

    def get_copy(self, nodeid: NodeId | None) -> ServiceRecord | None:
        """Return the node's copy."""
        return next((record for record in self.records if record.pinned_to == nodeid), None)

    def list_counted(self, besides: ServiceRecord) -> list[ServiceRecord]:
        """Return the other copies that count towards the maximum, including those of nodes that were removed."""
        similar = select_by_prefix(self.context.placement.records, besides.name.rpartition("@")[0] + "@")
        removed = (r for r in similar if r.removed and get_configured_name(r.name) == self.name)
        return [r for r in (*self.records, *removed) if r.name != besides.name and _is_counted(r)]

    def is_full_without(self, copy: ServiceRecord) -> bool:
        """Return True if starting this copy could exceed the maximum."""
        return self.has_spares and len(self.list_counted(copy)) >= self.clone.copies

    def evaluate(self, copy: ServiceRecord) -> NodeVerdict:
        """Return the verdict of the placement rules on a copy's own node."""
        assert copy.pinned_to is not None
        placement = self.context.placement
        return evaluate_nodes(placement.services[copy.name], copy, placement, (copy.pinned_to,))[0]

    def rank_spares(self, decide: Decide) -> list[ServiceRecord]:
        """Return the stopped copies that could start if there were room, best first."""
        return sorted((copy for copy in self.records if self._can_start(copy, decide)), key=self.rank_spare)

    def rank_spare(self, copy: ServiceRecord) -> tuple[object, ...]:
        """Return a key that orders stopped copies; lower is better. One that ran before may still have data."""
        verdict, has_failed = self.evaluate(copy), copy.retry_at_ms is not None
        return (
            has_failed,
            len(verdict.not_ready),
            verdict.is_impaired,
            rank_node(verdict),
            copy.home is None,
            copy.last_owner is None,
            verdict.load,
        )

    def rank_started(self) -> list[ServiceRecord]:
        """Return the started copies, with the one that should stop first at the end."""

        def compute_rank(copy: ServiceRecord) -> tuple[object, ...]:
            verdict = self.evaluate(copy)
            return (
                not copy.frozen,
                verdict.score is Score.ILLEGAL,
                not self.is_promoted(copy),
                rank_node(verdict),
                copy.transition_s,  # the newest copy is the one that replaced another
            )

        return sorted(self.started, key=compute_rank)

    def find_copy_in(self, states: Collection[ServiceState]) -> ServiceRecord | None:
        """Return a copy that is in one of these states on a node that is not lost."""
        return next(
            (r for r in self.records if r.state in states and r.owner not in self.context.victims), None
        )

    def is_in_transition(self, record: ServiceRecord, decide: Decide) -> bool:
        """Return True if a copy of any clone is starting or stopping on a reachable node, or is about to start."""
        return record.pinned_to in self.context.reachable and (
            record.intent is not None
            or record.state is ServiceState.STARTING
            or self._can_start(record, decide)
        )

    def is_settled(self, decide: Decide) -> bool:
        """Return True if the copies, their roles and the copies that need them have recovered from the last step.

        A copy that waits for a handover is not awaited, because the next step may be what releases the resource.
        """
        index = self.context.overview
        watchers = () if index is None else index.dependents.get(self.service.name, ())
        handovers = Handovers(self.context.placement.records)
        if not self.clone.replication and any(
            self._is_role_changing(role, decide) and not handovers.must_wait(role) for role in self.primaries
        ):
            return False
        return not any(
            self.is_in_transition(record, decide) and not handovers.must_wait(record)
            for record in filter(None, map(self._counts.get_record, watchers))
        )

    def list_unserving_copies(self, among: Iterable[ServiceRecord]) -> list[ServiceRecord]:
        """Return the started copies that their own endpoints do not confirm, or that lack a role meant for them."""
        return [r for r in among if r.name in self.context.unserving_copies or self._find_vacant_role(r)]

    def list_broken_copies(self) -> list[ServiceRecord]:
        """Return the copies that are down because their recovery has failed, unless spares have replaced them."""
        down = (r for r in self.records if r.owner is None and r.pinned_to in self.context.placement.online)
        broken = [
            r for r in down if r.retry_at_ms or r.state is ServiceState.FAILED or r.is_disabled_by_failure
        ]
        return broken if len(self.started) < self.clone.copies else []

    def list_lagging_standbys(self, among: Iterable[ServiceRecord]) -> list[ServiceRecord]:
        """Return the started copies of a replicated clone that have not caught up with a running primary."""
        if not any(primary.state is ServiceState.STARTED for primary in self.primaries):
            return []
        attributes, name = self.context.placement.attributes, make_condition_name(self.name)
        return [r for r in among if r.owner is not None and name in attributes.get(r.owner, ())]

    def describe_stall(self, copy: ServiceRecord) -> str:
        """Return why a started copy will not catch up or serve unaided, with a remedy, or ""."""
        if failure := self.context.unserving_copies.get(copy.name):
            return failure
        # A copy that is applying a change gets its score only when its resources have started again.
        if copy.owner is not None and not copy.may_change and (role := self._find_vacant_role(copy)):
            score = get_promotion_scores(role.name, self.context.placement).get(copy.owner)
            cause = "its promotion has failed" if role.retry_at_ms else check_promotion_score(score)
            return f"{cause}; see: standfast why {quote(role.name)}" if cause else ""
        values = {} if copy.owner is None else self.context.placement.attributes.get(copy.owner, {})
        if copy.frozen and make_condition_name(self.name) in values:  # its agent gets no orders
            if MAINTENANCE_ATTRIBUTE in values and copy.owner is not None:
                node = self.context.placement.names[copy.owner]
                return f"its node is in maintenance; run: standfast node maintenance off {node}"
            return f"it is frozen; run: standfast service unfreeze {self.name}"
        return values.get(make_stall_name(self.name), "")

    def _find_vacant_role(self, copy: ServiceRecord) -> ServiceRecord | None:
        """Return an enabled role that this secondary should have, while other copies serve as primaries.

        Some agents, such as Galera's, run a server only on a primary.
        """
        if copy.owner is None or self.is_promoted(copy) or not any(map(self.is_promoted, self.started)):
            return None
        constraints = make_constraints(self.context.placement)
        vacant = (role for role in self.primaries if role.state is ServiceState.STOPPED and not role.parked)
        return next(
            (role for role in vacant if not constraints.find_refusals(role.name, (copy.owner,))), None
        )

    def _is_role_changing(self, role: ServiceRecord, decide: Decide) -> bool:
        """Return True if a promotion or a demotion is in progress on a reachable node, or is about to begin."""
        if role.owner is not None:
            is_busy = role.intent is not None or role.state is ServiceState.STARTING
            return is_busy and role.owner in self.context.reachable
        step = decide(role, self.context.placement.services[role.name], None, self.context)
        return isinstance(step, Start) or (step is not None and role.intent is not None)

    def _can_start(self, record: ServiceRecord, decide: Decide) -> bool:
        if record.state is not ServiceState.STOPPED or record.intent is not None:
            return False
        return isinstance(
            decide(record, self.context.placement.services[record.name], None, self.context), Start
        )


def rank_node(verdict: NodeVerdict) -> tuple[object, ...]:
    """Return a key that orders nodes by the configured preferences alone; lower is better."""
    return replace(verdict, not_ready=(), is_impaired=False).sort_key[:-2]  # without load and node ID


def _is_counted(copy: ServiceRecord) -> bool:
    """Return True if the copy may be running, or is between the stop and the start of a restart."""
    if copy.owner is not None or copy.may_run_on:
        return True
    intent = copy.intent
    return intent is not None and intent.goal in (Goal.RESTART, Goal.RECOVER) and not intent.tried
