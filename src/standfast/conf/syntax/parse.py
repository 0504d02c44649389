"""Parses cluster.conf into elements. This is the only module of the package that uses lxml.

No DTD, no entities, no network; bounded in size and depth.
"""

import re
from collections.abc import Iterator
from typing import cast

from lxml import etree
from msgspec.structs import replace

from standfast.conf.checks.findings import NOWHERE, Finding, SourcePosition, fatal, render_finding, warning
from standfast.conf.model import Arguments
from standfast.conf.redact import contains_secret
from standfast.conf.syntax import source_positions
from standfast.conf.syntax.document import BLANKS, Comment, Document, Element, Instruction, Node, Text
from standfast.conf.syntax.typographic_characters import find_typographic_character
from standfast.errors import ConfError

BYTES_MAX = 16 * 1024 * 1024  # a longer file is refused
TAGS_MAX = 600_000  # each takes about 1 kB of memory; 10,000 services have about 100,000
ATTRIBUTES_MAX = 1000  # of one element
DEPTH_MAX = 64  # an element nested deeper is refused

_UTF_16 = (b"\xff\xfe", b"\xfe\xff")  # its byte-order marks
_UTF_8 = frozenset({"utf-8", "utf8", "us-ascii", "ascii"})
_LIKE_ASCII = re.compile(
    r"utf-?8|(us-)?ascii|iso[-_]?8859[-_]?\d+|latin-?\d+|(windows-?|cp)125\d", re.IGNORECASE
)
"""Encodings in which a text of ASCII alone is what it is in UTF-8."""

_FOREIGN = re.compile(r"xml(?:ns|:)")  # without it a text has no XML namespaces
_OTHERS = (etree._Comment, etree._ProcessingInstruction)  # noqa: SLF001 - lxml has no other names for them
_BLANKS = re.compile(rf"[{BLANKS}]*")
_OF_TAGS = ("Opening and ending tag mismatch", "Premature end of data")  # not caused by typography
_WHERE = re.compile(r", line \d+, column \d+$")


def parse(name: str, data: bytes) -> Document:
    """Return the document; `name` is the file's name for messages.

    Raises ConfError with the text `FILE:LINE:COLUMN: error: ...`.
    """
    document = parse_or_report(data)
    if isinstance(document, Finding):
        raise ConfError(render_finding(name, document), code="conf-unreadable")
    return replace(document, file=name)


def parse_or_report(data: bytes) -> Document | Finding:
    """Return the document, or the one fatal finding that says why there is none."""
    if len(data) > BYTES_MAX:
        return fatal(NOWHERE, "I83", f"file is longer than {BYTES_MAX} bytes")
    if data.count(b"<") > TAGS_MAX:
        return fatal(NOWHERE, "I83", f"file has more than {TAGS_MAX} tags")
    if data.startswith(_UTF_16):
        return fatal(SourcePosition(1, 1), "I84", "the file is UTF-16; save it as UTF-8")
    try:
        text = data.decode()
    except UnicodeDecodeError as bad:
        row = data[: bad.start].rpartition(b"\n")[2]
        declared = source_positions.read_declared_encoding(data[: bad.start].decode())
        is_other = declared is not None and declared.lower() not in _UTF_8
        remedy = (
            f"convert it with: iconv -f {declared} -t UTF-8 FILE" if is_other else "save the file as UTF-8"
        )
        return fatal(
            SourcePosition(data[: bad.start].count(b"\n") + 1, len(row.decode()) + 1),
            "I84",
            f"not UTF-8: byte 0x{data[bad.start]:02x} at offset {bad.start}; {remedy}",
        )
    if not text.removeprefix("\ufeff").strip(BLANKS):
        return fatal(SourcePosition(1, 1), "I02", "file is empty")
    lines = source_positions.index_lines(text)
    doctype = source_positions.find_doctype_offset(text)
    if doctype is not None:
        return fatal(lines.locate_offset(doctype), "I05", "DTD is not allowed")
    encoding = source_positions.read_declared_encoding(text)
    if encoding is not None and not _LIKE_ASCII.fullmatch(encoding):
        return fatal(
            SourcePosition(1, 1), "I84", f'encoding "{encoding}" is not supported; save the file as UTF-8'
        )
    begin = source_positions.find_xml_start(text)
    try:
        root = etree.fromstring(text[begin:].encode(), _make_parser())
    except etree.XMLSyntaxError as bad:
        return _make_syntax_finding(bad, text, lines.locate_offset(begin))
    return _build_document(root, text, lines)


def parse_without_services(text: str) -> Element | None:
    """Return the root of an active cluster.conf without <rm>, the bulk of a long file; None if it is not XML.

    The positions of the returned elements do not match `text`.
    """
    root = _parse_root(text)
    if root is None:
        return None
    for rm in root.findall("rm"):
        rm.clear()  # lxml takes long to move what it removes
        root.remove(rm)
    document = parse_or_report(etree.tostring(root, encoding="utf-8"))
    return None if isinstance(document, Finding) else document.root


class Outline:
    """An element of an active cluster.conf, without a position. Its content is read on demand."""

    def __init__(self, node: etree._Element) -> None:
        self._node = node
        self.name = str(node.tag)

    @property
    def attributes(self) -> Arguments:
        """The attributes in document order."""
        return cast("Arguments", tuple(self._node.items()))  # lxml gives bytes to Python 2 only

    def get(self, name: str) -> str | None:
        """The attribute's value, None where it is not written."""
        return self._node.get(name)

    def elements(self) -> tuple[Outline, ...]:
        """The child elements, in document order."""
        return tuple(map(Outline, filter(_is_element, self._node)))

    def to_xml(self) -> bytes:
        """Return the element and its descendants as XML. This is fast even for thousands of elements."""
        return etree.tostring(self._node, with_tail=False)


def read_outline(text: str) -> Outline | None:
    """Return the root of a cluster.conf that has passed `parse_or_report`, without its checks; None if it is not XML."""
    root = _parse_root(text)
    return None if root is None else Outline(root)


def _parse_root(text: str) -> etree._Element | None:
    try:
        return etree.fromstring(text[source_positions.find_xml_start(text) :].encode(), _make_parser())
    except etree.XMLSyntaxError:
        return None


def _make_parser() -> etree.XMLParser:
    return etree.XMLParser(
        encoding="utf-8",
        resolve_entities=False,
        no_network=True,
        load_dtd=False,
        dtd_validation=False,
        huge_tree=False,
    )


def _make_syntax_finding(bad: etree.XMLSyntaxError, text: str, begin: SourcePosition) -> Finding:
    """Convert a syntax error to a finding. `begin` is the position at which the parser's input started."""
    line, column = max(1, bad.lineno or 1), max(0, bad.offset or 0)
    spot = SourcePosition(
        line + begin.line - 1, column + begin.column - 1 if column and line == 1 else column
    )
    said = _WHERE.sub("", str(bad.msg))
    if said.startswith("Excessive depth"):
        return fatal(spot, "I86", f"elements are nested deeper than {DEPTH_MAX}")
    rows = re.split(r"\r\n|\n|\r", text)
    typeset = None if said.startswith(_OF_TAGS) else find_typographic_character(rows, spot)
    if typeset is not None:
        return typeset
    if contains_secret("\n".join(rows[max(0, spot.line - 2) : spot.line])):
        # The parser quotes what it stumbled over, and that may be a piece of a password.
        said = "near a password; look here for a missing quote, or a bare & or <"
    return fatal(spot, "I01", f"not well-formed: {' '.join(said.split())}")


def _build_document(root: etree._Element, text: str, lines: source_positions.LineIndex) -> Document | Finding:
    places = source_positions.find_source_spans(text, lines)
    is_plain = places.deepest <= DEPTH_MAX and not _FOREIGN.search(text)
    long_heads = [place.head for place in places.elements if len(place.head) > ATTRIBUTES_MAX]
    if is_plain and all(head.count("=") <= ATTRIBUTES_MAX for head in long_heads):
        return _DocumentBuilder(text, lines, places).build_document(root)
    tags = tuple(filter(_is_element, root.iter()))  # lxml reuses nodes that are still referenced
    depths: dict[etree._Element, int] = {}
    for node, place in zip(tags, places.elements, strict=True):
        parent = node.getparent()
        depths[node] = 1 if parent is None else depths[parent] + 1
        if depths[node] > DEPTH_MAX:
            return fatal(place.spot, "I86", f"elements are nested deeper than {DEPTH_MAX}")
        if len(node.attrib) > ATTRIBUTES_MAX:
            what = f"<{node.tag}> has more than {ATTRIBUTES_MAX} attributes"
            return fatal(place.spot, "I83", what)
        if node.nsmap or any(str(key).startswith("{") for key in node.attrib):
            return fatal(
                place.spot, "I85", f"<{etree.QName(node).localname}>: XML namespaces are not allowed"
            )
    return _DocumentBuilder(text, lines, places).build_document(root)


class _DocumentBuilder:
    """One walk over a parsed tree, in document order, that gives each node its place."""

    def __init__(
        self, text: str, lines: source_positions.LineIndex, places: source_positions.SourceSpans
    ) -> None:
        self.text = text
        self.lines = lines
        self.elements = iter(places.elements)
        self.others = iter(places.others)
        self.offset = 0  # where the last tag, comment or instruction ended
        self.has_words = True  # whether there is any text but blanks; most files have none
        self.heads: dict[str, tuple[str, Arguments]] = {}  # a long file has the same start tags over and over

    def build_document(self, root: etree._Element) -> Document:
        self.has_words = bool(
            etree.tostring(root, method="text", encoding=str, with_tail=False).strip(BLANKS)
        )
        before = tuple(
            self.build_comment_or_instruction(node)
            for node in reversed(tuple(root.itersiblings(preceding=True)))
        )
        element = self.build_element(root)
        after = tuple(self.build_comment_or_instruction(node) for node in root.itersiblings())
        return Document(root=element, before=before, after=after, text=self.text)

    def build_comment_or_instruction(self, node: etree._Element) -> Comment | Instruction:
        place = next(self.others)
        self.offset = place.end
        tag: object = node.tag
        if tag is etree.ProcessingInstruction:
            target, _, text = str(node)[2:-2].partition(" ")
            return Instruction(target, text, place.spot)
        return Comment(node.text or "", place.spot)

    def build_element(self, node: etree._Element) -> Element:
        place = next(self.elements)
        self.offset = place.head_end
        children = () if place.end == place.head_end else self.build_children(node)
        self.offset = place.end
        head = self.heads.get(place.head)
        if head is None:
            attributes = cast("Arguments", tuple(node.items()))  # lxml gives bytes to Python 2 only
            head = self.heads[place.head] = str(node.tag), attributes
        return Element(name=head[0], attributes=head[1], children=children, place=place)

    def build_children(self, node: etree._Element) -> tuple[Node, ...]:
        """Return what is inside; blanks are text only beside other text."""
        if not self.has_words:
            return tuple(
                [
                    self.build_comment_or_instruction(child)
                    if isinstance(child, _OTHERS)
                    else self.build_element(child)
                    for child in node
                ]
            )
        inside = list(node)
        has_words = "".join([node.text or "", *[child.tail or "" for child in inside]]).strip(BLANKS)
        found: list[Node] = [*self.build_text(node.text)] if has_words else []
        for child in inside:
            found.append(
                self.build_element(child) if _is_element(child) else self.build_comment_or_instruction(child)
            )
            if has_words:
                found += self.build_text(child.tail)
        return tuple(found)

    def build_text(self, text: str | None) -> Iterator[Text]:
        if text:
            begin = _BLANKS.match(self.text, self.offset)
            assert begin  # the pattern matches the empty text
            yield Text(text, self.lines.locate_offset(begin.end()))


def _is_element(node: etree._Element) -> bool:
    """Whether it is an element; to lxml, comments and instructions are kinds of that."""
    return not isinstance(node, _OTHERS)


def validate_against_schema(data: bytes, schema: str) -> tuple[Finding, ...]:
    """Return where a well-formed file does not fit a RELAX NG schema; the parser's own words quote no values."""
    parser = _make_parser()
    rules = etree.RelaxNG(etree.fromstring(schema.encode(), parser))
    text = data.decode()
    begin = source_positions.find_xml_start(text)
    if rules.validate(etree.fromstring(text[begin:].encode(), parser)):
        return ()
    before = source_positions.index_lines(text).locate_offset(begin).line - 1
    return tuple(
        warning(SourcePosition(before + max(0, fault.line)), "I77", f"schema: {fault.message}")
        for fault in rules.error_log
    )
