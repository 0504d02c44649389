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

HEAD_START_SINCE = 8  # the second node of a fence race waits until a slow device has cut the power
SAFE_DEFAULTS_SINCE = 8  # blocked stops are fenced, hangs are recovered, and second instances are stopped
METHOD_DRILLS_SINCE = 8  # a drill tests a chosen fence method, and its result is stored
ORDERLY_QUORUM_END_SINCE = 8  # all services stop before the departure that ends the quorum
LEASE_SUSPENSION_SINCE = 8  # maintenance mode disarms the watchdog leases
STORED_JOBS_SINCE = 8  # the last run of a scheduled job is in the durable store
LOCAL_DATA_SINCE = 8  # a node without a service's data is not ready, yet no obstacle to its failover
DIRECTORIES_SINCE = 8  # a directory resource has a record, which restricts the placement of its service
UPSTREAM_SINCE = 8  # a replicated clone with an upstream has no primary, and follows another site
