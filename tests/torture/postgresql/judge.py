"""The safety rules for replicated PostgreSQL, applied to what the client has recorded.

The rules use only the order of events, so a slow machine cannot cause a violation.
"""

import re
from collections.abc import Callable
from typing import NamedTuple

from tests.torture.judge import Event, Judge, Violation
from tests.torture.postgresql.workload import ADDRESS

SEGMENT_BYTES = 2**20  # of the WAL; see create-database


class Span(NamedTuple):
    """The answer to a server's first probe that found it writable, and the request of its last one."""

    first_answer: int
    last_request: int


class DatabaseJudge(Judge):
    """Calls `on_new_primary(old, new)` when a server acknowledges its first write after one on another node."""

    QUIET_KINDS = (*Judge.QUIET_KINDS, "acknowledged", "writable", "reading", "rows", "decoded")
    QUIET_KINDS += ("slot", "slots", "slot-consumed", "slot-resumed")

    def __init__(self, on_new_primary: Callable[[str, str], None]) -> None:
        super().__init__(lambda _server, _node: "")
        self.acknowledged: list[int] = []  # in the order of the journal
        self.served_s = 0.0  # when a write through the virtual IP was last acknowledged
        self.primary = ""  # the node of the last acknowledgement
        self.writable = ""  # the node of the last server that was found writable
        self.last_acknowledged: dict[str, int] = {}  # by address: an index into `acknowledged`
        self.roles: dict[str, str] = {}  # by node, at its last read
        self.verified: dict[str, int] = {}  # by node: how many acknowledged rows its last read has confirmed
        self.slot_positions: dict[str, int] = {}  # by node: the oldest WAL that its physical slot retains
        self.promised = ""  # the lost primary, if the status has called a failover safe and none has followed
        self.protected: set[str] = set()  # slots that a failover keeps, as the status said last
        self._dropped: set[str] = set()  # slots that the client has dropped; it never uses a name again
        self._due_slots: dict[
            str, set[str]
        ] = {}  # by node: those that were protected before its current read
        self._consumed = 0  # the highest position that the physical slot's consumer has confirmed
        self._decoded: list[int] = []  # rows that the logical slot has delivered
        # By node: how many of them earlier servers have delivered. A server's own commits may not be visible yet.
        self._due_decoded: dict[str, int] = {}
        self._has_slot = False  # a primary has had the physical slot
        self._on_new_primary = on_new_primary
        self.spans: dict[tuple[str, str], Span] = {}  # by node and start time of the server
        self._due: dict[str, int] = {}  # by node: how many rows were acknowledged before its current read

    def check_event(self, event: Event) -> None:
        match event.kind:
            case "acknowledged":
                self._note_acknowledgement(event.node, int(event.server))
                self.served_s = float(event.time) if event.node == ADDRESS else self.served_s
            case "writable":
                self._check_writable(event.node, event.server, *map(int, event.instance.split("-")))
            case "reading":
                self._due[event.node] = len(self.acknowledged)
                self._due_slots[event.node] = self.protected
            case "decoded":
                self._decoded += _parse_rows(event.server)
            case "slot":
                self._check_slot(event.node, event.server, event.instance)
            case "called-safe":
                self.promised = event.node
            case "called-protected":
                self.protected = set(filter(None, event.server.split(",")))
            case "slot-dropped":
                self._dropped.add(event.server)
            case "slots":
                self._check_protected_slots(event.node, event.server.split(","))
            case "slot-consumed":
                self._consumed = max(self._consumed, int(event.server))
            case "slot-resumed":
                self._check_retained_wal(int(event.server or 0))
            case "rows":
                self._check_rows(event.node, event.server, event.instance)
            case _:
                super().check_event(event)

    def _note_acknowledgement(self, host: str, number: int) -> None:
        self.last_acknowledged[host] = len(self.acknowledged)
        self.acknowledged.append(number)
        if host == self.writable and host != self.primary:
            if self.primary:
                self._on_new_primary(self.primary, host)
            self.primary = host

    def _check_writable(self, node: str, started: str, request: int, answer: int) -> None:
        """A server stays writable until it exits, so it was writable throughout its span."""
        if (node, started) not in self.spans:
            self.writable, self.promised = node, ""
            self._due_decoded[node] = len(self._decoded)
        first_answer = self.spans.get((node, started), Span(answer, 0)).first_answer
        self.spans[node, started] = Span(first_answer, request)
        for (other, _), span in self.spans.items():
            if other != node and span.first_answer < request and first_answer < span.last_request:
                raise Violation(f"two writable servers: {other} and {node}")

    def _check_rows(self, node: str, role: str, ranges: str) -> None:
        present = _parse_rows(ranges)
        due = self.acknowledged[: self._due[node]]
        missing = [number for number in due if number not in present]
        if missing and role == "primary":
            raise Violation(
                f"acknowledged rows missing: the primary on {node} lacks {len(missing)}, such as {missing[:5]}"
            )
        phantoms = [
            number for number in self._decoded[: self._due_decoded.get(node, 0)] if number not in present
        ]
        if phantoms and role == "primary":
            raise Violation(f"logical consumer ahead: the primary on {node} lacks the rows {phantoms[:5]}")
        self.roles[node], self.verified[node] = role, due.index(missing[0]) if missing else len(due)

    def _check_slot(self, node: str, role: str, position: str) -> None:
        self.slot_positions[node] = int(position or 0)
        if role == "primary" and self._has_slot and not position:
            raise Violation(f"slot lost: the primary on {node} lacks the physical slot")
        self._has_slot |= role == "primary" and bool(position)

    def _check_protected_slots(self, node: str, names: list[str]) -> None:
        if lost := sorted(self._due_slots[node].difference(names, self._dropped)):
            raise Violation(
                f"slot lost: the primary on {node} lacks {lost}, which the status called protected"
            )

    def _check_retained_wal(self, position: int) -> None:
        is_ahead = self._consumed and position // SEGMENT_BYTES > self._consumed // SEGMENT_BYTES
        if is_ahead and "backup" in self.protected:
            raise Violation(
                f"slot lost: the physical slot is at {position}, its consumer at {self._consumed}"
            )

    def check_promise(self) -> None:
        """Raise Violation unless a new server has been writable since the status last called a failover safe."""
        if self.promised:
            raise Violation(f"no failover from {self.promised}, although the status called it safe")

    def describe_archive_gap(self, due: int, ranges: str) -> str:
        """Return what a restored backup lacks of the first `due` acknowledged rows, or ""."""
        present = _parse_rows(ranges)
        missing = [number for number in self.acknowledged[:due] if number not in present]
        return f"the restored backup lacks {len(missing)} rows, such as {missing[:5]}" if missing else ""


def _parse_rows(ranges: str) -> set[int]:
    """Return the numbers of a PostgreSQL multirange, such as {[1,5),[7,9)}."""
    return {n for low, high in re.findall(r"(\d+),(\d+)", ranges) for n in range(int(low), int(high))}
