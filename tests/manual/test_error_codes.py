"""docs/reference/errors.md quotes every message that has an error code. REWRITE=1 updates its quotes and remedies."""

import ast
import os

import pytest
from tests.manual.error_page import EXAMPLES, LAB_PREFIX, find_missing, read_rows, update_page
from tests.manual.messages import FINDING, ROOT, messages, messages_in, said, says

from standfast.conf.checks.remedies import REMEDIES

pytestmark = pytest.mark.xdist_group("messages")  # one worker parses the sources

PAGE = ROOT / "docs/reference/errors.md"


def test_every_message_is_found_by_its_words() -> None:
    page = PAGE.read_text(encoding="utf-8")
    if os.environ.get("REWRITE") == "1":
        PAGE.write_text(update_page(page), encoding="utf-8")
    assert [*find_missing(PAGE.read_text(encoding="utf-8"))] == []


def test_page_has_the_codes_that_are_used() -> None:
    documented = {code for _, _, _, codes in read_rows(PAGE.read_text(encoding="utf-8")) for code in codes}
    assert documented == {code for code in messages() if not code.startswith(LAB_PREFIX)}


def test_every_quoted_message_is_one_of_ours() -> None:
    source = said()
    quotes = {quote for _, found, _, _ in read_rows(PAGE.read_text(encoding="utf-8")) for quote in found}
    assert {quote for quote in quotes if not says(source, quote)} == EXAMPLES


def test_cures_of_findings_are_those_that_commands_print() -> None:
    wrong = {
        code: text
        for _, _, text, codes in read_rows(PAGE.read_text(encoding="utf-8"))
        for code in filter(FINDING.fullmatch, codes)
        if text != REMEDIES[code]
    }
    assert wrong == {}


def test_messages_are_found_in_every_form() -> None:
    module = ast.parse(
        'raise E(f"{x} is", code="plain")\nF(code="a" if x else "b", text="t")\nh(3, "I42", g(y))\n'
    )
    assert [*messages_in(module)] == [
        ("plain", ""),
        ("plain", "… is"),
        ("a", ""),
        ("a", "t"),
        ("b", ""),
        ("b", "t"),
        ("I42", ""),
    ]
