"""The stored request of a task that creates, starts, stops or destroys a cluster, or adds or removes a node. Pure.

Repeating an operation completes it, so a restarted console needs only the request.
"""

from collections.abc import Sequence
from enum import StrEnum

from msgspec import Struct

from standfast.console.nodes.pairing import PairedNode
from standfast.console.store.records import pin_released_name

REMOVAL_TITLE = "Remove the node "


class JobAction(StrEnum):
    """The operation of a job. The values are stored, except START and STOP, which are never resumed."""

    CREATE = "create"
    ADD = "add"
    REMOVE = "remove"
    DESTROY = "destroy"
    START = "start"
    STOP = "stop"


class StepName(StrEnum):
    """What a step of a job's task does. Release 2 and 3 stored the values with their jobs."""

    CHECK = "check"
    ACTIVATE = "activate the configuration"
    REPLACE = "stop the whole cluster for the configuration"
    WRITE = "write cluster.conf and key"
    START = "start"
    STOP = "stop"
    CLEAR = "remove cluster.conf and key"


class MembershipJob(Struct, frozen=True, kw_only=True):
    """An operation for `account`, who connects from `host`. It is stored under the ID of its task."""

    action: JobAction
    account: str
    host: str
    name: str  # of the cluster
    cluster: str = ""  # its ID; "" while it is created
    nodes: tuple[PairedNode, ...]  # all that the operation can reach
    coordinator: str
    node: str = ""  # the one to add or remove
    links: tuple[str, ...] = ()  # the added node's addresses on the additional links
    stops: bool = False  # the whole cluster may be stopped
    force: bool = False  # data may be lost


class LegacyStep(Struct, frozen=True):
    """One step of a LegacyJob."""

    deed: str
    node: PairedNode


@pin_released_name("Job")
class LegacyJob(Struct, frozen=True, kw_only=True):
    """An unfinished job as earlier releases stored it, without the fields that are no longer needed."""

    account: str
    host: str
    name: str
    cluster: str = ""
    stages: tuple[tuple[LegacyStep, ...], ...]


def convert_legacy_job(job: LegacyJob, title: str, registered: Sequence[PairedNode]) -> MembershipJob:
    """Return the request behind a stored job. Only its task's `title` names a node to remove that was never paired."""
    steps = [step for stage in job.stages for step in stage]
    first = {step.deed: step.node.name for step in reversed(steps)}
    member, written = first.get(StepName.ACTIVATE) or first.get(StepName.REPLACE), first.get(StepName.WRITE)
    if member is None:
        action, node = JobAction.CREATE if written else JobAction.DESTROY, ""
    else:
        action, node = (
            JobAction.ADD if written else JobAction.REMOVE,
            written or title.removeprefix(REMOVAL_TITLE),
        )
    nodes = tuple(dict.fromkeys((*(step.node for step in steps), *registered)))
    return MembershipJob(
        action=action,
        account=job.account,
        host=job.host,
        name=job.name,
        cluster=job.cluster,
        nodes=nodes,
        coordinator=member or nodes[0].name,
        node=node,
        stops=StepName.REPLACE in first,
    )
