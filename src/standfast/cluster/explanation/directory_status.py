"""Shows the copies of a service's directories as the states of its resources, with their lag and their problems."""

from collections.abc import Iterator

from msgspec.structs import replace

from standfast.cluster.directories.ownership import (
    collect_reports,
    explain_unusable_copy,
    find_holder,
    get_directories,
    index_unusable_copies,
)
from standfast.cluster.directories.records import CopyLink, CopyReport
from standfast.cluster.state import ClusterState
from standfast.conf.directories import DIRECTORY, Directory
from standfast.ids import ServiceName
from standfast.services.state.record import ServiceState
from standfast.wire.directories import SET_ASIDE
from standfast.wire.resource_state import ResourcePart, ResourceState


def list_directory_states(state: ClusterState, service: ServiceName) -> Iterator[ResourceState]:
    """Yield the state of each directory of a service, and a further one if any of its files are set aside."""
    for path in state.directories:
        directory = get_directories(state.config).get(path)
        if directory is None or directory.service != service:
            continue
        base = ResourceState(service=service, resource=f"{DIRECTORY}:{path}")
        yield _describe_copies(state, directory, base)
        reports = collect_reports(state, path)
        counts = {node: sum(batch.files for batch in report.set_aside) for node, report in reports.items()}
        if places := [f"{count} on {node}" for node, count in counts.items() if count]:
            yield replace(
                base,
                resource=f"{SET_ASIDE}{path}",
                parts=tuple(
                    ResourcePart(
                        batch.id, node, f"{batch.files} file{'s' * (batch.files != 1)}, {batch.size} bytes"
                    )
                    for node, report in reports.items()
                    for batch in report.set_aside
                ),
                problem=f"files in {path} that differed from the service's were set aside: {', '.join(places)}",
                remedy="restore or drop them with: standfast directory set-aside",
            )


def list_possible_losses(state: ClusterState, node: str) -> Iterator[str]:
    """Yield what the directories that a node serves would lack after its loss."""
    for path, directory in get_directories(state.config).items() if state.directories else ():
        source = collect_reports(state, path).get(node)
        if source is not None and find_holder(state, directory) == node:
            lags = [link.lag_s or 0 for link in source.links if link.node in source.followers]
            if lags:
                yield f"the last {min(lags) or 'few'} seconds of changes to {path} may be missing"


def _describe_copies(state: ClusterState, directory: Directory, base: ResourceState) -> ResourceState:
    path, record = directory.path, state.directories[directory.path].record
    reports, holder = collect_reports(state, path), find_holder(state, directory)
    owner = record.owner if record else ""
    links = {link.node: link for link in reports.get(owner, CopyReport(path=path)).links}
    parts, problems = [], []
    for node in directory.nodes:
        link, report = links.get(node, CopyLink(node=node)), reports.get(node)
        cause = (report.problem if report else "") or link.problem
        why = "" if node == holder else explain_unusable_copy(state, directory, node)
        if not why:
            word = "source" if node == owner else "usable"
            detail = f"{link.lag_s} s behind" if link.lag_s else ""
            parts.append(ResourcePart(node, word, detail, lag_s=link.lag_s))
        elif link.percent is not None and not cause:
            parts.append(ResourcePart(node, "copying", f"{link.percent}% copied", lag_s=link.lag_s))
        else:
            word = "unusable" if report else "offline"
            parts.append(
                ResourcePart(node, word, (cause or why) if report else "", has_failed=True, lag_s=link.lag_s)
            )
        # An absent node is a problem of its own, and a copy without a cause is about to catch up.
        is_late = bool(why) and (link.lag_s or 0) >= directory.max_lag_s and link.percent is None
        if report is not None and cause and (why or report.problem):
            problems.append(f"the copy of {path} on {node}: {cause}")
        elif report is not None and is_late:
            problems.append(f"the copy of {path} on {node} is {link.lag_s} s behind, and cannot take over")
    shown = [
        f"{p.name} {(p.state if p.has_failed else p.detail) or 'current'}" for p in parts if p.name != owner
    ]
    base = replace(
        base, summary=f"{path}: {', '.join(shown)}" if record and shown else "", parts=tuple(parts)
    )
    if blockage := _describe_blockage(state, directory):
        return replace(base, problem=blockage[0], remedy=blockage[1])
    if problems and state.maintenance is None:
        return replace(base, problem=problems[0])
    return base


def _describe_blockage(state: ClusterState, directory: Directory) -> tuple[str, str] | None:
    """Return the problem and its remedy if the directory keeps its stopped service off every node."""
    path, record = directory.path, state.directories[directory.path].record
    service, reports = state.service(directory.service), collect_reports(state, path)
    if service is None or service.state is not ServiceState.STOPPED or service.may_run_on:
        return None
    if any(state.name_of(member.nodeid) not in reports for member in state.members):
        return None
    force = f"standfast directory promote {directory.service.removeprefix('service:')} NODE --force"
    if record is None and len({bool(report.size) for report in reports.values()}) > 1:
        barred = index_unusable_copies(state)
        causes = [barred.get((directory.service, member.nodeid), "") for member in state.members]
        if all(" is empty, " in cause for cause in causes):
            problem = f"no node has both the data of {path} and those of the service's other directories"
            return problem, f"bring them together on one node, or choose a node with: {force}"
    if not all(explain_unusable_copy(state, directory, node) for node in directory.nodes):
        return None
    if record is None and any(report.problem for report in reports.values()):
        return None  # that problem is shown instead
    if record is not None and record.owner in reports and (cause := reports[record.owner].problem):
        return (
            f"the copy of {path} on {record.owner}: {cause}",
            f"repair it, or accept older data with: {force}",
        )
    problem = f"no node that is online has a usable copy of {path}"
    return problem, f"start the missing nodes, or accept older data with: {force}"
