"""The state machine of a legacy ricci session.

Pure. `step` returns the next state and its effects. The result of a slow effect comes back as an event.
"""

from enum import IntEnum
from typing import assert_never

from msgspec import Struct

from standfast.ricci.old.document import VERSION, Tag

WRONG_CODES_MAX = 3  # the next one closes the connection


class ResultCode(IntEnum):
    """The result codes of legacy requests."""

    DONE = 0
    VERSION_MISSING = 1  # also for a wrong version, as in RHCS
    FUNCTION_MISSING = 3
    FUNCTION_UNKNOWN = 4
    NOT_AUTHENTICATED = 5
    INTERNAL_ERROR = 6
    WRONG_CODE = 10
    BATCH_MISSING = 11
    BATCH_UNKNOWN = 12


class Session(Struct, frozen=True):
    """The authentication state of a client."""

    is_authenticated: bool
    wrong_codes: int = 0


class DocumentReceived(Struct, frozen=True, tag=True):
    """The client has sent a document."""

    document: Tag


class PairingCodeChecked(Struct, frozen=True, tag=True):
    """The result of checking a pairing code. If it was correct, the client is now paired."""

    is_right: bool


class BatchReported(Struct, frozen=True, tag=True):
    """The report on a batch, or None if the batch id is unknown."""

    batch: Tag | None


class EffectFailed(Struct, frozen=True, tag=True):
    """An effect could not be executed."""


Event = DocumentReceived | PairingCodeChecked | BatchReported | EffectFailed


class Answer(Struct, frozen=True, tag=True):
    """Send a result code and the requested data."""

    success: ResultCode
    payload: tuple[Tag, ...] = ()


class SendProtocolError(Struct, frozen=True, tag=True):
    """Send an empty element of this name."""

    name: str


class Close(Struct, frozen=True, tag=True):
    """Close the session."""


class CheckPairingCode(Struct, frozen=True, tag=True):
    """See whether this is the code that `standfast node pair` has printed; PairingCodeChecked comes back."""

    code: str


class UnpairClient(Struct, frozen=True, tag=True):
    """Revoke the pairing of the client's certificate."""


class ListModules(Struct, frozen=True, tag=True):
    """Answer with the names of the modules."""


class BeginBatch(Struct, frozen=True, tag=True):
    """Run a batch. Its report comes back immediately, or on completion if the client waits."""

    batch: Tag
    waits: bool


class ReportBatch(Struct, frozen=True, tag=True):
    """Look up a batch's report, which comes back as an event."""

    batch_id: int


class ResetMachine(Struct, frozen=True, tag=True):
    """Reboot the machine at once, without stopping anything."""


Effect = (
    Answer
    | SendProtocolError
    | Close
    | CheckPairingCode
    | UnpairClient
    | ListModules
    | BeginBatch
    | ReportBatch
    | ResetMachine
)
Next = tuple[Session, tuple[Effect, ...]]


def step(session: Session, event: Event) -> Next:
    """Apply an event and return the next session state and its effects."""
    match event:
        case DocumentReceived(document):
            return _handle_request(session, document)
        case PairingCodeChecked(True):
            return Session(is_authenticated=True), (Answer(ResultCode.DONE),)
        case PairingCodeChecked():
            wrong = session.wrong_codes + 1
            goodbye = (Close(),) if wrong > WRONG_CODES_MAX else ()
            return Session(session.is_authenticated, wrong), (Answer(ResultCode.WRONG_CODE), *goodbye)
        case BatchReported(None):
            return session, (Answer(ResultCode.BATCH_UNKNOWN),)
        case BatchReported(batch):
            assert batch is not None  # the case before
            return session, (Answer(ResultCode.DONE, (batch,)),)
        case EffectFailed():
            return session, (Answer(ResultCode.INTERNAL_ERROR),)
        case _:
            assert_never(event)


def _handle_request(session: Session, document: Tag) -> Next:
    if document.name != "ricci":
        return session, (SendProtocolError("not_ricci_message"), Close())
    if document.get("version") != VERSION:
        return session, (Answer(ResultCode.VERSION_MISSING),)
    match document.get("function"):
        case "":
            return session, (Answer(ResultCode.FUNCTION_MISSING),)
        case "authenticate":
            return _authenticate(session, document.get("password"))
        case "unauthenticate":
            forget = (UnpairClient(),) if session.is_authenticated else ()
            return Session(is_authenticated=False, wrong_codes=session.wrong_codes), (
                *forget,
                Answer(ResultCode.DONE),
            )
        case "list_modules" | "process_batch" | "batch_report" | "force_reboot" | "self_fence" as function:
            # Differs from ricci: self_fence and force_reboot need authentication like the rest.
            effect = (
                _choose_effect(function, document)
                if session.is_authenticated
                else Answer(ResultCode.NOT_AUTHENTICATED)
            )
            return session, (effect,)
        case _:
            return session, (Answer(ResultCode.FUNCTION_UNKNOWN),)


def _authenticate(session: Session, code: str) -> Next:
    if session.is_authenticated:
        # Differs from ricci: a client that is known is not asked for a code again, since a code is good for one time and
        # `ccs -p CODE` sends it before each of its requests.
        return session, (Answer(ResultCode.DONE),)
    return (session, (CheckPairingCode(code),)) if code else step(session, PairingCodeChecked(is_right=False))


def _choose_effect(function: str, document: Tag) -> Effect:
    match function:
        case "list_modules":
            return ListModules()
        case "process_batch":
            batch = document.first("batch")
            if batch is None:
                return Answer(ResultCode.BATCH_MISSING)
            return BeginBatch(batch, waits=document.get("async") != "true")
        case "batch_report":
            number = document.get("batch_id")
            is_number = number.isascii() and number.isdecimal() and len(number) <= 10
            return ReportBatch(int(number)) if is_number else Answer(ResultCode.BATCH_UNKNOWN)
        case _:
            return ResetMachine()
