"""Adds and removes the fence device of watchdog fencing, and derives its timers.

The timers are written into cluster.conf, and not derived when it is read. All nodes and releases then compute the same
wait from the same file, and a change of the timers is staged like any other update.
"""

from standfast.conf.agent_traits import Trait, has_trait
from standfast.conf.edit.element_paths import LocatedElement, get_display_name, iter_descendants
from standfast.conf.edit.fence_edits import (
    FenceDeviceSpec,
    add_fence_device,
    list_fence_devices,
    remove_fence_device,
    set_fence_device,
)
from standfast.conf.edit.named_edits import has_settings, list_nodes, update_element
from standfast.conf.fencing.fence_agent_quirks import MANUAL, WATCHDOG, agent_name
from standfast.conf.fencing.self_fencing import (
    ACCEPT_RISK,
    ANY_DRIVER,
    DERIVED_MARGIN,
    HARDWARE_DRIVER,
    LEASE_MARGIN_S_MAX,
    WATCHDOG_S_MAX,
    WATCHDOG_S_MIN,
)
from standfast.conf.messaging_build import read_stall_tolerance_ms
from standfast.conf.syntax.document import Document, Element
from standfast.conf.syntax.parse import parse
from standfast.conf.syntax.values import read_flag, read_integer
from standfast.errors import ConfError


def enable_watchdog_fencing(document: Document, *, accepts_risk: bool) -> Document:
    """Give every node a watchdog lease as its last fence method, or before manual fencing. Existing settings are kept.

    A cluster that may have shared disks requires hardware watchdogs, unless the operator `accepts_risk`.
    """
    has_disks = any(
        has_trait(found.element.name, Trait.STORAGE | Trait.GUEST)
        for found in iter_descendants(document.root)
    )
    existing = next(iter(_list_watchdog_devices(document)), None)
    defaults = {**_derive_timers(document), "driver": HARDWARE_DRIVER if has_disks else ANY_DRIVER}
    settings = {
        key: value for key, value in defaults.items() if value and (existing is None or not existing.get(key))
    }
    agents = {agent_name(found.element.get("agent") or "") for found in list_fence_devices(document)}
    spec = FenceDeviceSpec(
        name="watchdog" if existing is None else get_display_name(existing),
        settings={"agent": WATCHDOG, "lease": "1"}
        | settings
        | ({"driver": ANY_DRIVER, ACCEPT_RISK: "1"} if accepts_risk else {}),
        nodes={get_display_name(node.element): {} for node in list_nodes(document)},
        level=1 if agents and agents.issubset(MANUAL) else 0,
    )
    return (add_fence_device if existing is None else set_fence_device)(document, spec)


def derive_watchdog_timers(old: Document, new: Document) -> Document:
    """Return the edited document with the timers of its leases derived again. A value that an operator has set is kept."""
    before, after = _derive_timers(old), _derive_timers(new)
    earlier = {get_display_name(found.element): found.element for found in _list_lease_devices(old)}
    for found in _list_lease_devices(new):
        device, changes = earlier.get(get_display_name(found.element)), {}
        for key, derived in after.items():
            value = found.element.get(key) or ""
            is_edited = device is None or value != (device.get(key) or "")
            is_outdated = derived != before[key] and value in ("", before[key])
            if not value if is_edited else is_outdated:
                changes[key] = derived
        if not has_settings(found.element, changes):
            new = update_element(new, found.place, changes)
    return new


def complete_watchdog_timers(active: str, proposed: str) -> str:
    """Return the text of a proposed cluster.conf with derived timers. Validation reports a file that is malformed."""
    if WATCHDOG not in proposed:  # saves parsing a large file
        return proposed
    try:
        old, new = (parse("cluster.conf", text.encode()) for text in (active, proposed))
        return derive_watchdog_timers(old, new).text
    except ConfError:
        return proposed


def upgrade_watchdog_timers(document: Document) -> Document:
    """Return the document with derived timers in place of those that earlier releases have omitted or chosen."""
    derived = _derive_timers(document)
    for found in _list_lease_devices(document):
        device = found.element
        changes = {key: value for key, value in derived.items() if not device.get(key)}
        timeout_s = read_integer(device.get("watchdog_timeout") or "") or WATCHDOG_S_MIN
        # The command of release 0.3.0 wrote this margin, with which a broken link can reset a healthy node.
        if device.get("driver") and device.get("lease_margin") == str(min(timeout_s - 1, LEASE_MARGIN_S_MAX)):
            changes["lease_margin"] = DERIVED_MARGIN
        if not has_settings(device, changes):
            document = update_element(document, found.place, changes)
    return document


def disable_watchdog_fencing(document: Document) -> Document:
    """Remove every fence_watchdog device."""
    for device in _list_watchdog_devices(document):
        document = remove_fence_device(document, get_display_name(device), ())
    return document


def find_automatic_watchdog(document: Document) -> str:
    """Return the name of the fence device for which nodes choose their own watchdogs, or ""."""
    return next(
        (get_display_name(device) for device in _list_watchdog_devices(document) if device.get("driver")), ""
    )


def _derive_timers(document: Document) -> dict[str, str]:
    """Return the settings with which neither a tolerated stall nor another node's fault resets a node; "" is the default."""
    timeout_s = min((read_stall_tolerance_ms(document.root) or 0) // 1000 + 1, WATCHDOG_S_MAX)
    return {
        "watchdog_timeout": str(timeout_s) if timeout_s > WATCHDOG_S_MIN else "",
        "lease_margin": DERIVED_MARGIN,
    }


def _list_lease_devices(document: Document) -> list[LocatedElement]:
    return [
        found
        for found in list_fence_devices(document)
        if found.element.get("agent") == WATCHDOG and read_flag(found.element.get("lease") or "")
    ]


def _list_watchdog_devices(document: Document) -> list[Element]:
    return [found.element for found in list_fence_devices(document) if found.element.get("agent") == WATCHDOG]
