"""Reason codes: both encodings are lossless, and display texts never reach the log or a digest."""

import ast
import re
from pathlib import Path
from zlib import crc32

import pytest
from hypothesis import given
from hypothesis import strategies as st
from msgspec.structs import replace

import standfast
from standfast.cluster.entry import Decision, Joiner, Snapshot, decode, encode
from standfast.cluster.membership import negotiate_protocol
from standfast.cluster.proposal import Tick
from standfast.cluster.state import digest
from standfast.cluster.tests.test_late_entries import state_after
from standfast.wire.legacy.reasons import ARGUMENT_PATTERNS, LEGACY_TEXTS
from standfast.wire.reason_encoding import decode_reason, encode_reason, parse_legacy_text, to_legacy_text
from standfast.wire.reasons import NESTED_ARGUMENTS, Reason, ReasonCode

SAMPLES = {"goal": "relocate", "number": "2", "service": "service:my web", "state": "stopped"}
FRAGMENTS = sorted({part for text in LEGACY_TEXTS.values() for part in re.split(r"\{\w+\}", text)})
texts = st.lists(
    st.sampled_from(FRAGMENTS) | st.sampled_from(("\x1f", "\x1f ", "\x1f_", "{x}", "\n", *SAMPLES.values()))
).map("".join)


def list_arguments(template: str) -> set[str]:
    return set(re.findall(r"\{(\w+)\}", template))


def make_reason(code: ReasonCode, text: str) -> Reason:
    values = SAMPLES | dict.fromkeys(NESTED_ARGUMENTS, ReasonCode.STOP_FAILED(text=text))
    if code in (ReasonCode.MIGRATION_FAILED, ReasonCode.ALSO_NOT_DURABLE):
        values["reason"] = ReasonCode.OWNER_DRAINED()
    return code(**{name: values.get(name, text) for name in list_arguments(code.value)})


def send_snapshot(state, joiner_protocol: int, view_protocol: int) -> bytes:
    joiner = Joiner(nodeid=3, incarnation="", boot_id="", protocol=joiner_protocol)
    snapshot = Snapshot(view_id=1, as_of=0, joiners=(joiner,), synced=(), state=state, now_ms=0, wall_s=0)
    return encode(snapshot, view_protocol)


def test_every_code_has_a_legacy_string_that_identifies_it():
    assert {code.name: list_arguments(code.value) for code in ReasonCode} == {
        name: list_arguments(text) for name, text in LEGACY_TEXTS.items()
    }
    reasons = [make_reason(code, "word") for code in ReasonCode]
    assert [decode_reason(to_legacy_text(reason)) for reason in reasons] == reasons


def test_every_call_passes_the_arguments_of_its_code():
    sources = (path.read_text() for path in Path(standfast.__file__).parent.rglob("*.py"))
    nodes = (node for source in sources if "ReasonCode." in source for node in ast.walk(ast.parse(source)))
    calls = [
        (found[1], {keyword.arg for keyword in node.keywords})
        for node in nodes
        if isinstance(node, ast.Call)
        and (found := re.fullmatch(r"ReasonCode\.(\w+)", ast.unparse(node.func)))
    ]
    assert calls
    assert [name for name, passed in calls if passed != list_arguments(ReasonCode[name].value)] == []


@given(st.sampled_from(ReasonCode), texts)
def test_encodings_are_lossless(code, text):
    reason = make_reason(code, text)
    assert decode_reason(encode_reason(reason)) == reason
    for legacy in (text, to_legacy_text(reason)):
        assert to_legacy_text(parse_legacy_text(legacy)) == legacy


@pytest.mark.parametrize(
    "text", ["recovery: " * 5000, "\x1f LATER_CODE\x1f x", "\x1f START_FAILED", "\x1f "], ids=range(4)
)
def test_deep_unknown_or_malformed_reason_is_kept_as_text(text):
    assert to_legacy_text(decode_reason(text)) == text


def test_rewording_changes_no_digest(monkeypatch):
    def run():
        for function in (encode_reason, decode_reason, to_legacy_text, parse_legacy_text):
            function.cache_clear()
        state = state_after("ask -r web by=1 on=3", "dies 3", "time 60000", "ask -e absent by=1")
        assert state.fence.history
        assert state.outcomes[-1].text
        return str(state.service("web").because), [digest(replace(state, protocol=n)) for n in (1, 2, 3)]

    text, digests = run()
    for code in ReasonCode:
        monkeypatch.setattr(code, "_value_", f"reworded {code.value}")
    assert run() == (f"reworded {text}", digests)


@pytest.mark.parametrize(("protocol", "sent"), [(2, b'"its machine was restarted"'), (3, b"OWNER_REBOOTED")])
def test_entry_is_encoded_for_the_oldest_node(protocol, sent):
    decision = Decision(view_id=1, now_ms=0, wall_s=0, proposals=(Tick(because=ReasonCode.OWNER_REBOOTED()),))
    assert sent in encode(decision, protocol)
    assert decode(encode(decision, protocol)) == decision


def test_snapshot_is_encoded_for_its_joiners():
    state = state_after()
    assert b"BEST_NODE" in send_snapshot(state, joiner_protocol=3, view_protocol=1)
    assert b"\\u001f" not in send_snapshot(state, joiner_protocol=2, view_protocol=3)


def test_nodes_agree_on_an_ambiguous_reason_after_an_upgrade():
    state = negotiate_protocol(state_after(), 2)
    record = replace(state.services[0], because=ReasonCode.TEXT(text="its node was fenced"))
    computed = replace(state, services=(record,))
    received = decode(send_snapshot(computed, 3, 3)).state
    assert received.services != computed.services
    assert digest(received) == digest(computed)
    upgraded = [negotiate_protocol(copy, 3) for copy in (computed, received)]
    assert upgraded[0].protocol == 3
    assert digest(upgraded[0]) == digest(upgraded[1])


def test_legacy_table_is_frozen():
    """Update the checksum only for an added row: changing an existing one breaks mixed-release clusters."""
    assert crc32(repr((ARGUMENT_PATTERNS, LEGACY_TEXTS)).encode()) == 4286281723
