"""What a machine reports about its watchdog before fencing relies on it."""

from msgspec import Struct

SOFTDOG = "softdog"
USE_FENCE_DEVICE = "use another kind of fencing: standfast fence device add --help"
NEEDS_HARDWARE = (
    "it has only softdog, which does not protect shared disks from a kernel lockup; give it a hardware watchdog, "
    "or accept that with: standfast fence watchdog enable --force"
)
NEEDS_PHYSICAL_MACHINE = (
    "it is a virtual machine, whose watchdog does not protect shared disks or guests when it is paused; fence it through "
    "its hypervisor, as with fence_pve, fence_vmware_rest or fence_virsh, or accept that with: standfast fence watchdog "
    "enable --force"
)


class WatchdogFacts(Struct, frozen=True, kw_only=True):
    """A machine's watchdog. `problem` says why it has no usable one, with a remedy."""

    device: str = ""
    driver: str = ""
    problem: str = ""
    is_busy: bool = False  # a program has armed it, although the node's settings name no watchdog
    is_virtual_machine: bool = False


def describe_undependable_watchdog(facts: WatchdogFacts) -> str:
    """Return why a watchdog cannot protect shared disks or guests, with the remedy; or ""."""
    if facts.is_virtual_machine:
        return NEEDS_PHYSICAL_MACHINE
    return NEEDS_HARDWARE if facts.driver == SOFTDOG else ""
