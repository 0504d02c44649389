"""The rules for the power of the nodes, applied to what the BMCs and the watchdogs have done."""

from collections.abc import Collection, Iterator
from contextlib import contextmanager
from typing import NamedTuple

from tests.torture.judge import Event, Violation

SEEN_ON = "seen-on"  # marks a "switched-off" line if the BMC has just reported the machine as on


class SingleFault(NamedTuple):
    """One fault of a healthy cluster, which may cost one of the `exposed` nodes its power."""

    description: str
    exposed: Collection[str]
    may_alternate: bool  # the nodes can rejoin while it lasts, so that each loss is decided anew


class PowerJudge:
    """Follows the journal.

    A BMC writes "fence" when it accepts an off command, "cut" when the power is gone, and "switched-on" for an on command.
    A watchdog writes "reset", and the test "switched-off".
    """

    def __init__(self) -> None:
        self.victims: list[str] = []  # fenced or reset since the single fault began
        self.unrestored: set[str] = set()  # fenced, and not switched on by the cluster since
        self._fault: SingleFault | None = None

    @contextmanager
    def expect_single_fault(self, fault: SingleFault) -> Iterator[None]:
        """Apply the rule "one fault costs one node" within the block."""
        self._fault, self.victims = fault, []
        self.unrestored.clear()
        try:
            yield
        finally:
            self._fault = None

    def check_event(self, event: Event) -> None:
        """Take the next line into account; raises Violation."""
        node = event.node
        match event.kind:
            case "fence":
                self._check_victim(node, "fenced")
                self.unrestored.add(node)
            case "reset":
                self._check_victim(node, "reset")
            case "switched-off" if event.server == SEEN_ON:  # a fencing in progress cannot know better
                self.unrestored.add(node)
            case "switched-on":
                if node not in self.unrestored:
                    raise Violation(
                        f"power not as it was: the cluster switched on {node}, which it found off"
                    )
                self.unrestored.remove(node)

    def _check_victim(self, node: str, verb: str) -> None:
        if self._fault is None:
            return
        if node not in self._fault.exposed:
            raise Violation(f"healthy node lost: {node} was {verb} during {self._fault.description}")
        for other in set(self.victims) - {node}:
            if other in self.unrestored:
                raise Violation(
                    f"both nodes off: {self._fault.description} made {other} and {node} fence each other"
                )
            if not self._fault.may_alternate:
                raise Violation(
                    f"second node lost: {self._fault.description} had cost {other}, and then {node} was {verb}"
                )
        self.victims.append(node)
