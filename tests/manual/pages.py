"""Reads the pages of the manual, and the named examples that tests run.

An example is a code block below a line `<!-- example: NAME -->`. It can be on any page.
"""

import re
import textwrap
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
DOCS = ROOT / "docs"
_EXAMPLE = re.compile(r"(?ms)^ *<!-- example: ([\w-]+) -->\s*?^ *```\w*\n(.*?)^ *```$")


def list_pages() -> list[Path]:
    """Return the README and every page below docs/."""
    return [ROOT / "README.md", *sorted(DOCS.rglob("*.md"))]


def list_examples() -> list[tuple[str, str]]:
    """Return the name and text of every named example."""
    found = (match for page in list_pages() for match in _EXAMPLE.findall(page.read_text(encoding="utf-8")))
    return [(name, textwrap.dedent(text)) for name, text in found]


def read_example(name: str) -> str:
    """Return the text of a named example."""
    texts = [text for found, text in list_examples() if found == name]
    assert len(texts) == 1, f"the manual has {len(texts)} code blocks marked <!-- example: {name} -->"
    return texts[0]


def read_page(page: Path) -> str:
    """Return the text of a page."""
    return page.read_text(encoding="utf-8")


def get_page_name(page: Path) -> str:
    """Return the path of a page within the repository."""
    return page.relative_to(ROOT).as_posix()
