"""Reads the cluster membership from the local daemon, for agents that tag a resource with its owner.

Source: wire.control.NodeStatus and ServiceStatus.
"""

from collections.abc import Mapping

from msgspec import Struct

from standfast.agents.contract import OperationError
from standfast.agents.programs import REPORT_BYTES_MAX, run_program
from standfast.decoding import UnreadableError, from_json
from standfast.wire.paths import PREFIX_VARIABLE


class _Membership(Struct, frozen=True):
    incarnation: int = 0
    addresses: tuple[str, ...] = ()
    fenced_s: int = 0


class _Service(Struct, frozen=True):
    name: str
    state: str
    last_owner: str | None = None
    frozen: bool = False
    unconfirmed_on: tuple[str, ...] = ()


class Peer(Struct, frozen=True, kw_only=True):
    """A cluster node. `online` refers to its machine; `manager` means that its daemon has joined."""

    name: str
    local: bool
    online: bool
    manager: bool
    victim: bool
    membership: _Membership = _Membership()

    @property
    def incarnation(self) -> int:
        """A number that changes each time the node joins the cluster."""
        return self.membership.incarnation


class Members(Struct, frozen=True):
    """All nodes and services, and whether this node has quorum."""

    nodes: tuple[Peer, ...] = ()
    quorate: bool = False
    services: tuple[_Service, ...] | None = None

    @property
    def addresses(self) -> dict[str, tuple[str, ...]]:
        """The addresses of each node, by name."""
        return {node.name: node.membership.addresses for node in self.nodes}


def read_members(env: Mapping[str, str]) -> Members:
    """Ask the local daemon for the membership. It is empty and inquorate if no daemon answers."""
    place = {PREFIX_VARIABLE: env.get(PREFIX_VARIABLE, "")}
    try:
        told = run_program(("clustat", "-f", "--json"), package="standfast", environment=place).stdout
        return from_json(told, Members, bytes_max=REPORT_BYTES_MAX)
    except OperationError, UnreadableError:
        return Members()
