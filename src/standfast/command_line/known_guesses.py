"""What users of pcs, crm, kubectl, systemctl and patronictl type, and the corresponding Standfast commands.

Source of the pcs commands: the usage text of pcs 0.11.5.
"""

PCS_EQUIVALENTS = {
    "alert config": "alert list",
    "alert create": "alert add",
    "alert delete": "alert remove",
    "alert history": "alert list --sent",
    "alert recipient": "alert add",
    "cluster auth": "node pair",
    "cluster authkey": "cluster rotate-key",
    "cluster cib": "config show",
    "cluster cib-push": "config apply",
    "cluster config": "config show",
    "cluster edit": "config edit",
    "cluster node add": "node add",
    "cluster node delete": "node remove",
    "cluster node remove": "node remove",
    "cluster report": "report --bundle",
    "cluster status": "status",
    "cluster verify": "config check",
    "config backup": "cluster backup",
    "config checkpoint": "config history",
    "config checkpoint diff": "config diff",
    "config checkpoint restore": "config rollback",
    "config checkpoint view": "config show",
    "config export": "config show",
    "config revert": "config rollback",
    "config undo": "config rollback",
    "config restore": "cluster restore",
    "configure": "config",
    "constraint colocation": "constraint add",
    "constraint config": "constraint list",
    "constraint delete": "constraint remove",
    "constraint location": "constraint add",
    "constraint order": "constraint add",
    "constraint ref": "constraint list",
    "host auth": "node pair",
    "node delete": "node remove",
    "node fence": "fence node",
    "node list": "status",
    "node maintenance": "node maintenance on",
    "node online": "node unstandby",
    "node status": "status",
    "node unmaintenance": "node maintenance off",
    "pcsd": "console",
    "property": "config set",
    "property config": "config get",
    "property set maintenance-mode=false": "cluster maintenance off",
    "property set maintenance-mode=true": "cluster maintenance on",
    "quorum status": "status --all",
    "resource agents": "agent list",
    "resource ban": "service ban",
    "resource cleanup": "service cleanup",
    "resource clear": "service clear",
    "resource clone": "service clone",
    "resource config": "service show",
    "resource copy": "service show",
    "resource create": "service create",
    "resource debug-start": "service debug-start",
    "resource debug-stop": "service debug-stop",
    "resource delete": "service delete",
    "resource describe": "agent describe",
    "resource disable": "service disable",
    "resource enable": "service enable",
    "resource export": "service show",
    "resource failback": "service move",
    "resource failover": "service move",
    "resource failcount": "status",
    "resource failcount reset": "service cleanup",
    "resource freeze": "service freeze",
    "resource group": "service create",
    "resource group add": "resource add",
    "resource group remove": "resource remove",
    "resource list": "agent list",
    "resource log": "service logs",
    "resource manage": "service unfreeze",
    "resource meta": "service set",
    "resource migrate": "service move",
    "resource move": "service move",
    "resource op": "resource set",
    "resource promotable": "service clone",
    "resource refresh": "service cleanup",
    "resource rebalance": "service move",
    "resource relations": "constraint list",
    "resource relocate": "service move",
    "resource remove": "service delete",
    "resource safe-disable": "service disable",
    "resource show": "service show",
    "resource start": "service enable",
    "resource status": "status",
    "resource stop": "service disable",
    "resource switchover": "service move",
    "resource types": "agent list",
    "resource unban": "service clear",
    "resource unclone": "service unclone",
    "resource unfreeze": "service unfreeze",
    "resource unmanage": "service freeze",
    "resource unmigrate": "service clear",
    "resource update": "resource set",
    "simulate": "forecast",
    "stonith": "fence",
    "stonith config": "fence device list",
    "stonith confirm": "fence confirm",
    "stonith create": "fence device add",
    "stonith delete": "fence device remove",
    "stonith describe": "agent describe",
    "stonith fence": "fence node",
    "stonith history": "fence history",
    "stonith level": "fence device list",
    "stonith level add": "fence device add",
    "stonith list": "agent list",
    "stonith remove": "fence device remove",
    "stonith show": "fence device list",
    "stonith status": "fence check",
    "stonith update": "fence device set",
    "acl": "console",
}
"""Our subcommand for a command of pcs or crm, or for a common guess such as "resource stop"."""

GUESSES = {
    **dict.fromkeys(("alert mute", "alert silence", "alert acknowledge", "silence"), "problem acknowledge"),
    **dict.fromkeys(("cluster list", "cluster show", "node show", "ps", "topology"), "status"),
    **dict.fromkeys(("cluster health", "cluster mon", "cluster monitor"), "status"),
    **dict.fromkeys(("cluster watch", "top"), "status --watch"),
    **dict.fromkeys(("cluster firewall", "firewall"), "cluster ports"),
    **dict.fromkeys(("cluster create", "cluster init", "cluster new", "setup"), "cluster setup"),
    **dict.fromkeys(("cluster history", "cluster log", "cluster logs"), "report --events"),
    **dict.fromkeys(("cluster update", "cluster upgrade"), "cluster rollout"),
    **dict.fromkeys(("cluster freeze", "cluster pause"), "cluster maintenance on"),
    **dict.fromkeys(("cluster unfreeze", "cluster resume"), "cluster maintenance off"),
    **dict.fromkeys(("cluster check", "config validate", "config verify"), "config check"),
    **dict.fromkeys(("cluster standby", "node cordon", "node drain", "node evacuate"), "node standby"),
    **dict.fromkeys(("cluster unstandby", "node uncordon", "node undrain"), "node unstandby"),
    **dict.fromkeys(("replica failover", "replica switchover", "service promote"), "service move"),
    **dict.fromkeys(("service is-active", "service is-failed"), "wait --timeout 0"),
    **{
        f"{group} maintenance {verb}": f"{group} maintenance {state}"
        for group in ("cluster", "node")
        for verb, state in (("enable", "on"), ("start", "on"), ("disable", "off"), ("stop", "off"))
    },
    **dict.fromkeys(("node down", "node leave"), "node stop"),
    **dict.fromkeys(("fence why", "node why"), "why"),
    "cluster add": "node add",
    "cluster get": "config get",
    "cluster reboot": "cluster rollout --reboot",
    "cluster reconfigure": "config apply --full-stop",
    "cluster remove": "node remove",
    "cluster set": "config set",
    "cluster support": "report --bundle",
    "config list": "config get",
    "config place": "forecast --file",
    "daemon": "node restart-daemon",
    "exec": "cluster rollout",
    "fence list": "fence device list",
    "fence test": "fence check",
    "import": "cluster import",
    "node check": "doctor",
    "node join": "node add",
    "node label": "node attribute set",
    "node restart": "node reboot",
    "node simulate": "forecast",
    "node unfence": "fence unfence",
    "node up": "node start",
    "replica reinit": "replica reseed",
    "service describe": "service show",
    "service edit": "config edit",
    "service reset-failed": "service cleanup",
    "service update": "service set",
    "service wait": "wait",
    "service why": "why",
}
"""Our subcommand for a guess that has this meaning only in exactly this place."""

OBJECTS = {
    **{
        noun: noun
        for noun in (
            *("agent", "alert", "balancer", "cluster", "config", "constraint", "fence", "lock", "node"),
            *("problem", "replica", "resource", "service", "storage"),
        )
    },
    **dict.fromkeys(("host", "machine", "member"), "node"),
    **dict.fromkeys(("deployment", "pod", "resources", "svc", "unit", "vm"), "service"),
    **dict.fromkeys(("cfg", "conf", "configuration", "setting"), "config"),
    **dict.fromkeys(("fencing", "stonith"), "fence"),
    **dict.fromkeys(("mail", "notification", "webhook"), "alert"),
    **dict.fromkeys(("account", "role", "token", "user"), "console"),
    "attribute": "node attribute",
    "database": "replica",
    "device": "fence device",
    "domain": "constraint domain",
    "event": "report --events",
    "healthcheck": "node healthcheck",
    "image": "boot image",
    "link": "cluster link",
    "maintenance": "cluster maintenance",
    "port": "cluster ports",
    "quorum": "cluster quorum",
    "watchdog": "fence watchdog",
}
"""The command that manages each kind of object. A plural that is not listed has the meaning of its singular."""

READING_VERBS = ("list", "status", "show", "describe", "get", "ls", "info", "inspect", "cat", "view")
ADDING_VERBS = ("add", "create", "new")
REMOVING_VERBS = ("remove", "delete", "rm", "del")
CHANGING_VERBS = ("set", "update", "modify", "change")
GENERIC_VERBS = (READING_VERBS, ADDING_VERBS, REMOVING_VERBS, CHANGING_VERBS)
"""Sets of synonyms that apply to most objects, and therefore do not identify a command by themselves."""

LISTINGS = ("diff", "history", "list", "logs", "ports", "settings", "status", "version")
"""The subcommands that are nouns, and can follow a reading verb, as in "show fence history"."""

NOTES = {
    **dict.fromkeys(
        ("sync", "cluster sync", "config sync"),
        'The cluster distributes only cluster.conf; "standfast service check" finds other files that differ.',
    ),
    **dict.fromkeys(
        ("alert mute", "alert silence", "silence"),
        'It silences one problem; before planned work, use "standfast node standby".',
    ),
    "fence test": 'To power a node off for a test, use "standfast fence drill".',
    "exec": "It puts each node in standby for its turn; to run a command without that, use ssh.",
    "resource failover": 'To test the failover of all services, use "standfast cluster test".',
    "resource disable": "It stops the whole service; a single resource cannot be disabled.",
    "resource copy": 'Pass its settings to "standfast service create", or duplicate it in "standfast config edit".',
    **dict.fromkeys(
        ("acl", "console"), "Its administrators manage accounts, roles and API tokens in the web UI."
    ),
    "cluster delete": 'To remove one node, use "standfast node remove"; for all, "standfast cluster destroy".',
    "cluster remove": 'To remove the whole cluster, use "standfast cluster destroy".',
    **dict.fromkeys(
        ("config file", "config location", "config path"),
        "The configuration is /etc/cluster/cluster.conf on every node.",
    ),
    "config restore": 'To return to an earlier version, use "standfast config rollback".',
    "resource failcount": 'For every failure of a service, use "standfast report --service SERVICE".',
    "node cordon": "It also moves the node's services off.",
    "node restart": 'To restart only the daemon, use "standfast node restart-daemon".',
    "report --events": 'To follow the cluster, use "standfast status --watch".',
    "resource delete": 'To remove one resource of a service, use "standfast resource remove".',
    "resource describe": 'For a configured service, use "standfast service show".',
    "resource list": 'For the configured resources, use "standfast service list".',
    "service promote": 'If no copy is promoted after a failure, see "standfast replica status".',
    "resource export": 'Its XML is in "standfast config show".',
    **dict.fromkeys(("resource failback", "resource rebalance"), "Add --preferred."),
}
"""A sentence that follows the suggestion for a guess, or replaces it if there is none."""

OPTION_HINTS = {
    "service create --disabled": "to create it stopped, add autostart=0 after its name",
    "service move --all": 'use --preferred to return all services to their preferred nodes, or "standfast node standby" '
    "to empty a node",
    **dict.fromkeys(
        ("service logs -f", "service logs --follow"),
        "to repeat it, run: watch standfast service logs SERVICE",
    ),
    **dict.fromkeys(("status --full", "status --verbose", "status --wide"), 'did you mean "--all"?'),
    "status --follow": 'did you mean "--watch"?',
    "report --events --follow": 'to follow the cluster, use "standfast status --watch"',
    "wait --for": "it always waits until the services run",
    **{f"node {verb} --all": f'did you mean "standfast cluster {verb}"?' for verb in ("start", "stop")},
    **{f"cluster {verb} --all": "all nodes are the default" for verb in ("start", "stop")},
}

PCS_GROUPS = {
    "service": "resource",
    "fence": "stonith",
    "fence device": "stonith",
    "cluster quorum": "quorum",
}

ROLLOUT_HINTS = {
    **dict.fromkeys(
        ("undo", "rollback"), 'to undo a change of the configuration, use "standfast config rollback"'
    ),
    **dict.fromkeys(
        ("status", "show"), 'to show the rollout, run "standfast cluster rollout" without arguments'
    ),
    **dict.fromkeys(("abort", "cancel", "stop"), 'did you mean "--cancel"?'),
    **dict.fromkeys(("continue", "resume"), 'did you mean "--continue"?'),
    "history": 'for the changes of the configuration, use "standfast config history"',
    "reboot": 'did you mean "--reboot"?',
    "restart": 'to restart a service, use "standfast service restart"',
}
"""The remedy for a word that is typed as a subcommand of `standfast cluster rollout`, which has none."""
