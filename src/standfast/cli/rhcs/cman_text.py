"""The byte-exact output formats of cman_tool status, nodes and services. Pure except for the time zone.

Trailing spaces are part of the formats.
"""

import time
from collections.abc import Callable, Sequence

from standfast.text import replace_unprintable
from standfast.wire.control.protocol import Election, NodeState, NodeStatus, Status

VERSION = "6.2.0"  # of cman's protocol, as scripts expect it
PORT_CMAN = 0
PORT_RGMANAGER = 177
NO_TIME = " " * len("2010-05-25 06:48:31")
FORMAT_WORDS_MAX = 10


def render_status(cluster: Status, election: Election) -> str:
    """Return what cman_tool status prints."""
    flags = {
        "2node": election.two_node,
        "Shutdown": election.leaving,
        "Dirty": election.dirty,
    }
    ports = [PORT_CMAN, PORT_RGMANAGER] if election.managing else [PORT_CMAN]
    here = next(node for node in cluster.nodes if node.local)
    state = {"joining": "Joining", "leaving": "Leaving", "member": "Cluster-Member"}
    lines = [
        f"Version: {VERSION}",
        f"Config Version: {cluster.config_version}",
        f"Cluster Name: {replace_unprintable(cluster.cluster)}",
        f"Cluster Id: {cluster.cluster_id}",
        "Cluster Member: Yes",
        f"Cluster Generation: {election.generation}",
        f"Membership state: {state.get(here.membership.state, 'Not-in-Cluster')}",
        f"Nodes: {len(_list_members(cluster))}",
        f"Expected votes: {election.expected_votes}",
        *([f"Quorum device votes: {election.device_votes}"] if election.device_votes else []),
        f"Total votes: {election.total_votes}",
        f"Node votes: {here.membership.votes}",
        f"Quorum: {election.quorum} {' ' if cluster.quorate else 'Activity blocked'}",
        f"Active subsystems: {election.clients}",
        "Flags:" + "".join(f" {word}" for word, is_set in flags.items() if is_set) + " ",
        "Ports Bound: " + "".join(f"{port} " for port in ports) + " ",
        f"Node name: {replace_unprintable(here.name)}",
        f"Node ID: {here.nodeid}",
        "Multicast addresses: " + "".join(f"{address} " for address in election.multicast),
        "Node addresses: " + "".join(f"{address} " for address in here.membership.addresses),
    ]
    return "".join(f"{line}\n" for line in lines)


def render_nodes(rows: Sequence[NodeStatus], *, addresses: bool, fencing: bool) -> str:
    """Return what cman_tool nodes prints, with -a and -f if asked for."""
    lines = ["Node  Sts   Inc   Joined               Name"]
    for row in rows:
        is_member = row.membership.state is NodeState.MEMBER
        joined = _format_time(row.membership.joined_s) if is_member and row.membership.joined_s else NO_TIME
        incarnation = row.membership.incarnation if is_member else 0
        lines.append(
            f"{row.nodeid:4d}   {_get_state_letter(row)}  {incarnation:5d}   {joined}  {replace_unprintable(row.name)}"
        )
        if fencing and row.membership.fenced_s:
            agent = replace_unprintable(row.membership.fenced_by)
            lines.append(f"       Last fenced:   {_format_time(row.membership.fenced_s):<15} by {agent}")
        if fencing and row.membership.unfenced:
            lines.append("       Node has not been fenced since it went down")
        if addresses and row.membership.addresses:
            lines.append(
                "       Addresses: " + "".join(f"{address} " for address in row.membership.addresses)
            )
    return "".join(f"{line}\n" for line in lines)


def render_node_fields(rows: Sequence[NodeStatus], words: str) -> str:
    """Return the output of `cman_tool nodes -F`. `words` is the comma-separated list of fields to print."""
    known: dict[str, Callable[[NodeStatus], object]] = {
        "id": lambda row: row.nodeid,
        "name": lambda row: replace_unprintable(row.name),
        "type": _get_state_letter,
        "addr": lambda row: ",".join(row.membership.addresses),
        "votes": lambda row: row.membership.votes,
        "exp": lambda row: row.membership.expected_votes,
        "state": lambda row: row.membership.state.capitalize(),
    }
    chosen = [known[word] for word in words.split(",")[:FORMAT_WORDS_MAX] if word in known]
    return "".join("".join(f"{value(row)} " for value in chosen) + "\n" for row in rows)


def render_group_list(cluster: Status, election: Election) -> str:
    """Return what cman_tool services prints: the groups, as group_tool ls lists them.

    The fence domain is a group, and the service manager while it runs. While a victim waits, both do: `FAIL_` and the step.
    """
    waits = any(row.victim for row in cluster.nodes)
    creator = min(row.nodeid for row in cluster.nodes)
    groups: list[tuple[str, int, str, int, str, Sequence[NodeStatus]]] = []
    if election.dirty:
        state = "FAIL_START_WAIT" if waits else "none"
        groups.append(("fence", 0, "default", 1 << 16 | creator, state, _list_members(cluster)))
    if election.managing:
        state = "FAIL_ALL_STOPPED" if waits else "none"
        managers = [row for row in cluster.nodes if row.manager and not row.manager_stopped]
        groups.append(("dlm", 1, "rgmanager", 2 << 16 | creator, state, managers))
    width = max([5, *(len(name) + 1 for _, _, name, _, _, _ in groups)])
    lines = [f"{'type':<16} {'level':<5} {'name':<{width}} {'id':<8} {'state':<12}"]
    for kind, level, name, number, state, rows in groups:
        lines.append(f"{kind:<16} {level:<5d} {name:<{width}} {number:08x} {state:<12}")
        lines.append(f"[{' '.join(str(row.nodeid) for row in rows)}]")
    return "".join(f"{line}\n" for line in lines)


def _list_members(cluster: Status) -> list[NodeStatus]:
    return [node for node in cluster.nodes if node.membership.state is NodeState.MEMBER]


def _get_state_letter(node: NodeStatus) -> str:
    return "M" if node.membership.state is NodeState.MEMBER else "X"


def _format_time(at_s: int) -> str:
    return time.strftime("%Y-%m-%d %H:%M:%S", time.localtime(at_s))
