"""The rules for clones and constraints, applied to the calls that the agent records.

A node that loses power records no stop. Its instances therefore count against an action on another node only once it
has written a later line in the same boot, which proves that it was still running.
"""

from collections.abc import Collection, Iterator
from typing import NamedTuple

from tests.torture.clones.policy import PRIMARY, Policy, Rules
from tests.torture.judge import Event, Judge, Violation

Instance = tuple[str, str]
"""A service and a node."""


class Action(NamedTuple):
    """The beginning of a start or stop, and the situation at that moment."""

    is_start: bool
    service: str
    node: str
    active: frozenset[Instance]  # from the beginning of the start to the end of the stop
    up: frozenset[Instance]  # from the end of the start to the beginning of the stop
    exempt: frozenset[str]
    is_calm: bool
    policies: tuple[Policy, ...]
    alive: set[str]  # the nodes that are known to have been running
    boots: dict[str, str]


class CloneJudge(Judge):
    def __init__(self, policy: Policy) -> None:
        super().__init__(lambda _server, _node: "")
        self.policies = [policy]  # all that may have been active since the last recovery
        self.is_calm = False  # no node, daemon or link has failed since the last recovery
        self.exempt: set[str] = set()  # frozen, or failed to stop: nothing waits for them
        self.lacking: set[tuple[str, str]] = set()  # attribute and node, unchanged since the last recovery
        self.active: set[Instance] = set()
        self.up: set[Instance] = set()
        self.broken: set[Instance] = set()
        self.editions: dict[Instance, int] = {}
        self.awaiting_notification: set[str] = set()  # nodes whose copy has not heard of the last promotion
        self._boots: dict[str, str] = {}
        self._notifications: dict[str, str] = {}  # the last one of each node
        self._suspects: list[Action] = []

    def check_event(self, event: Event) -> None:
        boot, is_agent, edition = event.instance.partition("/")
        if not is_agent:
            super().check_event(event)
            return
        node, own = event.node, (event.server, event.node)
        self.note_boot(node, boot)
        for action in self._suspects:
            if node not in action.alive and action.boots.get(node) == boot:
                action.alive.add(node)
                _convict(action)
        phase, _, operation = event.kind.partition("-")
        instance = (PRIMARY, node) if operation in ("promote", "demote") else own
        is_start = operation in ("start", "promote")
        match phase:
            case "begin":
                self._check_notified(operation, node)
                self._begin_action(instance, is_start=is_start)
            case "end" if is_start:
                self.up.add(instance)
                self.editions[instance] = int(edition) if instance == own else 0
                if operation == "promote":
                    self.awaiting_notification = self._list_healthy_copies()
            case "end":
                self._forget({instance, (PRIMARY, node)} if event.server == "db" else {instance})
            case "pre" | "post":
                self._notifications[node] = event.kind
                if event.kind == "post-promote":
                    self.awaiting_notification.discard(node)
            case "crash" | "failed":
                self.broken.add(instance)
                if operation in ("stop", "demote"):
                    self.exempt.add(instance[0])
        self.awaiting_notification &= self._list_healthy_copies() if self.is_calm else set()

    def note_boot(self, node: str, boot: str) -> None:
        """Forget a node's instances if it has rebooted."""
        if self._boots.get(node) != boot:
            self._boots[node] = boot
            self._forget({one for one in self.active if one[1] == node})

    def _forget(self, instances: set[Instance]) -> None:
        self.active -= instances
        self.up -= instances
        self.broken -= instances

    def _list_healthy_copies(self) -> set[str]:
        return list_nodes("db", self.up - self.broken) - list_nodes(PRIMARY, self.broken)

    def _check_notified(self, operation: str, node: str) -> None:
        is_configured = all("db" in policy.services for policy in self.policies)
        if self.is_calm and is_configured and operation in ("promote", "demote"):
            copies = self._list_healthy_copies()
            for other in copies if node in copies else ():
                if self._notifications.get(other) != f"pre-{operation}":
                    raise Violation(f"not notified: {node} began to {operation} before {other} was told")

    def _begin_action(self, instance: Instance, *, is_start: bool) -> None:
        service, node = instance
        if is_start:
            self.active.add(instance)
            attributes = {policy.services.get(service, Rules()).attribute for policy in self.policies}
            if all((attribute, node) in self.lacking for attribute in attributes):
                raise Violation(
                    f"attribute ignored: {service} started on {node}, which lacks {attributes.pop()}"
                )
        elif instance not in self.up:
            return
        self.up.discard(instance)
        situation = map(frozenset, (self.active, self.up, self.exempt))
        action = Action(
            is_start, *instance, *situation, self.is_calm, tuple(self.policies), {node}, dict(self._boots)
        )
        _convict(action)
        if _find_breach(action, action.active):
            self._suspects.append(action)


def list_nodes(service: str, instances: Collection[Instance]) -> set[str]:
    return {node for name, node in instances if name == service}


def _convict(action: Action) -> None:
    if breach := _find_breach(action, {one for one in action.active if one[1] in action.alive}):
        raise Violation(breach)


def _find_breach(action: Action, active: Collection[Instance]) -> str:
    """Return a breach if every possible configuration that has the service forbids the action."""
    check = _check_start if action.is_start else _check_stop
    found = [
        next(check(action, one, active), "") for one in action.policies if action.service in one.services
    ]
    return found[0] if found and all(found) else ""


def _check_start(action: Action, policy: Policy, active: Collection[Instance]) -> Iterator[str]:
    service, node = action.service, action.node
    yield from check_room(service, node, policy, active)
    rules = policy.services[service]
    if (action.is_calm or rules.local) and not has_dependency(rules, node, action.up):
        yield f"wrong order: {service} started on {node} without {rules.after}"
    for follower, its in policy.services.items():
        pair = {follower, its.colocate}
        if (
            its.colocate
            and service in pair
            and policy.services[its.colocate].limit == 1
            and not pair & action.exempt
        ):
            (other,) = pair - {service}
            for elsewhere in list_nodes(other, active) - {node}:
                yield f"not colocated: {service} started on {node} while {other} ran on {elsewhere}"


def _check_stop(action: Action, policy: Policy, active: Collection[Instance]) -> Iterator[str]:
    for name, node in active:
        rules = policy.services.get(name, Rules())
        if rules.after != action.service or name in action.exempt or has_dependency(rules, node, action.up):
            continue
        is_only_provider = rules.local or policy.services[action.service].limit == 1
        if (node == action.node and is_only_provider) or (action.is_calm and not rules.local):
            yield f"wrong order: {action.service} stopped on {action.node} while {name} ran on {node}"


def has_dependency(rules: Rules, node: str, up: Collection[Instance]) -> bool:
    nodes = list_nodes(rules.after, up)
    return not rules.after or (node in nodes if rules.local else bool(nodes))


def check_room(service: str, node: str, policy: Policy, active: Collection[Instance]) -> Iterator[str]:
    """Yield the limits that an instance exceeds, given the `active` ones, which include it."""
    rules = policy.services[service]
    if len(nodes := list_nodes(service, active)) > rules.limit:
        yield f"too many {'primaries' if service == PRIMARY else 'copies'}: {service} ran on {sorted(nodes)}"
    here = {name: one for name, one in policy.services.items() if (name, node) in active}
    for name, other in here.items():
        if name == rules.separate or other.separate == service:
            yield f"not separate: {service} and {name} ran on {node}"
    if rules.demand and sum(one.demand for one in here.values()) > policy.capacity:
        yield f"over capacity: {service} ran on {node} among {sorted(here)}"


def list_differences(
    judge: CloneJudge, policy: Policy, nodes: Collection[str], barred: Collection[Instance]
) -> list[str]:
    """Compare the instances with a settled cluster: each obeys all rules, and no further one could start.

    `barred` are the instances that a disable, a drain or an attribute rules out.
    """

    def find_obstacle(service: str, node: str) -> str:
        rules = policy.services.get(service)
        if rules is None or (service, node) in barred:
            return "it is not allowed there"
        if not has_dependency(rules, node, judge.up):
            return f"{rules.after} does not run"
        if rules.colocate and (rules.colocate, node) not in judge.up:
            return f"{rules.colocate} does not run there"
        return next(check_room(service, node, policy, judge.active | {(service, node)}), "")

    found = [
        f"{name} on {node} is half started or broken"
        for name, node in (judge.active - judge.up) | judge.broken
    ]
    found += [f"{node} was not notified after a promotion" for node in judge.awaiting_notification]
    for name, node in sorted(judge.up):
        if obstacle := find_obstacle(name, node):
            found.append(f"{name} runs on {node} although {obstacle}")
        elif judge.editions[name, node] != policy.services[name].edition:
            found.append(f"{name} runs on {node} with old parameters")
    missing = {(name, node) for name in policy.services for node in nodes} - judge.active
    return found + [
        f"{name} could run on {node}" for name, node in sorted(missing) if not find_obstacle(name, node)
    ]
