"""Updates the messages, codes and remedies of docs/reference/errors.md from the source. Its notes are written by hand."""

import itertools
import re
from collections.abc import Iterator

from tests.manual.messages import messages, said, says

from standfast.conf.checks.remedies import REMEDIES

EXAMPLES = {"cluster.conf:12:5: error: …", "corosync.conf: error: …"}
LAB_PREFIX = "lab-"  # the lab's messages are not listed
ROW = re.compile(r"^\| (`.*`) \|(.*)\| (`[^|]*`) \|$")
QUOTED = re.compile(r"`([^`]+)`")


def read_rows(page: str) -> Iterator[tuple[int, list[str], str, list[str]]]:
    """Yield the line number, quotes, note and codes of each row."""
    for place, line in enumerate(page.splitlines()):
        if row := ROW.match(line):
            yield place, QUOTED.findall(row[1]), row[2].strip(), QUOTED.findall(row[3])


def find_missing(page: str) -> Iterator[tuple[str, str]]:
    """Yield the code and text of each message that no row of that code quotes."""
    quotes = [(code, quote) for _, found, _, codes in read_rows(page) for quote in found for code in codes]
    for code, texts in sorted(messages().items()):
        for text in sorted(texts if not code.startswith(LAB_PREFIX) else ()):
            if re.search(r"\w{3}.* ", text) and not any(
                of == code and says(text, quote) for of, quote in quotes
            ):
                yield code, text


def count_common_prefix(one: str, other: str) -> int:
    """Return the length of the longest common prefix."""
    return len([*itertools.takewhile(lambda pair: pair[0] == pair[1], zip(one, other, strict=False))])


def format_row(quotes: list[str], note: str, codes: list[str]) -> str:
    """Return a table row. The note of a cluster.conf finding is the remedy that commands print."""
    left, right = (", ".join(f"`{one}`" for one in cell) for cell in (quotes, codes))
    return f"| {left} | {REMEDIES.get(codes[0], note)} | {right} |".replace("|  |", "| |")


def update_page(page: str) -> str:
    """Quote missing messages, and drop outdated quotes and unused codes. A new code gets a row below the most similar code.

    A row whose quotes are all outdated keeps them, so that the tests ask for a manual update.
    """
    lines = page.splitlines()
    for code, text in find_missing(page):
        table = list(read_rows("\n".join(lines)))
        clause = max(re.split(r"[\n`|]", text.partition(";")[0].strip("… :,") or text), key=len).strip("… :,")
        place, quotes, note, codes = max(
            table,
            key=lambda row: (max(count_common_prefix(code + "$", other + "$") for other in row[3]), row[0]),
        )
        if code in codes:
            lines[place] = format_row([*dict.fromkeys((*quotes, clause))], note, codes)
        else:
            lines.insert(place + 1, format_row([clause], "", [code]))
    source, used = said(), messages()
    for place, quotes, note, codes in reversed(list(read_rows("\n".join(lines)))):
        current = [quote for quote in quotes if quote in EXAMPLES or says(source, quote)]
        kept = [code for code in codes if code in used]
        lines[place : place + 1] = [format_row(current or quotes, note, kept)] if kept else []
    return "\n".join(lines) + "\n"
