"""Regenerates the pages of docs/reference, and the figures of the README."""

from pathlib import Path

from tests.manual.automatic_actions import fill_automatic_actions
from tests.manual.error_page import update_page
from tests.manual.figures import fill_figures
from tests.manual.pages import DOCS, ROOT, read_page

from standfast.devtools.manual.reference import fill_reference_page

GENERATED_PAGES = [ROOT / "README.md", *sorted((DOCS / "reference").glob("*.md"))]


def regenerate_page(page: Path) -> str:
    """Return the text that a page with generated regions should have."""
    if page.name == "errors.md":
        return update_page(read_page(page))
    if page.name == "automatic-actions.md":
        return fill_automatic_actions(read_page(page))
    if page.name in ("README.md", "platforms.md"):
        return fill_figures(read_page(page))
    return fill_reference_page(read_page(page), ROOT / "monitoring/standfast.rules.yml")
