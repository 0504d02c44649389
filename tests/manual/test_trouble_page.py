"""The messages that docs/operate/troubleshooting.md quotes are those that the product prints."""

import re
from collections.abc import Iterator

import pytest
from tests.manual.messages import ROOT, said, says

pytestmark = pytest.mark.xdist_group("messages")  # one worker parses the sources

PAGE = ROOT / "docs/operate/troubleshooting.md"


def quoted() -> Iterator[str]:
    """The words of the screen in the first column of each table."""
    for line in PAGE.read_text(encoding="utf-8").splitlines():
        if line.startswith("| `"):
            yield from re.findall(r"`([^`]+)`", line.split(" | ")[0])


def test_every_quoted_message_is_one_of_ours() -> None:
    source, quotes = said(), list(quoted())
    assert len(quotes) > 30
    assert {quote for quote in quotes if not says(source, quote)} == set()
