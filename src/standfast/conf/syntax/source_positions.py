"""Locates each element in the text of cluster.conf, for line numbers in messages and for in-place edits.

Works on text that is known to be well-formed XML without a DTD; then a few patterns find every tag.
"""

import re
from bisect import bisect_right

from msgspec import Struct

from standfast.conf.checks.findings import SourcePosition
from standfast.conf.syntax.document import BLANKS, LINE_END, ElementSpan

_TOKEN = re.compile(
    r"""<(?:
      (?P<closing>/[^>]*>)
    | (?P<comment>!--.*?-->)
    | (?P<cdata>!\[CDATA\[.*?\]\]>)
    | (?P<instruction>\?.*?\?>)
    | (?P<opening>[^>"']*(?:(?:"[^"]*"|'[^']*')[^>"']*)*>)
    )""",
    re.VERBOSE | re.DOTALL,
)
_NEWLINE = re.compile("\n")
_PROLOG = re.compile(r"(?:\s+|<!--.*?-->|<\?.*?\?>)*", re.DOTALL)
_DECLARED = re.compile(r"""<\?xml\s[^>]*?encoding\s*=\s*["']([^"'>]*)["']""")
_DECLARATION = re.compile(r"<\?xml\s")


class SourceSpans(Struct, frozen=True):
    """The places of all elements, and of all comments and instructions, each list in document order."""

    elements: tuple[ElementSpan, ...]
    others: tuple[ElementSpan, ...]
    deepest: int  # maximum nesting depth


class LineIndex(Struct, frozen=True):
    """The offsets at which the lines of a text begin."""

    starts: tuple[int, ...]

    def locate_offset(self, offset: int) -> SourcePosition:
        """The place of an offset."""
        line = bisect_right(self.starts, offset)
        return SourcePosition(line, offset - self.starts[line - 1] + 1)


def index_lines(text: str) -> LineIndex:
    """Return where the lines of the text begin."""
    ends = LINE_END if "\r" in text else _NEWLINE  # one character is found five times as fast
    return LineIndex((0, *(match.end() for match in ends.finditer(text))))


def find_xml_start(text: str) -> int:
    """Return where the XML begins: a listing has blanks before it, and some editors write a byte-order mark."""
    return len(text) - len(text.lstrip(f"\ufeff{BLANKS}"))


def find_doctype_offset(text: str) -> int | None:
    """Return where the text begins a <!DOCTYPE, None where it has none."""
    match = _PROLOG.match(text, find_xml_start(text))
    assert match  # the pattern matches the empty text
    return match.end() if text.startswith("<!DOCTYPE", match.end()) else None


def read_declared_encoding(text: str) -> str | None:
    """Return the encoding that the XML declaration names, None where it names none."""
    match = _DECLARED.match(text, find_xml_start(text))
    return match[1] if match else None


def find_source_spans(text: str, lines: LineIndex) -> SourceSpans:
    """Return where every element, comment and instruction of a well-formed text stands."""
    elements: list[ElementSpan | None] = []
    others: list[ElementSpan] = []
    # index in `elements`, and all that the start tag tells
    opened: list[tuple[int, SourcePosition, int, int, str]] = []
    deepest, line, starts = 0, 0, (*lines.starts, len(text) + 1)
    for token in _TOKEN.finditer(text):
        kind, (start, end) = token.lastgroup, token.span()
        if kind == "closing":
            index, spot, begin, head_end, head = opened.pop()
            elements[index] = ElementSpan(spot, begin, head_end, start, end, head)
            continue
        while starts[line] <= start:
            line += 1
        spot, head = SourcePosition(line, start - starts[line - 1] + 1), token[0]
        if kind == "opening":
            if len(opened) >= deepest:
                deepest = len(opened) + 1
            if head[-2] == "/":
                elements.append(ElementSpan(spot, start, end, end, end, head))
            else:
                opened.append((len(elements), spot, start, end, head))
                elements.append(None)
        elif kind != "cdata" and not _DECLARATION.match(head):
            others.append(ElementSpan(spot=spot, start=start, head_end=end, tail=end, end=end))
    return SourceSpans(tuple(filter(None, elements)), tuple(others), deepest)
