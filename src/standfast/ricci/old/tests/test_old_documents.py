"""Documents out and in: the bytes that clients know, and whatever a network may make of them."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from standfast.decoding import UnreadableError
from standfast.ricci.old.document import Tag, serialize_document
from standfast.ricci.old.xml_reader import DEPTH_MAX, TAGS_MAX, DocumentStream, parse

NAMES = st.from_regex(r"[a-z_][a-z0-9_.-]{0,8}", fullmatch=True)
TEXTS = st.text(
    st.characters(exclude_categories=("Cs", "Cc"), exclude_characters="\ufffe\uffff"), max_size=20
)
ATTRIBUTES = st.dictionaries(NAMES, TEXTS, max_size=3)
TAGS = st.recursive(
    st.builds(Tag, NAMES, ATTRIBUTES),
    lambda below: st.builds(Tag, NAMES, ATTRIBUTES, st.lists(below, max_size=3).map(tuple)),
    max_leaves=8,
)


def test_a_document_has_the_bytes_that_port_scanners_know() -> None:
    assert serialize_document(Tag("SSL_required")) == b'<?xml version="1.0"?>\n<SSL_required/>\n'


def test_attributes_stand_by_name_and_children_behind_tabs() -> None:
    tag = Tag("a", {"y": "1", "x": "2"}, (Tag("b", {}, (Tag("c"),)), Tag("d", {}, (), "t")))
    assert (
        serialize_document(tag).decode().partition("\n")[2]
        == '<a x="2" y="1">\n\t<b>\n\t\t<c/>\n\t</b>\n\t<d>t</d>\n</a>\n'
    )


def test_every_sign_is_escaped_and_control_characters_are_replaced() -> None:
    written = serialize_document(Tag("a", {"x": "&<>'\"\t\n\x00\x1b\ud800é"})).decode()
    assert '<a x="&amp;&lt;&gt;&apos;&quot;&#9;&#10;\ufffd\ufffd\ufffdé"/>' in written


@given(st.lists(TAGS, min_size=1, max_size=3), st.data())
def test_documents_come_back_however_the_stream_is_cut(documents, data) -> None:
    sent = b"".join(map(serialize_document, documents))
    cuts = sorted(data.draw(st.lists(st.integers(0, len(sent)), max_size=5)))
    pieces = [sent[a:b] for a, b in zip([0, *cuts], [*cuts, len(sent)], strict=True)]
    stream = DocumentStream()
    assert [tag for piece in pieces for tag in stream.feed(piece)] == documents


@pytest.mark.parametrize("length", range(1020, 1032))
def test_luci_which_reads_1024_bytes_at_once_never_leaves_the_last_newline_alone(length) -> None:
    tag = Tag("ricci", {"x": "a" * (length - len(serialize_document(Tag("ricci", {"x": ""}))))})
    assert len(serialize_document(tag)) % 1024 != 1


def test_comments_instructions_and_sections_may_hold_what_looks_like_tags() -> None:
    sent = b"<?xml version='1.0'?><!-- <a> -- ><b/> --><r a='>' b=\"'/>\"><?p <x>?><![CDATA[</r>]]></r> <n/>"
    assert [tag.name for tag in DocumentStream().feed(sent.replace(b"-- >", b"- >"))] == ["r", "n"]


def test_text_is_kept_where_it_is_alone() -> None:
    assert parse(b"<a> x &amp; y <b>&lt;1</b> z </a>") == Tag("a", {}, (Tag("b", {}, (), "<1"),))


@pytest.mark.parametrize(
    ("sent", "because"),
    [
        (b'<!DOCTYPE r [<!ENTITY e "x">]><r>&e;</r>', "DTD"),
        (b"<r>&e;</r>", "not valid XML"),
        (b"<r><a></r></a>", "not valid XML"),
        (b"</r>", "not valid XML"),
        (b"<r \x00='1'/>", "not valid XML"),
        (b"<?xml version='1.0' encoding='klingon'?><r/>", "not valid XML"),
        (b"<a>" * (DEPTH_MAX + 1) + b"</a>" * (DEPTH_MAX + 1), "deeper"),
        (b"<r>" + b"<a/>" * TAGS_MAX + b"</r>", "elements"),
        (b"<r>" + b"x" * 2000, "longer"),
    ],
)
def test_invalid_xml_is_refused(sent, because) -> None:
    stream = DocumentStream(bytes_max=1000 if because == "longer" else 10**7)
    with pytest.raises(UnreadableError, match=because):
        list(stream.feed(sent))


@given(
    st.lists(st.binary(max_size=30) | st.sampled_from([b"<", b"<!-", b"-->", b"<r>", b"/>", b"'", b"]]>"]))
)
def test_any_bytes_are_read_or_refused(pieces) -> None:
    stream = DocumentStream()
    try:
        for piece in pieces:
            list(stream.feed(piece))
    except UnreadableError:
        pass
