"""Evaluates restricted domains, bans, colocation, separation, attribute rules and capacity.

`Constraints.find_refusals` decides whether an instance may run on a node. The choice of a node, the check of a start
in `apply`, the eviction of a running instance and the explanations all call it. See docs/operate/placement.md for the rules,
and `claims` for the terms "claim" and "hold".
"""

from collections import Counter
from collections.abc import Collection, Iterable, Mapping, Sequence

from msgspec import Struct
from msgspec.structs import replace

from standfast.conf.instances import get_configured_name, is_copy, is_primary
from standfast.conf.policy_model import AttributeRule, Constraint, Relation, Role
from standfast.ids import NodeId, ServiceName
from standfast.services.clones.standby_condition import (
    StandbyCondition,
    make_condition_name,
    make_noread_name,
)
from standfast.services.modes import is_start_wanted
from standfast.services.scheduler.attribute_rules import (
    Rank,
    describe_condition,
    is_failing_result,
    rank_value,
)
from standfast.services.scheduler.bans import find_ban, has_any_ban
from standfast.services.scheduler.claims import NO_USAGE, get_active_node
from standfast.services.scheduler.occupancy import PlacementCounts
from standfast.services.scheduler.operator_advice import format_unfreeze_command
from standfast.services.scheduler.rule_index import UnitRules
from standfast.services.scheduler.targets import can_be_stopped, is_stuck
from standfast.services.state.failed_nodes import is_retrying
from standfast.services.state.record import Goal, ServiceRecord, ServiceState, get_constraining_hosts
from standfast.wire.control.capacity import format_amount
from standfast.wire.reasons import Reason, ReasonCode

_NO_ATTRIBUTES: Mapping[str, str] = {}
_NO_RULES = UnitRules(priority=0, demand=())
_RESTARTING_STATES = frozenset(
    {ServiceState.STOPPING, ServiceState.RECOVERABLE, ServiceState.STOPPED, ServiceState.RECOVERING}
)


class Fit(Struct, frozen=True):
    """The result of the constraints for one instance on one node."""

    refusal: Reason | None = None  # the first requirement that the node fails
    stranded: tuple[ServiceName, ...] = ()  # followers that could not run there
    displaces: bool = False  # another service would have to leave the node
    is_early: bool = False  # a leader is still starting there
    preferences: tuple[Rank, ...] = ()
    promotion_score: int = 0
    has_failed_follower: bool = False  # one of the stranded followers has failed there
    failed_checks: tuple[
        bool, ...
    ] = ()  # for each health check that the instance tracks; see `tracked_checks`
    awaits_check: bool = False  # one of these checks has no result there yet

    @property
    def passes_checks(self) -> bool:
        """Whether all tracked health checks are known to pass."""
        return not self.awaits_check and not any(self.failed_checks)

    def is_harmless(self, present: Fit) -> bool:
        """Return True if the instance could start here at once, and a move would displace or lose no other."""
        return not (self.displaces or self.is_early or self.loses_follower(present))

    def loses_follower(self, present: Fit) -> bool:
        """Return True if a move here from the present node would stop a follower or repeat its failure."""
        return self.has_failed_follower or not set(self.stranded) <= set(present.stranded)


class Constraints:
    """Answers questions about the constraints in one state of the cluster."""

    def __init__(
        self,
        counts: PlacementCounts,
        attributes: Mapping[NodeId, Mapping[str, str]],
        checked: Collection[str],
        released: frozenset[NodeId],
        stuck_hosts: Mapping[ServiceName, frozenset[NodeId]],
    ) -> None:
        self._released, self._stuck_hosts = released, stuck_hosts
        self._counts, self._attributes, self._checked = counts, attributes, checked
        self._index, self._units = counts.rules, counts.rules.units

    def fit_nodes(self, name: ServiceName, nodes: Sequence[NodeId]) -> dict[NodeId, Fit]:
        """Evaluate the nodes for placing the instance together with its followers."""
        unit = self._units[name]
        refusals = self.find_refusals(name, nodes)
        for follower in self._list_fixed_followers(name):
            reason, pinned = (
                ReasonCode.HELD_BY_FOLLOWER(service=follower.name),
                self._counts.get_claims(follower),
            )
            refusals = {nodeid: reason for nodeid in nodes if nodeid not in pinned} | refusals
        fits = {nodeid: Fit(reason) for nodeid, reason in refusals.items()}
        nodes = [nodeid for nodeid in nodes if nodeid not in refusals]
        if not nodes:
            return fits
        followers = self.list_followers(name) if self.may_strand_follower(name) else []
        group, rivals = {name, *followers}, self._find_rivals(name)
        record = self._counts.get_record(name)
        has_run = record is not None and record.last_owner is not None
        # First starts must not crowd the fastest copy, but a promotion can include a full transfer of the data.
        awaited = (rule for rule in unit.leaders if has_run or rule.role is Role.PRIMARY)
        ready = set(nodes).intersection(*map(self._find_started_nodes, awaited))
        ranks = self.rank_preferences(name, unit.preferences + unit.tie_breakers, nodes)
        for nodeid in nodes:
            refusal, displaces = self._find_room(name, nodeid, rivals.get(nodeid, ()), group)
            fits[nodeid] = Fit(refusal, (), displaces, nodeid not in ready, ranks[nodeid])
        for nodeid in nodes if self._list_tracked_checks(name) else ():
            fits[nodeid] = replace(
                fits[nodeid],
                failed_checks=self.find_failed_checks(name, nodeid),
                awaits_check=self.awaits_check(name, nodeid),
            )
        if followers:
            self._fit_followers(name, followers, fits)
        return fits

    def find_refusals(
        self, name: ServiceName, nodes: Sequence[NodeId], *, is_running: bool = False
    ) -> dict[NodeId, Reason]:
        """Return the nodes on which the instance may not run, each with the first requirement that it fails.

        An instance that `is_running` there may stay while its leader restarts or a health check has no result yet, and
        leaves for a rival that is placed before it. `_find_room` and `find_overflow` add what depends on displacement.
        """
        unit = self._units.get(name, _NO_RULES)
        refusals: dict[NodeId, Reason] = {}
        for rule in unit.leaders:
            if not is_running:
                hosts = self._find_leader_nodes(rule, name)
            elif rule.relation is Relation.COLOCATE:
                hosts = {nodeid for nodeid in nodes if self._may_lead_on(rule, nodeid)}
            else:
                continue  # the stop order handles a local dependency
            if others := [n for n in nodes if n not in hosts and n not in refusals]:
                refusals |= dict.fromkeys(others, ReasonCode.NEEDS_COLOCATION(service=describe_target(rule)))
        for rival in self._list_separated(name) if is_running and unit.apart else ():
            if self._index.get_order(rival.name) < (unit.position, name):
                for nodeid in set(nodes).intersection(self._counts.get_claims(rival)):
                    refusals.setdefault(nodeid, ReasonCode.NEEDS_SEPARATION(service=rival.name))
        for nodeid in nodes:
            if nodeid not in refusals and (reason := self._check_node(name, nodeid, is_running=is_running)):
                refusals[nodeid] = reason
        for copy in self._list_records(get_configured_name(name), Role.ANY) if is_primary(name) else ():
            node = copy.owner
            if copy.frozen and node is not None and node in nodes and not self._is_on(name, node):
                reason = ReasonCode.COPY_FROZEN(service=copy.name, unfreeze=format_unfreeze_command(name))
                refusals.setdefault(node, reason)
        return refusals

    def is_eligible(self, name: ServiceName, nodeid: NodeId) -> bool:
        """Return True if domains, bans and attribute rules allow the instance and its leaders on the node."""
        pending, seen = [name], {name}
        if self._check_node(name, nodeid) is not None:
            return False
        while pending:
            for rule in self._units.get(pending.pop(), _NO_RULES).leaders:
                leaders = self._index.targets.list_instances(rule.service, rule.role)
                leader = next(
                    (leader for leader in leaders if self._check_node(leader, nodeid) is None), None
                )
                if leader is None:
                    return False
                if leader not in seen:
                    seen.add(leader)
                    pending.append(leader)
        return True

    def find_unready_nodes(self, name: ServiceName, nodes: Sequence[NodeId]) -> set[NodeId]:
        """Return the nodes that fail a requirement or a tracked check, or on which a leader has not finished starting."""
        leaders = self._units.get(name, _NO_RULES).leaders
        passing = {
            nodeid
            for nodeid in nodes
            if not self.awaits_check(name, nodeid) and not any(self.find_failed_checks(name, nodeid))
        }
        ready = passing.intersection(*map(self._find_started_nodes, leaders))
        return set(nodes) - (ready - self.find_refusals(name, nodes).keys())

    def find_holding_follower(self, name: ServiceName, nodeid: NodeId) -> ServiceRecord | None:
        """Return a frozen or failed follower on the node, which keeps the instance off all other nodes."""
        return next(
            (r for r in self._list_fixed_followers(name) if nodeid in self._counts.get_claims(r)), None
        )

    def rank_preferences(
        self, name: ServiceName, rules: Sequence[Constraint | AttributeRule], nodes: Sequence[NodeId]
    ) -> dict[NodeId, tuple[Rank, ...]]:
        """Return each node's rank under each of these preferences."""
        columns = []
        for rule in rules:
            if isinstance(rule, AttributeRule):
                columns.append([rank_value(rule, self._get_value(rule, n)) for n in nodes])
            else:
                hosts = self._find_claimed_nodes(rule, name)
                avoids = rule.relation is Relation.SEPARATE
                columns.append([((n in hosts) == avoids, 0) for n in nodes])
        return (
            dict(zip(nodes, zip(*columns, strict=True), strict=True)) if rules else dict.fromkeys(nodes, ())
        )

    def find_failed_checks(self, name: ServiceName, nodeid: NodeId) -> tuple[bool, ...]:
        """Return whether the node is known to fail each check that the instance tracks, the most important first."""
        results = ((rule, self._get_value(rule, nodeid)) for rule in self._list_tracked_checks(name))
        return tuple(value is not None and is_failing_result(rule, value) for rule, value in results)

    def awaits_check(self, name: ServiceName, nodeid: NodeId) -> bool:
        """Return True if a check that the instance tracks has no result on the node yet."""
        return any(self.is_unmeasured(rule, nodeid) for rule in self._list_tracked_checks(name))

    def lacks_results(self, name: ServiceName, nodes: Sequence[NodeId]) -> bool:
        """Return True if a health check that the instance requires or tracks has no result on one of the nodes yet."""
        rules = (*self._units[name].attributes, *self._list_tracked_checks(name))
        return any(self.is_unmeasured(rule, nodeid) for rule in rules for nodeid in nodes)

    def name_failed_check(self, name: ServiceName, worse: Fit, better: Fit) -> str:
        """Return the first tracked check that fails on one node and not on another, or else the first that fails."""
        results = zip(self._list_tracked_checks(name), worse.failed_checks, better.failed_checks, strict=True)
        failing = [(fails_on_both, rule.attribute) for rule, fails, fails_on_both in results if fails]
        return min(failing, key=lambda check: check[0])[1]

    def has_moving_target(self, name: ServiceName) -> bool:
        """Return True if an instance that this one's preferences refer to is on its way to a node."""
        rules = (rule for rule in self._units[name].preferences if isinstance(rule, Constraint))
        records = (record for rule in rules for record in self._list_records(rule.service, rule.role))
        return any(
            r.state is not ServiceState.STARTED and not is_stuck(r) and self._counts.get_claims(r)
            for r in records
        )

    def describe_advantage(self, name: ServiceName, better: Fit, worse: Fit) -> str:
        """Return the first preference in which two nodes differ, as the object of "prefers"."""
        unit = self._units[name]
        ranks = zip(unit.preferences + unit.tie_breakers, better.preferences, worse.preferences, strict=True)
        rule = next(rule for rule, own_rank, other in ranks if own_rank != other)
        if isinstance(rule, AttributeRule):
            return describe_condition(rule)
        return f"a node {'with' if rule.relation is Relation.COLOCATE else 'without'} {describe_target(rule)}"

    def is_unmeasured(self, rule: Constraint | AttributeRule, nodeid: NodeId) -> bool:
        """Return True if the rule tests a health check or a standby that has no result on the node yet."""
        if isinstance(rule, AttributeRule):
            return rule.attribute in self._checked and self._get_value(rule, nodeid) is None
        is_unknown = self._get_condition(rule, nodeid) == StandbyCondition.UNKNOWN
        return is_unknown and self._may_lead_on(rule, nodeid)

    def find_overflow(self, nodeid: NodeId) -> dict[ServiceName, Reason]:
        """Return the instances that must leave the node so that the claims fit its capacity, with the reason."""
        usage, capacity = self._counts.claimed.get(nodeid, NO_USAGE), self._index.capacities.get(nodeid)
        if capacity is None or all(total <= capacity.get(kind, 0) for kind, total in usage.amounts.items()):
            return {}
        used: Counter[str] = Counter()
        overflow = {}
        for name in sorted(usage.names, key=lambda n: (self._is_movable(n), self._index.get_order(n))):
            reason = None
            if self._is_movable(name):
                reason = self.find_refusals(
                    name, (nodeid,) if self._is_on(name, nodeid) else (), is_running=True
                ).get(nodeid)
                reason = reason or self._check_capacity(name, nodeid, used)
            if reason is None:
                used.update(dict(self._counts.get_demand(self._counts.records[name])))
            else:
                overflow[name] = reason
        return overflow

    def list_displaced(self, name: ServiceName, nodeid: NodeId) -> list[ServiceName]:
        """Return the instances that are in the way of this one, which has just claimed the node."""
        return [*self._find_rivals(name).get(nodeid, ()), *self.find_overflow(nodeid)]

    def find_blocker(self, name: ServiceName, nodeid: NodeId) -> ServiceName | None:
        """Return an instance that may still run on the node and must be gone before this one starts there."""
        for rival in self._list_separated(name):
            if nodeid in get_constraining_hosts(rival):
                return rival.name
        held = self._counts.held.get(nodeid, NO_USAGE)
        if name in held.names or self._check_capacity(name, nodeid, held.amounts) is None:
            return None
        staying = self._counts.claimed.get(nodeid, NO_USAGE).names
        return max(held.names - staying or held.names, key=self._index.get_order, default=name)

    def may_strand_follower(self, name: ServiceName) -> bool:
        """Return False if all direct and indirect followers can run wherever the instance runs.

        It visits none of them, so that the placement of a chain of services takes linear time.
        """
        unit = self._units.get(name, _NO_RULES)
        return bool(unit.followers) and (
            unit.has_selective_follower or bool(self._counts.hindered) or has_any_ban(self._attributes)
        )

    def list_followers(self, name: ServiceName) -> list[ServiceName]:
        """Return the enabled instances that directly or indirectly require this one's node, in placement order."""
        found: set[ServiceName] = set()
        stack = list(self._units[name].followers)
        while stack:
            record = self._counts.get_record(stack.pop())
            if record is None or record.name in found or record.name == name:
                continue
            if is_start_wanted(record) and record.state is not ServiceState.FAILED:
                found.add(record.name)
                stack += self._units[record.name].followers
        return sorted(found, key=self._index.get_order)

    def _fit_followers(
        self, name: ServiceName, followers: list[ServiceName], fits: dict[NodeId, Fit]
    ) -> None:
        """Update `fits` by placing the followers, one after another, beside their leader on each eligible node."""
        group = {name, *followers}
        placed = {nodeid: [name] for nodeid, fit in fits.items() if fit.refusal is None}
        for follower in followers:
            rivals, allowed = self._find_rivals(follower), self._index.confined.get(follower, placed)
            hosts = self._narrow_to_leaders(follower, set(allowed), group, placed)
            apart = {rival.name for rival in self._list_separated(follower)}
            for nodeid, members in placed.items():
                fit = fits[nodeid]
                if nodeid in hosts and apart.isdisjoint(members) and self._can_host(follower, nodeid):
                    refusal, displaces = self._find_room(
                        follower, nodeid, rivals.get(nodeid, ()), group, members
                    )
                    if refusal is None:
                        members.append(follower)
                        if displaces:
                            fits[nodeid] = replace(fit, displaces=True)
                        continue
                if nodeid in allowed or not is_copy(follower):
                    has_failed = fit.has_failed_follower or self._has_failed_on(follower, nodeid)
                    fits[nodeid] = replace(
                        fit, stranded=(*fit.stranded, follower), has_failed_follower=has_failed
                    )

    def _narrow_to_leaders(
        self,
        follower: ServiceName,
        nodes: set[NodeId],
        group: set[ServiceName],
        placed: Mapping[NodeId, list[ServiceName]],
    ) -> set[NodeId]:
        """Return the nodes that would have all leaders of a follower.

        A leader without a node may yet go anywhere, and one will move if the follower or its other leaders cannot join it.
        """
        for rule in self._units[follower].leaders:
            if inside := group.intersection(self._index.targets.list_instances(rule.service, rule.role)):
                nodes &= {nodeid for nodeid, members in placed.items() if not inside.isdisjoint(members)}
            elif claimed := self._find_claimed_nodes(rule, follower):
                is_usable = any(self._can_gather(follower, nodeid, group) for nodeid in claimed)
                nodes &= claimed if is_usable else self._find_move_targets(rule, nodes)
        return nodes

    def _can_gather(self, follower: ServiceName, nodeid: NodeId, group: set[ServiceName]) -> bool:
        """Return True if the node suits a follower, and its leaders outside `group` are there or could go there."""
        if not self._can_host(follower, nodeid):
            return False
        for rule in self._units[follower].leaders:
            if group.isdisjoint(self._index.targets.list_instances(rule.service, rule.role)):
                claimed = self._find_claimed_nodes(rule, follower)
                if claimed and nodeid not in claimed and not self._find_move_targets(rule, {nodeid}):
                    return False
        return True

    def _find_move_targets(self, rule: Constraint, nodes: set[NodeId]) -> set[NodeId]:
        """Return the nodes to which the rule's target could move for a follower."""
        leader, *others = self._index.targets.list_instances(rule.service, rule.role)
        if others or not self._units[leader].is_root or not self._is_movable(leader):
            return set()
        return nodes - self.find_refusals(leader, tuple(nodes)).keys()

    def _can_host(self, follower: ServiceName, nodeid: NodeId) -> bool:
        """Return True if the node itself suits a follower, and the follower has not failed there."""
        return not self._has_failed_on(follower, nodeid) and self._check_node(follower, nodeid) is None

    def _has_failed_on(self, name: ServiceName, nodeid: NodeId) -> bool:
        """Return True if a follower has failed on the node with a definition that is known to work."""
        record = self._counts.get_record(name)
        return record is not None and nodeid in record.failed_on and not record.is_unproven

    def _list_fixed_followers(self, name: ServiceName) -> list[ServiceRecord]:
        """Return the direct and indirect followers that claim a node and cannot be taken off it.

        A follower on a lost or stuck node does not hold a leader that has been released from that node.
        """
        seen, fixed = {name}, []
        stack = list(self._units.get(name, _NO_RULES).followers if self._counts.hindered else ())
        released = self._released.union(self._stuck_hosts.get(name, ()))
        leader = self._counts.get_record(name) if released else None
        left = released.difference(leader.may_run_on if leader else ())
        while stack:
            record = self._counts.get_record(stack.pop())
            if (
                record is not None
                and record.name not in seen
                and not left.issuperset(self._counts.get_claims(record))
            ):
                seen.add(record.name)
                stack += self._units[record.name].followers
                fixed += [] if can_be_stopped(record) else [record]
        return fixed

    def _find_room(
        self,
        name: ServiceName,
        nodeid: NodeId,
        rivals: Collection[ServiceName],
        group: set[ServiceName],
        beside: Sequence[ServiceName] = (),
    ) -> tuple[Reason | None, bool]:
        """Return why the node's claimants exclude the instance, or else whether it would displace one of them.

        The present claims of `group` do not count; `beside` are its members that are assumed to be on the node.
        """
        unit = self._units[name]
        rivals = [rival for rival in rivals if rival not in group]
        for rival in rivals:
            if not self._is_movable(rival) or self._units[rival].position <= unit.position:
                return ReasonCode.NEEDS_SEPARATION(service=rival), False
        if not unit.demand:
            return None, bool(rivals)
        usage = self._counts.claimed.get(nodeid, NO_USAGE)
        if not beside and self._check_capacity(name, nodeid, usage.amounts) is None:
            return None, bool(rivals)  # it fits even if nothing leaves
        gone = usage.names & group.union(rivals)
        used = self._add_demands(self._add_demands(usage.amounts, gone, -1), beside, 1)
        if self._check_capacity(name, nodeid, used) is None:
            return None, bool(rivals)
        lesser = [
            n
            for n in usage.names - gone
            if self._units.get(n, unit).priority > unit.priority and self._is_movable(n)
        ]
        return self._check_capacity(name, nodeid, self._add_demands(used, lesser, -1)), True

    def _add_demands(
        self, amounts: Mapping[str, int], names: Iterable[ServiceName], sign: int
    ) -> Mapping[str, int]:
        if not names:
            return amounts
        total = dict(amounts)
        for name in names:
            for kind, amount in self._units[name].demand:
                total[kind] = total.get(kind, 0) + sign * amount
        return total

    def _check_capacity(self, name: ServiceName, nodeid: NodeId, used: Mapping[str, int]) -> Reason | None:
        for kind, amount in self._units[name].demand:
            free = self._index.capacities.get(nodeid, {}).get(kind, 0) - used.get(kind, 0)
            if free < amount:
                return ReasonCode.NEEDS_CAPACITY(
                    name=kind, text=format_amount(amount), current=format_amount(max(0, free))
                )
        return None

    def _check_node(self, name: ServiceName, nodeid: NodeId, *, is_running: bool = False) -> Reason | None:
        """Return the ban, attribute rule or restricted domain that excludes the node, whatever runs there."""
        if ban := find_ban(name, nodeid, self._attributes):
            return ban
        for rule in self._units.get(name, _NO_RULES).attributes:
            value = self._get_value(rule, nodeid)
            if rank_value(rule, value)[0] and not (is_running and self.is_unmeasured(rule, nodeid)):
                current = "no value" if value is None else f'"{value}"'
                return ReasonCode.NEEDS_ATTRIBUTE(text=describe_condition(rule), current=current)
        if nodeid not in self._index.confined.get(name, (nodeid,)):
            return ReasonCode.TARGET_RESTRICTED(domain=self._index.domains[name])
        return None

    def _list_tracked_checks(self, name: ServiceName) -> list[AttributeRule]:
        """Return the preferences that test a health check. For a clone, they are preferences like any other."""
        if not self._checked or is_copy(name) or is_primary(name):
            return []
        preferences = self._units.get(name, _NO_RULES).preferences
        return [
            rule
            for rule in preferences
            if isinstance(rule, AttributeRule) and rule.attribute in self._checked
        ]

    def _get_value(self, rule: AttributeRule, nodeid: NodeId) -> str | None:
        return self._attributes.get(nodeid, _NO_ATTRIBUTES).get(rule.attribute)

    def _list_records(self, service: ServiceName, role: Role) -> list[ServiceRecord]:
        return self._index.targets.list_records(self._counts.get_record, service, role)

    def _list_settled_records(self, service: ServiceName, role: Role) -> list[ServiceRecord]:
        """Return the records for a role. A copy stays a secondary while a promotion that failed there is retried."""
        records = self._list_records(service, role)
        if role is not Role.SECONDARY:
            return records
        nodes = {r.owner for r in self._list_records(service, Role.PRIMARY) if is_retrying(r)}
        return [*records, *(r for r in self._list_records(service, Role.ANY) if r.pinned_to in nodes)]

    def _list_usable_records(self, rule: Constraint) -> list[ServiceRecord]:
        """Return the records of a rule's target, without the standbys that cannot serve reads."""
        records = self._list_records(rule.service, rule.role)
        if rule.role is not Role.SECONDARY:
            return records
        return [r for r in records if r.pinned_to is None or not self._get_condition(rule, r.pinned_to)]

    def _get_condition(self, rule: Constraint, nodeid: NodeId) -> str | None:
        """Return the StandbyCondition on the node, if the rule is a colocation with a secondary."""
        if rule.role is not Role.SECONDARY or rule.relation is not Relation.COLOCATE:
            return None
        values = self._attributes.get(nodeid, _NO_ATTRIBUTES)
        if make_noread_name(rule.service) in values:
            return StandbyCondition.OUT_OF_SYNC
        return values.get(make_condition_name(rule.service))

    def _list_separated(self, name: ServiceName) -> list[ServiceRecord]:
        return [
            r
            for target in self._units[name].apart
            for r in self._list_settled_records(*target)
            if r.name != name
        ]

    def _find_rivals(self, name: ServiceName) -> dict[NodeId, list[ServiceName]]:
        """Return, by node, the claimants that must not share a node with the instance."""
        rivals: dict[NodeId, list[ServiceName]] = {}
        for record in self._list_separated(name):
            for nodeid in self._counts.get_claims(record):
                rivals.setdefault(nodeid, []).append(record.name)
        return rivals

    def _find_started_nodes(self, rule: Constraint) -> set[NodeId | None]:
        return {
            r.owner for r in self._list_records(rule.service, rule.role) if r.state is ServiceState.STARTED
        }

    def _find_leader_nodes(self, rule: Constraint, name: ServiceName) -> set[NodeId | None]:
        """Return the nodes on which the follower `name` can join the rule's target."""
        if rule.local and is_primary(name):
            return self._find_started_nodes(rule)
        own = self._counts.records.get(name)
        runs = own is not None and own.owner is not None  # only then can it migrate along with its leader
        records = [r for r in self._list_usable_records(rule) if not is_retrying(r)]
        return {get_active_node(r) for r in records if runs or r.state is not ServiceState.MIGRATING}

    def _find_claimed_nodes(self, rule: Constraint, name: ServiceName) -> set[NodeId]:
        records = self._list_usable_records(rule)
        return {nodeid for r in records if r.name != name for nodeid in self._counts.get_claims(r)}

    def _may_lead_on(self, rule: Constraint, nodeid: NodeId) -> bool:
        """Return True if the target is on the node or restarts there, or is new and the node has yet to report on it."""
        if self._get_condition(rule, nodeid) == StandbyCondition.OUT_OF_SYNC:
            return False
        records = self._list_settled_records(rule.service, rule.role)
        return any(
            (nodeid in r.may_run_on and (r.is_new or get_active_node(r) == nodeid))
            or self._is_restarting_on(r, nodeid)
            for r in records
        )

    def _is_restarting_on(self, record: ServiceRecord, nodeid: NodeId) -> bool:
        """Return True if the instance is being stopped on the node in order to start there again."""
        intent = record.intent
        if (
            intent is None
            or intent.tried
            or intent.origin != nodeid
            or record.state not in _RESTARTING_STATES
        ):
            return False
        is_recovery = intent.goal is Goal.RECOVER and self._units[record.name].restarts_in_place
        return is_recovery or intent.goal is Goal.RESTART

    def _is_on(self, name: ServiceName, nodeid: NodeId) -> bool:
        record = self._counts.get_record(name)
        return record is not None and record.owner == nodeid

    def _is_movable(self, name: ServiceName) -> bool:
        record = self._counts.get_record(name)
        return record is not None and can_be_stopped(record) and not self._list_fixed_followers(name)


def describe_target(rule: Constraint) -> str:
    """Return the target of a constraint as a noun phrase."""
    return rule.service if rule.role is Role.ANY else f"a {rule.role.value} of {rule.service}"
