"""standfast config apply --full-stop: stops the whole cluster to apply changes that corosync cannot apply at run time.

Examples are changing between two and three nodes, and changing the key, port or name. With RHCS these steps had to
be done manually and in order on each node ("Adding and removing cluster nodes").
"""

from collections.abc import Callable, Iterator
from typing import TextIO

from msgspec import Struct

from standfast.cli.config.plan import NEW_FILE, StopError, read_valid_conf
from standfast.cli.service_state import RUNNING_STATES
from standfast.command_line.declaration import YES, Command, Invocation
from standfast.conf.checks.machine import NO_MACHINE_FACTS
from standfast.conf.model import Cluster
from standfast.errors import UnreachableError
from standfast.linux.command_wrapper import INTERRUPTED
from standfast.operations.daemon_client import DaemonRequestSender, make_daemon_client
from standfast.wire.control.config import (
    Changes,
    GetChanges,
    Reconfigure,
    ReconfigureInMaintenance,
    UpdateRejected,
)
from standfast.wire.control.protocol import Acknowledged, Answer, Failure, GetStatus, NodeState, Status
from standfast.wire.gfs2_journals import list_journal_warnings

PROGRAM = "standfast config apply --full-stop"
STATUS_S_MAX = 10.0


class ReconfigurePlan(Struct, frozen=True, kw_only=True):
    """The requested change and the current state of the cluster."""

    file: str
    document: str
    new: Cluster
    changes: Changes
    status: Status


@Command(
    PROGRAM,
    NEW_FILE,
    YES,
    description="Writes the file to every member, then stops all services and nodes. Use it for changes that corosync "
    'cannot apply at run time. Afterwards, run "standfast node start" on each node.',
    getopt=True,
    inherits=False,
)
def main(args: Invocation, ask: DaemonRequestSender | None = None) -> int:
    """Show the plan, ask for confirmation and stop the cluster."""
    ask = ask or make_daemon_client(args.environ)
    try:
        change = _build_plan(args.command_name, args.file, ask, args.err)
        args.out.writelines(f"{args.format_message(line)}\n" for line in render_plan(change))
        args.out.flush()
        if not args.confirm("Stop the whole cluster now?", accepted=["yes"]):
            raise StopError(f"{args.command_name}: nothing was done")
        _request_reconfigure(args.command_name, change, ask, args.print_line)
    except StopError as stop:
        args.err.writelines(f"{line}\n" for line in stop.args)
        return 1
    except KeyboardInterrupt:
        args.print_error(
            "interrupted; a reconfiguration that has started will continue, watch it with: standfast status"
        )
        return INTERRUPTED
    return 0


def render_plan(change: ReconfigurePlan) -> Iterator[str]:
    """Yield the lines that say what changes, what is interrupted, and what is done."""
    new, changes, status = change.new, change.changes, change.status
    there = [n.name for n in status.nodes if n.membership.state is NodeState.MEMBER]
    local = next((n.name for n in status.nodes if n.local), "")
    others = [name for name in there if name != local]
    yield f"{change.file}: version {changes.old} of cluster {status.cluster} becomes version {changes.new}"
    yield ""
    yield "Needs a full stop:"
    yield from (f"  {changes.summaries.get(text, text)}" for text in changes.stop)
    if changes.live:
        yield "Other changes:"
        yield from (f"  {changes.summaries.get(text, text)}" for text in changes.live)
    running = [f"{s.name} on {s.owner}" for s in status.services or () if s.state in RUNNING_STATES]
    if status.maintenance is not None:
        running = []
    yield f"Interrupted until the nodes are started again: {', '.join(running) or 'no service'}"
    yield ""
    yield "Steps:"
    yield f"  1. write the new file on every member, or abort: {', '.join(there)}"
    services = (
        "leave the services running (maintenance mode), and stop"
        if status.maintenance
        else "stop all services, then"
    )
    yield f"  2. {services} the daemon and corosync on: {', '.join((*others, local))}"
    yield "  3. you start each node with: standfast node start"
    absent = [n.name for n in new.nodes if n.name not in there]
    if absent:
        yield f"Copy the new file and the cluster's key to {', '.join(absent)} before step 3."
    items = (item for report in status.storage for item in report.items)
    yield from (f"Warning: {line}" for line in list_journal_warnings(items, len(new.nodes)))


def _build_plan(program: str, file: str, ask: DaemonRequestSender, err: TextIO) -> ReconfigurePlan:
    document, new = read_valid_conf(file, lambda _, **_options: NO_MACHINE_FACTS, err)
    try:
        status = ask(GetStatus(), timeout_s=STATUS_S_MAX)
        changes = ask(GetChanges(document), timeout_s=STATUS_S_MAX)
    except UnreachableError as gone:
        raise StopError(
            f"{program}: {gone}; if no node is running, copy the file to every node and start them"
        ) from gone
    if not isinstance(status, Status) or not isinstance(changes, Changes):
        answer = changes if isinstance(status, Status) else status
        raise StopError(*_describe_refusal(program, answer))
    if not status.quorate or not status.synced:
        raise StopError(
            f"{program}: this node has no quorum or is still joining; stop the nodes with: standfast node stop, "
            "then copy the file to every node"
        )
    if not changes.stop:
        raise StopError(
            f"{program}: these changes do not require a full stop; activate them with: standfast config apply {file}"
        )
    return ReconfigurePlan(file=file, document=document, new=new, changes=changes, status=status)


def _describe_refusal(program: str, answer: Answer) -> Iterator[str]:
    match answer:
        case UpdateRejected(findings=findings, reason=reason):
            yield from findings
            yield f"{program}: refused ({reason}); nothing was stopped"
        case Failure(text=text):
            yield f"{program}: {text}"
        case _:
            yield f"{program}: unexpected response from the daemon; restart it"


def _request_reconfigure(
    program: str, change: ReconfigurePlan, ask: DaemonRequestSender, say: Callable[[str], None]
) -> None:
    try:
        call = ReconfigureInMaintenance if change.status.maintenance else Reconfigure
        answer = ask(call(change.document), progress=say)
    except UnreachableError as gone:
        raise StopError(f"{program}: {gone}; check every node with: standfast status") from gone
    if not isinstance(answer, Acknowledged):
        raise StopError(*_describe_refusal(program, answer))
    names = ", ".join(node.name for node in change.new.nodes)
    say(f"All nodes have left. Start {names} with: standfast node start")
