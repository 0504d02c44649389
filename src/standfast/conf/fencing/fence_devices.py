"""Fencing in cluster.conf: methods, devices, and the delays of the fence daemon.

Source: fencing/method.py says how a method is carried out.
"""

from collections.abc import Iterator

from standfast.conf import messaging_build
from standfast.conf.build import PAIR_JOIN_S
from standfast.conf.checks.findings import Finding, error, warning
from standfast.conf.checks.machine import MachineFacts
from standfast.conf.fencing.fence_agent_quirks import (
    MANUAL,
    PREFIX,
    WATCHDOG,
    agent_name,
    is_fence_agent,
    needs_unfencing,
)
from standfast.conf.fencing.fence_option_names import ACTION_KEYS, CUTS, GIVES_BACK, find_overriding_option
from standfast.conf.model import StorageFeature
from standfast.conf.service_attributes import parse_service_fields
from standfast.conf.spelling import did_you_mean
from standfast.conf.storage.features import find_enabled_section
from standfast.conf.syntax.document import Element
from standfast.conf.syntax.service_elements import list_service_elements
from standfast.conf.syntax.values import read_flag, read_integer

PAIR_START_S_MIN = 20  # two machines that are switched on together may easily differ by as much


def check_fencing(root: Element, machine: MachineFacts) -> Iterator[Finding]:
    """Yield what is wrong with fence devices, and with how each node is fenced."""
    devices = messaging_build.list_fence_device_elements(root)
    yield from _check_devices(devices)
    agents = {device.get("name") or "": device for device in reversed(devices)}
    nodes = messaging_build.list_node_elements(root)
    is_required = len(nodes) > 1 and needs_fence_methods(root)
    for node in nodes:
        yield from _check_node_fence_methods(node, agents, is_required=is_required)
        yield from _check_fabric_actions(node, agents, machine)
        yield from _check_unfencing(node, agents, machine)
        yield from _check_overridden_options(node, agents)
    yield from _check_manual_and_watchdog_use(root, agents)
    yield from _check_watchdog_with_dlm(root, agents)


def needs_fence_methods(root: Element) -> bool:
    """Return what `model.is_fencing_required` does, for a file that has not been validated."""
    services = list_service_elements(root)
    return (
        not services
        or any(parse_service_fields(service).get("requires_fencing", True) for service in services)
        or find_enabled_section(root, StorageFeature.DLM) is not None
    )


def check_fence_daemon(root: Element) -> Iterator[Finding]:
    """Yield what is wrong with the delays."""
    daemon = root.get_section("fence_daemon")
    for name in ("post_join_delay", "post_fail_delay"):
        delay = read_integer(daemon.get(name) or "")
        if delay is not None and delay < -1:
            yield error(
                daemon.locate_attribute(name),
                "I63",
                f"fence_daemon/@{name}: {delay} must be -1 or more",
                brief=f"{name} must be -1 or more",
            )
    yield from _check_two_node_join_delay(root)


def _check_two_node_join_delay(root: Element) -> Iterator[Finding]:
    """Warn if post_join_delay is so short that the faster of two booting nodes fences the other."""
    daemon, cman = root.find_child("fence_daemon"), root.find_child("cman")
    if daemon is None or cman is None or not read_flag(cman.get("two_node") or ""):
        return
    delay = read_integer(daemon.get("post_join_delay") or "")
    if delay is None or not 0 <= delay < PAIR_START_S_MIN or read_flag(cman.get("wait_for_all") or ""):
        return
    yield warning(
        daemon.locate_attribute("post_join_delay"),
        "I63",
        f"fence_daemon/@post_join_delay: a node that is not up {delay} s after the first is fenced while it "
        f"boots; remove the attribute (the default is {PAIR_JOIN_S}), or allow for your slowest machine's "
        "boot time",
        brief=f"a node that is not up {delay} s after the first is fenced while it boots; raise post_join_delay",
    )


def _check_devices(devices: tuple[Element, ...]) -> Iterator[Finding]:
    names: set[str] = set()
    for device in devices:
        name = device.get("name") or ""
        if not name:
            yield error(device.spot, "I38", "fencedevice without name")
        elif name in names:
            yield error(device.locate_attribute("name"), "I37", f"fence device {name} defined twice")
        names.add(name)
        agent = messaging_build.read_text_attribute(device, "agent")
        if not device.get("agent"):
            yield error(device.spot, "I38", f"fence device {name or 'without name'} has no agent")
        elif agent and not is_fence_agent(agent):
            yield warning(
                device.locate_attribute("agent"),
                "I107",
                f"fence device {name}: {agent} is not run, because fence agent names must begin with "
                f"{PREFIX}; correct the name, or rename the program",
            )
        elif agent and agent_name(agent) == "fence_dummy":
            yield warning(
                device.locate_attribute("agent"),
                "I106",
                f"fence device {name}: fence_dummy protects nothing, because it reports success while the node "
                "keeps running; add a power switch or a BMC, and remove this device with: standfast fence device remove",
            )
        yield from _check_line_breaks(device, f"fence device {name}")
        yield from _check_delay(device, f"fence device {name}")


def _check_node_fence_methods(
    node: Element, agents: dict[str, Element], *, is_required: bool
) -> Iterator[Finding]:
    """Check a node's fence methods. It must have one if fencing `is_required`."""
    name = node.get("name") or ""
    methods = node.find_all("fence", "method")
    if not methods and is_required:
        yield warning(
            node.spot,
            "I41",
            f"node {name} cannot be fenced: no method",
            brief=f"{name} would have no fence device",
        )
    labels: set[str] = set()
    for method in methods:
        label = method.get("name") or ""
        if not label:
            yield error(method.spot, "I39", f"node {name}: method without name")
        elif label in labels:
            yield warning(
                method.locate_attribute("name"), "I40", f'node {name}: method "{label}" defined twice'
            )
        labels.add(label)
        devices = method.elements("device")
        if not devices:
            yield warning(method.spot, "I87", f'node {name}: method "{label}" has no device and always fails')
        yield from _check_references(name, devices, agents)
        yield from _check_actions(name, label, devices, agents)
    yield from _check_references(name, node.find_all("unfence", "device"), agents)


def _check_overridden_options(node: Element, agents: dict[str, Element]) -> Iterator[Finding]:
    """Warn about each of a node's settings that its agent never uses. Unfencing sets its own action."""
    for path, ignored in ((("fence", "method"), frozenset[str]()), (("unfence",), ACTION_KEYS)):
        for device in node.find_all(*path, "device"):
            name = device.get("name") or ""
            shared = agents[name].attributes if name in agents else ()
            for key, value in device.attributes:
                if key not in ignored and (other := find_overriding_option(key, value, shared)):
                    yield warning(
                        device.locate_attribute(key),
                        "I113",
                        f'node {node.get("name")}: the shared {other} of fence device "{name}" overrides this '
                        f"node's {key}; clear the shared value and give each node its own with: standfast fence device set",
                    )


def _check_unfencing(node: Element, agents: dict[str, Element], machine: MachineFacts) -> Iterator[Finding]:
    """Check that each fabric fencing device of a node also appears in <unfence>."""
    given_back = {device.get("name") for device in node.find_all("unfence", "device")}
    for device in node.find_all("fence", "method", "device"):
        name = device.get("name") or ""
        agent = _get_agent_name(device, agents)
        if needs_unfencing(agent, machine) and name not in given_back:
            given_back.add(name)
            yield warning(
                device.spot,
                "I108",
                f'node {node.get("name")}: fence device "{name}" ({agent}) revokes storage access, and '
                "nothing restores it when the node returns; add <unfence> with the same device and "
                'action="on"',
            )


def _check_manual_and_watchdog_use(root: Element, agents: dict[str, Element]) -> Iterator[Finding]:
    """Warn about manual fencing, and about watchdog fencing that cannot work in this cluster."""
    nodes = messaging_build.list_node_elements(root)
    told: set[str] = set()
    for node in nodes:
        devices = node.find_all("fence", "method", "device")
        names = [_get_agent_name(device, agents) for device in devices]
        if names and MANUAL.issuperset(names) and len(nodes) > 1 and "manual" not in told:
            told.add("manual")
            yield warning(
                devices[0].spot,
                "I106",
                f"node {node.get('name')}: {names[0]} requires manual confirmation and is not suitable for "
                "production; add a power switch or a BMC",
            )
        if (
            WATCHDOG in names
            and not _has_lease(devices[names.index(WATCHDOG)], agents)
            and (why := _explain_isolated_node_quorum(root))
            and "watchdog" not in told
        ):
            told.add("watchdog")
            yield warning(
                devices[names.index(WATCHDOG)].spot,
                "I106",
                f"node {node.get('name')}: {WATCHDOG} never fences {why}; add another device",
            )


def _check_watchdog_with_dlm(root: Element, agents: dict[str, Element]) -> Iterator[Finding]:
    """Require a lease. Without one, a node that has stopped its services is not reset, and keeps its mounts."""
    if find_enabled_section(root, StorageFeature.DLM) is None:
        return
    for device in root.find_all("clusternodes", "clusternode", "fence", "method", "device"):
        if _get_agent_name(device, agents) == WATCHDOG and not _has_lease(device, agents):
            yield error(
                agents[device.get("name") or ""].spot,
                "I309",
                'with the lock manager, fence_watchdog needs lease="1"; otherwise a fenced node can still write',
            )


def _has_lease(device: Element, agents: dict[str, Element]) -> bool:
    attributes = dict(device.attributes + agents[device.get("name") or ""].attributes)
    return bool(read_flag(attributes.get("lease", "")))


def _explain_isolated_node_quorum(root: Element) -> str:
    """Return why a lost node may keep quorum and avoid its watchdog reset, or "". See
    membership.votes.allows_minority_quorum.
    """
    cman = root.get_section("cman")
    if (
        len(messaging_build.list_node_elements(root)) == 2
        and messaging_build.find_voting_device(root) is None
    ):
        return "in a two-node cluster, because either node can continue alone"
    if messaging_build.find_voting_device(root) is not None:
        return 'with a quorum device, because a lost node may keep quorum, unless it has lease="1"'
    names = (name for name in ("auto_tie_breaker", "last_man_standing") if read_flag(cman.get(name) or ""))
    return next((f"with {name}, because a lost node may keep quorum" for name in names), "")


def _get_agent_name(device: Element, agents: dict[str, Element]) -> str:
    """Return the file name of a device's agent, "" where it is not known."""
    shared = agents.get(device.get("name") or "")
    return agent_name((messaging_build.read_text_attribute(shared, "agent") if shared else None) or "")


def _check_references(
    node: str, devices: tuple[Element, ...], agents: dict[str, Element]
) -> Iterator[Finding]:
    for device in devices:
        name = device.get("name") or ""
        if not name:
            yield error(device.spot, "I39", f"node {node}: device without name")
        elif name not in agents:
            yield error(
                device.locate_attribute("name"),
                "I36",
                f'node {node}: fence device "{name}" is not defined{did_you_mean(name, agents)}',
            )
        yield from _check_line_breaks(device, f'node {node}: fence device "{name}"')
        yield from _check_delay(device, f'node {node}: fence device "{name}"')


def _check_delay(device: Element, where: str) -> Iterator[Finding]:
    """An agent reads its delay only when it is about to fence, so no check of the device would find this mistake."""
    if (text := (device.get("delay") or "").strip()).startswith("-"):
        yield warning(
            device.locate_attribute("delay"),
            "I114",
            f"{where}: the delay {text} is negative, so fencing can fail; give 0 or more seconds",
        )


def _check_line_breaks(device: Element, where: str) -> Iterator[Finding]:
    """An agent reads one key=value a line, so a line break in a value would smuggle in another key."""
    for name, value in device.attributes:
        if "\n" in value or "\r" in value:
            yield error(
                device.locate_attribute(name), "I88", f"{where}: the value of {name} has a line break"
            )


def _check_actions(
    node: str, method: str, devices: tuple[Element, ...], agents: dict[str, Element]
) -> Iterator[Finding]:
    """Check that every device of a method has a switching action, and that at least one fences."""
    where = f'node {node}: method "{method}"'
    actions = [_get_action(device, agents) for device in devices]
    for device, action in zip(devices, actions, strict=True):
        if action and action not in CUTS | GIVES_BACK:
            yield warning(
                device.spot,
                "I89",
                f'{where}: "{device.get("name")}" has action "{action}", which does not fence, so the '
                "method will not be used",
            )
    if actions and GIVES_BACK.issuperset(actions):
        yield warning(
            devices[0].spot, "I89", f'{where}: no device has action "off", so the method will not be used'
        )


def _check_fabric_actions(
    node: Element, agents: dict[str, Element], machine: MachineFacts
) -> Iterator[Finding]:
    """Warn about actions other than off on fabric fencing devices."""
    for device in node.find_all("fence", "method", "device"):
        agent, action = _get_agent_name(device, agents), _get_action(device, agents)
        if action in (CUTS | GIVES_BACK) - {"off", "disable"} and needs_unfencing(agent, machine):
            yield warning(
                device.spot,
                "I89",
                f'node {node.get("name")}: "{device.get("name")}" has action "{action}", but {agent} '
                "revokes access instead of cutting power, so only off is used; remove the action: "
                "<unfence> restores access after a reboot",
            )


def _get_action(device: Element, agents: dict[str, Element]) -> str:
    """Return the action of a device. Agents use the last one given."""
    shared = agents.get(device.get("name") or "")
    given = (*device.attributes, *(shared.attributes if shared else ()))
    return next((value.strip().lower() for name, value in reversed(given) if name in ACTION_KEYS), "")
