"""Staged multi-node jobs: creating or destroying a cluster, and adding or removing a node.

Every step is idempotent, so a restarted console repeats the current stage. Pure.
"""

from collections.abc import Sequence
from enum import StrEnum

from msgspec import Struct

from standfast.conf.document import Document
from standfast.conf.edit.node_edits import append_node, delete_node, render_initial_conf
from standfast.conf.edit.versions import increment_config_version
from standfast.conf.findings import Finding
from standfast.conf.parse import parse_or_report
from standfast.console.http_errors import ConflictError, RequestError
from standfast.console.nodes.pairing import PairedNode
from standfast.errors import ConfError

FILE = "cluster.conf"


class StepAction(StrEnum):
    """The action of a job step. The values are stored with unfinished jobs."""

    CHECK = "check"  # the new cluster.conf, on its node
    ACTIVATE = "activate the configuration"
    REPLACE = "stop the whole cluster for the configuration"
    WRITE = "write cluster.conf and key"
    REGISTER = "show it here"  # in the console
    START = "start"
    STOP = "stop"
    CLEAR = "remove cluster.conf and key"
    UNREGISTER = "show it here no more"


class JobStep(Struct, frozen=True):
    """One step on one node."""

    deed: StepAction
    node: PairedNode


class Job(Struct, frozen=True, kw_only=True):
    """A multi-node job. `stage` is the current stage; `cluster` is the cluster's id, or "" if it has none yet.

    The steps of a stage are done at the same time, and the next stage begins when all have succeeded.
    """

    task: str = ""
    account: str
    host: str
    name: str  # of the cluster
    cluster: str = ""
    conf: str = ""
    key: str = ""  # base64
    stages: tuple[tuple[JobStep, ...], ...]
    stage: int = 0


def plan_cluster_creation(nodes: Sequence[PairedNode]) -> tuple[tuple[JobStep, ...], ...]:
    """Return the stages that create a cluster from unassigned nodes."""
    return tuple(
        tuple(JobStep(action, node) for node in nodes)
        for action in (StepAction.CHECK, StepAction.WRITE, StepAction.REGISTER, StepAction.START)
    )


def plan_node_addition(
    member: PairedNode, node: PairedNode, stopped: Sequence[PairedNode] = ()
) -> tuple[tuple[JobStep, ...], ...]:
    """Return the stages that add a node, updating the members first. `stopped` lists them all if they must stop."""
    return (
        (JobStep(StepAction.CHECK, node),),
        (JobStep(StepAction.REPLACE if stopped else StepAction.ACTIVATE, member),),
        (JobStep(StepAction.WRITE, node),),
        (JobStep(StepAction.REGISTER, node),),
        tuple(JobStep(StepAction.START, one) for one in (*stopped, node)),
    )


def plan_node_removal(
    member: PairedNode, node: PairedNode | None, stopped: Sequence[PairedNode] = (), *, is_heard: bool
) -> tuple[tuple[JobStep, ...], ...]:
    """Return the stages that remove a node. If it is unpaired or unreachable, only the other nodes are updated.

    `stopped` lists all other nodes if they must stop for the change.
    """
    told = (JobStep(StepAction.REPLACE if stopped else StepAction.ACTIVATE, member),)
    down: tuple[tuple[JobStep, ...], ...] = ()
    gone: tuple[tuple[JobStep, ...], ...] = ()
    if node is not None:
        gone = ((JobStep(StepAction.UNREGISTER, node),),)
        if is_heard:
            down, gone = ((JobStep(StepAction.STOP, node),),), ((JobStep(StepAction.CLEAR, node),), *gone)
    if stopped:  # a node that has left is still ending its corosync, and keeps its files until it is down
        return (told, *down, *gone, tuple(JobStep(StepAction.START, one) for one in stopped))
    return (*down, told, *gone)


def plan_cluster_removal(nodes: Sequence[PairedNode]) -> tuple[tuple[JobStep, ...], ...]:
    """Return the stages that destroy a cluster."""
    return tuple(
        tuple(JobStep(action, node) for node in nodes)
        for action in (StepAction.STOP, StepAction.CLEAR, StepAction.UNREGISTER)
    )


def build_initial_conf(name: str, nodes: Sequence[str]) -> str:
    """Return the first cluster.conf of these nodes; raises RequestError."""
    try:
        return render_initial_conf(name, nodes)
    except ConfError as refusal:
        raise RequestError(str(refusal), code=refusal.code) from refusal


def add_node_to_conf(conf: str, node: str) -> str:
    """Add a node to cluster.conf, with the highest existing id plus one; raises ConflictError."""
    try:
        return increment_config_version(append_node(_parse_conf(conf), node)).text
    except ConfError as refusal:
        raise ConflictError(str(refusal), code=refusal.code) from refusal


def remove_node_from_conf(conf: str, node: str, *, stops: bool = False) -> str:
    """Return a cluster.conf without a node. If the cluster `stops`, a remaining pair gets two_node. Raises ConflictError."""
    try:
        return increment_config_version(delete_node(_parse_conf(conf), node, allows_two_node=stops)).text
    except ConfError as refusal:
        raise ConflictError(str(refusal), code=refusal.code) from refusal


def _parse_conf(text: str) -> Document:
    document = parse_or_report(text.encode())
    if isinstance(document, Finding):
        raise ConflictError(f"invalid cluster.conf ({document.text}); fix it on the node", code="node-conf")
    assert isinstance(document, Document)
    return document
