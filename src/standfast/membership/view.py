"""Membership views: which nodes are connected, which joined, and which left and why.

Pure. Source: cpg_overview(3).
"""

from enum import StrEnum

from msgspec import Struct

from standfast.ids import NodeId


class DepartureReason(StrEnum):
    """Why a member is not in the new view, as far as the engine can tell."""

    LEAVE = "leave"  # its daemon left cleanly
    PROCESS_DOWN = "process down"  # its daemon exited or disconnected, but the machine is reachable
    NODE_DOWN = "node down"  # the machine is unreachable


class Departure(Struct, frozen=True):
    """A node that was in this node's previous view and is not in this one."""

    nodeid: NodeId
    reason: DepartureReason


class View(Struct, frozen=True, tag=True, kw_only=True, omit_defaults=True):
    """The daemons that are connected to each other from this point in the message order.

    `view_id` is the same on all members, grows on each node, and is never used twice in the life of an engine.
    `members` and `hosts` are sorted; `hosts` are the nodes whose machine the engine reaches (a superset of members:
    a machine stays while its daemon restarts). A change of `hosts` alone makes a new view too. `joined` and `left`
    compare with this node's own previous view. A node that was cut off or frozen gets, when it is reached again, one
    view whose `joined` holds all others. A daemon's first view has all members in `joined`, itself included.
    """

    view_id: int
    members: tuple[NodeId, ...]
    joined: tuple[NodeId, ...]
    left: tuple[Departure, ...]
    hosts: tuple[NodeId, ...]
    hung: tuple[NodeId, ...] = ()  # reachable machines that are not in `hosts` because their daemon is silent
