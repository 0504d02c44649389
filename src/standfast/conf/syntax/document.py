"""The unvalidated syntax tree of cluster.conf: elements, comments and stray text with their positions.

parse.py makes it, write.py prints it, conf/checks validates it, and conf/edit/splice.py changes its source text.
"""

import re
from collections.abc import Iterable
from functools import lru_cache

from msgspec import Struct

from standfast.conf.checks.findings import NOWHERE, SourcePosition
from standfast.conf.model import Arguments

BLANKS = " \t\r\n"  # what XML calls white space
LINE_END = re.compile(r"\r\n?|\n")

_PAIR = re.compile(r"""\s([^\s=<>"']+)\s*=\s*(?:"([^"]*)"|'([^']*)')""")


class AttributeSpan(Struct, frozen=True, gc=False):
    """The character offsets of an attribute's name and of its value between the quotes."""

    name: str
    spot: SourcePosition
    start: int
    value_start: int
    value_end: int


class ElementSpan(Struct, frozen=True, gc=False):
    """Where an element stands in the text, in characters, ends exclusive.

    `start`..`head_end` is its start tag and `tail`..`end` its end tag; an empty-element tag has all three ends equal.
    `head` is the text of the start tag, and `joined` are the places of further elements that are read as one with this.
    """

    spot: SourcePosition
    start: int
    head_end: int
    tail: int
    end: int
    head: str = ""
    joined: tuple[ElementSpan, ...] = ()

    @property
    def attributes(self) -> tuple[AttributeSpan, ...]:
        """The positions of the element's attributes, computed on demand because they are rarely needed."""
        return tuple(
            found
            for place in (self, *self.joined)
            for found in _locate_attributes(place.head, place.start, place.spot)
        )


@lru_cache(maxsize=4)  # queried once for each finding in the element
def _locate_attributes(head: str, start: int, spot: SourcePosition) -> tuple[AttributeSpan, ...]:
    places = []
    line, line_start, seen = spot.line, 1 - spot.column, 0
    for pair in _PAIR.finditer(head):
        at = pair.start(1)
        for line_end in LINE_END.finditer(head, seen, at):
            line, line_start = line + 1, line_end.end()
        seen = at
        value_start, value_end = pair.span(2 if pair[2] is not None else 3)
        where = SourcePosition(line, at - line_start + 1)
        places.append(AttributeSpan(pair[1], where, start + at, start + value_start, start + value_end))
    return tuple(places)


class Comment(Struct, frozen=True, tag=True, gc=False):
    """<!--text-->, the text exactly as written."""

    text: str
    spot: SourcePosition = NOWHERE


class Instruction(Struct, frozen=True, tag=True, gc=False):
    """A processing instruction, <?target text?>; never obeyed."""

    target: str
    text: str
    spot: SourcePosition = NOWHERE


class Text(Struct, frozen=True, tag=True, gc=False):
    """Text between tags. Blanks are kept only beside text that is not blank."""

    text: str
    spot: SourcePosition = NOWHERE


class Element(Struct, frozen=True, tag=True, kw_only=True, gc=False):
    """One element with its attributes in document order; `place` is None where it comes from no text."""

    name: str
    attributes: Arguments = ()
    children: tuple[Element | Comment | Instruction | Text, ...] = ()
    place: ElementSpan | None = None

    @property
    def spot(self) -> SourcePosition:
        """The position of the start tag."""
        return self.place.spot if self.place else NOWHERE

    @property
    def line(self) -> int:
        """The line on which its tag begins."""
        return self.spot.line

    def locate_attribute(self, name: str) -> SourcePosition:
        """Return the position of an attribute, or of the start tag if the attribute is absent."""
        places = self.place.attributes if self.place else ()
        return next((place.spot for place in places if place.name == name), self.spot)

    def get(self, name: str) -> str | None:
        """The attribute's value exactly as written, None where it is not written."""
        for key, value in self.attributes:  # no generator: this is asked a hundred times of each element
            if key == name:
                return value
        return None

    def elements(self, *names: str) -> tuple[Element, ...]:
        """The child elements of these names, or all of them, in document order."""
        if not self.children:
            return ()
        if names:
            return tuple(
                [child for child in self.children if isinstance(child, Element) and child.name in names]
            )
        return tuple([child for child in self.children if isinstance(child, Element)])

    def find_child(self, name: str) -> Element | None:
        """The first child element of this name."""
        return next(iter(self.elements(name)), None)

    def get_section(self, name: str) -> Element:
        """Return the first child element of this name, or an empty one, in which every setting is unset."""
        return self.find_child(name) or Element(name=name)

    def find_all(self, *path: str) -> tuple[Element, ...]:
        """Return all elements at a path below this one, in document order."""
        found: tuple[Element, ...] = (self,)
        for name in path:
            found = tuple(child for element in found for child in element.elements(name))
        return found


Node = Element | Comment | Instruction | Text
"""What can stand inside an element."""


class Document(Struct, frozen=True, kw_only=True, gc=False):
    """A whole file: its root, and the comments and instructions around the root.

    `text` is what it was read from, and `file` is its name in messages.
    """

    root: Element
    before: tuple[Comment | Instruction, ...] = ()
    after: tuple[Comment | Instruction, ...] = ()
    text: str = ""
    file: str = "cluster.conf"


def walk(element: Element) -> list[Element]:
    """The element and every element below it, in document order."""
    return _collect_elements((element,), [])


def list_rm_elements(root: Element) -> list[Element]:
    """Return <rm> and its descendants in document order. The list can be long, so callers should reuse it."""
    return _collect_elements(root.elements("rm"), [])


def exclude_actions(elements: Iterable[Element]) -> list[Element]:
    """Return the elements other than <action>, which makes up over half of a long file and concerns few checks."""
    return [element for element in elements if element.name != "action"]


def _collect_elements(nodes: Iterable[Node], found: list[Element]) -> list[Element]:
    for node in nodes:
        if isinstance(node, Element):
            found.append(node)
            if node.children:
                _collect_elements(node.children, found)
    return found
