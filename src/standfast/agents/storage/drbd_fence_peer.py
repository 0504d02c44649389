"""standfast drbd-fence-peer: the fence-peer handler for DRBD 8.4 and 9.

With `fencing resource-and-stonith`, DRBD calls it before this host writes without a peer: when a primary loses the
connection, and when a disconnected secondary is promoted. Exit status 7 lets it write. After its reboot, the fenced peer's
disk is only Consistent, and this handler refuses such a caller. So a copy that has missed writes is never promoted.
A disk is also only Consistent after `drbdadm down`, so a promotion need not fence a peer whose clone copy has stopped.

For a resource that the drbd-replica agent runs, the handler fences no node. It returns 4 once the cluster's replication
record says that the peer cannot take over.
"""

import os
import sys
import syslog
import time
from collections.abc import Mapping
from pathlib import Path
from typing import TextIO

from standfast.agents.cluster_members import Peer, read_members
from standfast.agents.contract import (
    MANUAL_RUN_S_MAX,
    PROGRAM_PATH,
    Exit,
    OperationError,
    get_run_directory,
    log_line,
)
from standfast.agents.programs import run_program, summarize_failure
from standfast.agents.storage.drbd_clone import is_peer_copy_stopped
from standfast.agents.storage.drbd_copy import CopyMode, DrbdCopy
from standfast.agents.storage.drbd_state import UP_TO_DATE, DrbdState, read_state, validate_name
from standfast.command_line import dispatch
from standfast.command_line.declaration import Argument, Command, Invocation, UsageError
from standfast.linux.waiting import pause, wait_until
from standfast.resources.drbd_config import HANDLER_SUBCOMMAND, DrbdHost, match_node, parse_host_node_mapping
from standfast.wire.paths import PREFIX_VARIABLE

PROGRAM = f"standfast {HANDLER_SUBCOMMAND}"
FENCED = 7
OUTDATED = 4
REFUSED = 1
RECENT_S = 30  # a node fenced this recently cannot have rebooted, resynchronized and disconnected again
RETRY_S = 2.0
RECORD_POLL_S = 0.05


@Command(
    PROGRAM,
    Argument("[<host=node>...]", "Map a DRBD host name or address to a node in cluster.conf", key="aliases"),
    description="DRBD runs this command as its fence-peer handler.",
    exit_status="7 if the peer is fenced, 4 if it is recorded as outdated, 1 if neither, 2 for a usage error.",
)
def main(args: Invocation) -> int:
    """Run the handler and return its exit status. DRBD calls it only once, so on a primary it retries."""
    for word in args.aliases:
        if not parse_host_node_mapping((word,)):
            raise UsageError(f"{word!r} is not of the form HOST=NODE")
    # The kernel's PATH has only the system directories.
    os.environ["PATH"] = f"{os.environ.get('PATH') or PROGRAM_PATH}:{Path(sys.executable).parent}"
    syslog.openlog(HANDLER_SUBCOMMAND)
    aliases, environ, err = parse_host_node_mapping(args.aliases), args.environ, args.err
    since_s, logged = time.time() - RECENT_S, ""
    try:
        name, host = _read_resource_and_peer(environ)
        copy, peer_id = DrbdCopy(environ, name), environ.get("DRBD_PEER_NODE_ID", "")
        if copy.read_mode():
            _wait_for_record(copy, peer_id, err)
            _log(err, f"{name}: the replication record says that {host.label} cannot take over")
            return OUTDATED
        while True:
            state = _require_fencing_allowed(name, peer_id)
            obstacle = _ensure_host_fenced_since(
                name, host, aliases, environ, since_s, is_primary=state.is_primary
            )
            if not obstacle:
                _log(err, f"{name}: {host.label} is fenced or has stopped DRBD")
                return FENCED
            if not state.is_primary:
                raise OperationError(Exit.GENERIC, f"{name} is not promoted: {obstacle}")
            if obstacle != logged:
                _log(err, f"{name} stays suspended: {obstacle}; retrying")
                logged = obstacle
            pause(RETRY_S)
    except (OperationError, OSError) as error:
        _log(err, str(error))
        return REFUSED


def _wait_for_record(copy: DrbdCopy, peer_id: str, err: TextIO) -> None:
    """Return once this host may write without its peer. Raises OperationError if it has no right to."""
    if copy.read_mode() is CopyMode.FORCED:
        return
    if not _require_fencing_allowed(copy.name, peer_id).is_primary:
        if copy.read_mode() is CopyMode.PROMOTING:
            return
        text = f"{copy.name} is not promoted without its peer; see: standfast replica status"
        raise OperationError(Exit.GENERIC, text)
    _log(err, f"{copy.name} is suspended until the cluster has recorded the loss of its peer")
    while not wait_until(lambda: copy.read_mode() is CopyMode.ALONE, RETRY_S, RECORD_POLL_S):
        if not _require_fencing_allowed(copy.name, peer_id).is_primary:
            raise OperationError(Exit.GENERIC, f"{copy.name} is no longer primary")


def _read_resource_and_peer(environ: Mapping[str, str]) -> tuple[str, DrbdHost]:
    """Return the resource and the lost peer. DRBD 8.4 passes the peer's names, and 9 its node id."""
    node_id = environ.get("DRBD_PEER_NODE_ID")
    names = environ.get(f"DRBD_NODE_ID_{node_id}" if node_id else "DRBD_PEERS", "")
    host = DrbdHost(tuple(names.split()), tuple(environ.get("DRBD_PEER_ADDRESS", "").split()))
    if not environ.get("DRBD_RESOURCE") or not (host.names or host.addresses):
        text = "the environment names no DRBD resource and peer; configure this command as DRBD's fence-peer handler"
        raise OperationError(Exit.ARGUMENT, text)
    return validate_name(environ["DRBD_RESOURCE"]), host


def _require_fencing_allowed(name: str, peer_id: str) -> DrbdState:
    """Return the resource's state. Raises OperationError if this host has no reason or no right to fence."""
    state = read_state(name)
    if state is None:
        raise OperationError(Exit.GENERIC, f"{name} is not up; no node is fenced")
    if any(peer.is_connected and peer.node_id == peer_id for peer in state.peers):
        raise OperationError(Exit.GENERIC, f"{name} is connected again; no node is fenced")
    for volume in state.volumes:
        if UP_TO_DATE not in (volume.disk, *volume.peer_disks):
            text = f"{name} is {volume.describe()}, so its peer may have newer data; no node is fenced"
            raise OperationError(Exit.GENERIC, text)
    return state


def _ensure_host_fenced_since(
    resource: str,
    host: DrbdHost,
    aliases: Mapping[str, str],
    environ: Mapping[str, str],
    since_s: float,
    *,
    is_primary: bool,
) -> str:
    """Make sure that the host was fenced after `since_s` or has stopped DRBD. Returns why not, or "" on success."""
    members = read_members(environ)
    if not members.quorate:
        return "this node is not in a quorate cluster; see: standfast status"
    name = match_node(host, members.addresses, aliases)
    peer = next((node for node in members.nodes if node.name == name and not node.local), None)
    if peer is None:
        text = f"DRBD's host {host.label} matches no other node in cluster.conf; no node is fenced"
        raise OperationError(Exit.NOT_CONFIGURED, f"{text}. Add {host.label}=NODE to the handler's arguments")
    if peer.victim:
        return f"the cluster has not fenced {peer.name} yet"
    if not peer.online and peer.membership.fenced_s >= since_s:
        return ""
    if not is_primary and is_peer_copy_stopped(resource, peer, members, get_run_directory(environ)):
        return ""
    if peer.online and not is_primary:
        return f"{peer.name} is online and may be primary; restore DRBD's connection"
    return _fence_node(peer, environ)


def _fence_node(peer: Peer, environ: Mapping[str, str]) -> str:
    prefix = {PREFIX_VARIABLE: environ.get(PREFIX_VARIABLE, "")}
    ended = run_program(
        ("fence_node", "--", peer.name), package="standfast", environment=prefix, limit_s=MANUAL_RUN_S_MAX
    )
    return summarize_failure(ended) if ended.returncode else ""


def _log(err: TextIO, text: str) -> None:
    """The kernel discards a handler's output, so the text also goes to syslog."""
    log_line(err, f"{PROGRAM}: {text}")
    syslog.syslog(syslog.LOG_DAEMON | syslog.LOG_WARNING, text.encode(errors="replace").decode())


if __name__ == "__main__":
    sys.exit(dispatch.run_program(PROGRAM))
