"""Parts of a cluster.conf that are changed, moved and removed by forms; whatever nobody touched stays as it was."""

import pytest

from standfast.conf.edit.element_edits import (
    MoveDirection,
    add_element,
    list_move_directions,
    move_element,
    move_element_to,
    remove_element,
    set_attributes,
)
from standfast.conf.edit.element_paths import (
    EditConflictError,
    iter_descendants,
    iter_located_children,
    locate_element,
)
from standfast.conf.syntax.document import Document
from standfast.conf.syntax.parse import parse
from standfast.console.composer.tree import (
    build_resource_tree,
    list_resource_groups,
    list_start_order,
    shared_resources,
)
from standfast.console.composer.validation import find_new_errors, find_new_warnings

ODD = "a b'\"&<;$(x)/~é"
CONF = """\
<cluster name="shop" config_version="4">
  <clusternodes>
    <clusternode name="vapp1" nodeid="1"><fence><method name="1"><device name="pdu" port="1"/></method></fence></clusternode>
    <clusternode name="vapp2" nodeid="2"><fence><method name="1"><device name="pdu" port="2"/></method></fence></clusternode>
  </clusternodes>
  <fencedevices><fencedevice name="pdu" agent="fence_apc" ipaddr="10.9.0.2" login="ops" passwd="hush"/></fencedevices>
  <rm>
    <failoverdomains>
      <failoverdomain name="Big"><failoverdomainnode name="vapp1"/></failoverdomain>
    </failoverdomains>
    <resources>
      <!-- rack 4 -->
      <fs name="data" device="LABEL=data" mountpoint="/srv/data"/>
    </resources>
    <service name="web" domain="big" colour="green">
      <fs ref="data">
        <ip address="10.1.4.150"/>
      </fs>
      <script name="httpd" file="/etc/init.d/httpd"/> <!-- the shop itself -->
    </service>
    <service name="mail" depend="service:web"/>
  </rm>
</cluster>
"""
WEB = "rm:/service:web"
SCRIPT = f"{WEB}/script:httpd"


def read(text: str = CONF) -> Document:
    return parse("cluster.conf", text.encode())


def test_every_element_is_found_at_its_place_whatever_its_name() -> None:
    text = add_element(read(), "", ("rm",), "service", {"name": ODD}).text
    text = add_element(read(text), "", ("rm",), "service", {"name": ODD}).text
    document = read(text)
    places = {found.place: found.element for found in iter_descendants(document.root)}
    assert len(places) == len(list(iter_descendants(document.root)))
    assert all(locate_element(document, place).element is element for place, element in places.items())


def test_part_that_is_gone_is_refused() -> None:
    with pytest.raises(EditConflictError) as caught:
        locate_element(read(), f"{WEB}/ip:10.9.9.9")
    assert caught.value.code == "part-gone"


def test_change_touches_the_attributes_that_differ_and_nothing_else() -> None:
    text = set_attributes(read(), SCRIPT, {"name": "httpd", "file": "/srv/run", "new": ODD}).text
    written = "a b'&quot;&amp;&lt;;$(x)/~é"
    wanted = CONF.replace('file="/etc/init.d/httpd"/>', f'file="/srv/run" new="{written}"/>')
    assert text == wanted
    assert locate_element(read(text), SCRIPT).element.get("new") == ODD


def test_secret_stays_when_its_field_is_empty_and_goes_when_it_is_to_be_forgotten() -> None:
    typed = {"name": "pdu", "login": "", "passwd": ""}
    assert set_attributes(read(), "fencedevices:/fencedevice:pdu", typed).text == CONF.replace(
        ' login="ops"', ""
    )
    forgotten = set_attributes(read(), "fencedevices:/fencedevice:pdu", typed, frozenset({"passwd"})).text
    assert "hush" not in forgotten


@pytest.mark.parametrize(
    ("place", "old", "new"),
    [
        ("fencedevices:/fencedevice:pdu", '"pdu"', '"bar"'),
        ("rm:/resources:/fs:data", '"data"', '"bar"'),
        (WEB, '"web"', '"bar"'),
    ],
)
def test_new_name_is_used_wherever_the_old_one_was(place: str, old: str, new: str) -> None:
    wanted = CONF.replace(old, new).replace("service:web", "service:bar" if "web" in old else "service:web")
    assert set_attributes(read(), place, {"name": "bar"}).text == wanted


def test_domain_is_renamed_for_its_services_whatever_their_spelling() -> None:
    text = set_attributes(read(), "rm:/failoverdomains:/failoverdomain:Big", {"name": "small"}).text
    assert locate_element(read(text), WEB).element.get("domain") == "small"


@pytest.mark.parametrize(
    ("place", "user"),
    [
        ("fencedevices:/fencedevice:pdu", "node vapp1, method 1; node vapp2, method 1"),
        ("rm:/failoverdomains:/failoverdomain:Big", "service web"),
        ("rm:/resources:/fs:data", "service web"),
        (WEB, "service mail"),
    ],
)
def test_element_in_use_is_not_removed_and_its_users_are_named(place: str, user: str) -> None:
    with pytest.raises(EditConflictError) as caught:
        remove_element(read(), place)
    assert f"is still used by {user};" in str(caught.value)


def outline(text: str) -> list[object]:
    """The tree of the service web, by labels."""

    def rows(place: str) -> list[object]:
        document = read(text)
        return [
            (one.place.rpartition("/")[2], rows(one.place))
            for one in iter_located_children(locate_element(document, place).element, place)
        ]

    return rows(WEB)


FS, IP, HTTPD = "fs:data", "ip:10.1.4.150", "script:httpd"


@pytest.mark.parametrize(
    ("place", "way", "wanted"),
    [
        (SCRIPT, MoveDirection.UP, [(HTTPD, []), (FS, [(IP, [])])]),
        (f"{WEB}/{FS}", MoveDirection.DOWN, [(HTTPD, []), (FS, [(IP, [])])]),
        (SCRIPT, MoveDirection.IN, [(FS, [(IP, []), (HTTPD, [])])]),
        (f"{WEB}/{FS}/{IP}", MoveDirection.OUT, [(FS, []), (IP, []), (HTTPD, [])]),
        (SCRIPT, MoveDirection.DOWN, [(FS, [(IP, [])]), (HTTPD, [])]),
        (f"{WEB}/{FS}", MoveDirection.UP, [(FS, [(IP, [])]), (HTTPD, [])]),
        (f"{WEB}/{FS}", MoveDirection.IN, [(FS, [(IP, [])]), (HTTPD, [])]),
    ],
)
def test_resource_moves_by_one_step(place: str, way: MoveDirection, wanted: list[object]) -> None:
    text = move_element(read(), place, way).text
    assert outline(text) == wanted
    assert "the shop itself" in text


def test_ways_are_those_that_lead_somewhere() -> None:
    document = read()
    assert list_move_directions(locate_element(document, SCRIPT), WEB) == {MoveDirection.UP, MoveDirection.IN}
    assert list_move_directions(locate_element(document, f"{WEB}/{FS}"), WEB) == {MoveDirection.DOWN}
    assert list_move_directions(locate_element(document, f"{WEB}/{FS}/{IP}"), WEB) == {MoveDirection.OUT}


def test_sections_stay_and_nothing_leaves_its_service() -> None:
    document = read()
    assert list_move_directions(locate_element(document, "rm:/resources:"), "rm:") == frozenset()
    assert move_element(document, "rm:/resources:", MoveDirection.DOWN).text == CONF
    assert move_element(document, SCRIPT, MoveDirection.OUT).text == CONF


def test_resource_is_put_where_it_is_dropped() -> None:
    text = move_element_to(read(), SCRIPT, f"{WEB}/{FS}", "").text
    assert outline(text) == [(FS, [(HTTPD, []), (IP, [])])]
    assert outline(move_element_to(read(text), f"{WEB}/{FS}/{HTTPD}", WEB, f"{WEB}/{FS}").text) == outline(
        CONF
    )


def test_resource_is_not_put_into_itself_or_behind_what_stands_elsewhere() -> None:
    with pytest.raises(EditConflictError) as caught:
        move_element_to(read(), f"{WEB}/{FS}", f"{WEB}/{FS}/{IP}", "")
    assert caught.value.code == "part-place"
    with pytest.raises(EditConflictError):
        move_element_to(read(), SCRIPT, f"{WEB}/{FS}", f"{WEB}/{FS}")


def test_edit_is_judged_by_what_it_breaks_itself() -> None:
    broken = CONF.replace('domain="big"', 'domain="big" max_restarts="often"')
    moved = broken.replace("<fs ref", "\n<fs ref")
    assert find_new_errors(read(broken), read(moved)) == ()
    faults = find_new_errors(read(), read(add_element(read(), WEB, (), "script", {"name": "x"}).text))
    assert len(faults) == 1, faults
    assert "file" in faults[0]
    below_ip = add_element(read(), f"{WEB}/{FS}/{IP}", (), "nfsclient", {"name": "x", "target": "*"}).text
    assert "not allowed" in find_new_errors(read(), read(below_ip))[0]
    unknown = add_element(read(), WEB, (), "ocf.heartbeat.Dummy", {"name": "x", "state": "/run/x"}).text
    assert find_new_errors(read(), read(unknown)) == ()


def test_new_warnings_are_distinguished_from_old_ones() -> None:
    document = read()
    assert find_new_warnings(document, document) == ()
    lonely = remove_element(document, "clusternodes:/clusternode:vapp1/fence:").text
    assert any("vapp1 cannot be fenced" in text for text in find_new_warnings(document, read(lonely)))


def test_tree_shows_what_each_resource_is_and_no_secret() -> None:
    document = read(CONF.replace("colour=", 'passwd="hush" colour='))
    tree = build_resource_tree(document, WEB)
    assert (tree.name, tree.attributes) == ("service web", ("domain big", "passwd ****", "colour green"))
    first, second = tree.rows
    assert (first.name, first.is_shared, first.rows[0].about) == (
        "fs data",
        True,
        "A virtual IP address (IPv4 or IPv6) that moves with the service",
    )
    assert second.ways == {MoveDirection.UP, MoveDirection.IN}
    assert [one.name for one in list_resource_groups(document)] == ["service web", "service mail"]
    assert [one.name for one in shared_resources(document)] == ["fs data"]


def test_resources_are_listed_as_they_start() -> None:
    assert list_start_order(read(), "service:web") == ("fs data", "ip 10.1.4.150", "script httpd")
    assert list_start_order(read(), "service:none") == ()
    assert list_start_order(read(CONF.replace('nodeid="2"', 'nodeid="x"')), "service:web") == ()
