"""Signals, limits and variables as administrators and container engines write them."""

import re
import shlex
from resource import RLIM_INFINITY, RLIMIT_CORE, RLIMIT_NOFILE

import pytest
from hypothesis import given
from hypothesis import strategies as st

from standfast.this_machine.parameter_rules import find_invalid_values, normalize_parameters
from standfast.this_machine.process_settings import (
    parse_environment_file,
    parse_limits,
    parse_signal,
    parse_variables,
)

VARIABLES = st.dictionaries(st.sampled_from(("A", "b_1", "_")), st.text("aé \t\n'\"\\$`#;="))


@pytest.mark.parametrize(
    ("text", "number"),
    [("int", 2), ("SIGQUIT", 3), ("37", 37), ("SIGRTMIN+3", 37), ("RTMAX-2", 62), ("RTMIN", 34)],
)
def test_signal_is_read_by_name_or_number(text: str, number: int) -> None:
    assert parse_signal(text) == number


def test_limit_sets_both_values_unless_both_are_given() -> None:
    assert parse_limits("NOFILE=9 core=0:unlimited") == (
        (RLIMIT_NOFILE, 9, 9),
        (RLIMIT_CORE, 0, RLIM_INFINITY),
    )


@pytest.mark.parametrize(
    ("typed", "stored"),
    [
        ("AS=1.5G nofile=9 cpu=2min", "AS=1610612736 nofile=9 cpu=120"),
        ("stack=8m:unlimited", "stack=8388608:unlimited"),
        ("as=010  nofile=9", "as=010  nofile=9"),
        ("nofile=1k as=1x", "nofile=1k as=1x"),
    ],
)
def test_typed_limits_are_stored_without_units(typed: str, stored: str) -> None:
    assert normalize_parameters("process", {"limits": typed}) == {"limits": stored}


@pytest.mark.parametrize(
    ("name", "text"),
    [
        *(("stop_signal", text) for text in ("0", "65", "RTMIN+31", "RTMAX-55", "RTMIN-1")),
        *(("limits", text) for text in ("files=1", "nofile", "nofile=1:", "core=unlimited:1", "as=-1")),
        *(("environment", text) for text in ("A=a secret", "A='secret", "1=secret", "OCF_ROOT=secret")),
        *(("umask", text) for text in ("8", "1777", "u=rwx")),
        ("environment_file", "relative"),
    ],
)
def test_invalid_setting_is_reported_without_values_of_variables(name: str, text: str) -> None:
    (found,) = find_invalid_values("process", {"command": "/a", name: text})
    assert (found.name, "secret" in found.text) == (name, False)


@given(VARIABLES)
def test_quoted_variables_are_read_back(variables: dict[str, str]) -> None:
    assert parse_variables(shlex.join(map("=".join, variables.items()))) == variables
    escaped = {name: re.sub(r'["\\]', r"\\\g<0>", value) for name, value in variables.items()}
    text = "".join(f'{name}="{value}"\n' for name, value in escaped.items())
    assert parse_environment_file(text.encode()) == variables


@pytest.mark.parametrize(("start", "newline"), [("", "\n"), ("\ufeff", "\r\n")])
def test_environment_file_has_the_syntax_of_systemd(start: str, newline: str) -> None:
    text = "A = x  'y' # z \n # B='\n;C=1\nexport D=1\nnoise\nE=a\\\nb\\ \nF='\\n' \"\\n\\$\"\nG="
    found = parse_environment_file((start + text.replace("\n", newline)).encode())
    assert found == {"A": "x  'y' # z", "E": "ab ", "F": "\\n\\n$", "G": ""}


@pytest.mark.parametrize(("data", "reason"), [(b"A='x", "closing quote"), ("A=x".encode("utf-16"), "UTF-8")])
def test_unreadable_environment_file_is_refused(data: bytes, reason: str) -> None:
    with pytest.raises(ValueError, match=reason):
        parse_environment_file(data)
