"""The oldest version of the cluster protocol that this release speaks, and the versions of the behaviors added since.

A cluster speaks the lowest version among its members. cluster/replication/releases.py lists the fields and records.
A release mixes only with the one before it, so each constant named *_SINCE is deleted in the next release.
"""

PREVIOUS_RELEASE = "0.4.0"
PROTOCOL_VERSION_MIN = 7  # the floor: the version that PREVIOUS_RELEASE speaks

CLUSTER_TOO_OLD = (
    f"the cluster runs a release before {PREVIOUS_RELEASE}, which cannot be mixed with this one; first upgrade all "
    f"nodes through each release up to {PREVIOUS_RELEASE}, or stop the cluster with: standfast cluster stop"
)

SAFE_DEFAULTS_SINCE = 8  # blocked stops are fenced, hangs are recovered, and second instances are stopped

# What consoles may ask of a node.
ACKNOWLEDGEMENTS_SINCE = 6  # its status and its alerts respect acknowledged problems
BULK_SINCE = 4  # service commands take several services
CLEANUP_SINCE = 3  # an operator can reset the failures of a service
CLONES_SINCE = 3  # clones, roles, constraints and node attributes
CONFIRMED_STOP_SINCE = 4  # an operator confirms a stop, and a service causes at most one fencing
DATA_OPTIONS_SINCE = 5  # the steps on a database take its term, its settings and options for pg_upgrade
DECLARATION_SINCE = 4  # an operator declares which data are the database
GROWTH_SINCE = 5  # a node asks another to grow a disk, volume or file system
JOINT_DRAIN_SINCE = 3  # a standby takes several nodes
LEASE_AGES_SINCE = 6  # watchdog fencing counts from the last lease request of the victim
LOGS_SINCE = 5  # a node asks another for the logs of a service
MAINTENANCE_SINCE = 3  # maintenance mode
PERMANENT_SINCE = 3  # decisions can be permanent
PRIMARY_NAMES_SINCE = 4  # commands have their primary names
RELOAD_SINCE = 5  # a node asks another to reload the servers of a service
REPLICATION_CHECK_SINCE = 6  # an endpoint can check the replication of a secondary
REPLICA_DRY_RUN_SINCE = 4  # a forced promotion and a reseed have a dry run
STANDBY_REASON_SINCE = 5  # a standby has a reason
STORAGE_SINCE = 3  # DLM, shared LVM, the quorum disk and fencing by disk
