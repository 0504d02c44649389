"""Whoever follows a message or a page to another page finds it, with the heading that was named."""

import re
from pathlib import Path

ROOT = Path(__file__).resolve().parents[1]
REFERENCE = re.compile(
    r'(docs/[\w/-]+\.md)`?(?:[,:] "([^"\n]+)")?'
)  # `docs/operate/troubleshooting.md`, "Fencing"


def test_pages_and_headings_that_are_named_exist() -> None:
    readers = [ROOT / "README.md", *ROOT.glob("docs/**/*.md"), *ROOT.glob("systemd/**/*.*")]
    readers += [path for path in ROOT.glob("src/standfast/**/*.py") if "tests" not in path.parts]
    named = {
        reference: path.relative_to(ROOT)
        for path in readers
        if path.is_file()
        for reference in REFERENCE.findall(path.read_text(encoding="utf-8"))
    }
    missing = {
        reference: path
        for reference, path in named.items()
        if not (ROOT / reference[0]).is_file()
        or not re.search(
            rf"^(#+ |\*\*){re.escape(reference[1])}",
            (ROOT / reference[0]).read_text(encoding="utf-8"),
            re.MULTILINE,
        )
    }
    assert len(named) > 20
    assert missing == {}


def test_every_page_has_its_link_in_the_index() -> None:
    index = (ROOT / "docs/index.md").read_text(encoding="utf-8")
    pages = [page.relative_to(ROOT / "docs") for page in ROOT.glob("docs/*/*.md")]
    assert [page for page in pages if f"({page})" not in index and page.parts[0] != "dev"] == []


def read_prose(page: Path) -> str:
    """Return a page without its code blocks."""
    return re.sub(r"(?ms)^```.*?^```$", "", page.read_text(encoding="utf-8"))


def is_valid_link(page: Path, link: str) -> bool:
    """Return whether a relative link names an existing file and, if it has an anchor, one of its headings."""
    name, _, anchor = link.partition("#")
    target = page.parent / name if name else page
    if not anchor or not target.is_file():
        return target.exists()
    headings = re.findall(r"(?m)^#+ (.+)$", read_prose(target))
    return anchor in {re.sub(r"[^\w -]", "", heading.lower()).replace(" ", "-") for heading in headings}


def test_links_lead_to_existing_pages_and_headings() -> None:
    links = [
        (page, link)
        for page in (ROOT / "README.md", *ROOT.glob("docs/**/*.md"))
        for link in re.findall(r"\]\(([^\s:)]+)\)", read_prose(page))
    ]
    assert len(links) > 100
    assert [(page.name, link) for page, link in links if not is_valid_link(page, link)] == []
