"""The journal of outlets, BMCs and guests that this node has switched off, and the rule for restoring them.

The cluster switches on only what it has switched off. A status query cannot tell who did that, so a node records each
outlet that it finds on before it sends "off", and removes the record once it has sent "on". A record that remains
belongs to an attempt that has failed, was cancelled or has lost its daemon.

Example: vapp3 has the supplies A and B. vapp1 switches A off, B refuses, and vapp2 retries. vapp2 finds A off and B on,
so it restores only B. vapp1 still has its record, and restores A.
"""

from collections.abc import Callable, Iterable
from enum import Enum, auto

from msgspec import Struct
from msgspec.structs import replace

from standfast.conf.model import ClusterNode, FenceStep
from standfast.fencing.device_trust import compute_target_digest
from standfast.fencing.domain import FenceDomain, find_busy_devices
from standfast.fencing.method import DeviceTask
from standfast.ids import NodeId

AGE_S_MAX = 300  # until which an absent node is switched on; later, somebody may be working on the machine
LATE_OFF_S = 60  # a device that is still on may yet execute an "off" that it has received this long ago
RETRY_S = 15  # between two attempts to restore an outlet


class SwitchedOutlet(Struct, frozen=True, kw_only=True):
    """An outlet that was on, and was told to switch off at Unix time `at_s`. This is a stored format.

    `target` comes from `compute_target_digest`. `is_redundant` means that the node can run without this outlet.
    `stays_off` means that cluster.conf leaves the outlet off after a successful fencing.
    `action`, `starts_by_reboot` and `has_rebooted` are those of the task that restores it.
    """

    victim: str
    device: str
    target: str
    at_s: int
    is_redundant: bool = False
    stays_off: bool = False
    action: str = "on"
    starts_by_reboot: bool = False
    has_rebooted: bool = False


class OutletAction(Enum):
    """What to do with a record of the journal."""

    WAIT = auto()
    RESTORE = auto()  # switch the outlet on if it is off
    FORGET = auto()


class OutletJournal:
    """The outlets that this node has yet to restore."""

    def __init__(
        self,
        read_time_s: Callable[[], int],
        outlets: Iterable[SwitchedOutlet] = (),
        save: Callable[[tuple[SwitchedOutlet, ...]], None] = lambda _: None,
    ) -> None:
        """`save` is called with all records after each change."""
        self.outlets = tuple(outlets)
        self.read_time_s = read_time_s
        self._save = save

    def find(self, victim: str, step: FenceStep) -> SwitchedOutlet | None:
        """Return the record of a node's outlet, or None."""
        return next((o for o in self.outlets if o.victim == victim and is_same_outlet(o, step)), None)

    def is_recent(self, outlet: SwitchedOutlet, age_s_max: int = AGE_S_MAX) -> bool:
        """Return True if the outlet was switched at most `age_s_max` seconds ago."""
        return abs(self.read_time_s() - outlet.at_s) <= age_s_max

    def add(self, victim: str, step: FenceStep, restore: DeviceTask | None, *, is_redundant: bool) -> None:
        """Record an outlet that is about to be switched off. `restore` is None if it stays off after a fencing."""
        outlet = SwitchedOutlet(
            victim=victim,
            device=step.device,
            target=compute_target_digest(step),
            at_s=self.read_time_s(),
            is_redundant=is_redundant,
            stays_off=restore is None,
        )
        if restore is not None:
            outlet = replace(
                outlet,
                action=restore.action,
                starts_by_reboot=restore.starts_by_reboot,
                has_rebooted=restore.has_rebooted,
            )
        earlier = self.find(victim, step)
        self.outlets = (*(other for other in self.outlets if other != earlier), outlet)
        self._save(self.outlets)

    def remove(self, outlet: SwitchedOutlet | None) -> None:
        """Remove a record, if it exists."""
        if outlet in self.outlets:
            self.outlets = tuple(other for other in self.outlets if other != outlet)
            self._save(self.outlets)


def is_same_outlet(outlet: SwitchedOutlet, step: FenceStep) -> bool:
    """Return True if a device of a method is the outlet of this record."""
    return outlet.device == step.device and outlet.target == compute_target_digest(step)


def build_restore_task(outlet: SwitchedOutlet, node: ClusterNode) -> DeviceTask | None:
    """Return the task that switches a recorded outlet on, or None if the node is no longer configured with it."""
    for method in node.methods:
        for number, step in enumerate(method.steps):
            if is_same_outlet(outlet, step):
                return DeviceTask(
                    step=number,
                    device=step,
                    action=outlet.action,
                    starts_by_reboot=outlet.starts_by_reboot,
                    has_rebooted=outlet.has_rebooted,
                )
    return None


def decide_outlet_action(
    journal: OutletJournal,
    outlet: SwitchedOutlet,
    domain: FenceDomain,
    nodes: tuple[ClusterNode, ...],
    members: Iterable[NodeId],
) -> OutletAction:
    """Return what this node does now about an outlet that none of its attempts has restored."""
    node = next((node for node in nodes if node.name == outlet.victim), None)
    if node is None or build_restore_task(outlet, node) is None:
        return OutletAction.FORGET
    if outlet.device in find_busy_devices(domain, nodes):
        return OutletAction.WAIT
    is_victim = domain.victim(node.nodeid) is not None
    if node.nodeid in members and not is_victim:
        if outlet.is_redundant:
            return OutletAction.RESTORE
        # The node runs, so its only outlet is on.
        return OutletAction.WAIT if journal.is_recent(outlet, LATE_OFF_S) else OutletAction.FORGET
    if outlet.stays_off or not journal.is_recent(outlet):
        return OutletAction.WAIT if outlet.is_redundant else OutletAction.FORGET
    if is_victim:
        # A victim may be running on its other supply. If it is off, the next attempt succeeds and restores it.
        return OutletAction.RESTORE if outlet.is_redundant else OutletAction.WAIT
    # An operator who has confirmed the node as off, or has stopped it, relies on it to stay off.
    how = next((done.how for done in reversed(domain.history) if done.nodeid == node.nodeid), "")
    return OutletAction.RESTORE if how in {"agent", "external"} else OutletAction.WAIT
