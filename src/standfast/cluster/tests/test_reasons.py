"""Reason codes: both encodings are lossless, and display texts never reach the log or a digest."""

import ast
import re
from pathlib import Path
from zlib import crc32

import pytest
from hypothesis import given
from hypothesis import strategies as st
from msgspec import json
from msgspec.structs import replace

import standfast
from standfast.cluster.entry import Decision, decode, encode
from standfast.cluster.membership import negotiate_protocol
from standfast.cluster.proposal import Tick
from standfast.cluster.state import PROTOCOL_VERSION, digest
from standfast.cluster.tests.test_late_entries import state_after
from standfast.wire.legacy.reasons import ARGUMENT_PATTERNS, LEGACY_TEXTS
from standfast.wire.protocol_versions import PROTOCOL_VERSION_MIN
from standfast.wire.reason_encoding import (
    decode_reason,
    encode_exact_reason,
    encode_reason,
    parse_legacy_text,
    to_legacy_text,
)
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


def test_every_legacy_string_identifies_its_code():
    codes = [ReasonCode[name] for name in LEGACY_TEXTS]
    assert [list_arguments(code.value) for code in codes] == list(map(list_arguments, LEGACY_TEXTS.values()))
    reasons = [make_reason(code, "word") for code in codes]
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
    assert repr(decode_reason(encode_exact_reason(reason))) == repr(reason)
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
        return str(state.service("web").because), digest(state)

    text, digests = run()
    for code in ReasonCode:
        monkeypatch.setattr(code, "_value_", f"reworded {code.value}")
    assert run() == (f"reworded {text}", digests)


def test_entry_is_sent_with_codes_and_also_read_with_sentences():
    decision = Decision(view_id=1, now_ms=0, wall_s=0, proposals=(Tick(because=ReasonCode.OWNER_REBOOTED()),))
    assert b"OWNER_REBOOTED" in encode(decision)
    assert decode(encode(decision)) == decode(json.encode(decision, enc_hook=to_legacy_text)) == decision


@pytest.mark.parametrize("code", [code for code in ReasonCode if code.name not in LEGACY_TEXTS], ids=str)
def test_added_code_is_text_for_the_previous_release(code):
    reason = ReasonCode.RECOVERY(reason=make_reason(code, "word"))
    decision = Decision(view_id=1, now_ms=0, wall_s=0, proposals=(Tick(because=reason),))
    assert code.name.encode() in encode(decision, PROTOCOL_VERSION)
    assert code.name.encode() not in encode(decision, PROTOCOL_VERSION_MIN)
    (received,) = decode(encode(decision, PROTOCOL_VERSION_MIN)).proposals
    assert (received.because, str(received.because)) == (reason, str(reason))


def test_agent_output_that_equals_an_added_text_survives_a_snapshot():
    reason = ReasonCode.TEXT(text=str(ReasonCode.QUORUM_LOST()))
    assert encode_exact_reason(decode_reason(encode_exact_reason(reason))) == encode_exact_reason(reason)


def test_added_code_keeps_the_former_commands_of_its_sentence():
    conflict = ReasonCode.SURVEY_CONFLICT(name="vapp1", text="is absent; run standfast up")
    reason = ReasonCode.STAYS_FROZEN(cause=conflict)
    assert reason.released.arguments == {"text": "it stays frozen: vapp1 is absent; run standfast up"}
    assert str(reason).endswith("run standfast node start")


def test_members_with_a_code_and_with_its_text_agree_after_the_upgrade():
    state = replace(state_after("ask -e absent by=1"), protocol=PROTOCOL_VERSION_MIN)
    reason = ReasonCode.NO_AGENTS(node="node1")
    states = [
        replace(state, outcomes=(replace(state.outcomes[-1], text=form),))
        for form in (reason, reason.released)
    ]
    upgraded = [negotiate_protocol(each, PROTOCOL_VERSION) for each in states]
    assert [each.protocol for each in upgraded] == [PROTOCOL_VERSION] * 2
    assert (digest(states[0]), digest(upgraded[0])) == (digest(states[1]), digest(upgraded[1]))


def test_legacy_table_is_frozen():
    """Old files and the previous release use these sentences."""
    assert crc32(repr((ARGUMENT_PATTERNS, LEGACY_TEXTS)).encode()) == 4286281723
