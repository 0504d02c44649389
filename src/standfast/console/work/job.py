"""Longer work on several nodes, in stages: to make a cluster, to add a node, to remove one, to end a cluster.

Each step may be done twice, so a console that was restarted begins its stage anew. Pure.
"""

from collections.abc import Sequence
from enum import StrEnum

from msgspec import Struct

from standfast.conf.document import Document
from standfast.conf.edit.amend import with_version
from standfast.conf.edit.ccs_tool_edits import Draft, NewNode, add_node, create, remove_node
from standfast.conf.findings import Finding
from standfast.conf.parse import read
from standfast.console.nodes.pairing import PairedNode
from standfast.console.refusals import ConflictError, RequestError
from standfast.errors import ConfError

FILE = "cluster.conf"


class Deed(StrEnum):
    """What a step does, in the words that people read."""

    CHECK = "check"  # the new cluster.conf, on its node
    ACTIVATE = "activate the configuration"
    REPLACE = "stop the whole cluster for the configuration"
    WRITE = "write cluster.conf and key"
    SHOW = "show it here"  # in the console
    START = "start"
    STOP = "stop"
    CLEAR = "remove cluster.conf and key"
    HIDE = "show it here no more"


class JobStep(Struct, frozen=True):
    """One step on one node."""

    deed: Deed
    node: PairedNode


class Job(Struct, frozen=True, kw_only=True):
    """The whole work. `stage` is the one that is done now; `cluster` the id that the console has for it, "" for none yet.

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


def founding_stages(nodes: Sequence[PairedNode]) -> tuple[tuple[JobStep, ...], ...]:
    """Return how a cluster is made of nodes that belong to none."""
    return tuple(
        tuple(JobStep(deed, node) for node in nodes)
        for deed in (Deed.CHECK, Deed.WRITE, Deed.SHOW, Deed.START)
    )


def joining_stages(
    member: PairedNode, node: PairedNode, stopped: Sequence[PairedNode] = ()
) -> tuple[tuple[JobStep, ...], ...]:
    """Return how a node is added: the others know it first. `stopped`: all of them, where they have to stop for it."""
    return (
        (JobStep(Deed.CHECK, node),),
        (JobStep(Deed.REPLACE if stopped else Deed.ACTIVATE, member),),
        (JobStep(Deed.WRITE, node),),
        (JobStep(Deed.SHOW, node),),
        tuple(JobStep(Deed.START, one) for one in (*stopped, node)),
    )


def leaving_stages(
    member: PairedNode, node: PairedNode | None, stopped: Sequence[PairedNode] = (), *, is_heard: bool
) -> tuple[tuple[JobStep, ...], ...]:
    """Return how a node is removed; of one that is not paired, or not heard, only the others are told.

    `stopped`: all others, where they have to stop for it.
    """
    told = (JobStep(Deed.REPLACE if stopped else Deed.ACTIVATE, member),)
    down: tuple[tuple[JobStep, ...], ...] = ()
    gone: tuple[tuple[JobStep, ...], ...] = ()
    if node is not None:
        gone = ((JobStep(Deed.HIDE, node),),)
        if is_heard:
            down, gone = ((JobStep(Deed.STOP, node),),), ((JobStep(Deed.CLEAR, node),), *gone)
    if stopped:  # a node that has left is still ending its corosync, and keeps its files until it is down
        return (told, *down, *gone, tuple(JobStep(Deed.START, one) for one in stopped))
    return (*down, told, *gone)


def ending_stages(nodes: Sequence[PairedNode]) -> tuple[tuple[JobStep, ...], ...]:
    """Return how a whole cluster is ended."""
    return tuple(tuple(JobStep(deed, node) for node in nodes) for deed in (Deed.STOP, Deed.CLEAR, Deed.HIDE))


def new_conf(name: str, nodes: Sequence[str]) -> str:
    """Return the first cluster.conf of these nodes; raises RequestError."""
    try:
        text = create(name)
        for nodeid, node in enumerate(nodes, 1):
            text = add_node(_draft(text), NewNode(name=node, nodeid=nodeid))
        return with_version(_draft(text), 1)
    except ConfError as refusal:
        raise RequestError(str(refusal), code=refusal.code) from refusal


def conf_with(conf: str, node: str) -> str:
    """Return a cluster.conf with one more node, whose id is the highest and one; raises ConflictError."""
    draft = _draft(conf)
    section = draft.root.first("clusternodes")
    known = () if section is None else section.elements("clusternode")
    ids = [int(text) for one in known if (text := (one.get("nodeid") or "").strip()).isdecimal()]
    try:
        return add_node(draft, NewNode(name=node, nodeid=max(ids, default=0) + 1))
    except ConfError as refusal:
        raise ConflictError(str(refusal), code=refusal.code) from refusal


def conf_without(conf: str, node: str) -> str:
    """Return a cluster.conf without a node; raises ConflictError."""
    try:
        return remove_node(_draft(conf), node)
    except ConfError as refusal:
        raise ConflictError(str(refusal), code=refusal.code) from refusal


def _draft(text: str) -> Draft:
    document = read(text.encode())
    if isinstance(document, Finding):
        raise ConflictError(
            f"cluster.conf on the node cannot be used ({document.text}); mend it there", code="node-conf"
        )
    assert isinstance(document, Document)
    return Draft(FILE, document)
