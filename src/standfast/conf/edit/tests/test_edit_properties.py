"""Edits of any file: the same as the same edit of the tree (the twin), with everything else in the text as it was."""

import pytest
from hypothesis import given
from hypothesis import strategies as st
from msgspec import structs

from standfast.conf.edit.ccs_tool_edits import (
    AddNodeOptions,
    add_node,
    add_nodeids,
    apply_addfence,
    apply_delfence,
)
from standfast.conf.edit.node_edits import remove_node_entry
from standfast.conf.edit.tests.drafts import draft, saved
from standfast.conf.edit.versions import set_config_version
from standfast.conf.syntax.document import Comment, Document, Element
from standfast.conf.syntax.parse import parse
from standfast.conf.syntax.write import escape_value, render_canonical_xml
from standfast.conf.tests.conf_documents import bare_document
from standfast.errors import ConfError

pytestmark = pytest.mark.computing

BLANK = st.sampled_from(["", " ", "\n", "\n  ", "\n\t", "\n\n    "])
ASIDE = st.sampled_from(["", "", "<!-- a word -->", "<!--<clusternode name='z'/>-->", "<?p q?>"])
NAMES = ("n1", "n2", "n3", "n4")


@st.composite
def texts(pick: st.DrawFn) -> str:
    """A cluster.conf laid out in any way at all."""

    def gap() -> str:
        return pick(BLANK) + pick(ASIDE) + pick(BLANK)

    def tag(name: str, *pairs: tuple[str, str], inside: str | None = None) -> str:
        quotes = [pick(st.sampled_from("'\"")) for _ in pairs]
        head = f"<{name}" + "".join(
            f" {pick(BLANK)}{key}{pick(BLANK)}={pick(BLANK)}{q}{escape_value(value, q)}{q}"
            for (key, value), q in zip(pairs, quotes, strict=True)
        )
        if inside is None:
            return head + pick(BLANK) + "/>"
        return f"{head}{pick(BLANK)}>{inside}</{name}>"

    present = pick(st.lists(st.sampled_from(NAMES), unique=True))
    nodes = "".join(
        gap() + tag("clusternode", ("name", name), ("nodeid", str(NAMES.index(name) + 1)), ("x", "a>'\"&\n"))
        for name in present
    )
    section = tag(
        "clusternodes", inside=(nodes + gap()) if present else pick(st.sampled_from([None, "", "\n ", gap()]))
    )
    devices = tag("fencedevices", inside=gap() + tag("fencedevice", ("name", "d"), ("agent", "f")) + gap())
    root = tag(
        "cluster",
        ("name", "c"),
        ("config_version", "4"),
        inside=gap() + section + gap() + devices + gap() + tag("rm") + gap(),
    )
    return (
        pick(st.sampled_from(["", '<?xml version="1.0"?>\n', "<!-- top -->\n", "\ufeff"]))
        + root
        + pick(BLANK)
    )


NEW = Element(name="clusternode", attributes=(("name", "new"), ("votes", "2"), ("nodeid", "9")))


def with_nodes(document: Document, add: tuple[Element, ...], without: str | None) -> Document:
    """The twin of an edit: the same on the tree, which knows no layout."""

    def below(element: Element) -> Element:
        match element.name:
            case "cluster":
                children = tuple(below(c) if isinstance(c, Element) else c for c in element.children)
                pairs = tuple((k, "5" if k == "config_version" else v) for k, v in element.attributes)
                return structs.replace(element, attributes=pairs, children=children)
            case "clusternodes":
                kept = tuple(
                    c for c in element.children if not (isinstance(c, Element) and c.get("name") == without)
                )
                return structs.replace(element, children=kept + add)
            case _:
                return element

    return structs.replace(document, root=below(document.root))


@given(texts())
def test_added_node_is_the_last_and_all_else_is_as_it_was(text: str) -> None:
    before = draft(text)
    edited = saved(add_node(draft(text), AddNodeOptions(name="new", nodeid=9, votes=2)))
    after = parse("f", edited.encode())
    assert bare_document(after) == bare_document(with_nodes(before, (NEW,), None))


@given(texts(), st.sampled_from(NAMES))
def test_removed_node_is_gone_and_all_else_is_as_it_was(text: str, name: str) -> None:
    before = draft(text)
    try:
        edited = saved(remove_node_entry(draft(text), name))
    except ConfError:
        assert name not in {node.get("name") for node in before.root.elements("clusternodes")[0].elements()}
    else:
        assert bare_document(parse("f", edited.encode())) == bare_document(with_nodes(before, (), name))


@given(texts())
def test_added_and_removed_again_leaves_the_text_but_for_blanks_and_the_version(text: str) -> None:
    edited = saved(
        remove_node_entry(
            draft(saved(add_node(draft(text), AddNodeOptions(name="new", nodeid=9, votes=2)))), "new"
        )
    )

    def squeeze(some: str) -> str:
        return "".join(some.split()).replace("></clusternodes>", "/>")

    assert squeeze(edited) == squeeze(text).replace("config_version='4'", "config_version='6'").replace(
        'config_version="4"', 'config_version="6"'
    )


@given(texts(), st.sampled_from(NAMES))
def test_canonical_file_stays_canonical(text: str, name: str) -> None:
    tidy = render_canonical_xml(parse("f", text.encode()))
    edited = saved(apply_addfence(draft(tidy), "e", "f", ("a=1",)))
    edited = saved(add_node(draft(edited), AddNodeOptions(name="new", nodeid=9, altname="alt", fence="e")))
    edited = saved(apply_delfence(draft(edited), "d"))
    if f'name="{name}"' in edited:
        edited = saved(remove_node_entry(draft(edited), name))
    edited = saved(add_nodeids(draft(edited), multicast="239.0.0.1")[0])
    assert render_canonical_xml(parse("f", edited.encode())) == edited


@given(texts())
def test_every_comment_survives_an_edit(text: str) -> None:
    edited = saved(apply_addfence(draft(text), "e", "f", ()))

    def comments(document: Document) -> list[str]:
        def below(element: Element) -> list[str]:
            return [
                line
                for child in element.children
                for line in (
                    [child.text]
                    if isinstance(child, Comment)
                    else below(child)
                    if isinstance(child, Element)
                    else []
                )
            ]

        return below(document.root)

    assert comments(parse("f", edited.encode())) == comments(parse("f", text.encode()))


@given(texts(), st.sampled_from([5, 10, 123]))
def test_renumbered_document_equals_its_parsed_text(text: str, version: int) -> None:
    edited = set_config_version(draft(text), version)
    assert edited.root.get("config_version") == str(version)
    assert edited == draft(edited.text)
