"""Validates the parameters of built-in resource agents, for the agents themselves and for `standfast config check`.

A rule judges parameter text only, given this machine's signal names and time zones. Whether a file, device or user exists
is left to the agent. The daemon does not apply the rules when it loads a configuration, so a stored one always loads.
"""

from collections.abc import Callable, Mapping

from msgspec import Struct

from standfast.resources.builtin import DECLARATIONS
from standfast.resources.value_rules import (
    Check,
    ParameterRole,
    Rule,
    make_predicate_check,
    require_for_start,
)
from standfast.this_machine.process_settings import (
    convert_limit_units,
    parse_limits,
    parse_signal,
    parse_variables,
)
from standfast.wire.agent_calls import PACKET_BYTES_MAX


class InvalidValue(Struct, frozen=True):
    """A parameter that violates its rule. `text` says why, and what to write instead."""

    name: str
    role: ParameterRole
    text: str


def find_invalid_values(kind: str, values: Mapping[str, str]) -> list[InvalidValue]:
    """Return the invalid parameters of a resource of type `kind`. `values` have no surrounding whitespace."""
    found = []
    for name, rule in RULES.get(kind, {}).items():
        if text := values.get(name):
            if len(text) >= PACKET_BYTES_MAX:  # it cannot reach the agent, and shlex takes quadratic time
                reason = f"{name} is too long; all parameters together must fit in {PACKET_BYTES_MAX} bytes"
                found.append(InvalidValue(name, rule.role, reason))
            elif reason := rule.check(name, text, values):
                if (stored := rule.normalize(text)) != text and not rule.check(name, stored, values):
                    reason += f"; write {stored}"
                found.append(InvalidValue(name, rule.role, reason))
        elif rule.is_required or (rule.start_needs is not None and rule.start_needs(values)):
            role = rule.role if rule.is_required else ParameterRole.START
            found.append(InvalidValue(name, role, f'{kind} has no {name}; add {name}="..."'))
    return found


def normalize_parameters(kind: str, values: Mapping[str, str]) -> dict[str, str]:
    """Return typed parameters in the spelling that the built-in agents of every release read. Valid ones stay unchanged."""
    rules = RULES.get(kind, {})
    return dict(values) | {
        name: stored
        for name, text in values.items()
        if (rule := rules.get(name))
        and (stored := rule.normalize(text)) != text
        and rule.check(name, text, values)
    }


def _expect_parsable(parse: Callable[[str], object]) -> Check:
    """Return a check that reports the ValueError of the parser that the agent uses."""

    def check(name: str, text: str, _values: Mapping[str, str]) -> str:
        try:
            parse(text)
        except ValueError as error:
            return f"invalid {name}: {error}"
        return ""

    return check


def _check_cron_time(name: str, text: str, _values: Mapping[str, str]) -> str:
    from standfast.cron_times import read_schedule, read_zone  # only here: it costs start-up time

    try:
        (read_schedule if name == "schedule" else read_zone)(text)
    except ValueError as error:
        return str(error)
    return ""


_MACHINE_RULES = {
    "cron": {
        "schedule": require_for_start(_check_cron_time),
        "timezone": Rule(ParameterRole.START, _check_cron_time),
    },
    "process": {
        **dict.fromkeys(
            ("stop_signal", "reload_signal"),
            Rule(
                ParameterRole.TUNING,
                make_predicate_check(parse_signal, "a signal name, such as INT; see: kill -l"),
            ),
        ),
        "environment": Rule(ParameterRole.START, _expect_parsable(parse_variables)),
        "limits": Rule(ParameterRole.START, _expect_parsable(parse_limits), normalize=convert_limit_units),
    },
}
"""The rules that use this machine's signals, limits or time zones, which the pure declarations cannot."""

RULES: Mapping[str, Mapping[str, Rule]] = {
    kind: {**agent.rules, **_MACHINE_RULES.get(kind, {})}
    for kind, agent in DECLARATIONS.items()
    if agent.rules
}
"""The rules by resource type and parameter name. A parameter without a rule accepts any text."""
