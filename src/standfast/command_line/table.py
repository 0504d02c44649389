"""The command table: the name, summary and module of every program and subcommand.

To add a command, add a row here and decorate its function with `declaration.Command`. A module is imported only when its
command runs. A row without a module is declared in its parent's module. A name that ends in an option, such as
"report --events", is a form: a command of its own, which that option selects.
A command runs through the console only if `remote_table.py` lists it.
"""

from collections.abc import Mapping, Sequence
from functools import cache

MAIN_PROGRAM = "standfast"

# fmt: off
SECTIONS: dict[str, tuple[tuple[str, ...], ...]] = {
    "Status and troubleshooting": (
        ("status", "Show nodes, services and current problems", "standfast.cli.services.status"),
        ("why", "Explain a service's placement or a node's fencing", "standfast.cli.ledger.why"),
        ("why --node", "Explain why a node is offline or was fenced", "standfast.cli.ledger.why_fenced"),
        ("report", "Summarize outages and changes, list events, or create a support bundle", "standfast.cli.ledger.report"),
        ("report --events", "List recent events and decisions", "standfast.cli.ledger.history"),
        ("report --bundle", "Create a support bundle (passwords redacted)", "standfast.cli.support.support"),
        ("problem", "List and acknowledge problems", "standfast.cli.services.problem"),
        ("problem list", "List the current problems with their keys and acknowledgements"),
        ("problem acknowledge", "Silence the alerts about a known problem for a time"),
        ("problem unacknowledge", "Withdraw an acknowledgement"),
        ("doctor", "Run health checks on this node and suggest fixes", "standfast.cli.doctor.doctor"),
        ("forecast", "Predict failovers and find single points of failure", "standfast.cli.services.forecast"),
        ("forecast --file", "Show where the services of a file would run", "standfast.node.offline.placement_command"),
        ("wait", "Wait until the cluster has settled, and report its health", "standfast.cli.services.wait"),
    ),
    "Cluster and nodes": (
        ("cluster", "Set up, start, stop, update and back up the whole cluster", "standfast.cli.cluster.groups"),
        ("cluster setup", "Check machines, and make them a running cluster", "standfast.cli.cluster.setup"),
        ("cluster start", "Start all nodes", "standfast.cli.cluster.start_stop"),
        ("cluster stop", "Stop all services in dependency order, then all nodes", "standfast.cli.cluster.start_stop"),
        ("cluster destroy", "Stop the cluster, and remove it from all nodes", "standfast.cli.cluster.start_stop"),
        ("cluster rotate-key", "Replace the cluster key without interrupting services", "standfast.cli.cluster.rotate_key"),
        ("cluster test", "Run every service on every node, fence each node, and report", "standfast.cli.acceptance.command"),
        ("cluster backup", "Save the configuration and key in an archive", "standfast.cli.cluster.backup"),
        ("cluster restore", "Install a backup on all nodes", "standfast.cli.cluster.backup"),
        ("cluster keygen", "Generate the cluster's authentication key", "standfast.node.corosync.keygen"),
        ("cluster maintenance", "Suspend and resume monitoring, recovery and fencing", "standfast.cli.cluster.maintenance"),
        ("cluster maintenance on", "Leave all services running, but stop managing them"),
        ("cluster maintenance off", "Probe all services, show the differences, and manage them again"),
        ("cluster rollout", "Perform a rolling upgrade or reboot, one node at a time", "standfast.cli.rollout.rollout"),
        ("cluster link", "Manage redundant links between the nodes", "standfast.cli.admin.cluster_settings"),
        ("cluster link list", "List the links and their addresses"),
        ("cluster link add", "Add a link"),
        ("cluster link set", "Change the addresses or settings of a link"),
        ("cluster link remove", "Remove the last link"),
        ("cluster quorum", "Manage the quorum device and the expected votes", "standfast.cli.cluster.quorum_device"),
        ("cluster quorum device", "Add and remove a quorum server without interrupting services"),
        ("cluster quorum device add", "Use a corosync-qnetd server, and create the certificates"),
        ("cluster quorum device remove", "Stop using the quorum server, and delete the certificates"),
        ("cluster quorum expect", "Regain quorum without lost nodes", "standfast.cli.membership.expected_votes"),
        ("cluster ports", "List the ports that firewalls must allow", "standfast.cli.admin.ports"),
        ("cluster import", "Translate the configuration of another cluster manager", "standfast.cli.migration.command"),
        ("cluster import pacemaker", "Translate a Pacemaker cluster into a cluster.conf"),
        ("cluster version", "Show the versions in use, or check a downgrade", "standfast.cli.config.downgrade"),
        ("node", "Add, remove, start and stop nodes, or put them in standby", "standfast.cli.cluster.groups"),
        ("node add", "Add a machine to the running cluster", "standfast.cli.cluster.nodes"),
        ("node remove", "Remove a node from the running cluster", "standfast.cli.cluster.nodes"),
        ("node replace", "Set up a new machine in the place of a lost node", "standfast.cli.cluster.nodes"),
        ("node set", "Change a node's votes, capacity or static attributes", "standfast.cli.admin.node_settings"),
        ("node standby", "Move a node's services off and assign no new ones", "standfast.cli.services.standby"),
        ("node unstandby", "Let a node run services again", "standfast.cli.services.standby"),
        ("node maintenance", "Stop managing the services of one node", "standfast.cli.services.node_maintenance"),
        ("node maintenance on", "Freeze the node's services, and assign no new ones"),
        ("node maintenance off", "Manage the node's services again"),
        ("node start", "Start this node or the named ones, and join the cluster",
         "standfast.node.startstop.start_command"),
        ("node stop", "Stop this node or the named ones, after moving their services",
         "standfast.node.startstop.stop_command"),
        ("node reboot", "Move this node's services off, leave the cluster and reboot", "standfast.cli.membership.reboot"),
        ("node restart-daemon", "Restart the daemon; services keep running", "standfast.cli.membership.daemon_restart"),
        ("node debug", "Enable or disable debug logging on this node", "standfast.cli.membership.debug_logging"),
        ("node pair", "Authorize a console to manage this node", "standfast.ricci.pair"),
        ("node attribute", "List, read, set and delete node attributes", "standfast.cli.services.attribute"),
        ("node attribute list", "List the attributes of all nodes"),
        ("node attribute get", "Print the value of an attribute"),
        ("node attribute set", "Set an attribute, by default so that it survives a cold start"),
        ("node attribute delete", "Delete the transient and durable values of an attribute"),
        ("node healthcheck", "Manage the checks that set an attribute on every node", "standfast.cli.admin.node_settings"),
        ("node healthcheck list", "List the health checks"),
        ("node healthcheck add", "Add a check of a gateway, an interface or a command"),
        ("node healthcheck set", "Change a health check"),
        ("node healthcheck remove", "Remove a health check"),
        ("config", "Show, change, validate and roll back the configuration", "standfast.cli.config.config"),
        ("config get", "Show cluster-wide settings", "standfast.cli.admin.cluster_settings"),
        ("config set", "Change cluster-wide settings, such as the token timeout", "standfast.cli.admin.cluster_settings"),
        ("config edit", "Edit the configuration in a text editor, and activate it", "standfast.cli.admin.editor"),
        ("config declare", "Make services and fencing match a JSON definition", "standfast.cli.admin.declare"),
        ("config history", "List the versions stored on this node and their changes"),
        ("config show", "Print a version with its passwords redacted"),
        ("config diff", "Compare two versions, or the local file with the active version"),
        ("config rollback", "Activate an earlier version under a new version number", "standfast.cli.admin.rollback"),
        ("config example", "Print an example with two nodes, fencing and three services"),
        ("config check", "Validate a cluster.conf", "standfast.cli.config.check"),
        ("config plan", "Preview the effect of a new cluster.conf on the running cluster", "standfast.cli.admin.apply"),
        ("config apply", "Activate a new cluster.conf on all members", "standfast.cli.admin.apply"),
        ("config apply --full-stop", "Stop the cluster to apply a change", "standfast.cli.config.offline_reconfigure"),
        ("fence", "Configure and test fencing (STONITH), and show its history", "standfast.cli.fencing.standfast_fence"),
        ("fence device", "Add, change and remove fence devices", "standfast.cli.admin.fence_devices"),
        ("fence device list", "List the fence devices and their nodes"),
        ("fence device add", "Create a fence device and attach it to its nodes"),
        ("fence device set", "Change a fence device, or attach it to more nodes"),
        ("fence device remove", "Remove a fence device, or detach it from nodes"),
        ("fence watchdog", "Fence nodes through their own watchdogs", "standfast.cli.cluster.watchdog_fencing"),
        ("fence watchdog enable", "Arm a watchdog on every node, and use it for fencing"),
        ("fence watchdog disable", "Stop fencing through watchdogs, and disarm them"),
        ("fence node", "Fence a node now", "standfast.cli.fencing.manual_fencing"),
        ("fence unfence", "Restore a node's access to shared storage", "standfast.cli.fencing.manual_fencing"),
        ("fence confirm", "Confirm manually that a lost node is powered off", "standfast.cli.fencing.manual_fencing"),
        ("fence history", "List the fencing operations known to this node, oldest first"),
        ("fence check", "Query every fence device from every node, without fencing anything"),
        ("fence check --file", "Query the fence devices of an inactive file", "standfast.node.fencing.file_check"),
        ("fence drill", "Test fencing by powering off a member that runs no services"),
        ("fence disk", "Manage the shared disks of fence_disk", "standfast.cli.fencing.fence_disk"),
        ("fence disk init", "Initialize empty disks for fencing"),
        ("fence disk list", "Show the UUID, nodes and messages of fence disks"),
    ),
    "Services": (
        ("service", "Create, change, move and control services", "standfast.cli.services.service"),
        ("service list", "List the services with their states and resources", "standfast.cli.admin.services"),
        ("service show", "Show the settings and resources of a service", "standfast.cli.admin.services"),
        ("service logs", "Show the end of a service's logs, from any node", "standfast.cli.services.logs"),
        ("service create", "Create a service with its resources, and start it", "standfast.cli.admin.services"),
        ("service create-nfs", "Create a service that exports a shared disk over NFS", "standfast.cli.admin.nfs"),
        ("service set", "Change the settings of a service", "standfast.cli.admin.services"),
        ("service rename", "Rename a service, and update all references to it", "standfast.cli.admin.services"),
        ("service clone", "Run a service on several nodes at once", "standfast.cli.admin.services"),
        ("service unclone", "Run a cloned service on one node again", "standfast.cli.admin.services"),
        ("service delete", "Stop a service and remove its definition", "standfast.cli.admin.services"),
        ("service enable", "Start a service now and whenever the cluster starts"),
        ("service disable", "Stop a service, and keep it stopped until it is enabled"),
        ("service restart", "Stop a service and start it again; a clone, one copy at a time"),
        ("service reload", "Make a service's servers reread their files", "standfast.cli.services.reload"),
        ("service move", "Move a service to another node (switchover)", "standfast.cli.services.move"),
        ("service repair", "Start the stopped resources of a running service"),
        ("service cleanup", "Reset the failures of a service, and retry a failed start or stop"),
        ("service check", "Check whether services would start on their nodes", "standfast.cli.services.readiness"),
        ("service copy-files", "Copy a server's differing files to the other nodes", "standfast.cli.cluster.copy_files"),
        ("service confirm-stopped", "Declare a failed stop complete", "standfast.cli.services.confirm_stopped"),
        ("service ban", "Keep a service off a node, optionally for a limited time", "standfast.cli.services.ban"),
        ("service clear", "Remove the bans of a service", "standfast.cli.services.ban"),
        ("service debug-start", "Start a disabled service here, and show its agents' output", "standfast.node.debug_start"),
        ("service debug-stop", "Stop a service after debug-start", "standfast.node.debug_start"),
        ("service freeze", "Do not start, stop, move or recover a service until it is unfrozen"),
        ("service unfreeze", "Manage a frozen service again"),
        ("service unlock", "Let services start again after they were locked", "standfast.cli.services.unlock"),
        ("service adopt", "Make a service of a server that runs on this machine", "standfast.agents.adopt.__main__"),
        ("resource", "Add, change, move and remove the resources of a service", "standfast.cli.admin.resources"),
        ("resource add", "Add a resource to a service"),
        ("resource set", "Change a resource's parameters, monitor interval or timeouts"),
        ("resource move", "Move a resource to another service, or change its start order"),
        ("resource remove", "Stop a resource and remove it from its service"),
        ("resource restart", "Restart one resource while the rest of its service runs", "standfast.cli.services.reload"),
        ("constraint", "Prefer nodes, and colocate, separate or order services", "standfast.cli.admin.placement"),
        ("constraint list", "List the constraints"),
        ("constraint add", "Add a constraint to a service"),
        ("constraint set", "Change a constraint"),
        ("constraint remove", "Remove a constraint"),
        ("constraint domain", "Manage failover domains", "standfast.cli.admin.placement"),
        ("constraint domain list", "List the failover domains"),
        ("constraint domain add", "Create a failover domain"),
        ("constraint domain set", "Change the members or settings of a failover domain"),
        ("constraint domain remove", "Remove an unused failover domain"),
        ("balancer", "Create load balancers, and manage their real servers", "standfast.cli.admin.balancer"),
        ("balancer create", "Create a load balancer with its virtual IP"),
        ("balancer status", "Show the state of each real server"),
        ("balancer add", "Add real servers"),
        ("balancer weight", "Change the weight of a real server"),
        ("balancer drain", "Send no new clients to real servers"),
        ("balancer undrain", "Send clients to drained real servers again"),
        ("balancer remove", "Remove real servers"),
        ("agent", "List and describe resource and fence agents", "standfast.cli.admin.agents"),
        ("agent list", "List the agents that are installed on this machine"),
        ("agent describe", "Show the parameters of an agent"),
    ),
    "Data": (
        ("replica", "Create, inspect and recover replicated databases and disks", "standfast.cli.services.replica"),
        ("replica status", "Show each copy's role and lag, and whether a failover would lose writes"),
        ("replica history", "List the latest promotions with their timelines"),
        ("replica settings", "Show PostgreSQL settings and their history", "standfast.cli.cluster.replica_settings"),
        ("replica set", "Change PostgreSQL settings on all copies", "standfast.cli.cluster.replica_settings"),
        ("replica create", "Create a PostgreSQL database or a standby cluster", "standfast.cli.cluster.postgresql"),
        ("replica adopt", "Replicate this node's PostgreSQL server to other nodes", "standfast.cli.cluster.postgresql"),
        ("replica mirror", "Mirror two empty disks with DRBD", "standfast.cli.cluster.drbd_mirror"),
        ("replica follow", "Make a database a standby cluster of another site", "standfast.cli.cluster.standby_cluster"),
        ("replica promote", "Promote a standby cluster, or one copy by force", "standfast.cli.cluster.standby_cluster"),
        ("replica reseed", "Replace a standby's data with a new copy of the primary's"),
        ("replica restore", "Return a database to an earlier time, from a backup", "standfast.cli.cluster.replacement"),
        ("replica upgrade", "Upgrade a database to a later major version", "standfast.cli.cluster.replacement"),
        ("replica declare", "Use data that you restored or upgraded by hand", "standfast.cli.cluster.replacement"),
        ("replica revert", "Undo a restore or upgrade that is not confirmed", "standfast.cli.cluster.replacement"),
        ("replica confirm", "Delete the data from before a restore or upgrade", "standfast.cli.cluster.replacement"),
        ("directory", "Recover the files of directories that follow their service", "standfast.cli.services.directory"),
        ("directory set-aside", "List, restore or drop the files that a node has set aside"),
        ("directory promote", "Start a service from a copy that may be old"),
        ("storage", "Set up and inspect GFS2, shared LVM and the quorum disk", "standfast.cli.storage.group"),
        ("storage status", "Show disks, lockspaces and mounts, and what they wait for", "standfast.cli.storage.status"),
        ("storage check", "Check that all nodes see the same disk", "standfast.cli.storage.features"),
        ("storage create", "Create a GFS2 file system and mount it on all nodes", "standfast.cli.storage.create"),
        ("storage grow", "Extend a disk, volume and file system that are in use", "standfast.cli.storage.grow"),
        ("storage enable", "Start using the lock manager, shared LVM or a quorum disk", "standfast.cli.storage.features"),
        ("storage disable", "Stop using the lock manager, shared LVM or a quorum disk", "standfast.cli.storage.features"),
        ("storage quorum-disk", "Initialize and list quorum disks", "standfast.cli.storage.quorum_disk"),
        ("storage quorum-disk init", "Make a shared disk a quorum disk"),
        ("storage quorum-disk list", "List the quorum disks that this node sees"),
        ("lock", "Run commands under cluster-wide locks, and list the locks", "standfast.cli.locks"),
        ("lock run", "Run a command while holding a cluster-wide lock"),
        ("lock list", "List the holders and waiters of cluster-wide locks"),
    ),
    "Console, alerts and network boot": (
        ("console", "Run the web UI and REST API for one or more clusters", "standfast.console.program"),
        ("alert", "Configure and test email and webhook notifications", "standfast.monitoring.alert_commands"),
        ("alert list", "List the email recipients and webhooks"),
        ("alert add", "Add or change the mail server or a webhook"),
        ("alert remove", "Remove the mail server or a webhook"),
        ("alert sync", "Install this node's alerts.toml on all nodes"),
        ("alert test", "Send a test notification to all recipients and webhooks", "standfast.monitoring.alerts_program"),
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
        ("boot node login", "Open a shell or run a command on a node"),
        ("boot node console", "Open a node's serial console through its fence device"),
        ("boot node on", "Power nodes on through their fence devices"),
        ("boot node off", "Power nodes off through their fence devices"),
        ("boot node reboot", "Power-cycle nodes through their fence devices"),
        ("boot status", "Show each node's state and image, and unknown machines", "standfast.boot.commands.status"),
        ("boot overlay", "Show and push the files that are added to a node's image", "standfast.boot.commands.overlay"),
        ("boot overlay show", "List the files that a node receives, or print one"),
        ("boot overlay push", "Copy your overlay files to running nodes"),
        ("boot rollout", "Reboot nodes into the selected image, one at a time", "standfast.boot.commands.rollout"),
        ("boot check", "Find problems that prevent nodes from booting", "standfast.boot.commands.check"),
        ("boot apply", "Apply edited settings to the boot server", "standfast.boot.commands.apply"),
        ("boot mirror", "Set up this machine as a secondary boot server", "standfast.boot.commands.mirror"),
        ("boot promote", "Make this secondary boot server the primary one", "standfast.boot.commands.promote"),
        ("boot serve", "Admit machines and track boots and cluster.conf (run by systemd)", "standfast.boot.commands.serve"),
        ("boot follow-config", "Stream cluster.conf to the calling boot server", "standfast.boot.commands.follow_config"),
    ),
}
"""The commands, grouped as in the help. Only these are named in help texts, completions and messages."""

UNLISTED_SECTIONS: dict[str, tuple[tuple[str, ...], ...]] = {
    "Testing and debugging": (
        ("replay", "Replay a daemon's recording and show each decision", "standfast.replay.program"),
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
        ("alerts", "Send email and webhook notifications", "standfast.monitoring.alerts_program"),
        ("metrics", "Export node and cluster metrics to Prometheus", "standfast.monitoring.metrics_program"),
        ("snmp", "Answer snmpd's requests about the cluster", "standfast.monitoring.snmp_program"),
        ("names", "List node, service, fence device or domain names for scripts", "standfast.cli.config.completion_names"),
        ("node step", "Run one setup step on this machine (for automation)", "standfast.steps.node_steps"),
        ("claim-guests", "Prevent libvirt from starting cluster guests at boot", "standfast.agents.guests.claim_guests"),
        ("storage-service", "Start or stop clvmd or gfs2 for systemd", "standfast.agents.dlm.init_service"),
        ("drbd-fence-peer", "Fence a disconnected DRBD peer", "standfast.agents.storage.drbd_fence_peer"),
    ),
}
"""The commands that only `standfast help --all` lists."""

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
    ("ccs", "Edit and activate cluster.conf, as on RHEL 6", "standfast.cli.rhcs.ccs_usage"),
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
    **{
        f"{MAIN_PROGRAM} {row[0]}": row
        for rows in (*SECTIONS.values(), *UNLISTED_SECTIONS.values())
        for row in rows
    },
}


def get_summary(name: str) -> str:
    """Return the one-line summary of a command, given its full name, such as "standfast node start"."""
    return _ROWS[name][1]


def get_module_name(name: str) -> str:
    """Return the name of the module that declares a command."""
    row = _ROWS[name]
    return row[2] if len(row) > 2 else get_module_name(name.rpartition(" ")[0])


def is_subcommand(name: str, word: str) -> bool:
    """Whether `word` selects a subcommand of `name`, listed or not; for "", a program."""
    is_one_word = word[:1].isalpha() and " " not in word
    return is_one_word and f"{name} {word}".lstrip() in _ROWS


def find_form(name: str, words: Sequence[str]) -> int | None:
    """Return the index of the option among a command's `words` that selects one of its forms, if there is one."""
    for index, word in enumerate(words):
        if word == "--":
            break
        if word.startswith("--") and f"{name} {word.partition('=')[0]}" in _ROWS:
            return index
    return None


def list_command_names() -> list[str]:
    """Return the full name of every subcommand of the main program."""
    return [name for name in _ROWS if name.startswith(f"{MAIN_PROGRAM} ")]


def list_forms(name: str) -> list[str]:
    """Return the full names of a command's forms."""
    return [form for form in _ROWS if form.startswith(f"{name} --")]


@cache
def list_subcommands(name: str, *, with_hidden: bool = False) -> Mapping[str, str]:
    """Return the summaries of a command's direct subcommands, by the last word of their names; for "", the programs.

    `with_hidden` adds the unlisted commands. The subcommands of those are never hidden.
    """
    hidden = {f"{MAIN_PROGRAM} {row[0]}" for rows in UNLISTED_SECTIONS.values() for row in rows}
    return {
        word: row[1]
        for listed, row in _ROWS.items()
        for parent, _, word in [listed.rpartition(" ")]
        if parent == name and word[0] != "-" and (with_hidden or listed not in hidden or parent in hidden)
    }
