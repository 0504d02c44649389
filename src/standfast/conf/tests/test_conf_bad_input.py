"""Whatever a file has in it: it is used, or refused with its findings, and what is shown of it is well-formed."""

from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st

from standfast.conf.edit.versions import increment_config_version
from standfast.conf.load import load
from standfast.conf.redact import redact_document
from standfast.conf.syntax.document import Document
from standfast.conf.syntax.parse import BYTES_MAX, parse_or_report
from standfast.conf.syntax.write import render_canonical_xml
from standfast.errors import ConfError

FOUNDING = (Path(__file__).resolve().parents[4] / "tests/golden/conf/E2.xml").read_bytes()
VALUES = st.sampled_from(
    ["-1", "0", "65536", "9" * 18, " ", "", "yes", "é", "&#10;", "&lt;", "::1", "10.0.0.1/99", "ff00::", "a b", "1e5", "/"]
)  # fmt: skip


def survives(data: bytes) -> None:
    """It is read or refused in words, and everything that commands do with what was read works."""
    loaded = load("f", data)
    assert (loaded.cluster is None) == any(str(finding.level) != "W" for finding in loaded.findings)
    assert all(line.startswith("f:") for line in loaded.lines)
    if loaded.document is not None:
        shown = render_canonical_xml(redact_document(loaded.document))
        assert render_canonical_xml(redact_document(_read(shown.encode()))) == shown
        try:
            text = increment_config_version(loaded.document).text
        except ConfError:
            return
        _read(text.encode())


def _read(data: bytes) -> Document:
    document = parse_or_report(data)
    assert isinstance(document, Document), document
    return document


def test_every_byte_of_a_valid_file_may_be_another() -> None:
    for at in range(len(FOUNDING)):
        for flip in (0x01, 0x20):
            survives(FOUNDING[:at] + bytes([FOUNDING[at] ^ flip]) + FOUNDING[at + 1 :])


def test_valid_file_may_end_anywhere() -> None:
    for at in range(0, len(FOUNDING), 3):
        survives(FOUNDING[:at])


@given(st.integers(0, 40), VALUES, st.integers(0, 40), VALUES)
def test_any_value_may_be_another(first: int, one: str, second: int, other: str) -> None:
    pieces = FOUNDING.decode().split('"')
    for number, value in ((first, one), (second, other)):
        pieces[(2 * number + 1) % (len(pieces) - 1) | 1] = value
    survives('"'.join(pieces).encode())


@pytest.mark.parametrize(
    ("data", "words"),
    [
        (b"<cluster>" + b" " * BYTES_MAX + b"</cluster>", f"file is longer than {BYTES_MAX} bytes"),
        (b"<a>" * 100_000, "elements are nested deeper than 64"),
        (b"<a " + b" ".join(b'a%d="1"' % number for number in range(2000)) + b"/>", "more than 1000 attributes"),
        (FOUNDING.decode().encode("utf-16"), "the file is UTF-16"),
    ],
    ids=["10 MB", "deep", "wide", "UTF-16"],
)  # fmt: skip
def test_file_beyond_all_measure_is_refused_at_once(data: bytes, words: str) -> None:
    assert words in load("f", data).lines[0]


def test_ten_thousand_services_that_refer_to_resources_are_checked_in_time() -> None:
    """Each reference is looked up, not searched for: else this test would take an hour."""
    count = 10_000
    resources = "".join(f'<script name="x{number}" file="/x{number}"/>' for number in range(count))
    services = "".join(
        f'<service name="s{number}"><script ref="x{number}"/></service>' for number in range(count)
    )
    text = FOUNDING.decode().replace("<resources/>", f"<resources>{resources}</resources>{services}")
    loaded = load("f", text.encode())
    assert [finding.code for finding in loaded.findings] == ["I106"]  # it is fenced by hand
    assert loaded.cluster is not None
    assert len(loaded.cluster.rm.services) == count
