"""The rule by which every command matches a node name."""

import pytest

from standfast.conf.edit.named_edits import MissingElementError, resolve_node_name
from standfast.conf.edit.node_edits import render_initial_conf
from standfast.conf.syntax.parse import parse
from standfast.errors import ConfError
from standfast.text import describe_unknown_node, match_node_name

NAMES = ("db.site1", "db.site2", "vapp1.example.com", "vapp2.example.com", "web.site1", "web")


@pytest.mark.parametrize(
    ("text", "name"),
    [
        ("DB.site2", "db.site2"),
        ("vapp2", "vapp2.example.com"),
        ("web", "web"),
        ("db", None),
        ("vapp", None),
        ("", None),
    ],
)
def test_node_matches_its_full_name_or_a_unique_short_name(text: str, name: str | None) -> None:
    assert match_node_name(text, NAMES) == name


def test_name_that_is_listed_twice_is_not_ambiguous() -> None:
    assert match_node_name("db", ["db.site1", "db.site1"]) == "db.site1"


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("db", 'node name "db" is ambiguous; choose one of: db.site1, db.site2'),
        ("vap2", 'there is no node "vap2"; did you mean "vapp2.example.com"?'),
        ("db.stie2", 'there is no node "db.stie2"; did you mean "db.site2"?'),
        ("vapp9", f'there is no node "vapp9"; choose one of: {", ".join(NAMES)}'),
        ("mail", f'there is no node "mail"; choose one of: {", ".join(NAMES)}'),
    ],
)
def test_error_names_the_candidates_or_the_only_close_name(text: str, message: str) -> None:
    assert describe_unknown_node(text, NAMES) == message


def test_edit_refuses_an_ambiguous_name_instead_of_treating_it_as_absent() -> None:
    document = parse("f", render_initial_conf("c", NAMES).encode())
    with pytest.raises(ConfError, match="is ambiguous") as caught:
        resolve_node_name(document, "db")
    assert not isinstance(caught.value, MissingElementError)
