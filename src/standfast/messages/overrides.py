"""The overrides with which an operator sets a safeguard aside, and what the operator must ensure instead.

This module and `configured_overrides` are the only source of these sentences. The command that makes an override
prints them, `standfast config check` prints those of a file, and the status repeats them while they matter. A command
such as `standfast fence confirm` is no override in this sense: it must be true when it is given, but nothing has to
hold afterwards.

Pure.
"""

from collections.abc import Sequence
from shlex import quote

from msgspec import Struct

DEBUG_START_PREFIX = "#debug-start:"
"""With a service's name, the private attribute of a node on which a forced debug-start has left it untracked."""

LOWERED_VOTES = "lowered-votes"
RUNS_TWICE = "services can run twice"
_SECOND_CLUSTER = "services can run twice, and a database can lose the writes since the override"


class Override(Struct, frozen=True, kw_only=True):
    """A safeguard that is set aside. `promise` and `ending` are imperatives; `risk` follows from a broken promise."""

    key: str  # unchanged while the override lasts
    state: str
    promise: str
    risk: str
    ending: str  # how to end the override
    nodes: tuple[str, ...] = ()  # those that the promise is about

    @property
    def warning(self) -> str:
        """What the operator must ensure, and why."""
        return f"{self.state}: {self.promise}; otherwise {self.risk}"

    @property
    def text(self) -> str:
        """The warning, and how to end the override."""
        return f"{self.warning}; {self.ending}"


def describe_vote_override(absent: Sequence[str]) -> Override:
    """Return the override for votes that were changed at run time, which a daemon that starts does not know.

    `absent` are the nodes without which no second cluster can form; it is empty if members alone could form one.
    """
    if not absent:
        return Override(
            key=LOWERED_VOTES,
            state="a minority of the configured votes can have quorum",
            promise="start a node or its daemon only while it can reach all running nodes",
            risk=_SECOND_CLUSTER,
            ending="to store the votes, run: standfast node set NODE votes=VOTES",
        )
    return Override(
        key=LOWERED_VOTES,
        state="absent nodes could form a second cluster, because their votes are overridden",
        promise=f"keep each absent node ({', '.join(absent)}) off until it can reach this cluster, "
        "and start one at a time",
        risk=_SECOND_CLUSTER,
        ending="if a node will not return, run: standfast node remove NODE",
        nodes=tuple(absent),
    )


def describe_permanent_leave() -> Override:
    """Return the override for a node that takes its votes with it. A node without a disk keeps no record of that."""
    return Override(
        key=LOWERED_VOTES,
        state="the other nodes will no longer expect this node's votes",
        promise="keep it off until it can reach them, also if it is diskless or has been reinstalled",
        risk=f"nodes that have left can form a second cluster, and {RUNS_TWICE}",
        ending="if it will not return, run on another node: standfast node remove NODE",
    )


def describe_outdated_leases(absent: Sequence[str]) -> Override:
    """Return the override for watchdog settings that were changed while these nodes were absent."""
    names = ", ".join(absent)
    return Override(
        key="outdated-leases",
        state=f"{names} missed a change of the watchdog settings, and could get quorum from the quorum device, "
        "so any earlier settings stay active on the running nodes",
        promise=f"keep {names} off until the running nodes can be reached from there",
        risk=RUNS_TWICE,
        ending=f"to pass the change on, run: standfast node start {absent[0]}",
        nodes=tuple(absent),
    )


def describe_forced_start(name: str, node: str = "") -> Override:
    """Return the override for a service or resource that --force starts on `node`, by default this one."""
    where = node or "this node"
    return Override(
        key=f"debug-start:{name}:{node}",
        state=f"a forced start can leave {name} running on {where} without the cluster's knowledge",
        promise=f"keep it disabled, and stopped on all other nodes, until you have stopped it on {where}",
        risk="it can run twice and corrupt its data",
        ending=f"to stop it, run on {where}: "
        f"standfast service debug-stop --force {quote(name.removeprefix('service:'))}",
        nodes=(node,) if node else (),
    )
