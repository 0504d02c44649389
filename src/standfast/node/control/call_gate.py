"""Authorizes every call of the control socket, and records each change in the event log before it is made."""

import time
from collections.abc import Callable
from functools import cache

from msgspec import Struct

from standfast.cluster.participant import Participant
from standfast.decoding import collapse_to_line
from standfast.node.control.call_policy import CALL_POLICIES, CallContext
from standfast.node.control.caller_identity import current_caller, reserved_request_ids
from standfast.node.control.defect_answers import compute_answer
from standfast.node.control.peer_credentials import (
    GROUP,
    LOCK_GROUP,
    SERVICE_GROUP,
    AccessLevel,
    OperatorGroups,
)
from standfast.wire.control.config import UpdateRejected
from standfast.wire.control.fencing import Fenced
from standfast.wire.control.protocol import Answer, Call, Failure, Progress, ServiceOperationResult
from standfast.wire.control.reload import ServersReloaded
from standfast.wire.control.rollout import RolloutStatus
from standfast.wire.ledger import CALL_FAILED, CALL_RECEIVED, LedgerLine, Requester
from standfast.wire.operations import RESULTS, Code
from standfast.wire.storage_inspection import StorageFacts

TEXT_CHARS_MAX = 500  # of each field that a caller can influence

_Reply = Callable[[Answer], None]


class Caller(Struct, frozen=True):
    """A caller's access level, and a function that returns the user, host and command."""

    level: AccessLevel
    describe: Callable[[], Requester]


class CallGate(Struct, frozen=True, kw_only=True):
    """The only way from a caller to a handler. `record` adds a line to the event log.

    `wrap_reply` may delay the answer to a call that changes something.
    """

    groups: OperatorGroups
    get_participant: Callable[[], Participant]
    allocate_id: Callable[[], str]
    record: Callable[[LedgerLine], None]
    wrap_reply: Callable[[Call, _Reply], _Reply] = lambda _call, reply: reply

    def authorize(self, call: Call, caller: Caller) -> Failure | None:
        """Return the refusal if the caller may not make this call."""
        needed = CALL_POLICIES[type(call)].level
        if caller.level >= needed:
            return None
        if needed is AccessLevel.LOCKS:
            text = f'locks require root or membership in "{LOCK_GROUP}" or "{GROUP}"'
            if self.groups.locks is None:
                text += f'; "{LOCK_GROUP}" did not exist at startup: create it, then run: standfast node restart-daemon'
        elif needed is AccessLevel.SERVICES:
            text = f'only root and the members of the groups "{SERVICE_GROUP}" and "{GROUP}" may do this'
        else:
            text = f'only root and the members of group "{GROUP}" may do this'
        return Failure(code="permission-denied", text=f"permission denied: {text}")

    def pass_call(self, call: Call, caller: Caller, reply: _Reply, handle: Callable[[_Reply], None]) -> None:
        """Refuse a call, or record its changes and run `handle` with the function that answers it.

        A refusal is not recorded, because any local user could fill the event log with them.
        """
        if refusal := self.authorize(call, caller):
            reply(refusal)
            return
        describe = cache(caller.describe)
        lines = compute_answer(self.record_changes, call, describe)
        if isinstance(lines, Failure):
            reply(lines)
            return
        # The requests that the handler submits take these IDs, which links them to the lines.
        unused = [line.request for line in lines]

        def record_and_reply(answer: Answer) -> None:
            if not isinstance(answer, Progress):
                unused.clear()
                self.record_failure(lines, answer)
            reply(answer)

        asked, reserved = current_caller.set(describe), reserved_request_ids.set(unused)
        try:
            handle(self.wrap_reply(call, record_and_reply) if lines else reply)
        finally:
            current_caller.reset(asked)
            reserved_request_ids.reset(reserved)

    def record_changes(self, call: Call, describe: Callable[[], Requester]) -> list[LedgerLine]:
        """Record what an authorized call is about to change, and return the lines."""
        list_changes = CALL_POLICIES[type(call)].list_changes
        if list_changes is None:
            return []
        node = self.get_participant()
        context = CallContext(node.session, int(time.time()), node.own_work.manager_stopped)
        lines = [
            LedgerLine(
                id="",
                at_ms=0,
                event=CALL_RECEIVED,
                subject=collapse_to_line(change.subject, TEXT_CHARS_MAX),
                text=collapse_to_line(change.text, TEXT_CHARS_MAX),
                previous=collapse_to_line(change.previous, TEXT_CHARS_MAX),
                operator=describe().text,
                requester=describe(),
                operation=change.operation,
                target=collapse_to_line(change.target, TEXT_CHARS_MAX),
                request=self.allocate_id(),
            )
            for change in list_changes(call, context)
        ]
        for line in lines:
            self.record(line)
        return lines

    def record_failure(self, lines: list[LedgerLine], answer: Answer) -> None:
        """Record that the changes were not made, if the answer says so."""
        text = collapse_to_line(_describe_failure(answer), TEXT_CHARS_MAX)
        for line in lines if text else ():
            self.record(
                LedgerLine(
                    id="",
                    at_ms=0,
                    event=CALL_FAILED,
                    subject=line.subject,
                    text=text,
                    request=line.request,
                    outcome=answer.code if isinstance(answer, Failure) else "",
                )
            )


def _describe_failure(answer: Answer) -> str:
    """Return why a change was not made, or "" if it was."""
    match answer:
        case Failure():
            return answer.text
        case ServiceOperationResult() if answer.code not in (Code.SUCCESS, Code.WARNING):
            return answer.text or RESULTS[answer.code]
        case ServersReloaded():
            return answer.error
        case StorageFacts():
            return "; ".join(answer.problems)
        case UpdateRejected():  # its findings can quote the file
            return f"the configuration was rejected ({answer.reason})"
        case Fenced() if answer.result != "success":
            return "the fence agent failed" if answer.result == "failed" else "no device is configured"
        case RolloutStatus(is_taken=False):
            return "the cluster did not accept the request"
        case _:
            return ""
