"""Turns the outcomes of requests into the answers of the control socket."""

from standfast.cluster.state import (
    Outcome,
)
from standfast.wire.control import protocol as control
from standfast.wire.operations import Code


def build_exiting_failure() -> control.Failure:
    """Return the failure for a call that arrives while the daemon is exiting."""
    return control.Failure(
        code="leaving-already", text="the daemon is already shutting down; wait for it to exit"
    )


def build_acknowledgement(outcome: Outcome) -> control.Answer:
    """Return an acknowledgement if the request succeeded, otherwise its failure."""
    return (
        control.Acknowledged(str(outcome.text))
        if outcome.code is Code.SUCCESS
        else build_request_failure(outcome)
    )


def build_request_failure(outcome: Outcome) -> control.Failure:
    """Return the failure that explains an unsuccessful outcome."""
    match outcome.code:
        case Code.NO_QUORUM:
            return control.Failure(code="not-quorate", text=f"{outcome.text}; start more nodes")
        case Code.AGAIN:
            return control.build_failure(str(outcome.text), remedy="try again in a moment", code="not-synced")
        case Code.RUNNING:
            return control.Failure(code="node-busy", text=str(outcome.text))
        case _:
            return control.Failure(
                code="request-failed", text=str(outcome.text) or "the cluster did not carry out the request"
            )


def build_membership_answer(outcome: Outcome) -> control.Answer:
    """Return the answer to a request that changes membership or votes."""
    match outcome.code:
        case Code.INVALID:
            return build_invalid_value_failure(str(outcome.text))
        case Code.NODE_DEAD:
            return control.Failure(code="node-not-member", text=str(outcome.text))
        case _:
            return build_acknowledgement(outcome)


def build_invalid_value_failure(text: str) -> control.Failure:
    """Return the failure for an invalid value."""
    return control.Failure(code="value-refused", text=text)
