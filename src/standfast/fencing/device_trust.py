"""Distrusted fence devices: those that have reported a node as off while it was running.

See docs/dev/decisions/fence-device-trust.md.
"""

from collections.abc import Collection, Iterable
from enum import StrEnum

from msgspec import Struct, json

from standfast.checksums import compute_checksum
from standfast.conf.fencing.fence_agent_quirks import MANUAL, WATCHDOG, agent_name
from standfast.conf.fencing.fence_effects import DeviceKind, OffProof, get_fence_effect
from standfast.conf.fencing.fence_option_names import (
    ACTION_KEYS,
    ADDRESS_KEYS,
    LOGIN_KEYS,
    PASSWORD_KEYS,
    PLUG_KEYS,
    TIMEOUT_SUFFIXES,
    normalize_option_name,
)
from standfast.conf.fencing.self_fencing import is_self_fencing
from standfast.conf.model import ClusterNode, FenceMethod, FenceStep
from standfast.conf.redact import redact_arguments
from standfast.fencing.metadata import AgentMetadata
from standfast.ids import NodeId

_ACCESS_KEYS = ACTION_KEYS | LOGIN_KEYS | PASSWORD_KEYS
_SCOPE_KEYS = """crn instance managed namespace project region region_name resourcegroup suborg subscriptionid switch
systems_uri target vmware_datacenter zone"""  # they select a machine together with the address and the plug
_OUTLET_KEYS = {
    **dict.fromkeys(
        (
            *ADDRESS_KEYS,
            "address",
            "auth_url",
            "host",
            "hostname",
            "multicast_address",
            "server",
            "session_url",
            "url",
        ),
        "address",
    ),
    **dict.fromkeys((*PLUG_KEYS, "domain", "outlet", "vm"), "plug"),
    **dict.fromkeys(("ipport", "telnet_port", "udpport"), "ipport"),
    **{name: name for name in _SCOPE_KEYS.split()},
}
_STANDARD_PORTS = frozenset({"22", "23", "80", "161", "443", "623"})  # they select a protocol, not a machine


class EvidenceKind(StrEnum):
    """What a comparison of a device's answer with the membership has shown."""

    REPORTS_OFF = "reports-off"  # its status was "off" while the node ran
    REPORTS_ON = "reports-on"  # ends REPORTS_OFF
    WRONG_MACHINE = "wrong-machine"  # switching showed that it does not control the node
    RIGHT_MACHINE = (
        "right-machine"  # a requested fencing has powered the node off or reset it; ends WRONG_MACHINE
    )


class DeviceEvidence(Struct, frozen=True, kw_only=True):
    """An observation about one outlet, BMC or guest of a node. `target` comes from `compute_target_digest`."""

    nodeid: NodeId
    device: str
    target: str
    kind: EvidenceKind
    text: str = ""  # the cause and the remedy, if the device is wrong; the driver of a proven watchdog


def build_evidence(nodeid: NodeId, step: FenceStep, kind: EvidenceKind, text: str = "") -> DeviceEvidence:
    """Return an observation about one of a node's devices."""
    return DeviceEvidence(
        nodeid=nodeid, device=step.device, target=compute_target_digest(step), kind=kind, text=text
    )


def compute_target_digest(step: FenceStep) -> str:
    """Return the key under which evidence about a device's settings is sent and stored. It must never change."""
    settings = sorted(
        (name, value)
        for key, value in redact_arguments(step.arguments, "device")
        if (name := normalize_option_name(key)) not in _ACCESS_KEYS and not name.endswith(TIMEOUT_SUFFIXES)
    )
    return compute_checksum(json.encode((step.agent, settings)), size=8)


def compute_outlet_digest(step: FenceStep) -> str:
    """Return a digest of what a device switches: its plug and its address, or its agent if it has no address."""
    options: dict[str, tuple[str, str]] = {}
    for key, value in redact_arguments(step.arguments, "device"):
        name = normalize_option_name(key)
        if (kind := _OUTLET_KEYS.get(name)) and value.strip():
            # Only synonyms override each other. An agent may have both an `outlet` and a TCP `port`.
            options[kind if name in PLUG_KEYS | ADDRESS_KEYS else f"--{name}"] = kind, value.strip()
    outlet = set(options.values()) - {("ipport", port) for port in _STANDARD_PORTS}
    if all(kind != "address" for kind, _ in outlet):
        outlet.add(("address", agent_name(step.agent)))
    return compute_checksum(json.encode(sorted(outlet)), size=8)


def list_power_agents(node: ClusterNode) -> set[str]:
    """Return the agents of a node's power devices. Plugs or addresses can be swapped among the users of one agent."""
    return {step.agent for method in node.methods for step in method.steps if is_power_device(step)}


def is_power_device(step: FenceStep, metadata: AgentMetadata | None = None) -> bool:
    """Return True if the device's "off" means that the node has no power, as opposed to no storage or no lease."""
    effect = get_fence_effect(step)
    return (
        effect.proof is OffProof.STATUS
        and effect.may_power_on
        and not (metadata is not None and metadata.is_fabric_fencing)
        and not is_self_fencing(step)
        and agent_name(step.agent) not in {*MANUAL, WATCHDOG}
    )


def update_distrust(known: DeviceEvidence | None, new: DeviceEvidence) -> DeviceEvidence | None:
    """Return the evidence against a device after a new observation, or None if the device is trusted."""
    if known is not None and known.kind is EvidenceKind.WRONG_MACHINE:
        # Its status is that of another machine.
        return None if new.kind is EvidenceKind.RIGHT_MACHINE else known
    if new.kind is EvidenceKind.RIGHT_MACHINE:
        return known  # a method also works if one of its supplies is dead
    return None if new.kind is EvidenceKind.REPORTS_ON else new


def find_distrust(distrusted: Collection[DeviceEvidence], step: FenceStep) -> DeviceEvidence | None:
    """Return the evidence against a device, given that against all devices of its node."""
    return next((evidence for evidence in distrusted if evidence.target == compute_target_digest(step)), None)


def explain_distrusted_method(distrusted: Collection[DeviceEvidence], steps: Iterable[FenceStep]) -> str:
    """Return why these devices together cannot confirm that their node is off, or "".

    One trusted power device suffices, because the others may be power supplies that are really off.
    """
    found = [find_distrust(distrusted, step) for step in steps if is_power_device(step)]
    first = found[0] if found and all(found) else None
    return "" if first is None else f'device "{first.device}" is not trusted: {first.text}'


def select_retested(distrusted: Iterable[DeviceEvidence]) -> list[DeviceEvidence]:
    """Return the evidence that only a requested fencing of the running node can refute."""
    return [evidence for evidence in distrusted if evidence.kind is EvidenceKind.WRONG_MACHINE]


def order_methods(
    methods: Iterable[FenceMethod], retested: Collection[DeviceEvidence], *, is_drill: bool
) -> list[tuple[int, FenceMethod]]:
    """Return the methods with their indexes. Those that are retested come first in a drill, and otherwise last."""
    return sorted(
        enumerate(methods),
        key=lambda pair: any(find_distrust(retested, step) for step in pair[1].steps) != is_drill,
    )


def describe_false_off(name: str) -> str:
    """Return the cause and the remedy for a power device whose status is "off" while its node runs."""
    return (
        f"it reports the running node {name} as off; unless that is a dead power supply, "
        "correct its plug or address with: standfast fence device set"
    )


def list_wrong_machine_evidence(
    node: ClusterNode, steps: Collection[FenceStep], lost: Collection[ClusterNode]
) -> tuple[DeviceEvidence, ...]:
    """Return the evidence from a fencing that `node` has survived, and during which the nodes `lost` failed.

    Since these plugs feed a lost node, the plugs that are configured for that node must be wrong too.
    """
    instead = (
        f", and {', '.join(cluster_node.name for cluster_node in lost)} went down instead" if lost else ""
    )
    # The outlet may be the right one, and feed only one of two power supplies.
    supplies = "" if lost else "put the outlets of all its power supplies into one method, or "
    if not any(get_fence_effect(step).kind is DeviceKind.OUTLET for step in steps):
        supplies = ""
    agents = {step.agent for step in steps}
    wrong = [(node, step) for step in steps] + [
        (cluster_node, step)
        for cluster_node in lost
        for method in cluster_node.methods
        for step in method.steps
        if step.agent in agents
    ]
    return tuple(
        build_evidence(
            cluster_node.nodeid,
            step,
            EvidenceKind.WRONG_MACHINE,
            f"{node.name} kept running when it was fenced{instead}; "
            f"{supplies}correct the plugs, addresses or cables, then run: standfast fence drill {cluster_node.name}",
        )
        for cluster_node, step in wrong
    )
