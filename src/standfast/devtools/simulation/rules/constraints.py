"""Rules about placement requirements, start and stop order, and on_fail.

Pure.
"""

from collections.abc import Iterator
from math import inf
from typing import override

from standfast.conf.instances import make_primary_name
from standfast.conf.policy_model import AttributeRule, Constraint, OnFail, Relation, Role
from standfast.devtools.simulation.chronicle import ActualState
from standfast.devtools.simulation.rules.instances import Instance, InstanceRule, passes_test
from standfast.devtools.simulation.trees import list_elements
from standfast.resources.special_attributes import INDEPENDENT

UNPLANNED_WAIT_MS = 10_000  # how long an unplanned stop waits for dependents, on the fastest simulated clock


class Colocation(InstanceRule):
    """R1: a follower starts only on a node of its leader, and a sole leader only when no follower is elsewhere."""

    name = "R1"

    @override
    def check_start(self, instance: Instance) -> Iterator[str]:
        """Check the instance as a follower and as a leader."""
        instances = self.instances
        for rule in instance.list_constraints(Relation.COLOCATE):
            if all(
                leader.nodeid != instance.nodeid
                for leader in instances.list_believed(rule, instance.decision.at_ms)
            ):
                yield f"{instance} starts without {_describe_target(rule)}"
        if not all(
            s.clone is None or (instance.is_primary and s.clone.primaries == 1)
            for s in instance.list_definitions()
        ):
            return
        for other in instances.present.values():
            is_elsewhere = other.nodeid != instance.nodeid and other.service not in instances.frozen
            if instances.may_ignore(instance, other):
                continue
            if is_elsewhere and any(map(instance.is_target_of, other.list_constraints(Relation.COLOCATE))):
                yield f"{instance} starts while its follower {other} is still there"


class Separation(InstanceRule):
    """R2: separated services never share a node, whichever starts second."""

    name = "R2"

    @override
    def check_start(self, instance: Instance) -> Iterator[str]:
        """Check the rules of both sides."""
        for other in self.instances.present.values():
            if other.nodeid == instance.nodeid and (
                self._excludes(instance, other) or self._excludes(other, instance)
            ):
                yield f"{instance} starts beside {other.name}"

    def _excludes(self, instance: Instance, target: Instance) -> bool:
        primary = self.instances.assigned.get((make_primary_name(target.service), target.nodeid))
        was_promoted = (
            target.truth is not None and primary and primary.believed_until_ms >= instance.decision.at_ms
        )
        return any(
            target.is_target_of(rule) and not (rule.role is Role.SECONDARY and was_promoted)
            for rule in instance.list_constraints(Relation.SEPARATE)
        )


class NodeRequirements(InstanceRule):
    """R3: an instance starts only on a node that has the required attributes and enough free capacity."""

    name = "R3"

    @override
    def check_start(self, instance: Instance) -> Iterator[str]:
        """Check the attributes as replicated at the decision, and the demand of everything that is on the node."""
        for rule in instance.list_requirements():
            if isinstance(rule, AttributeRule) and not passes_test(rule, instance.decision.attributes):
                yield f"{instance} starts although {rule.attribute} is {instance.decision.attributes.get(rule.attribute)}"
        local = [other for other in self.instances.present.values() if other.nodeid == instance.nodeid]
        nodes = [
            node for config in instance.configs for node in config.nodes if node.nodeid == instance.nodeid
        ]
        for name, _ in instance.list_definitions()[0].demand:
            used = sum(_get_demand(other, name) for other in (instance, *local))
            if _get_demand(instance, name) and used > max(dict(node.capacity).get(name, 0) for node in nodes):
                yield f"{instance} raises the demand for {name} to {used}, which exceeds the capacity"


class StartOrder(InstanceRule):
    """R4: a dependent starts only while its dependency is started, as far as its node can know."""

    name = "R4"

    @override
    def check_start(self, instance: Instance) -> Iterator[str]:
        """Look for a provider of each dependency."""
        if instance.started_ms < inf:  # a change of a running service
            return
        for rule in instance.list_constraints(Relation.AFTER, with_soft=True):
            is_informed = not self.instances.was_troubled(instance.nodeid)
            believed = self.instances.list_believed(
                rule, self.instances.now_ms if is_informed else instance.decision.at_ms
            )
            if not any(_may_provide(provider, rule, instance) for provider in believed):
                yield f"{instance} starts before {_describe_target(rule)}"


class StopOrder(InstanceRule):
    """R5: the last provider of a dependency stops after its dependents; without quorum, after those on its node."""

    name = "R5"

    @override
    def check_stop(self, instance: Instance) -> Iterator[str]:
        """Look for dependents that are left without a provider."""
        instances = self.instances
        trouble_ms = (
            instances.trouble_began_ms[instance.nodeid] if instances.was_troubled(instance.nodeid) else inf
        )
        if (
            instance.is_leftover
            or instances.now_ms - min(instance.failed_ms, trouble_ms) >= UNPLANNED_WAIT_MS
        ):
            return
        for other in instances.present.values():
            for rule in filter(instance.is_target_of, other.list_constraints(Relation.AFTER)):
                providers = [
                    p for p in instances.list_believed(rule, instances.now_ms) if _may_provide(p, rule, other)
                ]
                if providers == [instance] and self._must_wait(instance, other):
                    yield f"{instance} stops before its dependent {other}"

    def _must_wait(self, instance: Instance, dependent: Instance) -> bool:
        may_be_blocked = dependent.failed_ms < inf and any(
            s.on_fail is not OnFail.RECOVER for s in dependent.list_definitions()
        )
        if (
            may_be_blocked
            or dependent.is_stuck
            or dependent.is_leftover
            or dependent.service in self.instances.frozen
        ):
            return False
        return instance.nodeid == dependent.nodeid or not any(
            map(self.instances.was_troubled, (instance.nodeid, dependent.nodeid))
        )


class FailurePolicy(InstanceRule):
    """R6: with on_fail="block" or "fence", a node does not recover a crashed service by stopping it."""

    name = "R6"

    @override
    def check_stop(self, instance: Instance) -> Iterator[str]:
        """Check that a decision, a change, a failed demotion or a loss of quorum accounts for the stop."""
        service, *changed = set(instance.list_definitions())
        if (
            instance.is_primary
            or instance.truth is not ActualState.DEAD
            or changed
            or instance.was_found_stopped
            or any(
                element.get(INDEPENDENT) for element in list_elements(instance.configs[0], instance.service)
            )
            or service.on_fail is OnFail.RECOVER
            or (service.on_fail is OnFail.FENCE and instance.service in self.instances.fenced_for)
        ):
            return
        role = self.instances.present.get((make_primary_name(instance.service), instance.nodeid))
        if role is not None and role.stop_began_ms < inf:  # it is still promoted after its demote call
            return
        nodes = (
            [node.nodeid for node in instance.configs[0].nodes] if instance.stop_goal else [instance.nodeid]
        )
        if service.on_fail is OnFail.FENCE and not all(map(self.instances.faults.has_been_member, nodes)):
            return  # as with a node that has left, the fencing could cost the cluster its quorum
        if instance.stop_goal in ("", "recover") and not any(
            self.instances.was_troubled(n, instance.failed_ms) for n in nodes
        ):
            yield f'{instance} is stopped after a failure despite on_fail="{service.on_fail}"'


def _may_provide(provider: Instance, rule: Constraint, dependent: Instance) -> bool:
    if provider.nodeid == dependent.nodeid and (rule.local or provider.name == provider.service):
        return provider.is_serving
    return not rule.local and provider.started_ms < inf


def _get_demand(instance: Instance, name: str) -> int:
    return (
        0
        if instance.is_primary
        else min(dict(service.demand).get(name, 0) for service in instance.list_definitions())
    )


def _describe_target(rule: Constraint) -> str:
    return rule.service if rule.role is Role.ANY else f"a {rule.role} of {rule.service}"
