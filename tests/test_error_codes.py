"""docs/reference/errors.md quotes every message that has an error code. REWRITE=1 updates its quotes and remedies."""

import ast
import itertools
import os
import re
from collections.abc import Iterator

from tests.messages import FINDING, ROOT, messages, messages_in, said, says

from standfast.conf.remedies import REMEDIES

PAGE = ROOT / "docs/reference/errors.md"
EXAMPLES = {"cluster.conf:12:5: error: …", "corosync.conf: error: …"}
PLAY = "lab-"  # these are messages to who plays with a lab, and say all themselves
ROW = re.compile(r"^\| (`.*`) \|(.*)\| (`[^|]*`) \|$")
QUOTED = re.compile(r"`([^`]+)`")


def rows(page: str) -> Iterator[tuple[int, list[str], str, list[str]]]:
    """The place of each row, its quotes, the text beside them and its codes."""
    for place, line in enumerate(page.splitlines()):
        if row := ROW.match(line):
            yield place, QUOTED.findall(row[1]), row[2].strip(), QUOTED.findall(row[3])


def missing(page: str) -> Iterator[tuple[str, str]]:
    """The messages, after their codes, that nobody finds on the page by the words beside their code."""
    quotes = [(code, quote) for _, found, _, codes in rows(page) for quote in found for code in codes]
    for code, texts in sorted(messages().items()):
        for text in sorted(texts if not code.startswith(PLAY) else ()):
            if re.search(r"\w{3}.* ", text) and not any(
                of == code and says(text, quote) for of, quote in quotes
            ):
                yield code, text


def alike(one: str, other: str) -> int:
    """With how many letters in common two texts begin."""
    return len([*itertools.takewhile(lambda pair: pair[0] == pair[1], zip(one, other, strict=False))])


def format_row(quotes: list[str], note: str, codes: list[str]) -> str:
    """Return a table row. The note of a cluster.conf finding is the remedy that commands print."""
    left, right = (", ".join(f"`{one}`" for one in cell) for cell in (quotes, codes))
    return f"| {left} | {REMEDIES.get(codes[0], note)} | {right} |".replace("|  |", "| |")


def update_page(page: str) -> str:
    """Quote missing messages and drop outdated quotes. A new code gets a row below the most similar code.

    A row whose quotes are all outdated keeps them, so that the tests ask for a manual update.
    """
    lines = page.splitlines()
    for code, text in missing(page):
        table = list(rows("\n".join(lines)))
        clause = max(re.split(r"[\n`|]", text.partition(";")[0].strip("… :,") or text), key=len).strip("… :,")
        place, quotes, note, codes = max(
            table, key=lambda row: (max(alike(code + "$", other + "$") for other in row[3]), row[0])
        )
        if code in codes:
            lines[place] = format_row([*dict.fromkeys((*quotes, clause))], note, codes)
        else:
            lines.insert(place + 1, format_row([clause], "", [code]))
    source = said()
    for place, quotes, note, codes in rows("\n".join(lines)):
        current = [quote for quote in quotes if quote in EXAMPLES or says(source, quote)]
        lines[place] = format_row(current or quotes, note, codes)
    return "\n".join(lines) + "\n"


def test_every_message_is_found_by_its_words() -> None:
    page = PAGE.read_text(encoding="utf-8")
    if os.environ.get("REWRITE") == "1":
        PAGE.write_text(update_page(page), encoding="utf-8")
    assert [*missing(PAGE.read_text(encoding="utf-8"))] == []


def test_page_has_the_codes_that_are_used() -> None:
    documented = {code for _, _, _, codes in rows(PAGE.read_text(encoding="utf-8")) for code in codes}
    assert documented == {code for code in messages() if not code.startswith(PLAY)}


def test_every_quoted_message_is_one_of_ours() -> None:
    source = said()
    quotes = {quote for _, found, _, _ in rows(PAGE.read_text(encoding="utf-8")) for quote in found}
    assert {quote for quote in quotes if not says(source, quote)} == EXAMPLES


def test_cures_of_findings_are_those_that_commands_print() -> None:
    wrong = {
        code: text
        for _, _, text, codes in rows(PAGE.read_text(encoding="utf-8"))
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
