"""The table of fence agents: what an agent controls, what proves that it has fenced a node, and whether `on` may follow.

An agent that is not listed may cut either power or access, because metadata do not always tell them apart.
Source: fence-agents 4.12.1 and 4.16.0, and commit 08047403 for the agents that were added later.
"""

from enum import Enum, auto

from msgspec import Struct
from msgspec.structs import replace

from standfast.conf.fencing.fence_option_names import normalize_option_name
from standfast.conf.model import Cluster, ClusterNode, FenceStep
from standfast.conf.syntax.values import read_flag


class OffProof(Enum):
    """What shows that a node is fenced, once its agent has reported success."""

    STATUS = auto()  # the agent's status action reports "off"
    SCSI_RESERVATION = auto()  # additionally, sg_persist finds a reservation on each disk
    MULTIPATH_RESERVATION = auto()  # additionally, mpathpersist does
    SBD_MESSAGE = auto()  # a majority of the disks has held the message for msgwait
    NOTHING = auto()  # the agent must succeed, but fences nothing


class DeviceKind(Enum):
    """What an agent talks to."""

    BMC = auto()  # it loses power together with its server
    HYPERVISOR = auto()  # it needs the guest's host, even through a central manager
    OUTLET = auto()  # it switches one of possibly several power supplies
    OTHER = auto()


class FenceEffect(Struct, frozen=True, kw_only=True):
    """What fencing by one agent does to a node."""

    kind: DeviceKind = DeviceKind.OTHER
    proof: OffProof = OffProof.STATUS
    needs_unfencing: bool = False  # the node keeps running, and asks for its access again when it joins
    may_power_on: bool = True  # False if "off" is reported while the node still runs
    has_checked_cycle: bool = True  # False if the result of method="cycle" does not show a completed reset
    is_known: bool = True  # False if the agent is not in the table
    # Its status "off" cannot stand for suspended, migrated, or an answer that the agent does not know.
    is_off_final: bool = False
    may_resume: bool = False  # it reports a suspended guest as "off", and its `on` resumes that guest
    stops_late: bool = False  # an `off` that has timed out is usually still being executed


_UNKNOWN = FenceEffect(is_known=False)
_FABRIC = FenceEffect(needs_unfencing=True, may_power_on=False)
_UNCHECKED_CYCLE = FenceEffect(has_checked_cycle=False)
_FINAL_OFF_AGENTS = """apc bladecenter cyberpower_ssh drac drac5 eaton_snmp hpblade idrac ilo ilo2 ilo3 ilo4 ilo5 imm
ipmilan ipmilanplus lab lindypdu redfish rsa rsb wti"""
_RESUMING_AGENTS = "ovm skalar vbox virsh vmrun vmware vmware_rest vmware_soap vmware_vcloud"
_OTHER_POWER_AGENTS = """aliyun alom amt amt_ws apc_snmp cdu cisco_ucs eaton_ssh ecloud emerson eps epsr2 esxi gce hds_cb
hetzner_cloud ibm_vpc ibmblade ibmz ilo_moonshot ilo_mp intelmodular ipdu ironic kubevirt ldom lpar netio
openstack ovh powerman raritan raritan_px3 rcd_serial rhevm shelly_gen2 tripplite_snmp virt vmware_vi vmware_vmrun
xenapi xvm zvm"""

_EFFECTS = {
    **{f"fence_{name}": FenceEffect() for name in _OTHER_POWER_AGENTS.split()},
    # It declares the actions of a power switch, but its `on` restores the network of a running machine.
    "fence_aws_vpc_net": FenceEffect(may_power_on=False),
    **{f"fence_{name}": FenceEffect(is_off_final=True) for name in _FINAL_OFF_AGENTS.split()},
    **dict.fromkeys(
        ("fence_brocade", "fence_cisco_mds", "fence_compute", "fence_ifmib", "fence_sanbox2"), _FABRIC
    ),
    # Both report "off" whenever the node's key is absent, although an unreserved disk accepts all writes.
    "fence_scsi": FenceEffect(proof=OffProof.SCSI_RESERVATION, needs_unfencing=True, may_power_on=False),
    "fence_mpath": FenceEffect(
        proof=OffProof.MULTIPATH_RESERVATION, needs_unfencing=True, may_power_on=False
    ),
    "fence_sbd": FenceEffect(proof=OffProof.SBD_MESSAGE),
    "fence_heuristics_ping": FenceEffect(proof=OffProof.NOTHING),
    **{f"fence_{name}": FenceEffect(may_resume=True) for name in _RESUMING_AGENTS.split()},
    **dict.fromkeys(("fence_aws", "fence_azure_arm"), FenceEffect(may_resume=True, stops_late=True)),
    **dict.fromkeys(
        ("fence_nutanix_ahv", "fence_pve"), FenceEffect(has_checked_cycle=False, may_resume=True)
    ),
    **dict.fromkeys(("fence_docker", "fence_ibm_powervs", "fence_zvmip"), _UNCHECKED_CYCLE),
    **dict.fromkeys(
        ("fence_ilo_ssh", "fence_ilo3_ssh", "fence_ilo4_ssh", "fence_ilo5_ssh"), _UNCHECKED_CYCLE
    ),
}
_KINDS = {
    DeviceKind.BMC: """alom amt amt_ws drac drac5 idrac ilo ilo2 ilo3 ilo3_ssh ilo4 ilo4_ssh ilo5 ilo5_ssh ilo_mp ilo_ssh
        imm ipmilan ipmilanplus redfish rsa rsb""",
    DeviceKind.HYPERVISOR: """docker esxi ldom pve vbox virsh virt vmrun vmware vmware_rest vmware_soap vmware_vi
        vmware_vmrun xenapi xvm zvm zvmip""",
    DeviceKind.OUTLET: """apc apc_snmp cdu cyberpower_ssh eaton_snmp eaton_ssh emerson eps epsr2 ipdu lindypdu netio
        raritan raritan_px3 shelly_gen2 tripplite_snmp wti""",
}
_EFFECTS |= {
    f"fence_{name}": replace(_EFFECTS[f"fence_{name}"], kind=kind)
    for kind, names in _KINDS.items()
    for name in names.split()
}
_EFFECTS_OF_FLAGS = {
    # It reports "off" once the network is blocked, and its `on` unblocks a machine that is still shutting down.
    ("fence_azure_arm", "network_fencing"): FenceEffect(may_power_on=False),
}

FABRIC_AGENTS = frozenset(name for name, effect in _EFFECTS.items() if effect.needs_unfencing)
"""The agents that only revoke access. An agent's metadata reveal further ones."""


def get_fence_effect(step: FenceStep) -> FenceEffect:
    """Return the effect of a device's agent with the device's options."""
    agent = step.agent.rpartition("/")[2]
    for option, value in step.arguments:
        effect = _EFFECTS_OF_FLAGS.get((agent, normalize_option_name(option)))
        if effect is not None and read_flag(value.strip()) is not False:
            return effect
    return _EFFECTS.get(agent, _UNKNOWN)


def can_be_miswired(agent: str) -> bool:
    """Return True if an agent is known to switch real power, so that a wrong address or plug stops another machine."""
    name = agent.rpartition("/")[2]
    effect = _EFFECTS.get(name, _UNKNOWN)
    return effect.is_known and effect.proof is OffProof.STATUS and effect.may_power_on and name != "fence_lab"


def find_shared_failure(node: ClusterNode) -> DeviceKind | None:
    """Return BMC or HYPERVISOR if one failure can take down both a node and all its fence methods, otherwise None.

    A method needs all of its devices. If a guest's fallback is its host's BMC, only a loss of power defeats both.
    """
    dependent = {DeviceKind.BMC, DeviceKind.HYPERVISOR}
    kinds = [{get_fence_effect(step).kind for step in method.steps} & dependent for method in node.methods]
    if not kinds or not all(kinds):
        return None
    return DeviceKind.BMC if {DeviceKind.BMC} in kinds else DeviceKind.HYPERVISOR


def needs_sbd_daemon(cluster: Cluster, nodeid: int) -> bool:
    """Return True if a node has a fence device that relies on the sbd daemon of that node."""
    methods = (method for node in cluster.nodes if node.nodeid == nodeid for method in node.methods)
    steps = (step for method in methods for step in method.steps)
    return any(get_fence_effect(step).proof is OffProof.SBD_MESSAGE for step in steps)
