"""What is not well in a cluster: a sentence for each thing, the worst first, with the place and the command that mend it.

Pure.
"""

from collections.abc import Iterator, Sequence

from msgspec.structs import replace

from standfast.console.cluster_picture import Place, Problem, Severity
from standfast.console.spokesman import SILENT_MS, Heard
from standfast.wire.control import ServiceStatus, Status
from standfast.wire.fencing import FenceReport, Proof
from standfast.wire.ricci import Daemon

PROBLEMS_MAX = 200  # of one cluster; who has more mends these first
TEXT_CHARS_MAX = 1000
CLOCK_MS_MAX = 60_000  # what a node's clock may differ from the console's

_UNDER_WAY = frozenset({"recoverable", "recovering"})


def problems_of(
    status: Status | None, heard: Sequence[Heard], fencing: FenceReport | None, now_ms: int
) -> tuple[Problem, ...]:
    """Return every problem of a cluster; `status` is what its spokesman says, `now_ms` is Unix time."""
    found = [*_silence(status, heard, now_ms)]
    if status is not None:
        found += [*_quorum(status), *_services(status), *_nodes(status), *_fencing(status, fencing)]
        found += [
            Problem(severity=Severity.DANGER, text=text, place=Place("nodes")) for text in status.worries
        ]
        found += _agents(status, heard, now_ms)
    shown = sorted(found, key=lambda problem: problem.severity)[:PROBLEMS_MAX]
    return tuple(
        problem
        if len(problem.text) <= TEXT_CHARS_MAX
        else replace(problem, text=f"{problem.text[:TEXT_CHARS_MAX]}…")
        for problem in shown
    )


def _silence(status: Status | None, heard: Sequence[Heard], now_ms: int) -> Iterator[Problem]:
    """Say that nobody speaks for the cluster, or nobody any more."""
    if any(node.status is not None and now_ms - node.heard_ms <= SILENT_MS for node in heard):
        return
    down = [node for node in heard if node.report and not node.fault and node.report.daemon is Daemon.DOWN]
    if down and status is None:
        for node in down:
            because = node.report.because if node.report else ""
            yield Problem(
                severity=Severity.DOWN,
                text=f"{node.name} takes no part in the cluster: {because or 'its daemon is down'}",
                place=Place("nodes", node.name),
                cure=("standfast", "up"),
                cure_node=node.name,
            )
        return
    faults = "; ".join(dict.fromkeys(node.fault for node in heard if node.fault))
    since = "no node answers any more, and this is how it was" if status else "no node answers"
    yield Problem(
        severity=Severity.DOWN, text=f"{since}: {faults}" if faults else since, place=Place("nodes")
    )


def _quorum(status: Status) -> Iterator[Problem]:
    votes = status.election
    if not status.quorate:
        count = f": {votes.total_votes} of the {votes.quorum} votes that it takes" if votes else ""
        yield Problem(
            severity=Severity.DOWN,
            text=f"there is no quorum{count}, so no service runs; start more nodes",
            place=Place("nodes"),
        )
    elif votes and not votes.two_node and len(status.nodes) > 1:
        largest = max((node.membership.votes for node in status.nodes if node.online), default=0)
        if votes.total_votes - largest < votes.quorum:
            yield Problem(
                severity=Severity.DANGER,
                text="one more node that fails takes the quorum with it, and all services stop; start more nodes",
                place=Place("nodes"),
            )


def _services(status: Status) -> Iterator[Problem]:
    if status.locked:
        yield Problem(
            severity=Severity.DANGER,
            text="the services are locked, and none starts",
            place=Place("services"),
            cure=("clusvcadm", "-u"),
        )
    for service in status.services or ():
        place = Place("services", service.name)
        if found := _service(service):
            severity, text, cure = found
            because = f": {service.because}" if service.because else ""
            yield Problem(severity=severity, text=f"{service.name} {text}{because}", place=place, cure=cure)
        if service.frozen:
            yield Problem(
                severity=Severity.DANGER,
                text=f"{service.name} is frozen: the cluster leaves it alone, even if it dies",
                place=place,
                cure=("clusvcadm", "-U", service.name),
            )
        if service.remark:
            yield Problem(severity=Severity.DANGER, text=f"{service.name}: {service.remark}", place=place)


def _service(service: ServiceStatus) -> tuple[Severity, str, tuple[str, ...]] | None:
    match service.state:
        case "failed":
            text = "could not be stopped, and starts nowhere"
            return Severity.DOWN, text, ("clusvcadm", "-d", service.name)
        case "stopped":
            return Severity.DOWN, "does not run", ()
        case "disabled":
            return Severity.HINT, "is switched off", ("clusvcadm", "-e", service.name)
        case "started" if service.partial:
            return Severity.DANGER, "runs only in part", ("clusvcadm", "-c", service.name)
        case state if state in _UNDER_WAY:
            return Severity.DOWN, "has failed, and is about to start again", ()
        case _:
            return None


def _nodes(status: Status) -> Iterator[Problem]:
    for node in status.nodes:
        place = Place("nodes", node.name)
        if not node.online and not node.victim and not node.estranged:
            note = f": {node.note}" if node.note else ""
            yield Problem(
                severity=Severity.DANGER,
                text=f"{node.name} is down{note}",
                place=place,
                cure=("standfast", "up"),
                cure_node=node.name,
            )
        elif node.drained:
            yield Problem(
                severity=Severity.HINT,
                text=f"{node.name} is drained, and gets no services",
                place=place,
                cure=("standfast", "undrain", node.name),
            )


def _fencing(status: Status, fencing: FenceReport | None) -> Iterator[Problem]:
    for text in status.fencing:
        yield Problem(severity=Severity.DOWN, text=text, place=Place("fencing"))
    for text in status.alarms:
        yield Problem(severity=Severity.DANGER, text=text, place=Place("fencing"))
    if fencing is None or len(fencing.nodes) < 2:
        return
    proven = {path.victim for path in fencing.paths if path.path.proof is Proof.PROVEN}
    checked = {path.victim for path in fencing.paths}
    for node in fencing.nodes:
        place = Place("fencing", node.name)
        if not node.has_methods:
            yield Problem(
                severity=Severity.DANGER,
                text=f"{node.name} has no fence device: if it is lost, its services wait until somebody has switched it off",
                place=place,
            )
        elif node.name not in checked and not fencing.missing:
            yield Problem(
                severity=Severity.HINT,
                text=f"the fence device of {node.name} was never checked",
                place=place,
                cure=("standfast", "fence", "check"),
            )
        elif node.name in checked - proven and node.how == "none":
            yield Problem(
                severity=Severity.HINT,
                text=f"nobody has seen that the fence device of {node.name} switches that node off, and no other",
                place=place,
                cure=("standfast", "fence", "drill", node.name, "--yes"),
            )


def _agents(status: Status, heard: Sequence[Heard], now_ms: int) -> Iterator[Problem]:
    """Say what is wrong between the console and the nodes."""
    for node in heard:
        place = Place("nodes", node.name)
        if node.fault:
            changed = node.fault_code in {"node-certificate", "ricci-not-paired"}
            severity = Severity.DANGER if changed else Severity.HINT
            yield Problem(
                severity=severity, text=f"{node.name} tells the console nothing: {node.fault}", place=place
            )
        elif node.report is None or now_ms - node.heard_ms > SILENT_MS:
            continue
        elif abs(ahead_ms := node.report.time_ms - node.heard_ms) > CLOCK_MS_MAX:
            way = "ahead of" if ahead_ms > 0 else "behind"
            text = f"the clock of {node.name} is {abs(ahead_ms) // 1000} s {way} the console's; let chrony set both"
            yield Problem(severity=Severity.HINT, text=text, place=place)
    if len(status.nodes) > 1 and len(heard) == 1:
        text = f"if {heard[0].name} fails, the console sees nothing of this cluster; pair another node, too"
        yield Problem(severity=Severity.HINT, text=text, place=Place("nodes"))
