"""What the reply to a login says about the server."""

import pytest
from hypothesis import given, seed
from hypothesis import strategies as st

from standfast.agents.postgresql.login import Login, LoginOutcome, parse_login_reply

AUTHENTICATED = b"R\0\0\0\x08\0\0\0\0"


def encode_error(code, text="why"):
    body = f"SFATAL\0C{code}\0M{text}\0\0".encode()
    return b"E" + (len(body) + 4).to_bytes(4) + body


@pytest.mark.parametrize(
    ("reply", "outcome"),
    [
        (AUTHENTICATED + b"Z\0\0\0\5I", LoginOutcome.ANSWERED),
        (b"R\0\0\0\x08\0\0\0\3", LoginOutcome.ANSWERED),
        *((encode_error(code), LoginOutcome.ANSWERED) for code in ("53300", "28000", "3D000", "57P01")),
        (encode_error("57P03"), LoginOutcome.REJECTED),
        (encode_error("58P01"), LoginOutcome.BROKEN),
        (b"Ecould not fork new process\n\0", LoginOutcome.BROKEN),
    ],
)
def test_only_system_and_internal_errors_mean_a_broken_server(reply, outcome):
    assert parse_login_reply(reply).outcome is outcome


@seed(1)
@given(st.text(st.characters(codec="utf-8", min_codepoint=1), min_size=1), st.integers(1, 50))
def test_error_counts_once_it_is_complete(text, missing):
    reply = AUTHENTICATED + encode_error("XX001", text)
    assert parse_login_reply(reply) == Login(LoginOutcome.BROKEN, text)
    assert parse_login_reply(reply[:-missing]) is None
