"""The rules that a fencing, an interruption and a warning each need a cause that can explain them."""

import math
import re
from collections.abc import Collection, Iterable

from tests.torture.judge import Violation

from standfast.wire.health import ADVISORY, Check, HealthWarning

LINGER_S = 30  # how long a warning may outlast the round of its cause
LOSS_WINDOW_S = 60  # the warning about packet loss is computed from the pings of this period


class Causes:
    """What the test has done to the cluster in this round. Until the first round, every node counts as booting."""

    def __init__(self, nodes: Collection[str]) -> None:
        self.nodes = frozenset(nodes)
        self.faulty = set(nodes)  # they have failed or left
        self.unpowered = set(nodes)  # those of them that were off
        self.diskless: set[str] = set()  # they have lost a fence disk or the quorum disk
        self.blocking: set[str] = (
            set()
        )  # members that may be expelled: on request, or because they block a service
        self.vacated: set[str] = set()  # nodes whose services may stop, but that must not be fenced
        self.services: set[str] = set()  # that have failed, or were named in a command
        self.standby: set[str] = set()  # nodes that know that they are in standby
        self.has_ended_standby = False  # so the services that left that node may return
        self.links: set[frozenset[str]] = set()  # that are cut now
        self._cut_off: set[str] = set()  # nodes that the cuts may have left outside the quorum
        self._cut_links: set[frozenset[str]] = set()  # that were cut at any time in this round
        self._warnings: dict[tuple[str, str], float] = {}  # by check and node: when the excuse ends

    @property
    def lost(self) -> set[str]:
        """The nodes that may have been outside the quorum. The loss of disks needs a second fault for that."""
        lost = self.faulty | self._cut_off
        return lost | self.diskless if lost else lost

    def begin_round(self, now_s: float) -> None:
        """Forget the faults and commands from which the cluster has recovered."""
        for names in (self.faulty, self.unpowered, self.blocking, self.vacated, self.services, self._cut_off):
            names.clear()
        self.diskless.clear()
        self._cut_links.clear()
        self.has_ended_standby = False
        for (check, node), until_s in self._warnings.items():
            linger_s = LINGER_S + LOSS_WINDOW_S if check in (Check.NETWORK, Check.NETWORK_PATH) else LINGER_S
            self._warnings[check, node] = min(until_s, now_s + linger_s)

    def note_partition(self) -> None:
        """Record whom the current cuts can exclude: an isolated node, or else the ends of each link."""
        if self.links:
            excluded = frozenset.intersection(*self.links) or self.nodes
            self._cut_off |= excluded
            self._cut_links |= self.links
            self.allow_warnings((Check.NETWORK, Check.NETWORK_PATH), excluded)

    def note_command(self, node: str, text: str) -> None:
        """Record what a command that begins on `node` may cause."""
        if re.match(r"standfast node (stop|restart-daemon)", text):
            self.faulty.add(node)  # a restart may miss its grace period, and a cold start fences absent nodes
        elif text.startswith("standfast cluster rotate-key"):
            self.allow_warnings((Check.KEY,), self.nodes)
        elif found := re.match(r"cman_tool kill -n (\S+)", text):
            self.faulty.add(found[1])
            self.blocking.add(found[1])
        elif found := re.match(r"standfast node (un)?standby (\S+)", text):
            self.vacated.add(found[2])
            self.standby.discard(found[2])
            self.has_ended_standby |= bool(found[1])
        elif found := re.match(r"(?:clusvcadm -\w|standfast service \w+) (\S+)", text):
            self.services.add(found[1])

    def note_success(self, text: str) -> None:
        """Record that a command was acknowledged."""
        if found := re.match(r"standfast node standby (\S+)", text):
            self.standby |= {found[1]} - self.lost

    def allow_warnings(self, checks: Iterable[str], nodes: Collection[str]) -> None:
        self._warnings |= {(check, node): math.inf for check in checks for node in nodes}

    def check_fencing(self, victim: str, fencer: str) -> None:
        """Raise Violation unless the victim itself had a fault, and the fencing can serve a purpose."""
        # After a partition in which no side kept its quorum, the state of either side may prevail.
        has_no_winner = self._cut_off and self.faulty and self._may_lack_quorum(victim)
        if victim not in self.lost | self.blocking and not has_no_winner:
            raise Violation(f"needless fencing: {fencer} fenced {victim}, which had no fault")
        if len(self.nodes) == 2 and self.standby == {fencer} and victim not in self.unpowered | self.blocking:
            raise Violation(f"pointless fencing: {fencer} is in standby, and fenced {victim}, which was on")
        self.faulty.add(victim)

    def check_reset(self, node: str) -> None:
        """Raise Violation unless the node, which only a lease keeps alive, had a reason to lose it."""
        if not self.may_lose_lease(node):
            raise Violation(f"needless reset: {node} had no fault, and a majority was within its reach")

    def may_lose_lease(self, node: str) -> bool:
        """Return True if the node had a fault, or too many others had one. A single cut link costs only one of its ends."""
        failed = self.faulty | self.blocking
        exclusions = [{end} for end in self._cut_off] if len(self._cut_links) == 1 else [self._cut_off]
        return node in failed | self._cut_off or any(
            self._is_majority_lost(node, failed | excluded) for excluded in exclusions
        )

    def check_interruption(self, service: str, node: str, affected: Collection[str]) -> None:
        """Raise Violation unless the service is among the `affected` ones, or its node had to give it up."""
        if not (service in affected or node in self.lost | self.vacated or self._may_lack_quorum(node)):
            raise Violation(f"needless interruption: {service} was stopped on {node}")

    def check_warning(self, warning: HealthWarning, now_s: float) -> None:
        """Raise Violation unless the node had a fault of that kind. A faulty path may be reported at either end."""
        nodes = {warning.node}
        if warning.check == Check.NETWORK_PATH:
            nodes |= {one for one in self.nodes if one in warning.text} or self.nodes
        elif warning.check == Check.CLOCK:  # the last two members cannot tell whose clock is wrong
            nodes |= {one for one in self.nodes if self.nodes - {one, warning.node} <= self.lost}
        is_caused = any(now_s < self._warnings.get((warning.check, one), 0) for one in nodes)
        if not (is_caused or warning.check in ADVISORY):
            raise Violation(f"false alarm: nothing explains the {warning.check} warning of {warning.line}")

    def _may_lack_quorum(self, node: str) -> bool:
        return len(self.nodes) > 2 and self._is_majority_lost(node, self.lost)

    def _is_majority_lost(self, node: str, absent: set[str]) -> bool:
        return 2 * len(absent - {node}) >= len(self.nodes)
