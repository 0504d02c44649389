"""Checks that each node's BMC or power outlet is specified, and that no two nodes share one."""

from collections.abc import Iterator, Mapping
from ipaddress import ip_address

from msgspec import Struct

from standfast.conf.checks.findings import Finding, error, warning
from standfast.conf.fencing import fence_option_names
from standfast.conf.fencing.fence_agent_quirks import BMC_AGENTS, REQUIRED_OPTIONS, agent_name
from standfast.conf.messaging_build import list_fence_device_elements, list_node_elements, read_text_attribute
from standfast.conf.syntax.document import BLANKS, Element
from standfast.conf.syntax.values import read_flag

_OLDER = {"ip": "ipaddr", "plug": "port", "username": "login", "password": "passwd", "domain": "port"}
_WAYS = """auth cipher cmd_prompt command_prompt community delay exec identity_file inet4_only inet6_only lanplus login
method missing_as_off notls passwd plug_separator port_as_ip power_wait privlvl quiet retry_on secure separator ssh
ssh_options ssl ssl_ca ssl_fingerprint ssl_insecure ssl_secure timeout tls1.0 verbose"""
_HOW = frozenset({*fence_option_names.ACTION_KEYS, *fence_option_names.SILENT_KEYS, *_WAYS.split()})
"""Connection and timing options, which do not select the target machine."""

_HOW_ENDS = ("_timeout", "_path", "_passwd", "_password", *fence_option_names.SECRET_ENDS)
_WORDS = {"A": "ipaddr", "U": "login", "P": "passwd", "N": "port"}


class FenceDeviceUse(Struct, frozen=True):
    """One device of a fence method, with all of its agent's options under normalized names."""

    node: str
    step: Element
    agent: str
    options: Mapping[str, str]


def check_shared_outlets(root: Element) -> Iterator[Finding]:
    """Yield the nodes that share a BMC or outlet: fencing one would power off the other and report success."""
    reported: set[tuple[str, str, str]] = set()
    for first, use, outlet in find_shared_outlets(root):
        device = use.step.get("name") or ""
        if (use.node, first.node, device) in reported:
            continue
        reported.add((use.node, first.node, device))
        at = f" at {_get_device_address(use)}" if _get_device_address(use) else ""
        which = f', outlet "{outlet}"' if outlet else ""
        yield error(
            use.step.spot,
            "I104",
            f'node {use.node}: fence device "{device}" also controls node {first.node} '
            f"({use.agent}{at}{which}), so fencing may power off the wrong node and leave the other "
            "running; give each node its own BMC or outlet",
        )


def find_shared_outlets(root: Element) -> Iterator[tuple[FenceDeviceUse, FenceDeviceUse, str]]:
    """Yield the first use of a BMC or outlet, each later use by another node, and the outlet.

    Only agents that are known to select their target by address and outlet are checked; others may use the node name.
    """
    owners: dict[tuple[object, ...], FenceDeviceUse] = {}
    for use in list_device_uses(root):
        for outlet in _list_outlets(use):
            first = owners.setdefault(
                (use.agent, _get_device_address(use), _list_other_target_options(use), outlet), use
            )
            if first.node != use.node:
                yield first, use, outlet


def check_required_options(root: Element) -> Iterator[Finding]:
    """Yield the fence devices that lack an option which their agent requires."""
    for use in list_device_uses(root):
        given = {
            "A": bool(_get_device_address(use)),
            "U": "login" in use.options,
            "P": any(name.startswith("passwd") or name == "identity_file" for name in use.options),
            "N": "port" in use.options or "uuid" in use.options,
        }
        lacking = [_WORDS[letter] for letter in REQUIRED_OPTIONS.get(use.agent, "") if not given[letter]]
        if lacking:
            yield warning(
                use.step.spot,
                "I105",
                f"fence device {use.step.get('name')}: {use.agent} fails without {', '.join(lacking)}; "
                "add the missing options",
            )


def list_device_uses(root: Element) -> Iterator[FenceDeviceUse]:
    """Yield every device of every method of every node."""
    devices = {device.get("name") or "": device for device in reversed(list_fence_device_elements(root))}
    for node in list_node_elements(root):
        for step in node.find_all("fence", "method", "device"):
            shared = devices.get(step.get("name") or "")
            if shared is not None:
                agent = agent_name(read_text_attribute(shared, "agent") or "")
                yield FenceDeviceUse(node.get("name") or "", step, agent, _merge_options(step, shared))


def _merge_options(step: Element, shared: Element) -> dict[str, str]:
    """Merge the normalized options. The shared device wins, because agents use the last duplicate."""
    options: dict[str, str] = {}
    for key, value in (*step.attributes, *shared.attributes):
        name = fence_option_names.normalize_option_name(key)
        name = fence_option_names.LATER_KEYS.get(name, (name,))[-1]
        if value.strip(BLANKS):
            options[_OLDER.get(name, name.replace("password", "passwd"))] = value.strip(BLANKS)
    return options


def _get_device_address(use: FenceDeviceUse) -> str:
    """Return the device's normalized address."""
    by_port = "port_as_ip" in use.options and read_flag(use.options["port_as_ip"]) is not False
    text = use.options.get("port" if by_port else "ipaddr", "")
    try:
        return str(ip_address(text))
    except ValueError:
        return text.lower().rstrip(".")


def _list_outlets(use: FenceDeviceUse) -> tuple[str, ...]:
    """Return the outlets by which a node is switched, "" for a device that has only one; none where it is not known."""
    needs = REQUIRED_OPTIONS.get(use.agent)
    if needs is None or ("A" in needs and not _get_device_address(use)):
        return ()
    if use.agent in BMC_AGENTS:
        return ("",)
    port = use.options.get("port", "")
    if not port and "N" in needs and "uuid" not in use.options:
        return ()
    return tuple(part.strip() for part in port.split(use.options.get("plug_separator", ",")))


def _list_other_target_options(use: FenceDeviceUse) -> tuple[tuple[str, str], ...]:
    """Return the other options that may select the target, such as a stack's switch or a forwarded BMC port."""
    return tuple(
        sorted(
            (name, value)
            for name, value in use.options.items()
            if name not in _HOW | {"ipaddr", "port"} and not name.endswith(_HOW_ENDS)
        )
    )
