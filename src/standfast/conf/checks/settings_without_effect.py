"""The cluster.conf settings that are accepted but ignored; used for warnings and for docs/reference/cluster-conf.md.

Remove an entry when its setting is implemented. Names follow conf/syntax/grammar.py: an element with its parent
(`quorumd/heuristic`), or alone below <cluster>; an attribute with its element (`cman/@ccsd_poll`); `*` for any
resource.
"""

UNIMPLEMENTED = {
    "fence_daemon/@override_time": "manual fencing can be confirmed at any time",
    "fence_xvmd": "guests are fenced by an agent on the cluster's own nodes",
    "rm/@log_level": "only clulog uses it; the daemon logs at level info",
    "rm/@log_facility": "only clulog uses it; the daemon logs to standard error, which goes to the journal",
    "rm/@disabled": "services are managed wherever the daemon runs",
    "service/@nfs_client_cache": "export lists are not cached",
}
"""Settings that are not implemented yet, with the actual behaviour."""

PARTLY_IMPLEMENTED = {
    "cman/@quorum_dev_poll": 'it applies only to a quorum device with model="net"',
    "quorumd/heuristic": "the quorum server decides without heuristics",
    "logging": "corosync uses it; standfastd logs at level info until you run: standfast node debug on",
    "logging/logging_daemon": "only corosync's log is configurable; clulog uses the entry named rgmanager",
    "rm/*": "only a virtual machine (vm) can run outside a service",
}
"""Partly implemented settings. `rm/*` is any resource directly below <rm>."""

DLM_ONLY = frozenset({"clusternode/@weight", "gfs_controld"})
"""Ignored unless <dlm> is enabled. An invalid value is only a warning, as in releases that never used them."""

RENAMED = {"rm/@statusmax": "status_child_max"}
"""Deprecated aliases, used unless the new name is also set."""

OBSOLETE = {
    "rm/@central_processing": "the coordinator always makes the decisions, and event scripts run regardless",
    **dict.fromkeys(
        ("quorumd/@tko_up", "quorumd/@upgrade_wait", "quorumd/@master_wait", "quorumd/@use_uptime"),
        "the quorum disk's timing depends only on interval and tko",
    ),
    **dict.fromkeys(
        (
            f"quorumd/@{name}"
            for name in ("reboot", "paranoid", "io_timeout", "allow_kill", "stop_cman", "max_error_cycles")
        ),
        "a node that loses the disk or fails its heuristics stops casting the disk's votes, and keeps running",
    ),
    **dict.fromkeys(
        ("quorumd/@scheduler", "quorumd/@priority", "quorumd/@log_level", "quorumd/@log_facility"),
        "qdiskd.service controls scheduling and logging",
    ),
    "cman/@hash_cluster_id": "a cluster is identified by its name and key",
    "cman/@shutdown_timeout": "services are stopped first, however long that takes",
    "cman/@ccsd_poll": "a node gets the current configuration from the cluster, without polling",
    "cman/@startup_config_timeout": "a node waits for the current configuration and reports that it is waiting",
    "cman/@disallowed": "a node that rejoins with stale state discards it",
    "cman/@upgrading": "nodes automatically use the protocol version of the oldest member",
    "cman/@max_queued": "queues have fixed limits",
    "cman/@disable_openais": "corosync 3 has no such services",
    "cman/@debug_mask": "enable debug logging with: standfast node debug on",
    "cman/@nodename": "each node finds its own name",
    "rm/@transition_throttling": "membership changes are ordered and need no throttling",
    "clusternode/multicast": "a node's name selects its network interface",
    "rm/dependencies": "only the depend attribute of a service defines a dependency",
    "dlm/@timewarn": "the kernel no longer reports slow locks",
    "dlm/@enable_deadlk": "dlm_controld no longer searches for deadlocks",
    "gfs_controld/@enable_withdraw": "the mount option errors= selects what GFS2 does after an error",
    "clvmd/@interface": "lvmlockd, which replaces clvmd, always uses the lock manager",
    "group": "there is no groupd",
    "uidgid": "the group standfast may use the control socket",
    "event": "corosync 3 has no such service",
    "aisexec": "corosync 3 has no such settings",
    "amf": "corosync 3 has no such service",
    "service": "corosync 3 loads its own services; a cluster service belongs in <rm>",
    "gulm": "there are no lock servers",
}
"""Understood and obsolete; the value says why."""
