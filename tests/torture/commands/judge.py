"""The rules against needless interruptions and for complete recovery, applied to the calls that the agent records.

The run is a sequence of steps, each with one command or fault, and each on a settled cluster. Within a step, every
action must be in the printed plan, or follow from a fault. The rules use no times.
"""

from collections import Counter
from collections.abc import Collection
from dataclasses import dataclass, field

from tests.torture.clones.judge import CloneJudge, Instance, check_room, has_dependency, list_nodes
from tests.torture.clones.policy import PRIMARY, Policy, list_affected
from tests.torture.commands.plans import FENCE, START, STOP, Planned
from tests.torture.judge import Event, Violation

REPEATS_MAX = (
    3  # interruptions of one instance in a step: as planned, for a failed attempt, and for the way back
)


@dataclass
class Step:
    """One command or fault, and what the cluster has done since it began."""

    text: str
    planned: set[Planned] = field(default_factory=set)
    disturbed: set[str] = field(
        default_factory=set
    )  # services that the operator has made stop, start or move
    unforeseen: set[str] = field(default_factory=set)  # services that a dry run cannot predict
    recovering: set[str] = field(default_factory=set)  # services whose failed stop is repeated
    lost: set[str] = field(default_factory=set)  # nodes that have failed or left
    may_fence: set[str] = field(default_factory=set)  # nodes
    healthy: frozenset[Instance] = frozenset()  # at the beginning
    crashed: set[str] = field(default_factory=set)  # services
    failed: set[str] = field(default_factory=set)  # services whose agent has reported an error
    failed_starts: set[Instance] = field(default_factory=set)
    seen: Counter[Planned] = field(default_factory=Counter)  # starts, fencing, and stops of healthy instances


class PlanJudge(CloneJudge):
    def __init__(self, policy: Policy) -> None:
        super().__init__(policy)
        self.step = Step("the first start", disturbed=set(policy.services))
        self.is_manual = False  # the operator is calling the agent
        self.persistent: set[str] = set()  # services with a fault that persists
        self.monitored: set[Instance] = set()  # since the last action
        self.preferring: Collection[str] = ()  # services that may fail back
        self.unproven: set[str] = set()  # services that have not started since their definition changed
        self.pinned: set[str] = set()  # leaders whose follower has a bad definition
        self._fence_reasons: dict[str, str] = {}  # by node: the service whose failure there calls for fencing
        self.has_fenced: set[str] = set()  # persistent faults that have caused a fencing
        self._has_displaced: set[Instance] = (
            set()
        )  # persistent faults, and where they have stopped another service

    def begin_step(self, text: str) -> Step:
        self.has_fenced &= self.persistent
        self._has_displaced = {one for one in self._has_displaced if one[0] in self.persistent}
        self.step = Step(text, healthy=frozenset(self._list_healthy()))
        return self.step

    def check_event(self, event: Event) -> None:
        phase, _, operation = event.kind.partition("-")
        service = PRIMARY if operation in ("promote", "demote") else event.server
        if event.kind == "monitor":
            self.monitored.add((service, event.node))
        elif event.kind == "fence":
            self._check_fencing(event.node)
        elif phase in ("crash", "failed", "rejected"):
            self._note_failure(service, event.node, operation)
        elif phase in ("begin", "end") and not self.is_manual:
            self.monitored.clear()
            if phase == "end" and operation in ("start", "promote"):
                self.step.seen[Planned(START, service, event.node)] += 1
                self.unproven.discard(service)
            elif phase == "begin" and operation in ("stop", "demote"):
                self._note_stop(service, event.node)
        super().check_event(event)

    def note_lost_node(self, node: str) -> None:
        """Let the departure and return of a node explain what happens to its services, and failback."""
        running = {name for name, _ in self.up}
        waiting = {name for policy in self.policies for name in policy.services} - running
        here = {name for name, place in self.active if place == node}
        self.step.lost.add(node)
        self.step.failed |= here | waiting
        self.step.disturbed |= {*self.preferring, *waiting}

    def forget_repeats(self) -> None:
        """Count the interruptions of each instance from one again, because the step has a further command."""
        self.step.seen = Counter(self.step.seen.keys())

    def list_missing(self) -> list[str]:
        """Return the planned actions that have not happened, unless a failure has overtaken the plan.

        A service can start on another node than planned, because it is placed only when its dependencies run.
        """
        step = self.step
        overtaken = step.unforeseen | step.failed | list_affected(step.failed, self.policies)
        return [
            f"{one.action} {one.service} on {one.node}"
            for one in sorted(step.planned)
            if one.service not in overtaken
            and not (one.action == STOP and one[1:] not in step.healthy)
            and not any(self._match_action(one, other) for other in step.seen)
        ]

    def end_step(self) -> None:
        """Raise Violation for an action that neither the plan nor a fault explains."""
        step = self.step
        touched = {one.service for one in step.planned} | step.disturbed | step.crashed
        touched |= list_affected(touched, self.policies)
        # A persistent fault also shows itself when a timer repeats a start. That must harm no other service again.
        causes = step.failed if step.lost else step.failed - (self.persistent - touched)
        causes = causes | self._record_displacements()
        explained = step.unforeseen | step.disturbed | list_affected(causes | step.disturbed, self.policies)
        retrying = self.persistent | step.recovering
        retrying |= list_affected(retrying, self.policies)
        for one in step.seen:
            if one.action == FENCE or one.service in explained:
                continue
            if one.action == START:
                is_planned = any(self._match_action(other, one) for other in step.planned)
                if not (is_planned or one.service in causes | retrying or one.node in step.lost):
                    raise Violation(f"unplanned start: {one.service} started on {one.node} after {step.text}")
            elif one not in step.planned and one.node not in step.lost:
                is_retry = one.service in list_affected(step.failed, self.policies)
                kind = "interrupted again" if is_retry else "needless interruption"
                raise Violation(f"{kind}: {one.service} was stopped on {one.node} after {step.text}")

    def _record_displacements(self) -> set[str]:
        """Record where failing services have displaced others, and return those that did so only on new nodes.

        A service that has failed only where it had room gets one attempt on each node, because it may be repaired.
        """
        stops = [one for one in self.step.seen if one.action == STOP and one not in self.step.planned]
        attempts = {
            (service, node)
            for service, node in self.step.failed_starts
            if any(one.node == node and self._competes(service, one.service) for one in stops)
        }
        repeated = {service for service, _ in attempts & self._has_displaced}
        self._has_displaced |= attempts
        return {service for service, _ in attempts} - repeated

    def _competes(self, service: str, other: str) -> bool:
        """Return True if two different services both demand capacity."""
        demanding = {name for one in self.policies for name, rules in one.services.items() if rules.demand}
        return service != other and {service, other} <= demanding

    def _match_action(self, planned: Planned, seen: Planned) -> bool:
        is_copy = any(
            policy.services[planned.service].clone is not None
            for policy in self.policies
            if planned.service in policy.services
        )
        return planned == seen or (planned.action == START and not is_copy and planned[:2] == seen[:2])

    def _list_healthy(self) -> set[Instance]:
        return self.up - self.broken - {(PRIMARY, node) for node in list_nodes("db", self.broken)}

    def _note_stop(self, service: str, node: str) -> None:
        if (service, node) in self._list_healthy():
            if service in self.pinned:
                raise Violation(f"leader moved: {service} was stopped on {node} after {self.step.text}")
            stop = Planned(STOP, service, node)
            self.step.seen[stop] += 1
            if self.step.seen[stop] > REPEATS_MAX:
                raise Violation(
                    f"interrupted again: {service} keeps stopping on {node} after {self.step.text}"
                )

    def _note_failure(self, service: str, node: str, operation: str) -> None:
        self.step.failed.add(service)
        self.step.crashed |= set() if operation else {service}
        self.step.failed_starts |= {(service, node)} if operation == "start" else set()
        self.monitored.clear()
        options = [policy.services[service].options for policy in self.policies if service in policy.services]
        fences_on_failure = any('on_fail="fence"' in one for one in options)
        has_primaries = service == "db" and any(PRIMARY in policy.services for policy in self.policies)
        if (fences_on_failure and operation != "start") or (has_primaries and operation == "stop"):
            self._fence_reasons[node] = service

    def _check_fencing(self, node: str) -> None:
        step, fencing = self.step, Planned(FENCE, "", node)
        reason = self._fence_reasons.pop(node, "")
        if not (fencing in step.planned or node in step.may_fence):
            if reason not in step.failed:
                raise Violation(f"needless fencing: {node} was fenced after {step.text}")
            if reason in self.has_fenced:
                raise Violation(f"fenced again: {node} was fenced for the same fault of {reason}")
            self.has_fenced |= {reason} & self.persistent
        step.may_fence.add(node)  # the agent may need several attempts
        step.seen[fencing] += 1
        self.note_lost_node(node)

    def _begin_action(self, instance: Instance, *, is_start: bool) -> None:
        """Apply the rules for constraints only to the cluster's own actions."""
        if not self.is_manual:
            super()._begin_action(instance, is_start=is_start)
        elif is_start:
            self.active.add(instance)


def list_stranded_followers(
    judge: PlanJudge, policy: Policy, nodes: Collection[str], barred: Collection[Instance]
) -> list[str]:
    """Return the services that are down beside their leader, although both could run on another node."""
    found = []
    for name, rules in policy.services.items():
        leader = policy.services.get(rules.colocate)
        if not leader or list_nodes(name, judge.up) or not list_nodes(rules.colocate, judge.up):
            continue
        if name in judge.unproven & judge.persistent:  # its failures must not move the leader
            continue
        for node in sorted(set(nodes) - list_nodes(rules.colocate, judge.up)):
            group = {(name, node), (rules.colocate, node)}
            has_room = not any(any(check_room(*one, policy, group | _list_at(judge, node))) for one in group)
            if has_room and group.isdisjoint(barred) and has_dependency(leader, node, judge.up):
                found.append(f"{name} and {rules.colocate} could run on {node}")
    return found


def _list_at(judge: CloneJudge, node: str) -> set[Instance]:
    return {one for one in judge.active if one[1] == node}
