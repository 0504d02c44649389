"""Resources that become shared ones, and those that become a service's own again."""

import pytest

from standfast.conf.edit.element_edits import inline_shared_resource, share_resource
from standfast.conf.edit.element_paths import EditConflictError, locate_element
from standfast.conf.syntax.document import Document
from standfast.conf.syntax.parse import parse
from standfast.console.composer.validation import find_new_errors

CONF = """\
<cluster name="shop" config_version="4">
  <clusternodes><clusternode name="a" nodeid="1"/></clusternodes>
  <rm>
    <resources>
      <script name="x" file="/x"/>
    </resources>
    <service name="web">
      <fs name="data" device="LABEL=data" mountpoint="/srv" __max_failures="2" __failure_expire_time="60">
        <action name="status" interval="60"/>
        <ip address="10.1.4.150"/>
      </fs>
    </service>
    <service name="one"><script ref="x"/></service>
    <service name="two"><script ref="x"/></service>
  </rm>
</cluster>
"""
DATA, IP = "rm:/service:web/fs:data", "rm:/service:web/fs:data/ip:10.1.4.150"


def read(text: str = CONF) -> Document:
    return parse("cluster.conf", text.encode())


def test_resource_is_shared_with_its_actions_and_what_is_below_it_stays() -> None:
    text = share_resource(read(), DATA).text
    document = read(text)
    place, shared = (
        locate_element(document, DATA).element,
        locate_element(document, "rm:/resources:/fs:data").element,
    )
    assert place.attributes == (("__max_failures", "2"), ("__failure_expire_time", "60"), ("ref", "data"))
    assert [one.name for one in place.elements()] == ["ip"]
    assert shared.attributes == (("name", "data"), ("device", "LABEL=data"), ("mountpoint", "/srv"))
    assert [one.name for one in shared.elements()] == ["action"]
    assert find_new_errors(read(), document) == ()


@pytest.mark.parametrize("place", [DATA, IP])
def test_shared_and_made_its_own_again_says_the_same(place: str) -> None:
    back = read(inline_shared_resource(read(share_resource(read(), place).text), place).text)
    assert dict(locate_element(back, place).element.attributes) == dict(
        locate_element(read(), place).element.attributes
    )
    assert len(locate_element(back, DATA).element.elements()) == 2
    assert [one.name for one in locate_element(back, "rm:/resources:").element.elements()] == ["script"]


def test_resource_that_others_use_stays_shared_and_a_second_one_is_judged() -> None:
    text = inline_shared_resource(read(), "rm:/service:one/script:x").text
    assert locate_element(read(text), "rm:/resources:/script:x")
    assert find_new_errors(read(), read(text)) != ()


def test_section_is_made_for_the_first_shared_resource() -> None:
    text = CONF.replace('    <resources>\n      <script name="x" file="/x"/>\n    </resources>\n', "")
    assert locate_element(read(share_resource(read(text), IP).text), "rm:/resources:/ip:10.1.4.150")


def test_only_resources_of_services_can_be_shared() -> None:
    for place in ("rm:/service:web", "rm:/resources:/script:x", f"{DATA}/action:status"):
        with pytest.raises(EditConflictError):
            share_resource(read(), place)
