"""Regenerates the pages of docs/reference."""

from pathlib import Path

from tests.manual.error_page import update_page
from tests.manual.pages import DOCS, ROOT, read_page

from standfast.devtools.manual.reference import fill_reference_page

REFERENCE_PAGES = sorted((DOCS / "reference").glob("*.md"))


def regenerate_page(page: Path) -> str:
    """Return the text that a reference page should have."""
    if page.name == "errors.md":
        return update_page(read_page(page))
    return fill_reference_page(read_page(page), ROOT / "monitoring/standfast.rules.yml")
