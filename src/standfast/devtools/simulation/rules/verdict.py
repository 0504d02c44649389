"""The result of checking a rule against a history: held, broken or unknown.

Unknown means that the history is insufficient; it counts as a failure.
"""

from enum import StrEnum

from msgspec import Struct


class RuleOutcome(StrEnum):
    """The outcome of checking a rule."""

    HELD = "held"
    BROKEN = "broken"
    UNKNOWN = "unknown"


class Verdict(Struct, frozen=True):
    """A rule's name and outcome. `because` is empty if the rule held."""

    rule: str
    judgement: RuleOutcome
    because: str = ""


def format_verdict(verdict: Verdict) -> str:
    """Return the verdict as one line that begins with the rule's name."""
    doubt = "unknown: " if verdict.judgement is RuleOutcome.UNKNOWN else ""
    return f"{verdict.rule} {doubt}{verdict.because}"


def make_held_verdict(rule: str) -> Verdict:
    """Return the verdict that the history satisfies the rule."""
    return Verdict(rule, RuleOutcome.HELD)


def make_broken_verdict(rule: str, at_ms: int, text: str) -> Verdict:
    """Return the verdict that the rule was violated at `at_ms`."""
    return Verdict(rule, RuleOutcome.BROKEN, f"at {at_ms} ms: {text}")


def make_unknown_verdict(rule: str, at_ms: int, text: str) -> Verdict:
    """Return the verdict that the history is insufficient to check the rule."""
    return Verdict(rule, RuleOutcome.UNKNOWN, f"at {at_ms} ms: {text}")
