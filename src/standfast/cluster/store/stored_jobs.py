"""The records of scheduled jobs, which say for which due time each job has last begun.

Invariant: a job begins at most once for a due time, except to repeat an interrupted run.

A scheduler (agents/servers/cron_runner.py) reads its job's record, and asks to replace it with one that has a later due
time. It runs the job only after that request has succeeded. A request succeeds only if the record is still the one that
was read, so of two schedulers that have read the same record, one is refused. That covers a node that was paused while
its service failed over. The answer waits until the store is durable, which covers a power loss of all nodes.

The limits are those of durable_store.py: both sides of a split of two nodes have a record of their own, and a job still
runs if too few disks can store its record.

Part of `apply`.
"""

from standfast.cluster.state import ClusterState, JobRequest, finish_request
from standfast.cluster.store.durable_store import JOB, StoredRecord, get_record, select_kind
from standfast.cluster.store.store_replication import write_record, write_record_if_changed
from standfast.conf.model import walk_resources
from standfast.wire.control.jobs import get_job_name
from standfast.wire.operations import Code
from standfast.wire.protocol_versions import STORED_JOBS_SINCE


def apply_job_request(state: ClusterState, request: JobRequest) -> ClusterState:
    """Replace a job's record, or refuse. A request whose answer was lost can be repeated."""
    if get_record(state.store, JOB, request.job).value not in (request.previous, request.record):
        return finish_request(state, request.id, Code.FAIL)
    state = write_record(state, StoredRecord(JOB, request.job, permanent=request.record))
    return finish_request(state, request.id, Code.SUCCESS)


def discard_removed_jobs(state: ClusterState) -> ClusterState:
    """Clear the records of jobs that are no longer configured, so that a new job of that name has no missed runs."""
    records = select_kind(state.store, JOB)
    if not records or state.protocol < STORED_JOBS_SINCE:
        return state
    rm = state.config.rm
    elements = walk_resources((*rm.resources, *(service.element for service in rm.services)))
    names = {element.get("name") for element in elements if element.type.lower() == "cron"}
    for record in records:
        if get_job_name(record.name) not in names:
            state = write_record_if_changed(state, StoredRecord(JOB, record.name))
    return state
