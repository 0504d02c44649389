"""Parts of cluster.conf without a page of their own have forms, too, by what is known of them."""

import pytest

from standfast.conf.edit.element_edits import remove_element, set_attributes
from standfast.conf.edit.element_paths import EditConflictError, locate_element
from standfast.conf.syntax.document import Document
from standfast.conf.syntax.parse import parse
from standfast.console.composer.forms import (
    Form,
    FormSubmission,
    FormTarget,
    apply_submission,
    build_form,
    build_metadata_query,
    resolve_form_target,
)
from standfast.console.composer.other_parts import ElementRow, list_other_elements

CONF = """\
<cluster name="shop" config_version="4">
  <totem token="5000"><interface linknumber="0"/></totem>
  <clusternodes>
    <clusternode name="vapp1" nodeid="1" weight="3"><altname name="vapp1-b"/><fence/></clusternode>
    <clusternode name="vapp2" nodeid="2"/>
  </clusternodes>
  <own thing="1"/>
  <rm>
    <failoverdomains><failoverdomain name="big"><failoverdomainnode name="VAPP1"/></failoverdomain></failoverdomains>
    <resource-defaults><fs force_unmount="1"/></resource-defaults>
    <service name="web"/>
  </rm>
</cluster>
"""
VAPP1 = "clusternodes:/clusternode:vapp1"


def read(text: str = CONF) -> Document:
    return parse("cluster.conf", text.encode())


def form(**subject: str) -> Form:
    return build_form(read(), resolve_form_target(read(), FormTarget(**subject)), None)


def names(parts: tuple[ElementRow, ...]) -> list[object]:
    return [(part.name, names(part.parts)) if part.parts else part.name for part in parts]


def test_all_is_there_that_no_other_page_shows() -> None:
    assert names(list_other_elements(read())) == [
        ("totem", ["interface 0"]),
        ("clusternodes", [("clusternode vapp1", ["altname vapp1-b"]), "clusternode vapp2"]),
        "own",
        ("rm", [("resource-defaults", ["fs"])]),
    ]
    nodes = list_other_elements(read())[1]
    assert (nodes.is_fixed, nodes.kinds, nodes.parts[0].kinds) == (
        True,
        ("clusternode",),
        ("altname", "attribute", "capacity"),
    )


def test_form_has_what_means_something_or_is_written() -> None:
    fields = {field.name: field for field in form(place=VAPP1).fields}
    assert list(fields) == ["name", "nodeid", "votes", "weight", "address"]
    assert fields["nodeid"].is_required
    offered = {field.name for field in form(into="", kind="fence_daemon").fields}
    assert offered & {"post_join_delay", "override_time"} == {"post_join_delay"}
    assert [field.value for field in form(place="own:").fields] == ["1"]
    assert "force_unmount" in {field.name for field in form(into="rm:/resource-defaults:", kind="fs").fields}
    assert build_metadata_query(FormTarget(place="own:", kind="own")) is None


def test_new_part_comes_where_it_was_asked_for() -> None:
    asked = form(into=VAPP1, kind="altname")
    text = apply_submission(read(), asked, FormSubmission(values={"name": "vapp1-c", "port": ""}), None)
    assert [one.get("name") for one in locate_element(read(text), VAPP1).element.elements("altname")] == [
        "vapp1-b",
        "vapp1-c",
    ]


def test_node_is_renamed_in_its_domains_and_not_removed_while_it_is_in_one() -> None:
    text = set_attributes(read(), VAPP1, {"name": "vapp9"}).text
    assert locate_element(read(text), "rm:/failoverdomains:/failoverdomain:big/failoverdomainnode:vapp9")
    with pytest.raises(EditConflictError, match="still used by failover domain big"):
        remove_element(read(), VAPP1)
