"""Reduces any answer of the daemon to what a user may read who may not read the configuration. Pure."""

from msgspec.structs import replace

from standfast.disclosure.public_events import make_event_public, make_history_line_public
from standfast.disclosure.public_fields import withhold_private_fields
from standfast.disclosure.public_status import make_status_public
from standfast.ledger.migration import read_events
from standfast.wire.control.event_log import EventLogLines
from standfast.wire.control.locks import ClusterEvent
from standfast.wire.control.protocol import Answer, Failure, History, Status, StatusUpdate
from standfast.wire.ledger import encode_line


def make_answer_public(answer: Answer) -> Answer:
    """Return an answer without command lines, configuration values and program output."""
    match answer:
        case Status():
            return make_status_public(answer)
        case StatusUpdate():
            return replace(answer, status=make_status_public(answer.status))
        case History():
            return History(tuple(map(make_history_line_public, answer.lines)))
        case ClusterEvent():
            return make_history_line_public(answer)
        case EventLogLines():
            lines = map(make_event_public, read_events(answer.text.encode()))
            return replace(answer, text=b"".join(map(encode_line, lines)).decode())
        case Failure():  # `fields` has the same words as `text`
            return answer
        case _:
            return withhold_private_fields(answer)
