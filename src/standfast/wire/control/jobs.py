"""The calls with which a cron resource reads and writes its job's record in the durable store.

`job` is the key from `make_job_key`. The cluster does not interpret a record.
"""

from typing import Annotated

from msgspec import Meta, Struct

RECORD_CHARS_MAX = 1024

_Record = Annotated[str, Meta(max_length=RECORD_CHARS_MAX)]


class GetJob(Struct, frozen=True, tag="get-job"):
    """Ask for a job's record. It is the text of the acknowledgement, or "" for a new job."""

    job: str


class RecordJob(Struct, frozen=True, tag="record-job", kw_only=True):
    """Replace a job's record, provided that it still is `previous`. The answer waits for the nodes' disks."""

    job: str
    previous: _Record
    record: _Record


def make_job_key(name: str, copy_node: str = "") -> str:
    """Return the key of a cron resource. In a clone, the copy on each node is a job of its own."""
    return f"{name} {copy_node}"


def get_job_name(key: str) -> str:
    """Return the name of the cron resource to which a key belongs."""
    return key.rpartition(" ")[0]
