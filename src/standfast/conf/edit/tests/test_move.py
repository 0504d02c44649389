"""Elements moved within a file: the same as in the tree (the twin), and laid out where they come to as a person would."""

from itertools import takewhile

import pytest
from hypothesis import given
from hypothesis import strategies as st
from msgspec import structs

from standfast.conf.edit.splice import apply_splices, move_child
from standfast.conf.syntax.document import Comment, Document, Element, walk
from standfast.conf.syntax.parse import parse

GAPS = st.sampled_from(
    ["", "", " ", "\n", "\n  ", "\r\n\t", "\n<!-- a -->\n ", " <!-- b\n b --> ", "<!--c-->"]
)


@st.composite
def trees(pick: st.DrawFn) -> str:
    """Nested elements, each with its number as its name, laid out in any way."""
    numbers = iter(range(1000))

    def element(depth: int) -> str:
        name = f"{pick(st.sampled_from(['ip', 'fs']))} name='{next(numbers)}' x='a>\n  b'"
        below = [element(depth - 1) for _ in range(pick(st.integers(0, 3)) if depth else 0)]
        inside = "".join(pick(GAPS) + one for one in below) + pick(GAPS)
        return f"<{name}>{inside}</{name[:2]}>" if below or pick(st.booleans()) else f"<{name}/>"

    return f"<rm>{pick(GAPS)}{element(3)}{pick(GAPS)}{element(2)}{pick(GAPS)}</rm>"


def moved(text: str, name: str, into: str, after: str | None) -> str:
    """Move an element by its name behind another one within a third."""
    document = parse("f", text.encode())
    by_name = {element.get("name") or "": element for element in walk(document.root)}
    parent = next(one for one in by_name.values() if by_name[name] in one.elements())
    splices = move_child(
        document, parent, by_name[name], by_name[into], by_name[after] if after is not None else None
    )
    return apply_splices(text, splices)


def outline(element: Element) -> tuple[object, ...]:
    return element.attributes, tuple(outline(child) for child in element.elements())


def with_moved(element: Element, child: Element, into: Element, after: Element | None) -> Element:
    """The twin of a move."""
    kept = [with_moved(one, child, into, after) for one in element.elements() if one is not child]
    if element is into:
        names = [one.get("name") for one in kept]
        kept.insert(names.index(after.get("name")) + 1 if after else 0, child)
    return structs.replace(element, children=tuple(kept))


def comments(document: Document) -> list[str]:
    return sorted(
        "".join(child.text.split())
        for element in walk(document.root)
        for child in element.children
        if isinstance(child, Comment)
    )


@given(trees(), st.data())
def test_moved_element_is_where_it_was_put_and_nothing_is_lost(text: str, data: st.DataObject) -> None:
    before = parse("f", text.encode())
    parent = data.draw(st.sampled_from([one for one in walk(before.root) if one.elements()]))
    child = data.draw(st.sampled_from(parent.elements()))
    within = {id(one) for one in walk(child)}
    into = data.draw(st.sampled_from([one for one in walk(before.root) if id(one) not in within]))
    after = data.draw(st.sampled_from([None, *(one for one in into.elements() if one is not child)]))
    after_text = apply_splices(text, move_child(before, parent, child, into, after))
    found = parse("f", after_text.encode())
    assert outline(found.root) == outline(with_moved(before.root, child, into, after))
    assert comments(found) == comments(before)


FILE = """\
<rm>
  <service name="web">
    <!-- what clients ask for -->
    <ip name="a"/> <!-- the public one -->
    <fs name="b">
      <script name="c"
              file="x"/>
    </fs>
  </service>
</rm>
"""


@pytest.mark.parametrize(
    ("move", "lines"),
    [
        (
            ("a", "web", "b"),
            """\
    <fs name="b">
      <script name="c"
              file="x"/>
    </fs>
    <!-- what clients ask for -->
    <ip name="a"/> <!-- the public one -->
""",
        ),
        (
            ("a", "b", None),
            """\
    <fs name="b">
      <!-- what clients ask for -->
      <ip name="a"/> <!-- the public one -->
      <script name="c"
              file="x"/>
    </fs>
""",
        ),
        (
            ("c", "web", "a"),
            """\
    <!-- what clients ask for -->
    <ip name="a"/> <!-- the public one -->
    <script name="c"
            file="x"/>
    <fs name="b"/>
""",
        ),
        (
            ("b", "a", None),
            """\
    <!-- what clients ask for -->
    <ip name="a">
      <fs name="b">
        <script name="c"
                file="x"/>
      </fs>
    </ip> <!-- the public one -->
""",
        ),
        (
            ("a", "web", None),
            "".join(takewhile(lambda line: "</service" not in line, FILE.splitlines(True)[2:])),
        ),
    ],
)
def test_moved_element_takes_its_comments_along_and_is_reindented(
    move: tuple[str, str, str | None], lines: str
) -> None:
    head, tail = FILE.splitlines(True)[:2], FILE.splitlines(True)[-2:]
    assert moved(FILE, *move) == "".join((*head, lines, *tail))
