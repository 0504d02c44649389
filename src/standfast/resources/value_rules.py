"""Building blocks for the rules with which a built-in agent declares its valid parameter values."""

import re
import shlex
from collections.abc import Callable, Mapping
from enum import Enum, auto

from msgspec import Struct

from standfast.quantities import convert_to_seconds

WAIT_S_MAX = 3600
PORT_MAX = 65535

Check = Callable[[str, str, Mapping[str, str]], str]
"""Take a parameter's name, its text and all parameters of the resource; return why the text is invalid, or ""."""


class ParameterRole(Enum):
    """What a parameter is needed for, which decides what an agent does with an invalid value."""

    IDENTITY = auto()  # locates the resource: it cannot have started, so a stop has nothing to do
    START = auto()  # the start fails; a stop ignores the value
    TUNING = auto()  # every operation ignores the value


class Rule(Struct, frozen=True):
    """The valid values of one parameter. An empty value counts as absent, which is valid by default.

    Every operation needs a parameter that `is_required`. `start_needs` takes all parameters, and tells whether a start does.
    `normalize` converts a typed value that `check` rejects, such as "2m", to the spelling that is stored.
    """

    role: ParameterRole
    check: Check
    is_required: bool = False
    start_needs: Callable[[Mapping[str, str]], bool] | None = None
    normalize: Callable[[str], str] = str


def make_predicate_check(is_valid: Callable[[str], object], expected: str) -> Check:
    """Return a check that fails if `is_valid` returns a false value or raises ValueError."""

    def check(name: str, text: str, _values: Mapping[str, str]) -> str:
        try:
            is_accepted = is_valid(text)
        except ValueError:
            is_accepted = False
        return "" if is_accepted else f'{name} "{text}" is not {expected}'

    return check


def expect_pattern(pattern: str, expected: str) -> Check:
    """Return a check that the whole value matches a regular expression."""
    return make_predicate_check(lambda text: re.fullmatch(pattern, text), expected)


def expect_number(highest: int, what: str = "a number", *, lowest: int = 0) -> Check:
    """Return a check for an integer from `lowest` to `highest`."""
    return make_predicate_check(
        lambda text: text.isascii() and text.isdigit() and lowest <= int(text) <= highest,
        f"{what} from {lowest} to {highest}",
    )


def make_seconds_rule(role: ParameterRole, highest: int = WAIT_S_MAX, *, lowest: int = 0) -> Rule:
    """Return the rule for a duration that is stored as a number of seconds."""
    return Rule(
        role, expect_number(highest, "a number of seconds", lowest=lowest), normalize=convert_to_seconds
    )


def make_choice_rule(role: ParameterRole, choices: str, fold: Callable[[str], str] = str) -> Rule:
    """Return the rule that the value, after `fold`, is one of the space-separated choices."""
    check = make_predicate_check(lambda text: fold(text) in choices.split(), f"one of: {choices}")
    return Rule(role, check, normalize=str.lower)


def check_quoting(name: str, text: str, _values: Mapping[str, str]) -> str:
    """Check that the value can be split into arguments with shell quoting rules."""
    try:
        shlex.split(text)
    except ValueError as error:
        return f"{name} cannot be read: {error}; fix its quotes"  # the text itself may contain a password
    return ""


def check_command(name: str, text: str, values: Mapping[str, str]) -> str:
    """Check that the value is a command line that starts with an absolute path."""
    return check_quoting(name, text, values) or (
        "" if shlex.split(text)[0].startswith("/") else f"{name} does not begin with an absolute path"
    )


def make_identity_parameter_rule(check: Check) -> Rule:
    """Return the rule for a parameter that every operation needs to locate the resource."""
    return Rule(ParameterRole.IDENTITY, check, is_required=True)


def require_for_start(check: Check, role: ParameterRole = ParameterRole.START) -> Rule:
    """Return the rule for a parameter that only a start requires."""
    return Rule(role, check, start_needs=lambda _values: True)


def declare_server_rules(*options: str, needs: str = "config_file") -> dict[str, Rule]:
    """Return the usual rules of a server. `options` names the parameters that hold command-line options."""
    return {
        needs: require_for_start(ANY_TEXT),
        "shutdown_wait": WAIT,
        **dict.fromkeys(options, Rule(ParameterRole.START, check_quoting)),
    }


ANY_TEXT = make_predicate_check(bool, "text")
WAIT = make_seconds_rule(ParameterRole.TUNING)
OPTIONAL_WORDS = Rule(ParameterRole.TUNING, check_quoting)
PATH = make_predicate_check(
    lambda text: text.startswith("/") and "\0" not in text, "an absolute path; begin it with /"
)
UNIT = expect_pattern(r"(?!-)[^/\s]+", "a unit name; see: systemctl list-unit-files")
