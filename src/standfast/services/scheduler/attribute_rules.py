"""Evaluates and describes <require> and <prefer> rules."""

from functools import lru_cache

from standfast.conf.policy_model import AttributeRule, Comparison
from standfast.conf.syntax.attribute_syntax import parse_number

_TEXTS = {
    Comparison.EQUALS: '{0} = "{1}"',
    Comparison.NOT_EQUALS: '{0} other than "{1}"',
    Comparison.MIN: "{0} of at least {1}",
    Comparison.MAX: "{0} of at most {1}",
    Comparison.DEFINED: "{0} to be set",
    Comparison.UNDEFINED: "{0} to be unset",
    Comparison.HIGHEST: "the highest {0}",
    Comparison.LOWEST: "the lowest {0}",
}

Rank = tuple[bool, float]
"""Whether a node fails a rule, and its place among the nodes that pass. Lower is better."""


@lru_cache(maxsize=4096)
def rank_value(rule: AttributeRule, value: str | None) -> Rank:
    """Rank a node by its value of the rule's attribute. A numeric rule fails if the value is not a number."""
    comparison = rule.comparison
    if comparison in (Comparison.EQUALS, Comparison.NOT_EQUALS):
        return (value == rule.value) != (comparison is Comparison.EQUALS), 0
    if comparison in (Comparison.DEFINED, Comparison.UNDEFINED):
        return (value is None) != (comparison is Comparison.UNDEFINED), 0
    if value is None or (number := parse_number(value)) is None:
        return True, 0
    if comparison in (Comparison.HIGHEST, Comparison.LOWEST):
        return False, -number if comparison is Comparison.HIGHEST else number
    limit = parse_number(rule.value) or 0
    return number < limit if comparison is Comparison.MIN else number > limit, 0


def is_failing_result(rule: AttributeRule, value: str) -> bool:
    """Return True if the result of a health check fails the rule. Where the highest result is preferred, 0 fails."""
    return rank_value(rule, value)[0] or (rule.comparison is Comparison.HIGHEST and value == "0")


def describe_condition(rule: AttributeRule) -> str:
    """Return the rule's condition as the object of "requires" or "prefers"."""
    return _TEXTS[rule.comparison].format(rule.attribute, rule.value)
