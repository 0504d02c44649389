"""Corrections to the metadata of third-party fence agents, which is partly overstated and partly incomplete.

Source: each agent's `validate-all`.
"""

from collections.abc import Collection, Mapping

from standfast.conf.checks.machine import MachineFacts
from standfast.conf.fencing.fence_effects import FABRIC_AGENTS

PREFIX = "fence_"
"""The file name prefix of fence agents. No other program is run as an agent."""

COMMANDS = frozenset({"fence_node", "fence_tool"})
"""Commands that have the prefix but are not agents."""

MANUAL = frozenset({"fence_manual", "fence_ack_manual"})
WATCHDOG = "fence_watchdog"

BMC_AGENTS = frozenset(
    f"{PREFIX}{name}"
    for name in (
        *("alom", "amt", "drac", "idrac", "ilo", "ilo2", "ilo3", "ilo3_ssh", "ilo4", "ilo4_ssh", "ilo5"),
        *("ilo5_ssh", "ilo_mp", "ilo_ssh", "imm", "ipmilan", "ipmilanplus", "redfish", "rsa", "rsb"),
    )
)
"""BMC agents, which control a single machine and ignore the outlet option."""

_NEEDS = {
    "A": "idrac ilo3 ilo4 ilo5 imm ipmilan ipmilanplus powerman",
    "AN": (
        "apc_snmp cisco_mds docker eaton_snmp emerson eps ibmblade ifmib intelmodular ipdu lindypdu tripplite_snmp wti"
    ),
    "AP": "amt",
    "APN": "pve",
    "AUN": "lpar zvmip",
    "AUP": ("alom drac drac5 ilo ilo2 ilo3_ssh ilo4_ssh ilo5_ssh ilo_mp ilo_ssh redfish rsa rsb vmware"),
    "AUPN": (
        "apc bladecenter brocade cdu cisco_ucs cyberpower_ssh esxi hds_cb hpblade ibmz ilo_moonshot ldom netio raritan "
        "raritan_px3 rhevm sanbox2 skalar vbox virsh vmware_rest vmware_soap vmware_vcloud"
    ),
    "N": "aliyun aws azure_arm gce ibm_powervs ibm_vpc kubevirt virt vmrun xvm",
    "UPN": "ironic",
}
REQUIRED_OPTIONS: Mapping[str, str] = {
    f"{PREFIX}{name}": letters for letters, names in _NEEDS.items() for name in names.split()
}
"""Required options by agent: A address, U login, P password or key, N outlet."""

_NO_SUCCESSOR = "baytech bullpap cpint egenera mcdata nss_wrapper rackswitch rps10 vixel xcat"
DISCONTINUED_AGENTS: Mapping[str, str] = {
    **{
        f"{PREFIX}{name}": "it was discontinued without a replacement; use another device"
        for name in _NO_SUCCESSOR.split()
    },
    **{
        f"{PREFIX}{name}": f"it was replaced by {PREFIX}{later}"
        for name, later in (
            *(("esxi", "vmware_soap"), ("vmware_vi", "vmware_soap"), ("vmware_vmrun", "vmrun")),
            *(("rib", "ilo"), ("zvm", "zvmip")),
        )
    },
    **dict.fromkeys(("fence_virt", "fence_xvm"), "install the package fence-virt"),
}
"""Advice for RHEL 4 to 6 agents that were discontinued or moved."""


def agent_name(agent: str) -> str:
    """Return the file name of an agent, which may be given as a path."""
    return agent.rpartition("/")[2]


def is_fabric_fencing(actions: Collection[str], *, is_automatic: bool) -> bool:
    """Whether an agent takes a node's access to the storage or network, not its power: the node goes on running.

    Such an agent has no reboot. `is_automatic`: its metadata say that a node needs its "on" when it starts. Read in
    fence-agents 4.12.1, fencing.py (fabric_fencing).
    """
    return is_automatic or ("on" in actions and "reboot" not in actions)


def needs_unfencing(agent: str, machine: MachineFacts) -> bool:
    """Return whether the agent revokes storage or network access, according to its metadata or its name."""
    return machine.unfenced.get(agent, agent_name(agent) in FABRIC_AGENTS)


def is_fence_agent(agent: str) -> bool:
    """Return whether a program may be run as a fence agent. Passing `-o metadata` to any other is unsafe."""
    name = agent_name(agent)
    return name.startswith(PREFIX) and name not in COMMANDS
