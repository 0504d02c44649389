"""Formats man pages with man(7) macros, escaping arbitrary text.

Pure. Source: man(7), groff_char(7).
"""

import re
from collections.abc import Iterable

_TOKENS = re.compile(
    r"<(?P<choices>[^<>|]+(?:\|[^<>|]+)+)>|(?P<place><[^<>]+>)|(?P<name>\b[A-Z][A-Z_]+\b)|(?P<word>--?[A-Za-z][\w-]*|[a-z][\w.-]*)|(?P<rest>.)"
)

_NON_ASCII = re.compile(r"[^\x00-\x7f]")


def escape(text: str) -> str:
    """Escape text so that roff displays it literally."""
    escaped = text.replace("\\", r"\(rs").replace("-", r"\-").replace("'", r"\(aq").replace("`", r"\(ga")
    escaped = escaped.replace("^", r"\(ha").replace("~", r"\(ti").replace('"', r"\(dq")
    escaped = _NON_ASCII.sub(lambda match: rf"\[u{ord(match[0]):04X}]", escaped)
    return f"\\&{escaped}" if escaped.startswith(".") else escaped


def format_synopsis(text: str) -> str:
    """Format a command or option synopsis, with literal text in bold and placeholders in italics."""
    parts = []
    for match in _TOKENS.finditer(text):
        kind, token = match.lastgroup, match[0]
        if kind == "choices":
            parts.append("|".join(rf"\fB{escape(word)}\fR" for word in match["choices"].split("|")))
        elif kind == "place":
            parts.append(rf"\fI{escape(token[1:-1])}\fR")
        elif kind == "name":
            parts.append(rf"\fI{escape(token)}\fR")
        elif kind == "word":
            parts.append(rf"\fB{escape(token)}\fR")
        else:
            parts.append(escape(token))
    return "".join(parts)


def format_title(name: str, section: int, release: str) -> str:
    """Return the first line of a page."""
    return f'.TH "{escape(name.upper())}" "{section}" "" "Standfast {escape(release)}" "Standfast"\n'


def format_section(heading: str, *parts: str) -> str:
    """Return a section, or "" if it has no content."""
    return f'.SH "{escape(heading)}"\n{"".join(parts)}' if any(parts) else ""


def format_subsection(heading: str, *parts: str) -> str:
    """Return a subsection with its heading."""
    return f'.SS "{escape(heading)}"\n{"".join(parts)}'


def format_name_line(name: str, about: str) -> str:
    """Return the line that apropos searches. The summary begins in lower case, unless it begins with an acronym."""
    about = about if about[1:2].isupper() else about[:1].lower() + about[1:]
    return f"{escape(name)} \\- {escape(about)}\n"


def format_references(pages: Iterable[tuple[str, int]]) -> str:
    """Format cross-references to other man pages, each with its section."""
    return ",\n".join(rf"\fB{escape(name)}\fR({number})" for name, number in pages) + "\n"


def format_literal_input(text: str) -> str:
    """Format text that the user types literally."""
    return rf"\fB{escape(text)}\fR"


def format_paragraph(text: str) -> str:
    """Return a paragraph."""
    return f".PP\n{escape(text)}\n"


def format_list_entry(term: str, *texts: str) -> str:
    """Format a list entry from a term, as returned by `format_synopsis`, and its description."""
    lines = [escape(text) for text in texts if text]
    return f".TP\n{term}\n" + "\n.br\n".join(lines) + ("\n" if lines else "")


def format_literal_block(lines: Iterable[str]) -> str:
    """Format lines verbatim, without filling."""
    text = "".join(f"{escape(line) or '.sp'}\n" for line in lines)
    return f".PP\n.RS 4\n.nf\n{text}.fi\n.RE\n" if text else ""
