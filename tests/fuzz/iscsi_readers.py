"""Readers for the iSCSI settings; part of `readers.py`."""

from hypothesis import strategies as st
from tests.fuzz.reader import Reader
from tests.fuzz.reading import plain

from standfast.conf.storage import iscsi
from standfast.conf.syntax.parse import BYTES_MAX
from standfast.decoding import UnreadableError
from standfast.this_machine.saved_targets import (
    SAVED_TARGETS_BYTES_MAX,
    omit_saved_export,
    parse_saved_targets,
)

_VALUES = {
    "name": b"data",
    "portal": b"[fd00::1]:3260",
    "target": b"iqn.2005-03.com.example:data",
    "lun": b"1",
    "timeout": b"300",
    "initiator": b"eui.0123456789abcdef",
    "initiators": b"cluster iqn.2005-03.com.example:client",
    "chap_user": b"user",
    "chap_password": b"s3cret#with=$igns",
}


def _check_as_every_attribute(data: bytes) -> list[str]:
    text = data.decode(errors="replace")
    valid = [name for name in _VALUES if not iscsi.check_value(name, text, dict.fromkeys(_VALUES, text))]
    if set(valid) - {"initiators"}:  # these become lines of an open-iscsi record
        assert text.isascii()
        assert text.isprintable()
    if portal := iscsi.normalize_portal(text):
        assert iscsi.normalize_portal(portal) == portal
    assert not iscsi.check_value("initiator", iscsi.build_initiator_name(text, text), {})
    return valid


def _read_and_omit_export(data: bytes) -> set[str]:
    target = _VALUES["target"].decode()
    if rest := omit_saved_export(data, target, "data"):
        assert omit_saved_export(rest, target, "data") is None
    return parse_saved_targets(data)


ISCSI_READERS = (
    Reader(
        name="an iSCSI portal, name or credential",
        writer="an administrator, in `cluster.conf`",
        bytes_max=BYTES_MAX,
        depth="–",
        sound=st.sampled_from([*_VALUES.values(), b"10.1.4.1:3260"]),
        read=plain(_check_as_every_attribute),
        is_cut_before=True,
    ),
    Reader(
        name="the saved iSCSI targets",
        writer="`targetcli`",
        bytes_max=SAVED_TARGETS_BYTES_MAX,
        sound=st.just(
            b'{"storage_objects": [{"name": "data"}], "targets": [{"wwn": "iqn.2005-03.com.example:data"}]}'
        ),
        read=plain(_read_and_omit_export),
        refuses=(UnreadableError,),
        covers=(
            "this_machine/saved_targets.py:parse_saved_targets",
            "this_machine/saved_targets.py:omit_saved_export",
        ),
    ),
)
