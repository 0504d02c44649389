"""The version of the cluster protocol that introduced each behavior.

A cluster speaks the lowest version among its members. cluster/replication/releases.py lists the fields and records.
"""

CONFIG_OFFER_SINCE = 2  # a node that starts late offers its newer configuration
LEDGER_SINCE = 2  # nodes keep and share an event log (ledger)
HEALTH_SINCE = 2  # the state has health warnings, repeated failures and fence device failures
PACKED_SINCE = 2  # compressed entries and long messages
ROLLOUT_SINCE = 2  # rollouts
SERVES_SINCE = 2  # a Hello says whether the node runs services
SUPPORT_SINCE = 2  # nodes answer `standfast report --bundle`
TOKEN_SINCE = 2  # the current defaults for corosync's token (conf/corosync/release_defaults.py)
PART_RECOVERY_SINCE = 2  # a node reports that a stopped part of a service runs again
CLEANUP_SINCE = 3  # an operator can reset the failures of a service
CLONES_SINCE = 3  # clones, roles, constraints and node attributes
CONTENT_SINCE = 3  # configurations are compared by content
EXCLUSION_SINCE = 3  # handovers by resource identity, pending probes, recovery of failed stops
LOCKS_SINCE = 3  # application locks
MAINTENANCE_SINCE = 3  # maintenance mode
MANAGER_SINCE = 3  # a member can stop its service manager
NEGOTIATION_SINCE = 3  # the protocol rises when an old node leaves, and is lowered before one joins
PEER_QUESTIONS_SINCE = 3  # a node asks another whether it can be spared, or about its disks
POLICY_SINCE = 3  # the owner applies max_restarts, depend, force_unmount and the like without a restart
REASONS_SINCE = 3  # reasons are encoded as codes instead of English strings
STORAGE_SINCE = 3  # DLM, shared LVM, the quorum disk and fencing by disk
STORE_SINCE = 3  # the durable store
TWO_NODE_TIMERS_SINCE = 3  # a short consensus timeout for two nodes
STALL_TOLERANCE_SINCE = 6  # the timers can be derived from stall_tolerance
AGENT_FAILURE_SINCE = 4  # a failed agent call is reported as fields beside its text
CONFIRMED_STOP_SINCE = 4  # an operator confirms a stop, and a service causes at most one fencing
DECLARATION_SINCE = 4  # an operator declares which data are the database
DEFINITION_SINCE = 4  # a copy's definition includes the settings of its clone
DEVICE_CHANGES_SINCE = 4  # the state records which configuration last changed each fence device
EVENT_FIELDS_SINCE = 4  # the log has all values of an event log line as fields
NODE_REMOVAL_SINCE = 4  # a removed node takes its records with it, and a renamed service keeps its decisions
POWER_PROBE_SINCE = 4  # a node asks the fence device about a silent member
REPLICA_CONDITIONS_SINCE = 4  # replicas report conditions, and an election prefers the least replay
STORED_RECORDS_SINCE = 4  # blocks, paused changes and passed-over nodes survive a restart of all daemons
SUSPENSION_SINCE = 4  # a freeze and maintenance mode end with a probe of all roles
TUNED_TIMERS_SINCE = 4  # shorter default timers for three and more nodes
UNIT_PLACEMENT_SINCE = 4  # services that must run together are placed as one unit
BALANCER_SINCE = 5  # lvs has checks, drained servers, a fallback server and firewall marks
SHA256_SINCE = 5  # digests of the state use SHA-256, because BLAKE2b is slow in FIPS mode
COPY_PURPOSES_SINCE = 5  # a replicated clone can have copies that are never synchronous or never read from
ENDPOINTS_SINCE = 5  # nodes check endpoints and report the results
DEVICE_TRUST_SINCE = 5  # a fence device that has reported a running node as off confirms no fencing
FAILBACK_DELAY_SINCE = 5  # a failback can wait until its node has been a member for some time
LOCK_FENCING_SINCE = 5  # a fencing because of kernel locks is not attributed to an operator
IN_PLACE_SINCE = 5  # a change of auxiliary resources, or of notation only, interrupts no dependent
GROWTH_SINCE = 5  # a node asks another to grow a disk, volume or file system
GROUP_RELEASE_SINCE = 5  # a node confirms that it has stopped a volume group whose tag it cannot remove
PURGE_SINCE = 5  # the store drops old records of deleted attributes
POINTER_SINCE = 6  # the attributes of a pointer resource change without a restart
SHORTAGE_BYPASS_SINCE = 6  # notifications and elections do not wait for a node that cannot run agents
IMPAIRMENT_SINCE = 5  # nodes compare their clocks, name a hung daemon, and avoid impaired nodes
READINESS_SINCE = 5  # nodes report whether services would start on them
FINDING_KINDS_SINCE = 6  # readiness findings have a kind, and single nodes can be asked for a check
MANUAL_PROMOTIONS_SINCE = 6  # an election respects the writes of a copy that was promoted by hand
ORPHANED_RECORDS_SINCE = (
    6  # a cold start deletes the replication record of a clone that is no longer configured
)
RISING_EPOCHS_SINCE = 6  # the epoch number exceeds those that joining nodes remember
MAJORITY_VERSIONS_SINCE = 6  # a majority gives a replication record only an offset that it has reserved
ABSENT_COPIES_SINCE = 6  # an election that must compare all copies names only the absent ones
LOGS_SINCE = 5  # a node asks another for the logs of a service
DESCRIPTION_SINCE = 5  # a changed description does not redefine its service
STANDBY_REASON_SINCE = 5  # a standby has a reason
RELOAD_SINCE = 5  # a node asks another to reload the servers of a service
CANCELLABLE_STOP_SINCE = 5  # the nodes stay members until a full stop has stopped all services
DEFERRAL_SINCE = 6  # a victim records why its fencing was deferred
LEASE_AGES_SINCE = 6  # watchdog fencing counts from the last lease request of the victim
FENCE_REPAIR_SINCE = 6  # the fencing configuration can be changed during a full stop
REMOVAL_LEAVE_SINCE = 5  # the removal of a node excludes other changes of the membership
NODE_MAINTENANCE_SINCE = 5  # the cluster enforces the maintenance of a node, and every unfreeze probes first
DISABLE_REASON_SINCE = 6  # a restart of all daemons keeps the failure that has disabled a service
ROUTER_VERDICT_SINCE = 6  # the router decides between the owner of an endpoint and its only observer
REQUIRES_QUORUM_SINCE = 6  # a service can fail over from a node that has not been fenced
PROBATION_SINCE = 6  # a failed service has recovered only when it answers or has stayed up
GUEST_DISKS_SINCE = 6  # the cluster stores which disk images of a guest are outdated
GUEST_STANDBY_SINCE = 6  # a standby does not stop a guest whose migration has failed
JOIN_TIMES_SINCE = 6  # a failback delay continues over a restart of all daemons
MANUAL_STARTS_SINCE = 6  # a frozen service counts as possibly running on every member
UNPROVEN_SINCE = (
    5  # a changed follower moves no leader until it has started, and a timeout resets no failures
)
SERVES_ALONE_SINCE = 6  # after a two-node split, a node that runs only copies yields to one that runs more
ROLLBACK_SINCE = 6  # a rollback restores decisions, and spares the instances that never applied the change
REPLICATION_CHECK_SINCE = 6  # an endpoint can check the replication of a secondary
CUT_OFF_PRIMARY_SINCE = 6  # a primary that answers only locally keeps its last standbys, and is replaced
COPY_RESULTS_SINCE = 6  # the endpoint results of a copy are void once it has applied a change
OUTLET_TRUST_SINCE = (
    6  # distrust belongs to a plug and address, and covers a requester that switched itself off
)
DERIVED_LEASE_SINCE = 7  # a watchdog lease can outlast a partial partition (lease_margin="auto")
LONE_NODE_SINCE = 7  # what only one of two nodes has stored is recorded, and a merge keeps what has started
NEWCOMER_SINCE = 7  # one of two nodes that has just booted, resumed or reconnected yields in a merge
DEPARTURE_MARKS_SINCE = 7  # the store marks a node that has given up its votes, until it has rejoined
WATCHDOG_DRILL_SINCE = 7  # a drill tests the watchdog device without the watcher, and its result is stored
PROVEN_COPIES_SINCE = 7  # an election distrusts log that only a copy outside the replication record has
RENAMED_RECORDS_SINCE = 7  # the replication record follows a rename of its service
STUCK_STOPS_SINCE = 7  # a primary with requires="quorum" is replaced although its node cannot stop it
PROVISIONAL_FORCE_SINCE = 7  # a forced promotion ends with its command
OWN_FREEZES_SINCE = 7  # the end of a node's maintenance leaves a service frozen that had stopped before it
CHECK_TRIAL_SINCE = 7  # a node runs a proposed health check for a plan
EVACUATION_SINCE = 7  # no node is fenced for a move to a leaving one, and a stopped manager is an evacuation
PROBATION_EVENTS_SINCE = 7  # the event log distinguishes a probation from the wait for an endpoint
NO_METHOD_EVENT_SINCE = 7  # a victim without a fence method has one event instead of attempts
RISE_FALL_SINCE = 7  # a health check can need several results in a row
LINK_FAILOVER_SINCE = 7  # even a first report of links repeats a failed failover or floating start
BOOT_WARNING_SINCE = 7  # a disabled unit is a warning; an earlier release would raise an alert for it
SAFE_DEFAULTS_SINCE = 8  # blocked stops are fenced, hangs are recovered, and second instances are stopped

# What commands and consoles may ask of a node.
PERMANENT_SINCE = 3  # decisions can be permanent
FULL_STOP_SINCE = 3  # a full stop can keep the active configuration
JOINT_DRAIN_SINCE = 3  # a standby takes several nodes
BULK_SINCE = 4  # service commands take several services
REPLICA_DRY_RUN_SINCE = 4  # a forced promotion and a reseed have a dry run
DATA_OPTIONS_SINCE = 5  # the steps on a database take its term, its settings and options for pg_upgrade
PRIMARY_NAMES_SINCE = 4  # commands have their primary names
ALERT_FAILOVER_SINCE = 6  # its alert service sends in place of one that is stopped or hangs
ACKNOWLEDGEMENTS_SINCE = 6  # its status and its alerts respect acknowledged problems
