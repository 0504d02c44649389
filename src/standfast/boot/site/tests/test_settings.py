"""boot.toml as people write it, and as the commands change it."""

import pytest
from hypothesis import given
from hypothesis import strategies as st
from msgspec.structs import replace

from standfast.boot.site.node_ranges import expand_node_ranges
from standfast.boot.site.settings import (
    BootNode,
    RootMode,
    Site,
    find_next_free_address,
    normalize_mac,
    require_node,
)
from standfast.boot.site.settings_file import parse_settings, render_settings, update_settings_text
from standfast.errors import ConfError

SITE = Site(network="10.1.4.0/24", address="10.1.4.1", interface="eth0", domain="test.example.com")
VAPP1 = BootNode(name="vapp1", macs=("00:0c:29:10:52:d4",), address="10.1.4.201")
VAPP2 = BootNode(
    name="vapp2", macs=("00:0c:29:10:52:d5", "00:0c:29:10:52:d6"), address="10.1.4.202", group="web", image=3
)
BY_HAND = """\
network = "10.1.4.0/24"  # the private one
address = "10.1.4.1"
interface = "eth0"
domain = "test.example.com"

# the first rack
[nodes.vapp1]
mac = "00-0C-29-10-52-D4"
address = "10.1.4.201"
"""


def test_encoding_round_trips() -> None:
    site = replace(SITE, nodes=(VAPP1, VAPP2), image=4, root=RootMode.NFS, dns=("10.1.4.9",), http_port=8080)
    assert parse_settings(render_settings(site), "boot.toml") == site


def test_a_change_leaves_the_rest_as_a_person_wrote_it() -> None:
    before = parse_settings(BY_HAND, "boot.toml")
    after = replace(before, image=7, nodes=(*before.nodes, VAPP2))
    text = update_settings_text(BY_HAND, before, after)
    assert parse_settings(text, "boot.toml") == after
    for line in BY_HAND.splitlines():
        assert line in text
    assert update_settings_text(text, after, before).count("vapp2") == 0


@given(
    st.lists(
        st.sampled_from([VAPP1, VAPP2, replace(VAPP1, image=2), replace(VAPP2, root=RootMode.RAM)]),
        unique_by=lambda node: node.name,
    ),
    st.lists(
        st.sampled_from([VAPP1, VAPP2, replace(VAPP1, group="db"), replace(VAPP2, macs=VAPP2.macs[:1])]),
        unique_by=lambda node: node.name,
    ),
    st.integers(0, 3),
)
def test_any_change_is_read_back(first, second, image) -> None:
    before = replace(SITE, nodes=tuple(first))
    after = replace(SITE, nodes=tuple(second), image=image)
    found = parse_settings(update_settings_text(render_settings(before), before, after), "boot.toml")
    assert replace(found, nodes=()) == replace(after, nodes=())
    assert {node.name: node for node in found.nodes} == {node.name: node for node in after.nodes}


@pytest.mark.parametrize(
    ("line", "said"),
    [
        ('mac = "00:0c:29:10:52"', 'nodes.x.mac: "00:0c:29:10:52" is not a valid MAC address'),
        ('mac = "01:0c:29:10:52:d7"', "is a multicast or null address"),
        ('mac = "00:0c:29:10:52:d4"', "vapp1 and x have the same MAC address"),
        ('address = "10.1.5.9"', "nodes.x.address: 10.1.5.9 is not a host address in the network"),
        ('address = "10.1.4.1"', "belongs to the boot server"),
        ('address = "10.1.4.201"', "vapp1 and x have the same address"),
        ('adress = "10.1.4.9"', "nodes.x: unknown setting `adress`"),
        ("image = -1", "is not a valid image number"),
        ('group = "../x"', "is not a valid group name"),
        ("image = ", "Invalid value"),
        ('image = "3"', "expected a whole number, without quotation marks, for `image`"),
        ("mac = 3", "expected a string in quotation marks for `mac`"),
        ('root\u00a0= "nfs"', "line 13: not well-formed: found a no-break space (U+00A0), probably pasted"),
        ("root = “nfs”", "(left double quotation mark, U+201C), probably pasted"),
    ],
)
def test_unusable_value_is_named(line, said) -> None:
    rows = {"mac": 'mac = "00:0c:29:10:52:d9"', "address": 'address = "10.1.4.9"'} | {
        line.split(" ")[0]: line
    }
    text = BY_HAND + "[nodes.x]\n" + "\n".join(rows.values())
    with pytest.raises(ConfError, match=r"^boot\.toml: ") as failure:
        parse_settings(text, "boot.toml")
    assert said in str(failure.value)


def test_files_as_windows_saves_them_are_read() -> None:
    assert parse_settings("\ufeff" + BY_HAND.replace("\n", "\r\n"), "boot.toml").nodes == (VAPP1,)


def test_a_card_is_known_in_every_spelling() -> None:
    spellings = ("00:0C:29:10:52:D4", "00-0c-29-10-52-d4", "000c.2910.52d4", " 000c291052d4 ")
    assert {normalize_mac(text, "") for text in spellings} == set(VAPP1.macs)


def test_a_node_that_is_not_listed_is_not_taken_for_another() -> None:
    site = replace(SITE, nodes=(VAPP1, VAPP2))
    assert require_node(site, "VAPP2") == VAPP2
    with pytest.raises(ConfError, match="there is no node vapp; known nodes: vapp1, vapp2"):
        require_node(site, "vapp")


def test_a_range_stands_for_its_names() -> None:
    assert expand_node_ranges(["vapp[1-3]", "core"]) == ("vapp1", "vapp2", "vapp3", "core")
    assert expand_node_ranges(["n[08-10,12].rack"]) == ("n08.rack", "n09.rack", "n10.rack", "n12.rack")


@pytest.mark.parametrize("word", ["vapp[1-", "vapp[3-1]", "vapp[]", "vapp[1-999999]", "v[1][2]", "vapp[1,1]"])
def test_invalid_range_is_refused(word) -> None:
    with pytest.raises(ConfError, match=r"vapp|v\["):
        expand_node_ranges([word])


def test_the_next_address_is_a_free_one() -> None:
    assert find_next_free_address(SITE) == "10.1.4.201"
    assert find_next_free_address(replace(SITE, nodes=(VAPP1, VAPP2))) == "10.1.4.203"
    last = replace(VAPP1, address="10.1.4.254")
    assert find_next_free_address(replace(SITE, nodes=(last,))) == "10.1.4.201"
    assert find_next_free_address(replace(SITE, network="10.1.4.0/29")) == "10.1.4.2"
