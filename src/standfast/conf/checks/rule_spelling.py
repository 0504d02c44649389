"""Warns about rules that test a misspelled node attribute or value.

Agents and operators can set any attribute at run time, so only a near miss of a declared one is reported.
"""

from collections.abc import Iterator
from functools import cache

from standfast.conf.checks.findings import Finding, warning
from standfast.conf.checks.rule_graph import index_declared_services
from standfast.conf.model import Cluster
from standfast.conf.policy_model import AttributeRule, Comparison
from standfast.conf.spelling import find_closest_name
from standfast.conf.syntax.document import Element

_LIKENESS_MIN = 0.8  # stricter than for a suggestion, because here the likeness is the only evidence


def check_rule_spelling(root: Element, cluster: Cluster) -> Iterator[Finding]:
    """Yield a warning for each rule of an otherwise valid file that nearly matches a declared attribute or value."""
    declared: dict[str, set[str]] = {check.attribute: set() for check in cluster.rm.checks}
    for node in cluster.nodes:
        for name, value in node.attributes:
            declared.setdefault(name, set()).add(value)
    if not declared or not any(service.rules for service in cluster.rm.services):
        return

    @cache
    def describe_typo(name: str, value: str | None) -> str:
        if name not in declared:
            meant = _find_near_miss(name, set(declared))
            return meant and f'no node or health check sets the attribute "{name}"; did you mean "{meant}"?'
        meant = "" if value is None or value in declared[name] else _find_near_miss(value, declared[name])
        return (
            meant and f'no node has the value "{value}" for the attribute "{name}"; did you mean "{meant}"?'
        )

    for service in index_declared_services(root, cluster).values():
        for rule, statement in service.rules:
            if isinstance(rule, AttributeRule):
                is_text = rule.comparison in {Comparison.EQUALS, Comparison.NOT_EQUALS}
                if text := describe_typo(rule.attribute, rule.value if is_text else None):
                    yield warning(statement.element.spot, "I411", text)


def _find_near_miss(word: str, known: set[str]) -> str:
    """Return the known word that was probably meant, or "". Words with other digits, such as rack2, are distinct."""
    meant = find_closest_name(word, known, _LIKENESS_MIN) or ""
    return meant if list(filter(str.isdigit, meant)) == list(filter(str.isdigit, word)) else ""
