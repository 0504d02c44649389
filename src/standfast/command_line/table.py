"""The command table: the name, summary and module of every program and subcommand.

To add a command, add a row here and decorate its function with `declaration.Command`. A module is imported only when its
command runs. A row without a module is declared in its parent's module, and a row without a summary is not listed.
"""

MAIN_PROGRAM = "standfast"

# fmt: off
SECTIONS: dict[str, tuple[tuple[str, ...], ...]] = {
    "Status and troubleshooting": (
        ("status", "Show nodes, services and current problems", "standfast.cli.services.status"),
        ("doctor", "Run health checks on this node and suggest fixes", "standfast.cli.doctor.doctor"),
        ("report", "Summarize recent outages, fencing and changes", "standfast.cli.ledger.report"),
        ("history", "List recent events and decisions", "standfast.cli.ledger.history"),
        ("why", "Explain the current or past placement of a service", "standfast.cli.ledger.why"),
        ("why-not", "Explain why a service is not running on a node", "standfast.cli.ledger.why"),
        ("why-fenced", "Explain why and how a node was fenced", "standfast.cli.ledger.why_fenced"),
        ("forecast", "Predict failovers and find single points of failure", "standfast.cli.services.forecast"),
        ("replay", "Replay a daemon's recording and show each decision", "standfast.replay.program"),
        ("support", "Create a support bundle (passwords redacted)", "standfast.cli.support.support"),
        ("version", "Show the installed and running versions, or check a downgrade", "standfast.cli.config.downgrade"),
    ),
    "Services": (
        ("service", "Enable, disable, freeze or unfreeze a service permanently", "standfast.cli.services.service"),
        ("service enable", "Start a service now and whenever the cluster starts"),
        ("service disable", "Stop a service, and keep it stopped until it is enabled"),
        ("service freeze", "Do not check, start, stop or move a service until it is unfrozen"),
        ("service unfreeze", "Manage a frozen service again"),
        ("move", "Move a service to another node (switchover)", "standfast.cli.services.move"),
        ("adopt", "Generate a service definition for a server on this machine", "standfast.agents.adopt.__main__"),
    ),
    "Application locks": (
        ("lock", "Run a command while holding a cluster-wide lock", "standfast.cli.locks"),
        ("locks", "List the holders and waiters of cluster-wide locks", "standfast.cli.locks"),
    ),
    "Nodes": (
        ("cluster", "Set up, start, stop, back up and restore the whole cluster", "standfast.cli.cluster.groups"),
        ("node", "Add, remove and replace nodes, or put them in standby", "standfast.cli.cluster.groups"),
        ("node standby", "Move a node's services off and assign no new ones", "standfast.cli.services.drain"),
        ("node unstandby", "Let a node run services again", "standfast.cli.services.drain"),
        ("node step", "Run one setup step on this machine (for automation)", "standfast.ricci.node_steps"),
        ("up", "Start corosync and the daemon, and join the cluster", "standfast.node.startstop.up"),
        ("down", "Move this node's services off, and stop the daemon and corosync", "standfast.node.startstop.down"),
        ("leave", "Stop this node's services, leave the cluster and stop the daemon", "standfast.cli.membership.leave"),
        ("drain", "Put a node in standby: move its services off and assign no new ones", "standfast.cli.services.drain"),
        ("undrain", "Take a node out of standby", "standfast.cli.services.drain"),
        ("attribute", "List, read, set and delete node attributes", "standfast.cli.services.attribute"),
        ("attribute list", "List the attributes of all nodes"),
        ("attribute get", "Print the value of an attribute"),
        ("attribute set", "Set an attribute, by default so that it survives a cold start"),
        ("attribute delete", "Delete the transient and durable values of an attribute"),
        ("reboot", "Move this node's services off, leave the cluster and reboot", "standfast.cli.membership.reboot"),
        ("rollout", "Perform a rolling upgrade or reboot, one node at a time", "standfast.cli.rollout.rollout"),
        ("daemon", "Restart this node's daemon without stopping services", "standfast.cli.membership.daemon_restart"),
        ("daemon restart", "Restart the daemon with the installed version; services keep running"),
        ("fence", "Show the fencing (STONITH) history and test fence devices", "standfast.cli.fencing.standfast_fence"),
        ("fence history", "List the fencing operations known to this node, oldest first"),
        ("fence check", "Query every fence device from every node, without fencing anything"),
        ("fence drill", "Test fencing by powering off a member that runs no services"),
        ("fence disk", "Manage the shared disks of fence_disk", "standfast.cli.fencing.fence_disk"),
        ("fence disk init", "Initialize empty disks for fencing"),
        ("fence disk list", "Show the UUID, nodes and messages of fence disks"),
        ("fence why", ""),
    ),
    "Configuration": (
        ("check", "Validate a cluster.conf", "standfast.cli.config.check"),
        ("plan", "Preview the effect of a new cluster.conf on the running cluster", "standfast.cli.config.plan"),
        ("apply", "Activate a new cluster.conf on all members", "standfast.cli.config.plan"),
        ("reconfigure", "Apply a change that requires a full cluster stop", "standfast.cli.config.offline_reconfigure"),
        ("config", "Show, compare and roll back versions of cluster.conf", "standfast.cli.config.config"),
        ("config history", "List the versions stored on this node and their changes"),
        ("config show", "Print a version with its passwords redacted"),
        ("config diff", "Compare two versions, or the local file with the active version"),
        ("config rollback", "Activate an earlier version under a new version number"),
        ("config example", "Print an example with two nodes, fencing and three services"),
        ("place", "Show where each service of a cluster.conf would run", "standfast.node.offline.placement_command"),
        ("ports", "List the ports that firewalls must allow", "standfast.cli.config.ports"),
        ("keygen", "Generate the cluster's authentication key", "standfast.node.corosync.keygen"),
        ("names", "List node, service, fence device or domain names for scripts", "standfast.cli.config.completion_names"),
    ),
    "Shared storage": (
        ("storage", "Set up and inspect GFS2, shared LVM and the quorum disk", "standfast.cli.storage.group"),
        ("storage status", "Show disks, lockspaces and mounts, and what they wait for", "standfast.cli.storage.status"),
        ("storage check", "Check that all nodes see the same disk", "standfast.cli.storage.features"),
        ("storage create", "Create a GFS2 file system and mount it on all nodes", "standfast.cli.storage.create"),
        ("storage enable", "Start using the lock manager, shared LVM or a quorum disk", "standfast.cli.storage.features"),
        ("storage disable", "Stop using the lock manager, shared LVM or a quorum disk", "standfast.cli.storage.features"),
    ),
    "Web console and monitoring": (
        ("console", "Run the web UI and REST API for one or more clusters", "standfast.console.program"),
        ("pair", "Authorize a console to manage this node", "standfast.ricci.pair"),
        ("alerts", "Send email and webhook notifications", "standfast.monitoring.alerts_program"),
        ("metrics", "Export node and cluster metrics to Prometheus", "standfast.monitoring.metrics_program"),
    ),
    "Network boot and testing": (
        ("boot", "Boot diskless nodes from a shared image", "standfast.boot.program"),
        ("boot init", "Set up this machine as the boot server of a network", "standfast.boot.commands.init"),
        ("boot image", "Build, select, compare and remove boot images", "standfast.boot.commands.image"),
        ("boot image build", "Build an image with the latest packages and this release of Standfast"),
        ("boot image list", "List the images and the nodes that boot them"),
        ("boot image use", "Select the image for all nodes that are not pinned"),
        ("boot image pin", "Pin nodes to an image, for example to test it"),
        ("boot image remove", "Remove an unused image"),
        ("boot image shell", "Open a shell in an image, and save the changes as a new image"),
        ("boot image adopt", "Import an existing NFS root without changing it"),
        ("boot image verify", "Verify image files as a booting node does"),
        ("boot image diff", "Compare the packages of two images"),
        ("boot node", "Add, change, power and remove diskless nodes", "standfast.boot.commands.node"),
        ("boot node add", "Add nodes with their addresses, keys and cluster.conf entries"),
        ("boot node set", "Change the group, image, root file system or MAC address of nodes"),
        ("boot node remove", "Remove nodes from the boot server and from cluster.conf"),
        ("boot node list", "List the nodes"),
        ("boot node show", "Show a node's settings and recent boots"),
        ("boot node admit", "Allow nodes to register again after a hardware change"),
        ("boot node console", "Open a node's serial console through its fence device"),
        ("boot node on", "Power nodes on through their fence devices"),
        ("boot node off", "Power nodes off through their fence devices"),
        ("boot node reboot", "Power-cycle nodes through their fence devices"),
        ("boot status", "Show each node's boot stage and image, and unknown machines", "standfast.boot.commands.status"),
        ("boot overlay", "Show and push the files that are added to a node's image", "standfast.boot.commands.overlay"),
        ("boot overlay show", "List the files that a node receives, or print one"),
        ("boot overlay push", "Copy your overlay files to running nodes"),
        ("boot rollout", "Reboot nodes into the selected image, one at a time", "standfast.boot.commands.rollout"),
        ("boot check", "Find problems that prevent nodes from booting", "standfast.boot.commands.check"),
        ("boot apply", "Apply edited settings to the boot server", "standfast.boot.commands.apply"),
        ("boot mirror", "Set up this machine as a secondary boot server", "standfast.boot.commands.mirror"),
        ("boot serve", "Admit machines and track boots and cluster.conf (run by systemd)", "standfast.boot.commands.serve"),
        ("boot follow-config", "Stream cluster.conf to the calling boot server", "standfast.boot.commands.follow_config"),
        ("lab", "Run a complete test cluster on this machine", "standfast.lab.__main__"),
        ("lab up", "Start the lab"),
        ("lab status", "Show the nodes' power, daemons and addresses, and any cut links"),
        ("lab exec", "Run a command on a node or on the client machine"),
        ("lab shell", "Open a shell on a node"),
        ("lab kill", "Simulate a power failure: kill all processes of a node"),
        ("lab freeze", "Suspend all processes of a node"),
        ("lab thaw", "Resume a frozen node"),
        ("lab power-on", "Power a node on"),
        ("lab daemon", "Start, stop (SIGTERM) or kill (SIGKILL) only a node's daemon"),
        ("lab cut", "Cut the link between two nodes"),
        ("lab heal", "Restore all links"),
        ("lab disk", "Make the shared disks fail, hang or recover for one node"),
        ("lab logs", "Show the daemons' logs"),
        ("lab down", "Remove the lab's processes, namespaces and files"),
    ),
    "Run by other programs": (
        ("snmp", "Answer snmpd's requests about the cluster", "standfast.monitoring.snmp_program"),
        ("claim-guests", "Prevent libvirt from starting cluster guests at boot", "standfast.agents.guests.claim_guests"),
        ("storage-service", "Start or stop clvmd or gfs2 for systemd", "standfast.agents.dlm.init_service"),
        ("drbd-fence-peer", "Fence a disconnected DRBD peer", "standfast.agents.storage.drbd_fence_peer"),
    ),
}
"""The subcommands of `standfast`, grouped as in its help."""

_RHCS = "standfast.command_line.rhcs"
PROGRAMS: tuple[tuple[str, ...], ...] = (
    (MAIN_PROGRAM, "Manage a high-availability cluster", "standfast.cli.standfast"),
    ("standfastd", "Run the cluster daemon of a node", "standfast.node.daemon.program"),
    ("standfast-ricci", "Run the management agent through which consoles reach a node", "standfast.ricci.program"),
    ("clustat", "Show the members and services of the cluster", _RHCS),
    ("clusvcadm", "Start, stop and relocate services", _RHCS),
    ("clulog", "Write a message to the cluster log", _RHCS),
    ("clufindhostname", "Look up a host name or an IP address", _RHCS),
    ("rg_test", "Inspect and test resource trees and agents", _RHCS),
    ("fence_ack_manual", "Confirm manually that a node is powered off", _RHCS),
    ("fence_node", "Fence a node through its configured devices", _RHCS),
    ("fence_tool", "Show or wait for the fence domain", _RHCS),
    ("mkqdisk", "Create and list quorum disks", _RHCS),
    ("qdiskd", "Run the quorum disk daemon of a node", _RHCS),
    ("cman_tool", "Manage cluster membership and votes", _RHCS),
    ("cman_tool join", "Start this node's daemon and join the cluster"),
    ("cman_tool leave", "Leave the cluster, unless services run on this node"),
    ("cman_tool kill", "Kill nodes and their services immediately; they are then fenced"),
    ("cman_tool expected", "Set the expected votes, even without quorum"),
    ("cman_tool votes", "Set a node's votes until the next configuration change"),
    ("cman_tool version", "Show the protocol and configuration versions"),
    ("cman_tool wait", "Wait until the daemon responds"),
    ("cman_tool status", "Show the cluster, its votes and its quorum"),
    ("cman_tool nodes", "List the nodes"),
    ("cman_tool services", "Show the fence domain and the other groups"),
    ("cman_tool debug", "Enable or disable debug logging in this node's daemon"),
    ("ccs_config_dump", "Print the cluster configuration", _RHCS),
    ("ccs_config_validate", "Validate a cluster.conf", _RHCS),
    ("ccs_test", "Query the active configuration", _RHCS),
    ("ccs_tool", "Edit and activate cluster.conf, as on RHEL 5", _RHCS),
    ("ccs_tool help", "Show this help"),
    ("ccs_tool create", "Write a new cluster.conf"),
    ("ccs_tool addnode", "Add a node"),
    ("ccs_tool delnode", "Remove a node"),
    ("ccs_tool addfence", "Add a fence device"),
    ("ccs_tool delfence", "Remove a fence device"),
    ("ccs_tool addnodeids", "Assign an ID to every node that has none"),
    ("ccs_tool lsnode", "List the nodes"),
    ("ccs_tool lsfence", "List the fence devices"),
    ("ccs_tool update", "Activate a file on all members"),
    ("ccs_tool query", "Print values from the file"),
    ("ccs_tool upgrade", "Not supported"),
    ("ccs", "Edit and activate cluster.conf, as on RHEL 6", "standfast.cli.config.ccs_usage"),
    ("fence_disk", "Fence a node through shared disks and its watchdog", "standfast.agents.fence_disk"),
    ("fence_esxi", "Fence virtual machines on VMware ESXi and vCenter", "standfast.agents.fence_esxi"),
    ("fence_lab", "Fence the nodes of a local test cluster", "standfast.agents.fence_lab"),
    ("fence_manual", "Fence a node by waiting for an operator", "standfast.agents.fence_manual"),
    ("fence_vmrun", "Fence virtual machines on VMware Workstation and Fusion", "standfast.agents.fence_vmrun"),
    ("fence_watchdog", "Fence a node by waiting for its watchdog", "standfast.agents.fence_watchdog"),
)
# fmt: on

_ROWS = {
    **{row[0]: row for row in PROGRAMS},
    **{f"{MAIN_PROGRAM} {row[0]}": row for rows in SECTIONS.values() for row in rows},
}


def get_summary(name: str) -> str:
    """Return the one-line summary of a command, given its full name such as "standfast config show"."""
    return _ROWS[name][1]


def get_module_name(name: str) -> str:
    """Return the name of the module that declares a command."""
    row = _ROWS[name]
    return row[2] if len(row) > 2 else get_module_name(name.rpartition(" ")[0])


def list_subcommands(name: str, *, with_hidden: bool = False) -> dict[str, str]:
    """Return the summaries of a command's direct subcommands, by the last word of their names; for "", the programs."""
    rows = ((*full_name.rpartition(" "), row[1]) for full_name, row in _ROWS.items())
    return {word: summary for parent, _, word, summary in rows if parent == name and (summary or with_hidden)}
