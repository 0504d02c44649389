"""Rules about the copies and primaries of a clone.

Pure.
"""

from collections.abc import Iterator
from math import inf
from typing import override

from standfast.conf.instances import is_copy, make_primary_name
from standfast.devtools.simulation import chronicle as steps
from standfast.devtools.simulation.chronicle import ActualState, Step
from standfast.devtools.simulation.rules.instances import (
    LAG_MS,
    Instance,
    InstanceRule,
    Instances,
    read_score,
)
from standfast.ids import NodeId, ServiceName
from standfast.resources.agent_call import AgentOperation

_Notice = tuple[Instance, str, NodeId]  # the copy that is notified, the action, and the node of the action


class InstanceCount(InstanceRule):
    """K1: no start or promotion exceeds the number of copies or primaries, counting those on unfenced nodes."""

    name = "K1"

    @override
    def check_start(self, instance: Instance) -> Iterator[str]:
        """Count the other instances."""
        clones = [service.clone for service in instance.list_definitions() if service.clone]
        limit = max((clone.primaries if instance.is_primary else clone.copies for clone in clones), default=1)
        lost = [
            o
            for o in self.instances.unfenced
            if (o.service, o.is_primary) == (instance.service, instance.is_primary)
        ]
        others = [
            o
            for o in self.instances.list_peers(instance) + lost
            if not self.instances.may_ignore(instance, o)
        ]
        if not clones and not all(service.requires_fencing for service in instance.list_definitions()):
            others = [o for o in others if all(service.requires_fencing for service in o.list_definitions())]
        if len(others) >= limit:
            yield f"{instance} exceeds the limit of {limit}, beside {', '.join(map(str, others))}"


class Promotion(InstanceRule):
    """K2: only a started, eligible copy is promoted, after lost copies are fenced. It is demoted before its stop."""

    name = "K2"

    @override
    def check_start(self, instance: Instance) -> Iterator[str]:
        """Check the copy and its score."""
        if not instance.is_primary:
            return
        if not any(
            copy.nodeid == instance.nodeid for copy in _list_serving_copies(self.instances, instance.service)
        ):
            yield f"{instance} is promoted without a started copy"
        is_replicated = any(
            s.clone and s.clone.replication for s in instance.list_definitions()
        )  # S6 judges the choice
        if (
            not is_replicated
            and read_score(instance.list_definitions()[0], instance.decision.attributes, "-1") < 0
        ):
            yield f"{instance} is promoted with a missing or negative score"
        for lost in self.instances.unfenced:
            if (
                lost.service == instance.service
                and lost.nodeid in instance.decision.victims
                and not self.instances.may_ignore(instance, lost)
            ):
                yield f"{instance} is promoted before {lost} is fenced"

    @override
    def check_step(self, step: Step) -> Iterator[str]:
        """Check that a stop does not end a role that no agent was asked to give up."""
        if isinstance(step, steps.RoleChanged) and step.truth is None:
            primary = self.instances.present[step.service, step.nodeid]
            if primary.stop_began_ms == inf and primary.truth is not ActualState.DEAD:
                yield f"{primary} is stopped without a demotion"


class Notifications(InstanceRule):
    """K3: an action begins after every running copy has had its `pre` notification, and `post` follows its end."""

    name = "K3"

    def __init__(self, instances: Instances) -> None:
        super().__init__(instances)
        self._announced: set[_Notice] = set()
        self._late: set[Instance] = set()  # copies whose start continues outside its phase
        self._listed: set[Instance] = set()  # copies that have had the post-start of their own start
        self._owed: dict[
            _Notice, tuple[Instance, int]
        ] = {}  # with the acting instance and the time of its action

    @override
    def check_start(self, instance: Instance) -> Iterator[str]:
        """Check a start or promotion. Copies that start together are not notified beforehand."""
        if instance.is_primary:
            return self._check_action(instance, AgentOperation.PROMOTE)
        return self._check_action(
            instance, AgentOperation.START, started_by_ms=instance.decision.at_ms - LAG_MS
        )

    @override
    def check_stop(self, instance: Instance) -> Iterator[str]:
        """Check a stop or demotion, except the stop that replaces a failed demotion."""
        if instance.is_primary:
            yield from self._check_action(instance, AgentOperation.DEMOTE)
        elif (make_primary_name(instance.service), instance.nodeid) not in self.instances.present:
            yield from self._check_action(instance, AgentOperation.STOP)

    @override
    def check_step(self, step: Step) -> Iterator[str]:
        """Record notifications, and check those that follow an action."""
        if isinstance(step, steps.StopDecided | steps.AgentCalled | steps.RoleChanged | steps.PowerOff):
            self._find_late_starts()
        if isinstance(step, steps.RecoveryPeriodEnded):
            yield from self._find_missing_posts(None)
        if not isinstance(step, steps.Notified) or not (
            copy := self.instances.present.get((step.service, step.nodeid))
        ):
            return
        notices = [(copy, step.action, nodeid) for nodeid in step.nodes]
        if step.is_pre:
            self._announced.update(notices)
            yield from self._find_missing_posts(copy)
            return
        if step.action == AgentOperation.START and step.nodeid in step.nodes:
            self._listed.add(copy)
        for actor, began_ms in (self._owed.pop(notice) for notice in notices if notice in self._owed):
            is_start = step.action in (AgentOperation.START, AgentOperation.PROMOTE)
            is_unfinished = actor.started_ms == inf if is_start else actor.truth is not None
            if is_unfinished and self._is_undisturbed(copy, actor, began_ms):
                yield f"{copy} gets post-{step.action} before {actor} has finished"

    def _find_late_starts(self) -> None:
        """Note the copies that are starting while a primary of their clone has failed, is lost or must leave."""
        instances = self.instances
        ending = {
            instance.service
            for instance in (*instances.present.values(), *instances.unfenced)
            if instance.is_primary
            and (
                instance.stop_goal
                or instance.truth is None
                or min(instance.failed_ms, instance.stop_began_ms) < inf
            )
        }
        if ending:
            starting = (
                instance
                for instance in instances.assigned.values()
                if instance.started_ms == inf and is_copy(instance.name)
            )
            self._late.update(instance for instance in starting if instance.service in ending)

    def _check_action(self, instance: Instance, action: str, started_by_ms: float = inf) -> Iterator[str]:
        for copy in _list_serving_copies(self.instances, instance.service):
            notice = copy, action, instance.nodeid
            is_listed = copy not in self._late or copy in self._listed
            if is_listed and copy.started_ms <= started_by_ms and self._is_undisturbed(copy, instance, inf):
                if notice not in self._announced:
                    yield f"the {action} of {instance} begins before {copy} is notified"
                self._owed[notice] = instance, self.instances.now_ms
            self._announced.discard(notice)

    def _find_missing_posts(self, only: Instance | None) -> Iterator[str]:
        for notice in [notice for notice in self._owed if only in (None, notice[0])]:
            if only is not None and notice[1] == AgentOperation.START and self._owed[notice][0] in self._late:
                continue
            (copy, action, _), (actor, began_ms) = notice, self._owed.pop(notice)
            is_aborted = actor.stop_goal and action in (AgentOperation.START, AgentOperation.PROMOTE)
            if (
                copy.is_serving
                and actor.failed_ms == inf
                and not is_aborted
                and self._is_undisturbed(copy, actor, began_ms)
            ):
                yield f"{copy} gets no post-{action} for {actor}"

    def _is_undisturbed(self, copy: Instance, actor: Instance, since_ms: float) -> bool:
        return all(
            sum(bool(service.clone and service.clone.notify) for service in instance.list_definitions())
            == len(instance.configs)
            and not instance.is_leftover
            and not self.instances.was_troubled(instance.nodeid, since_ms)
            for instance in (copy, actor)
        )


class OneAtATime(InstanceRule):
    """K4: a change or a restart interrupts one copy at a time. Copies of an ordered clone start and stop in turn."""

    name = "K4"

    def __init__(self, instances: Instances) -> None:
        super().__init__(instances)
        self._due: set[ServiceName] = set()  # copies whose next stop is part of a rolling restart
        self._restarting: dict[ServiceName, Instance] = {}
        self._named: set[str] = (
            set()
        )  # copies that an operator has restarted by name since the cluster was idle

    @override
    def check_step(self, step: Step) -> Iterator[str]:
        """Track which copies are restarting."""
        match step:
            case steps.OperatorRequestSent(operation="restart"):
                self._named.add(step.service)
            case steps.BecameIdle():
                self._named.clear()
            case steps.ServiceReconfigBegan() | steps.StopDecided(goal="restart") if (
                step.service not in self._named
            ):
                self._due.add(step.service)
            case (
                steps.ServiceStateChanged(truth=ActualState.WHOLE | ActualState.DEAD)
                | steps.ServiceActionEnded(ok=False)
                | steps.StopDecided()
            ):
                self._due.discard(step.service)
                self._restarting.pop(step.service, None)
            case steps.OperatorRequestAnswered():
                self._restarting = {
                    name: instance for name, instance in self._restarting.items() if not instance.stop_goal
                }
            case _:
                pass
        yield from ()

    @override
    def check_start(self, instance: Instance) -> Iterator[str]:
        """Check that no other copy of an ordered clone is starting."""
        for other in self._list_ordered_peers(instance):
            if instance.started_ms == other.started_ms == other.stop_began_ms == inf:
                yield f"{instance} of an ordered clone starts together with {other}"

    @override
    def check_stop(self, instance: Instance) -> Iterator[str]:
        """Check that no other copy is restarting, or stopping in an ordered clone."""
        if (
            is_copy(instance.name)
            and instance.name in self._due
            and not self.instances.was_troubled(instance.nodeid)
        ):
            for other in self._restarting.values():
                if other.service == instance.service and not self.instances.was_troubled(
                    other.nodeid, other.stop_began_ms
                ):
                    yield f"{instance} restarts while {other} is restarting"
            self._restarting[instance.name] = instance
        for other in self._list_ordered_peers(instance):
            if instance.stop_goal and other.stop_goal and other.stop_began_ms < inf:
                yield f"{instance} of an ordered clone stops together with {other}"

    def _list_ordered_peers(self, instance: Instance) -> list[Instance]:
        def is_ordered(copy: Instance) -> bool:
            return (
                sum(bool(s.clone and s.clone.ordered) for s in copy.list_definitions()) == len(copy.configs)
                and copy.failed_ms == inf
                and not self.instances.was_troubled(copy.nodeid, copy.decision.at_ms)
            )

        return (
            list(filter(is_ordered, self.instances.list_peers(instance)))
            if is_copy(instance.name) and is_ordered(instance)
            else []
        )


def _list_serving_copies(instances: Instances, service: ServiceName) -> list[Instance]:
    return [
        instance
        for instance in instances.present.values()
        if instance.service == service and is_copy(instance.name) and instance.is_serving
    ]
