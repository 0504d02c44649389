"""The rules between services as a graph with source positions, and its cycles. Linear and without recursion."""

from collections.abc import Iterator, Mapping, Sequence
from typing import NamedTuple, override

from standfast.conf.checks.findings import Finding, cite_line, error
from standfast.conf.model import Cluster, Service
from standfast.conf.policy_build import build_rules
from standfast.conf.policy_model import AttributeRule, Constraint, Relation, Role
from standfast.conf.syntax.document import Element
from standfast.conf.syntax.service_elements import RULE_ELEMENTS, list_service_elements

CITED_MAX = 8  # statements quoted in one finding


class Subject(NamedTuple):
    """What a rule applies to: an ordinary service, the copies of a clone, or its primaries."""

    service: str
    is_primary: bool = False

    @override
    def __str__(self) -> str:
        name = self.service.removeprefix("service:")
        return f"the primary of {name}" if self.is_primary else name


class Statement(NamedTuple):
    """What one element of cluster.conf says about a subject. `text` completes a sentence that starts with it."""

    subject: Subject
    element: Element
    text: str


class DeclaredService(NamedTuple):
    """A service with its element, and each of its rules with its source."""

    service: Service
    element: Element
    rules: list[tuple[Constraint | AttributeRule, Statement]]


Graph = dict[Subject, list[tuple[Subject, Statement]]]
Tree = dict[Subject, tuple[Subject, Statement] | None]
"""For each subject, the edge that leads towards the root."""

_VERBS = {
    Relation.COLOCATE: "runs with",
    Relation.SEPARATE: "runs apart from",
    Relation.AFTER: "starts after",
}


def index_declared_services(root: Element, cluster: Cluster) -> dict[str, DeclaredService]:
    """Pair the services of a valid file with their source, by name."""
    found: dict[str, DeclaredService] = {}
    for service, group in zip(cluster.rm.services, list_service_elements(root), strict=True):
        rules = [
            (rule, Statement(Subject(service.name, rule.for_primary), element, describe_rule(rule)))
            for element in group.elements(*RULE_ELEMENTS)
            for rule in build_rules(element)
        ]
        found[service.name] = DeclaredService(service, group, rules)
    return found


def describe_rule(rule: Constraint | AttributeRule) -> str:
    """Describe a rule without its subject, such as "runs with the primary of db"."""
    if isinstance(rule, AttributeRule):
        signs = {"equals": "=", "not_equals": "!=", "min": ">=", "max": "<="}
        test = (
            f"{signs[rule.comparison]} {rule.value}"
            if rule.comparison in signs
            else f"to be {rule.comparison}"
        )
        return f"{'requires' if rule.required else 'prefers'} {rule.attribute} {test}"
    part = "copy" if rule.role is Role.ANY else rule.role
    article = "the local" if rule.local else "the" if rule.role is Role.PRIMARY else "a"
    role = f"{article} {part} of " if rule.local or rule.role is not Role.ANY else ""
    return f"{'' if rule.required else 'preferably '}{_VERBS[rule.relation]} {role}{Subject(rule.service)}"


def cite_statements(statements: Sequence[Statement], *, with_lines: bool = True) -> str:
    """Quote the first few statements."""
    cited = [
        f"{statement.subject} {statement.text}"
        + (f" ({cite_line(statement.element.line)})" if with_lines else "")
        for statement in statements[:CITED_MAX]
    ]
    more = len(statements) - CITED_MAX
    return ", ".join(cited) + (f", and {more} more" if more > 0 else "")


def search_graph(graph: Graph, root: Subject, visited: set[Subject]) -> Tree:
    """Return the shortest paths from `root` to the subjects that are not yet in `visited`, and add them to it."""
    tree: Tree = {root: None}
    visited.add(root)
    queue = [root]
    for subject in queue:
        for other, statement in graph.get(subject, ()):
            if other not in visited:
                visited.add(other)
                tree[other] = subject, statement
                queue.append(other)
    return tree


def _trace_path(tree: Tree, subject: Subject) -> Iterator[Statement]:
    """Yield the statements on the path from a subject to the root of the tree."""
    while edge := tree[subject]:
        subject, statement = edge
        yield statement


def check_rule_cycles(services: Mapping[str, DeclaredService]) -> Iterator[Finding]:
    """Yield one cycle for each set of services that wait for each other.

    A cycle of `depend` alone remains a warning (service_checks.py), because earlier releases accept it.
    """
    waits: Graph = {}
    awaited: Graph = {}
    for declared in services.values():
        for target, statement in _iter_waits(declared):
            waits.setdefault(statement.subject, []).append((target, statement))
            awaited.setdefault(target, []).append((statement.subject, statement))
    visited: set[Subject] = set()
    for root in reversed(_list_in_postorder(waits)):  # Kosaraju's algorithm
        members = {} if root in visited else search_graph(awaited, root, visited)
        inner = {member: [edge for edge in waits.get(member, ()) if edge[0] in members] for member in members}
        if rules := [
            edge for edges in inner.values() for edge in edges if edge[1].element.name in RULE_ELEMENTS
        ]:
            target, first = min(rules, key=lambda edge: edge[1].element.spot)
            cycle = [*_trace_path(search_graph(inner, target, set()), first.subject), first][::-1]
            yield error(
                first.element.spot,
                "I408",
                f"services wait for each other in a cycle: {cite_statements(cycle)}",
                brief=f"services would wait for each other: {cite_statements(cycle, with_lines=False)}",
            )


def _iter_waits(declared: DeclaredService) -> Iterator[tuple[Subject, Statement]]:
    service, element, rules = declared
    own = Subject(service.name)
    if service.depend:
        yield Subject(service.depend), Statement(own, element, f"depends on {Subject(service.depend)}")
    if service.clone and service.clone.primaries:
        yield own, Statement(Subject(service.name, True), element, "needs a copy")
    for rule, statement in rules:
        if isinstance(rule, Constraint) and (
            rule.relation is Relation.AFTER or (rule.relation is Relation.COLOCATE and rule.required)
        ):
            yield Subject(rule.service, rule.role is Role.PRIMARY), statement


def _list_in_postorder(graph: Graph) -> list[Subject]:
    order: list[Subject] = []
    seen: set[Subject] = set()
    stack = [(subject, False) for subject in graph]
    while stack:
        subject, is_finished = stack.pop()
        if is_finished:
            order.append(subject)
        elif subject not in seen:
            seen.add(subject)
            stack.append((subject, True))
            stack += [(other, False) for other, _ in graph.get(subject, ())]
    return order
