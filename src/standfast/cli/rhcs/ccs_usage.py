"""The help text of ccs, and its commands that neither edit nor list."""

from standfast.cli.rhcs.ccs_edits import VERBS
from standfast.cli.rhcs.ccs_lists import LISTINGS
from standfast.command_line.rhcs import RhcsCommand

OTHER_VERBS = {
    "getconf": "",
    "setconf": "",
    "checkconf": "",
    "getschema": "",
    "sync": "[--activate]",
    "getversion": "",
    "setversion": "NUMBER",
    "incversion": "",
    "createcluster": "NAME",
    "addnode": "NODE [--nodeid ID] [--votes VOTES]",
    "lsfenceopts": "[AGENT]",
    "lsresourceopts": "[TYPE]",
    "lsserviceopts": "[TYPE]",
    "start": "[--noenable]",
    "stop": "[--nodisable]",
}
UNSUPPORTED_VERBS = {
    "startall": "run 'standfast node start' on every node",
    "stopall": "run 'standfast node stop' on every node",
    "exp": "edit the file",
    "exprm": "edit the file",
}

_VERB_HELP = {
    "createcluster": "Create a configuration without nodes",
    "getconf": "Print the configuration",
    "setconf": "Activate the file on all members",
    "sync": "Activate the file on all members; --activate increments the version if necessary",
    "checkconf": "Check that this node's file is the active configuration",
    "getschema": "Print the RELAX NG schema of cluster.conf",
    "getversion": "Print the configuration version",
    "setversion": "Set the configuration version",
    "incversion": "Increment the configuration version",
    "start": 'Start this node, as "standfast node start" does',
    "stop": 'Stop this node, as "standfast node stop" does',
    "lsnodes": "List the nodes",
    "addnode": "Add a node",
    "rmnode": "Remove a node",
    "addalt": "Add a redundant link; name all nodes, because each needs the same number of links",
    "rmalt": "Remove redundant links; name all nodes",
    "lsfenceopts": "List the fence agents, or the options of one",
    "lsfencedev": "List the fence devices",
    "addfencedev": "Add a fence device",
    "rmfencedev": "Remove a fence device",
    "addmethod": "Add a fence method to a node; methods are tried in order",
    "rmmethod": "Remove a fence method from a node",
    "lsfenceinst": "List each node's fence methods and their devices",
    "addfenceinst": "Add a device to a node's fence method, with unfencing if its agent requires it",
    "rmfenceinst": "Remove a device from a node's fence method",
    "addunfenceinst": "Unfence a node through this device when the node starts",
    "rmunfenceinst": "Remove a device from a node's unfencing",
    "lsfailoverdomain": "List the failover domains",
    "addfailoverdomain": "Add a failover domain",
    "rmfailoverdomain": "Remove a failover domain",
    "addfailoverdomainnode": "Add a node to a failover domain; 1 is the highest priority",
    "rmfailoverdomainnode": "Remove a node from a failover domain",
    "lsservices": "List the services and resources",
    "lsresourceopts": "List the resource types, or the attributes of one",
    "lsserviceopts": "Same as --lsresourceopts",
    "addservice": "Add an empty service",
    "rmservice": "Remove a service",
    "addsubservice": "Add a resource to a service; PATH ends with the new resource's type",
    "rmsubservice": "Remove a resource and its children from a service",
    "addresource": "Define a global resource, which services use with ref=NAME",
    "rmresource": "Remove the global resource with these attributes",
    "addaction": "Override the interval or timeout of a resource's action",
    "rmaction": "Remove an action override",
    "addvm": "Add a virtual machine",
    "rmvm": "Remove a virtual machine",
    "lsquorum": "List the quorum device settings and heuristics",
    "setquorumd": "Replace the quorum device settings",
    "addheuristic": "Add a quorum heuristic",
    "rmheuristic": "Remove the heuristic with these attributes",
    "lsmisc": "List the remaining settings",
    "setcman": "Replace the membership and vote settings",
    "settotem": "Replace the corosync timing and encryption settings",
    "setrm": "Replace the resource manager settings",
    "setfencedaemon": "Replace the cluster-wide fencing settings",
    "setdlm": "Replace the lock manager settings",
    "setlogging": "Replace the global logging settings",
    "addlogging": "Add logging settings for one daemon",
    "rmlogging": "Remove a daemon's logging settings",
    "setmulticast": "Replace the multicast settings (no effect: knet uses unicast)",
    "setaltmulticast": "Replace the second link's multicast settings (no effect)",
    "setuidgid": "Add a <uidgid> element",
    "rmuidgid": "Remove a <uidgid> element",
}
_VERB_ARGUMENTS = {
    **{name: verb.synopsis for name, verb in VERBS.items()},
    **dict.fromkeys(LISTINGS, ""),
    **OTHER_VERBS,
}
_NOTES = """\
Verbs such as --settotem and --setcman replace all attributes of their element: repeat those that you want to keep.

PATH locates a resource in a service by its type and the types of its parents, separated by colons. An index selects \
among resources of the same type, counting from 0: fs[1]:script is the first script in the second fs.

This example creates a service with a file system, a virtual IP and a web server that starts after both:

    ccs --addservice web recovery=relocate
    ccs --addsubservice web fs name=pages device=/dev/sdb1 mountpoint=/srv/www
    ccs --addsubservice web fs:ip address=10.1.4.150/24
    ccs --addsubservice web fs:ip:systemd name=nginx unit=nginx.service"""

RhcsCommand(
    "ccs",
    "[-f FILE | -h localhost] [-i] [--show-secrets] VERB [WORD]...",
    {
        "[<word>...]": "",
        "-f, --file <file>": "Edit this file instead of the running cluster's configuration",
        "-h, --host <name>": "Edit the running cluster (the default); the host must be this node",
        "-i, --ignore": "Write the file despite validation errors; with --createcluster, overwrite it",
        "--show-secrets": "Also print passwords (root only)",
        "--json": "With --lsfenceopts or --lsresourceopts, print the agents' metadata as JSON",
        **{f"--{verb} {_VERB_ARGUMENTS[verb]}".rstrip(): text for verb, text in _VERB_HELP.items()},
    },
    _NOTES,
)
