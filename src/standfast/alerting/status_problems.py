"""Derives cluster problems from one node's status. Shared by the console and the nodes.

Pure.
"""

from collections.abc import Iterable, Iterator

from msgspec.structs import replace

from standfast.wire.boot_receipt import RAM_ONLY
from standfast.wire.control import CloneStatus, NodeState, NodeStatus, ServiceStatus, Status
from standfast.wire.fencing import FenceReport, Proof
from standfast.wire.health import ADVISORY, Check, Place, Problem, Severity, get_warning_subject
from standfast.wire.maintenance import MAINTENANCE_NOTE, NOT_FENCED
from standfast.wire.status_rows import list_notable_rows
from standfast.wire.storage import DATA_KINDS, find_warning_item
from standfast.wire.storage_overview import describe_locks

TEXT_CHARS_MAX = 1000

_SHARED_SUBJECTS: dict[str, str] = {Check.CONFIG_STORAGE: RAM_ONLY, Check.QUORUM_DEVICE: "quorum device"}
_UNDER_WAY = frozenset({"recoverable", "recovering"})


def find_status_problems(status: Status, fencing: FenceReport | None) -> list[Problem]:
    """Return the problems in a status. `fencing` is None if no fencing report was requested."""
    return [
        *_find_quorum_problems(status),
        *_find_service_problems(status),
        *_find_node_problems(status),
        *_find_fencing_problems(status, fencing),
        *_convert_warnings_to_problems(status),
        *_find_lock_problems(status),
    ]


def sort_problems_by_severity(found: Iterable[Problem]) -> tuple[Problem, ...]:
    """Return all problems, worst first, with long texts shortened. Alerting treats an omitted one as resolved."""
    shown = sorted(found, key=lambda problem: problem.severity)
    return tuple(
        problem
        if len(problem.text) <= TEXT_CHARS_MAX
        else replace(problem, text=f"{problem.text[:TEXT_CHARS_MAX]}…")
        for problem in shown
    )


def describe_node_state(node: NodeStatus, *, quorate: bool) -> str:
    """Return a short, human-readable name for a node's state."""
    if node.victim:
        return "absent" if NOT_FENCED in node.note else "being fenced"
    if not node.online:
        return "leaving" if node.membership.state is NodeState.LEAVING else "down"
    if node.drained:
        return "drained"
    if node.manager:
        return "member"
    return "joining" if quorate else "no quorum"


def _convert_warnings_to_problems(status: Status) -> Iterator[Problem]:
    """Yield a problem for each warning. Each check of each node is a separate alert, unless nodes share the cause."""
    labelled = {warning.line: warning for warning in status.health if warning.check}
    for text in status.worries:
        severity, about, page = Severity.DANGER, _get_warning_subject(text), "nodes"
        if warning := labelled.get(text):
            severity = Severity.HINT if warning.check in ADVISORY else Severity.DANGER
            about = _SHARED_SUBJECTS.get(warning.check, f"{warning.node} {warning.check}")
            if item := find_warning_item(status.storage, warning):
                severity = Severity.DOWN if item.is_unusable and item.kind in DATA_KINDS else Severity.DANGER
                about, page = item.title, "storage"
        yield Problem(severity=severity, text=text, place=Place(page), about=about)


def _get_warning_subject(warning: str) -> str:
    """Return what a warning is about. An unstored configuration is one alert, separate from each node's other warnings."""
    return RAM_ONLY if RAM_ONLY in warning else get_warning_subject(warning)


def _find_lock_problems(status: Status) -> Iterator[Problem]:
    if (locks := status.locks) is not None and locks.blocked and locks.waiting:
        about = "application locks"
        yield Problem(
            severity=Severity.DANGER,
            text=f"{about}: {describe_locks(locks)}",
            place=Place("storage"),
            about=about,
        )


def _find_quorum_problems(status: Status) -> Iterator[Problem]:
    votes = status.election
    lacks_device = votes is not None and votes.device_votes < votes.device_votes_expected
    remedy = (
        "restore the quorum device's vote, and start any node that is down"
        if lacks_device
        else "start more nodes"
    )
    if status.maintenance is not None:
        if not status.quorate:
            yield Problem(
                severity=Severity.DANGER, text=f"no quorum during maintenance; {remedy}", place=Place("nodes")
            )
    elif not status.quorate:
        count = f" ({votes.total_votes} of {votes.quorum} required votes)" if votes else ""
        yield Problem(
            severity=Severity.DOWN,
            text=f"no quorum{count}, so services cannot run; {remedy}",
            place=Place("nodes"),
        )
    elif votes and not votes.two_node and len(status.nodes) > 1:
        largest = max((node.membership.votes for node in status.nodes if node.online), default=0)
        if votes.total_votes - largest < votes.quorum:
            yield Problem(
                severity=Severity.DANGER,
                text=f"one more node failure would lose quorum and stop all services; {remedy}",
                place=Place("nodes"),
            )


def _find_service_problems(status: Status) -> Iterator[Problem]:
    if status.maintenance is not None:
        yield Problem(
            severity=Severity.DANGER, text=MAINTENANCE_NOTE, place=Place("services"), about="maintenance mode"
        )
    if status.locked:
        yield Problem(
            severity=Severity.DANGER,
            text="services are locked and cannot start",
            place=Place("services"),
            cure=("clusvcadm", "-u"),
        )
    clones = {str(clone.name): clone for clone in status.clones}
    for service in list_notable_rows(status):
        place = Place("services", service.name)
        if found := _classify_service_state(service):
            severity, text, remedy = found
            if (clone := clones.get(service.service)) and (
                service.is_copy or clone.primaries or not clone.copies
            ):
                # Either the clone still works, or its own row reports the outage.
                severity = max(severity, Severity.DANGER)
            because = f": {service.because}" if service.because else ""
            yield Problem(severity=severity, text=f"{service.name} {text}{because}", place=place, cure=remedy)
        if service.frozen:
            yield Problem(
                severity=Severity.DANGER,
                text=f"{service.name} is frozen and will not be recovered if it fails",
                place=place,
                cure=("clusvcadm", "-U", service.unfreeze_name),
            )
        if service.remark:
            yield Problem(severity=Severity.DANGER, text=f"{service.name}: {service.remark}", place=place)


def _classify_service_state(service: ServiceStatus) -> tuple[Severity, str, tuple[str, ...]] | None:
    match service.state:
        case "started" if (
            isinstance(service, CloneStatus)
            and len(service.copies) < service.copies_wanted
            and not service.under_way
        ):
            return Severity.DANGER, "has too few copies", ()
        case "failed" if service.is_copy:
            return Severity.DOWN, "could not be stopped", ("clusvcadm", "-d", service.name)
        case "failed":
            text = "could not be stopped and cannot start on any node"
            return Severity.DOWN, text, ("clusvcadm", "-d", service.name)
        case "stopped":
            return Severity.DOWN, "is not running", ()
        case "disabled":
            return Severity.HINT, "is disabled", ("clusvcadm", "-e", service.name)
        case "started" if service.partial:
            return Severity.DANGER, "is only partially running", ("clusvcadm", "-c", service.name)
        case state if state in _UNDER_WAY:
            return Severity.DOWN, "failed and is being recovered", ()
        case _:
            return None


def _find_node_problems(status: Status) -> Iterator[Problem]:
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
                text=f"{node.name} is drained and accepts no services",
                place=place,
                cure=("standfast", "undrain", node.name),
            )


def _find_fencing_problems(status: Status, fencing: FenceReport | None) -> Iterator[Problem]:
    for text in status.fencing:
        yield Problem(
            severity=Severity.DANGER if status.maintenance else Severity.DOWN,
            text=text,
            place=Place("fencing"),
        )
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
                text=f"{node.name} has no fence device: if the node fails, failover waits for manual fencing",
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
                text=f"the fence device of {node.name} has not been verified to power off the correct node",
                place=place,
                cure=("standfast", "fence", "drill", node.name, "--yes"),
            )
