"""Descriptions of the well-known fence agents, for choosing one.

The agents' own descriptions are not used for the list: reading them runs every agent, and many say only "IPMI".

Pure.
"""

from collections.abc import Iterable

from standfast.conf.fencing.fence_agent_quirks import PREFIX

_DESCRIPTIONS = {  # the most common come first
    "ipmilan": "Server BMC over IPMI: Dell iDRAC, HPE iLO, Lenovo, Supermicro",
    "redfish": "Server BMC over Redfish",
    "apc_snmp": "APC power switch (PDU) over SNMP",
    "vmware_rest": "VMware vCenter guests, over the REST API",
    "pve": "Proxmox VE guests",
    "virsh": "libvirt (KVM) guests, over SSH to the host",
    "aws": "Amazon EC2 instances",
    "azure_arm": "Microsoft Azure virtual machines",
    "gce": "Google Compute Engine instances",
    "scsi": "SCSI reservations on shared disks; cuts storage access",
    "watchdog": "Self-fencing by the node's watchdog; needs no other device",
    "disk": "Self-fencing by a watchdog and shared disks",
    "aliyun": "Alibaba Cloud instances",
    "alom": "Sun ALOM service processor",
    "amt": "Intel AMT (vPro)",
    "apc": "APC power switch (PDU) over SSH or Telnet",
    "bladecenter": "IBM BladeCenter over SSH or Telnet",
    "brocade": "Brocade Fibre Channel switch; cuts storage access",
    "cdu": "Sentry power switch (CDU)",
    "cisco_mds": "Cisco MDS Fibre Channel switch; cuts storage access",
    "cisco_ucs": "Cisco UCS blades",
    "compute": "OpenStack compute hosts, for instance recovery",
    "crosslink": "The other of two nodes, over a direct cable",
    "cyberpower_ssh": "CyberPower power switch (PDU) over SSH",
    "docker": "Docker containers",
    "drac": "Dell DRAC 4 BMC",
    "drac5": "Dell DRAC 5 BMC or CMC",
    "dummy": "Only for tests; does not fence",
    "eaton_snmp": "Eaton power switch (PDU) over SNMP",
    "ecloud": "ANS eCloud instances",
    "emerson": "Emerson power switch (PDU) over SNMP",
    "eps": "ePowerSwitch power switch",
    "esxi": "VMware ESXi guests, for RHCS configurations",
    "evacuate": "Evacuates the instances of an OpenStack compute host",
    "hds_cb": "Hitachi Compute Blade",
    "heuristics_ping": "A ping test that precedes another device; does not fence",
    "hpblade": "HPE BladeSystem",
    "ibm_powervs": "IBM Power Virtual Server instances",
    "ibm_vpc": "IBM Cloud VPC instances",
    "ibmblade": "IBM BladeCenter over SNMP",
    "ibmz": "IBM Z partitions",
    "idrac": "Dell iDRAC BMC over IPMI",
    "ifmib": "Ethernet switch ports over SNMP; cuts network access",
    "ilo": "HPE iLO BMC",
    "ilo2": "HPE iLO 2 BMC",
    **{f"ilo{number}": f"HPE iLO {number} BMC over IPMI" for number in (3, 4, 5)},
    **{f"ilo{number}_ssh": f"HPE iLO {number} BMC over SSH" for number in (3, 4, 5)},
    "ilo_moonshot": "HPE Moonshot chassis",
    "ilo_mp": "HPE Integrity iLO MP",
    "ilo_ssh": "HPE iLO BMC over SSH",
    "imm": "IBM or Lenovo IMM BMC over IPMI",
    "intelmodular": "Intel Modular Server",
    "ipdu": "IBM power switch (iPDU) over SNMP",
    "ipmilanplus": "Server BMC over IPMI 2.0",
    "ironic": "OpenStack Ironic bare-metal machines",
    "kdump": "Waits for a crashed node to report that it runs kdump",
    "kubevirt": "KubeVirt guests",
    "lab": "The power switch of a Standfast lab",
    "ldom": "Oracle VM Server for SPARC domains",
    "lindypdu": "Lindy power switch (PDU) over SNMP",
    "lpar": "IBM Power partitions, through an HMC",
    "manual": "An administrator confirms that the node is off; no automatic failover",
    "mpath": "SCSI reservations on multipath disks; cuts storage access",
    "netio": "Koukaam NETIO power switch",
    "openstack": "OpenStack instances",
    "ovh": "OVH dedicated servers",
    "powerman": "Devices that PowerMan controls",
    "raritan": "Raritan Dominion PX power switch (PDU)",
    "raritan_px3": "Raritan PX2 or PX3 power switch (PDU)",
    "rcd_serial": "A reset cable on a serial port",
    "rhevm": "oVirt or Red Hat Virtualization guests",
    "rsa": "IBM RSA II BMC",
    "rsb": "Fujitsu RSB BMC",
    "sanbox2": "QLogic SANbox2 Fibre Channel switch; cuts storage access",
    "sbd": "Self-fencing by the sbd daemon and shared disks",
    "skalar": "Skala-R guests",
    "tripplite_snmp": "Tripp Lite power switch (PDU) over SNMP",
    "vbox": "VirtualBox guests",
    "virt": "libvirt (KVM) guests, through fence_virtd",
    "vmrun": "VMware guests, through vmrun",
    "vmware": "VMware guests, through the Perl API or vmrun",
    "vmware_soap": "VMware vCenter or ESXi guests, over the SOAP API",
    "vmware_vcloud": "VMware vCloud Director guests",
    "wti": "WTI power switch (PDU)",
    "xenapi": "XenServer or XCP-ng guests",
    "xvm": "libvirt (KVM) guests, through fence_virtd by multicast",
    "zvmip": "IBM z/VM guests",
}
KNOWN_AGENTS = {PREFIX + name: text for name, text in _DESCRIPTIONS.items()}


def describe_fence_agents(names: Iterable[str]) -> dict[str, str]:
    """Return the description of each agent, with the common agents first and unknown ones last."""
    wanted = set(names)
    known = {name: text for name, text in KNOWN_AGENTS.items() if name in wanted}
    return known | dict.fromkeys(sorted(wanted - known.keys()), "")
