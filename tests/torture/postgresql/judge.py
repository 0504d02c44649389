"""The safety rules for replicated PostgreSQL, applied to what the client has recorded.

The rules use only the order of events, so a slow machine cannot cause a violation.
"""

import re
from collections.abc import Callable
from typing import NamedTuple

from tests.torture.judge import Event, Judge, Violation


class Span(NamedTuple):
    """The answer to a server's first probe that found it writable, and the request of its last one."""

    first_answer: int
    last_request: int


class DatabaseJudge(Judge):
    """Calls `on_new_primary(old, new)` when a server acknowledges its first write after one on another node."""

    QUIET_KINDS = (*Judge.QUIET_KINDS, "acknowledged", "writable", "reading", "rows")

    def __init__(self, on_new_primary: Callable[[str, str], None]) -> None:
        super().__init__(lambda _server, _node: "")
        self.acknowledged: list[int] = []  # in the order of the journal
        self.primary = ""  # the node of the last acknowledgement
        self.writable = ""  # the node of the last server that was found writable
        self.last_acknowledged: dict[str, int] = {}  # by address: an index into `acknowledged`
        self.roles: dict[str, str] = {}  # by node, at its last read
        self.verified: dict[str, int] = {}  # by node: how many acknowledged rows its last read has confirmed
        self._on_new_primary = on_new_primary
        self.spans: dict[tuple[str, str], Span] = {}  # by node and start time of the server
        self._due: dict[str, int] = {}  # by node: how many rows were acknowledged before its current read

    def check_event(self, event: Event) -> None:
        match event.kind:
            case "acknowledged":
                self._note_acknowledgement(event.node, int(event.server))
            case "writable":
                self._check_writable(event.node, event.server, *map(int, event.instance.split("-")))
            case "reading":
                self._due[event.node] = len(self.acknowledged)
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
            self.writable = node
        first_answer = self.spans.get((node, started), Span(answer, 0)).first_answer
        self.spans[node, started] = Span(first_answer, request)
        for (other, _), span in self.spans.items():
            if other != node and span.first_answer < request and first_answer < span.last_request:
                raise Violation(f"two writable servers: {other} and {node}")

    def _check_rows(self, node: str, role: str, ranges: str) -> None:
        """`ranges` is a PostgreSQL multirange, such as {[1,5),[7,9)}."""
        present = set[int]()
        for low, high in re.findall(r"(\d+),(\d+)", ranges):
            present.update(range(int(low), int(high)))
        due = self.acknowledged[: self._due[node]]
        missing = [number for number in due if number not in present]
        if missing and role == "primary":
            raise Violation(
                f"acknowledged rows missing: the primary on {node} lacks {len(missing)}, such as {missing[:5]}"
            )
        self.roles[node], self.verified[node] = role, due.index(missing[0]) if missing else len(due)
