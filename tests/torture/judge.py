"""The safety rules, applied to the journal that the test programs write.

The rules use the order of the lines and never their times, so a slow machine cannot cause a violation.
"""

from collections.abc import Callable
from typing import NamedTuple


class Violation(Exception):
    """The cluster broke a guarantee."""


class Event(NamedTuple):
    """One line of the journal. `instance` identifies a server process. A `locked` line has the mode and the token."""

    time: str
    kind: str
    node: str
    server: str = ""
    instance: str = ""


class Judge:
    """Follows the journal. `find_prohibition(server, node)` names the decision that forbids a launch, or returns ""."""

    QUIET_KINDS = (
        "write",
        "locked",
        "monitor",
        "alive",
        "rejected-monitor",
    )  # too frequent for the transcript

    def __init__(self, find_prohibition: Callable[[str, str], str]) -> None:
        self.revoked: set[str] = set()  # nodes without storage access
        self.last_writes: dict[str, Event] = {}  # by server
        self.unfinished_starts: set[tuple[str, str]] = set()  # server and node
        self.lock_nodes: set[str] = set()  # nodes that have held the lock since the faults ended
        self._newest_holders: dict[str, Event] = {}  # by mode
        self._find_prohibition = find_prohibition
        self._successors: dict[str, Event] = {}  # by instance: the first write of the one that replaced it
        self._restarted: set[str] = set()  # nodes whose daemon was started without storage access

    def check_event(self, event: Event) -> None:
        """Take the next line into account; raises Violation."""
        server, node = event.server, event.node
        match event.kind:
            case "revoke":
                self.revoked.add(node)
            case "grant":
                self.revoked.discard(node)
                self._restarted.discard(node)
            case "new-daemon" if node in self.revoked:
                self._restarted.add(node)
            case "mounted" if node in self.revoked:
                raise Violation(f"unfenced too early: {node} regained access before it had stopped {server}")
            case "start":
                self.unfinished_starts.add((server, node))
            case "started":
                self.unfinished_starts.discard((server, node))
            case "launch" if node in self._restarted:
                raise Violation(f"started while fenced: a new daemon on {node} launched {server}")
            case "launch" if node not in self.revoked:
                if decision := self._find_prohibition(server, node):
                    raise Violation(f"decision lost: {node} launched {server} although {decision}")
            case "write" if node not in self.revoked:
                self._check_write(event)
            case "locked" if node not in self.revoked:
                self._check_lock_holder(event)

    def _check_lock_holder(self, event: Event) -> None:
        """Reject what a resource that checks fencing tokens would: overlapping holders, and tokens that do not rise."""
        mode, token = event.server, int(event.instance)
        for other in self._newest_holders.values():
            if (
                other[2:] != event[2:]
                and int(other.instance) >= token
                and "exclusive" in (mode, other.server)
            ):
                raise Violation(
                    f"locked twice: {event.node} wrote with token {token} after {other.node} with {other.instance}"
                )
        if token >= int(self._newest_holders.get(mode, event).instance):
            self._newest_holders[mode] = event
        self.lock_nodes.add(event.node)

    def check_overlap(self, event: Event, other: Event) -> None:
        """Judge a write of an instance that `other` had replaced; raises Violation."""
        raise Violation(
            f"ran twice: {event.server} wrote on {event.node} after another instance had written on {other.node}"
        )

    def _check_write(self, event: Event) -> None:
        if successor := self._successors.pop(event.instance, None):
            self.check_overlap(event, successor)
        last = self.last_writes.get(event.server, event)
        if last.instance != event.instance:
            self._successors[last.instance] = event
        self.last_writes[event.server] = event
