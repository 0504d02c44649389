"""Combines the two records of an operator's change into one event.

The daemon that receives a call records it, with the old value. If the call becomes a request in the replicated log, every
node records that too, under the same request ID.
"""

from collections.abc import Sequence

from msgspec.structs import replace

from standfast.wire.ledger import CALL_FAILED, CALL_RECEIVED, LedgerLine


def merge_operator_calls(lines: Sequence[LedgerLine]) -> list[LedgerLine]:
    """Return the lines with one `operator.asked` for each change, and at most one `operator.refused`."""
    calls = {line.request: line for line in lines if line.event == CALL_RECEIVED}
    replicated = {line.request for line in lines if line.event == "operator.asked"}
    merged = []
    for line in lines:
        if line.event in (CALL_RECEIVED, CALL_FAILED):
            if line.request not in replicated:
                event = "operator.asked" if line.event == CALL_RECEIVED else "operator.refused"
                merged.append(replace(line, event=event))
        elif line.event == "operator.asked" and (call := calls.get(line.request)):
            by = line if line.operator else call
            merged.append(replace(line, previous=call.previous, operator=by.operator, requester=by.requester))
        else:
            merged.append(line)
    return merged
