"""Formats Markdown, and fills the generated regions of a page.

Pure.
"""

import re
from collections.abc import Callable, Iterable, Mapping, Sequence

_REGION = re.compile(r"(?ms)^(<!-- generated: ([\w-]+) -->\n).*?^(<!-- end -->)$")
_CODE_OR_MARKUP = re.compile(r"(`[^`]*`|(?:\[?--)?<[^<>\s]+[^<>]*>)|([*\[]|(?<!\w)_|<)")


def fill_regions(page: str, renderers: Mapping[str, Callable[[], Iterable[str]]]) -> str:
    """Replace the text between each `<!-- generated: NAME -->` and `<!-- end -->` with the blocks of that renderer."""
    return _REGION.sub(
        lambda found: "\n\n".join((found[1].rstrip(), *filter(None, renderers[found[2]]()), found[3])), page
    )


def format_text(text: str) -> str:
    """Return plain text as Markdown. Placeholders and XML elements become code."""
    return _CODE_OR_MARKUP.sub(
        lambda found: (
            f"`{found[1].strip('`')}`" if found[1] else "&lt;" if found[2] == "<" else f"\\{found[2]}"
        ),
        " ".join(text.split()),
    )


def format_code_list(names: Iterable[str]) -> str:
    """Return the names as code, separated by commas."""
    return ", ".join(f"`{name}`" for name in names)


def format_code_block(lines: Iterable[str]) -> str:
    """Return a block of verbatim text."""
    return "\n".join(("```text", *lines, "```"))


def format_table(header: Sequence[str], rows: Iterable[Sequence[str]]) -> str:
    """Return a table whose cells are Markdown, or "" if there are no rows."""
    lines = ["| " + " | ".join(cell.replace("|", "\\|") for cell in row) + " |" for row in (header, *rows)]
    return "\n".join((lines[0], "|---" * len(header) + "|", *lines[1:])) if lines[1:] else ""
