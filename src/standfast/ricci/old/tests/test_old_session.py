"""What ricci says to a client, request by request."""

import pytest

from standfast.ricci.old.document import Tag
from standfast.ricci.old.session import (
    Answer,
    BatchReported,
    BeginBatch,
    CheckPairingCode,
    Close,
    DocumentReceived,
    EffectFailed,
    ListModules,
    PairingCodeChecked,
    ReportBatch,
    ResetMachine,
    ResultCode,
    SendProtocolError,
    Session,
    UnpairClient,
    step,
)

STRANGER, KNOWN = Session(is_authenticated=False), Session(is_authenticated=True)
BATCH = Tag("batch", {}, (Tag("module", {"name": "cluster"}),))


def asked(session, function, *children, **attributes):
    request = Tag("ricci", {"version": "1.0", "function": function, **attributes}, children)
    return step(session, DocumentReceived(request))[1]


def test_another_document_ends_the_connection() -> None:
    assert step(STRANGER, DocumentReceived(Tag("html")))[1] == (
        SendProtocolError("not_ricci_message"),
        Close(),
    )


@pytest.mark.parametrize("version", [{}, {"version": "2.0"}])
def test_a_wrong_version_is_answered_like_a_missing_one(version) -> None:
    assert step(KNOWN, DocumentReceived(Tag("ricci", version)))[1] == (Answer(ResultCode.VERSION_MISSING),)


@pytest.mark.parametrize(
    "function", ["list_modules", "process_batch", "batch_report", "self_fence", "force_reboot"]
)
def test_a_stranger_gets_nothing_done(function) -> None:
    assert asked(STRANGER, function, BATCH, batch_id="7") == (Answer(ResultCode.NOT_AUTHENTICATED),)


@pytest.mark.parametrize(
    ("function", "children", "attributes", "effect"),
    [
        ("", (), {}, Answer(ResultCode.FUNCTION_MISSING)),
        ("dance", (), {}, Answer(ResultCode.FUNCTION_UNKNOWN)),
        ("list_modules", (), {}, ListModules()),
        ("process_batch", (), {}, Answer(ResultCode.BATCH_MISSING)),
        ("process_batch", (BATCH,), {"async": "true"}, BeginBatch(BATCH, waits=False)),
        ("process_batch", (BATCH,), {"async": "false"}, BeginBatch(BATCH, waits=True)),
        ("batch_report", (), {"batch_id": "17"}, ReportBatch(17)),
        ("batch_report", (), {"batch_id": "-1"}, Answer(ResultCode.BATCH_UNKNOWN)),
        ("batch_report", (), {"batch_id": "9" * 5000}, Answer(ResultCode.BATCH_UNKNOWN)),
        ("batch_report", (), {}, Answer(ResultCode.BATCH_UNKNOWN)),
        ("self_fence", (), {}, ResetMachine()),
        ("force_reboot", (), {}, ResetMachine()),
        ("authenticate", (), {"password": "x"}, Answer(ResultCode.DONE)),
    ],
)
def test_authenticated_client_is_served(function, children, attributes, effect) -> None:
    assert asked(KNOWN, function, *children, **attributes) == (effect,)


def test_the_fourth_wrong_code_closes_the_connection() -> None:
    session, said = STRANGER, []
    for _ in range(4):
        session, effects = step(session, PairingCodeChecked(is_right=False))
        said.append(effects)
    assert said == [(Answer(ResultCode.WRONG_CODE),)] * 3 + [(Answer(ResultCode.WRONG_CODE), Close())]


def test_the_right_code_makes_a_client_known() -> None:
    assert asked(STRANGER, "authenticate", password="K7") == (CheckPairingCode("K7"),)
    assert step(STRANGER, PairingCodeChecked(is_right=True)) == (KNOWN, (Answer(ResultCode.DONE),))


def test_no_code_is_a_wrong_one() -> None:
    assert asked(STRANGER, "authenticate") == (Answer(ResultCode.WRONG_CODE),)


def test_a_client_that_says_goodbye_is_forgotten_first() -> None:
    assert asked(KNOWN, "unauthenticate") == (UnpairClient(), Answer(ResultCode.DONE))
    assert asked(STRANGER, "unauthenticate") == (Answer(ResultCode.DONE),)


def test_batch_result_is_reported() -> None:
    assert step(KNOWN, BatchReported(BATCH))[1] == (Answer(ResultCode.DONE, (BATCH,)),)
    assert step(KNOWN, BatchReported(None))[1] == (Answer(ResultCode.BATCH_UNKNOWN),)
    assert step(KNOWN, EffectFailed())[1] == (Answer(ResultCode.INTERNAL_ERROR),)
