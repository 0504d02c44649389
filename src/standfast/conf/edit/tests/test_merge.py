"""Two people change one cluster.conf at once, and nothing of either is lost."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from standfast.conf.edit.element_edits import (
    MoveDirection,
    add_element,
    move_element,
    remove_element,
    set_attributes,
)
from standfast.conf.edit.element_paths import iter_descendants
from standfast.conf.edit.merge import merge
from standfast.conf.syntax.document import Document
from standfast.conf.syntax.parse import parse

BASE = """\
<cluster name="shop" config_version="4">
  <!-- ask Jo before you touch this -->
  <fencedevices><fencedevice name="pdu" agent="fence_apc" passwd="hush"/></fencedevices>
  <rm>
    <service name="web" domain="big">
      <ip address="10.1.4.150"/>
      <script name="httpd" file="/x"/>
    </service>
    <service name="mail"/>
  </rm>
</cluster>
"""
WEB, MAIL, PDU = "rm:/service:web", "rm:/service:mail", "fencedevices:/fencedevice:pdu"


def read(text: str = BASE) -> Document:
    return parse("cluster.conf", text.encode())


def outline(text: str) -> set[tuple[str, tuple[tuple[str, str], ...]]]:
    return {(found.place, found.element.attributes) for found in iter_descendants(read(text).root)}


def test_changes_of_different_parts_are_both_there() -> None:
    mine = add_element(read(), "", ("rm",), "service", {"name": "mine"}).text
    mine = set_attributes(read(mine), WEB, {"domain": "small"}).text
    theirs = add_element(read(), "", ("rm",), "service", {"name": "theirs"}).text.replace('"4"', '"5"')
    theirs = remove_element(read(theirs), MAIL).text.replace("ask Jo", "ask Kim")
    merged = merge(read(), read(mine), read(theirs))
    assert merged.conflicts == ()
    assert merged.text == theirs.replace('domain="big"', 'domain="small"').replace(
        '    <service name="theirs"/>\n', '    <service name="theirs"/>\n    <service name="mine"/>\n'
    )


def test_moved_resource_is_moved_in_the_new_version_too() -> None:
    mine = move_element(read(), f"{WEB}/script:httpd", MoveDirection.UP).text
    theirs = add_element(read(), WEB, (), "fs", {"name": "data"}).text
    merged = merge(read(), read(mine), read(theirs))
    names = [
        found.element.name
        for found in iter_descendants(read(merged.text).root)
        if found.place.startswith(f"{WEB}/")
    ]
    assert (names, merged.conflicts) == (["script", "ip", "fs"], ())


@pytest.mark.parametrize(
    ("mine", "theirs", "told"),
    [
        (
            set_attributes(read(), WEB, {"domain": "a"}).text,
            set_attributes(read(), WEB, {"domain": "b"}).text,
            'domain is now "b"',
        ),
        (
            remove_element(read(), WEB).text,
            set_attributes(read(), WEB, {"domain": "b"}).text,
            "has been changed, but your draft removes it",
        ),
        (
            set_attributes(read(), MAIL, {"domain": "a"}).text,
            remove_element(read(), MAIL).text,
            "has been removed",
        ),
        (
            add_element(read(), "", ("rm",), "service", {"name": "new", "domain": "a"}).text,
            add_element(read(), "", ("rm",), "service", {"name": "new"}).text,
            "was added differently",
        ),
        (
            BASE.replace("Jo", "Kim"),
            set_attributes(read(), WEB, {"domain": "b"}).text,
            "your comment cannot be merged: ask Kim",
        ),
    ],
)
def test_conflicting_change_is_reported_and_the_own_one_wins(mine: str, theirs: str, told: str) -> None:
    merged = merge(read(), read(mine), read(theirs))
    assert len(merged.conflicts) == 1
    assert told in merged.conflicts[0]
    changed = outline(mine) - outline(BASE)
    assert changed <= outline(merged.text)


def test_conflict_reports_no_password() -> None:
    mine, theirs = (set_attributes(read(), PDU, {"passwd": word}).text for word in ("one", "two"))
    merged = merge(read(), read(mine), read(theirs))
    assert merged.conflicts == ("fence device pdu: passwd is now ****, but **** in your draft",)
    assert 'passwd="one"' in merged.text


def edited(pick: st.DataObject, prefix: str) -> str:
    """Some edits, each of any part; names that are new begin with `prefix`."""
    text = BASE
    for number in range(pick.draw(st.integers(0, 4))):
        document = read(text)
        place = pick.draw(
            st.sampled_from(
                [one.place for one in iter_descendants(document.root) if "service:" in one.place] or [""]
            )
        )
        match pick.draw(st.sampled_from(["add", "change", "move", "remove"])):
            case "change" if place:
                text = set_attributes(document, place, {f"{prefix}{number}": "x"}).text
            case "move" if place.count("/") > 1:
                text = move_element(
                    document, place, pick.draw(st.sampled_from([MoveDirection.UP, MoveDirection.DOWN]))
                ).text
            case "remove" if place:
                text = remove_element(document, place).text
            case _:
                text = add_element(document, "", ("rm",), "service", {"name": f"{prefix}{number}"}).text
    return text


@given(st.data())
def test_merge_with_an_unchanged_side_is_the_other_side(pick: st.DataObject) -> None:
    text = edited(pick, "m")
    assert outline(merge(read(), read(text), read()).text) == outline(text)
    assert merge(read(), read(), read(text)).text == text


@given(st.data())
def test_no_own_change_is_ever_lost(pick: st.DataObject) -> None:
    mine, theirs = edited(pick, "m"), edited(pick, "t")
    merged = outline(merge(read(), read(mine), read(theirs)).text)
    before, after = outline(BASE), outline(mine)
    added = {place for place, _ in after - before} - {place for place, _ in before}
    assert added <= {place for place, _ in merged}
    gone = {place for place, _ in before} - {place for place, _ in after}
    assert gone.isdisjoint({place for place, _ in merged})


@pytest.mark.parametrize(
    ("old", "new", "other", "has_conflict"),
    [
        (">a();</event>", ">b(1 &lt; 2);</event>", ">a();</event>", False),
        ("/>", "><![CDATA[b(1 < 2);]]></event>", "/>", False),
        (">a();</event>", "></event>", ">a();</event>", False),
        (">a();</event>", ">b();</event>", ">c();</event>", True),
    ],
)
def test_edited_inline_script_is_merged(old: str, new: str, other: str, has_conflict: bool) -> None:
    def with_event(rest: str) -> Document:
        return read(BASE.replace("<rm>", f'<rm><events><event name="e"{rest}</events>'))

    merged = merge(with_event(old), with_event(new), with_event(f' class="node"{other}'))
    assert merged.text == with_event(f' class="node"{new}').text
    assert bool(merged.conflicts) == has_conflict
