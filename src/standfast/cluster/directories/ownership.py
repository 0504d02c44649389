"""Decides which nodes may serve a `directory` resource, and keeps its record in the durable store.

The record names the *owner*, which has the newest data, and its *followers*. There is no election: the scheduler places
the service as usual, except that it refuses the nodes whose copy is not *usable* (`explain_unusable_copy`). The start of
the resource then *claims* the directory, which begins a new *term*.

Invariant: unless an operator forces it, a service starts only on the owner, or on a copy that had all of the owner's
changes up to `max_lag` before the owner stopped or was lost. If the owner is a member and can read its data, the copy
has all changes.

Why it holds:

1. The owner reports as followers only the copies within `max_lag`, and after a stop only those that have received its
   last pass (reports.py). The stop ends once that is durable, so it also holds after the owner has left.
2. A follower counts only if both the latest record and the latest durable one name it.
3. While the owner is a member, another node also needs the owner's word that it lacks nothing. That covers an owner
   that returns from a crash, and a stop that was interrupted.
4. A claim is checked again when it is applied, and the service runs only once its term is durable. A copy accepts
   files only from the owner of the durable term (reports.py), so a deposed owner changes no other copy.
5. A record from the disks counts only once it is *verified*. A majority has the newest record, if its nodes have kept
   their data. Any later record descends from one that the owner or a follower has written, so it is also enough that
   all of these are members.

With an *arbiter* (two-node mode, a quorum device), one node can be quorate, and a majority proves nothing. A record is
then durable once its owner has stored it, and the higher term wins a merge of the stores. A node that boots alone may
serve only if its own record names it as the owner, without followers.
Likewise, an owner that is lost but not fenced may serve on and drop its followers, which cannot see that. With
requires="quorum", a follower must therefore claim within `max_lag` of that loss, or wait for the owner (reports.py).

Example, with two nodes. a serves, and b follows. Both lose power, and a boots alone. b might have taken over meanwhile,
so a waits. Had b been off for a minute before, a would have dropped it from the record, and would start.

Limits: with requires="quorum", both sides of a split of two nodes serve. The side that keeps the service in the merge
claims the directory, whatever the record says. A lost node may also have served on for longer than `max_lag`.
In either case the other side's files are set aside; node/directories/versions.py has that rule.

Part of `apply`. See also docs/dev/decisions/directories.md.
"""

from collections import Counter
from collections.abc import Mapping

from msgspec import json
from msgspec.structs import replace

from standfast.cluster.directories.records import CopyReport, DirectoryRecord, DirectoryState
from standfast.cluster.state import ClusterState, finish_request
from standfast.cluster.store.durable_store import (
    DIRECTORY,
    RecordVersion,
    StoredRecord,
    decode_value,
    get_record,
    put_record,
)
from standfast.cluster.store.store_replication import is_store_durable, list_store_writers, write_record
from standfast.conf.directories import Directory, index_directories
from standfast.conf.model import Cluster
from standfast.ids import NodeId, ServiceName
from standfast.services.identity_cache import cache_by_identity
from standfast.services.state.record import ServiceState
from standfast.wire.control.replicas import ChangeReplica
from standfast.wire.directories import CopyPhase
from standfast.wire.operations import Code
from standfast.wire.protocol_versions import DIRECTORIES_SINCE
from standfast.wire.reasons import ReasonCode


@cache_by_identity
def get_directories(config: Cluster) -> Mapping[str, Directory]:
    """Return the configured directories by path."""
    return index_directories(config)


def collect_reports(state: ClusterState, path: str) -> dict[str, CopyReport]:
    """Return the members' reports about a directory, by node name."""
    return {
        state.name_of(member.nodeid): report
        for member in state.members
        for report in member.directories
        if report.path == path
    }


def find_holder(state: ClusterState, directory: Directory) -> str:
    """Return the node on which the directory's service is starting, running or stopping, or ""."""
    service = state.service(directory.service)
    return "" if service is None or service.owner is None else state.name_of(service.owner)


def list_followers(known: DirectoryState) -> tuple[str, ...]:
    """Return the followers that both the latest record and the latest durable one name."""
    if known.record is None or known.durable is None:
        return ()
    trusted = (known.durable.owner, *known.durable.followers)
    return tuple(node for node in known.record.followers if node in trusted)


def explain_unusable_copy(state: ClusterState, directory: Directory, node: str) -> str:
    """Return why a node must not serve its copy, or "" if it may. A wrong "" serves old data."""
    known, reports = state.directories[directory.path], collect_reports(state, directory.path)
    record, own = known.record, reports.get(node)
    if own is None:
        return "has not been checked yet"
    if record is None:
        return _explain_refused_first_owner(state, directory, node)
    if not own.is_intact and not (record.is_declared and node == record.owner):
        return "is missing, incomplete or unreadable"
    if not known.is_verified:
        absent = sorted({record.owner, *record.followers} - reports.keys()) or [record.owner]
        return f"may be older than that on {' or '.join(absent)}"
    if node == record.owner:
        return ""
    if node not in list_followers(known):
        return (
            "is not trusted in maintenance mode"
            if state.maintenance
            else f"is older than that on {record.owner}"
        )
    if own.is_cut_off:
        return f"may be older than that on {record.owner}"
    source = reports.get(record.owner, CopyReport(path=directory.path, is_intact=True))
    is_present = record.owner in _list_member_names(state) and source.is_intact
    if not is_present or node in source.complete:
        return ""
    if problem := next((link.problem for link in source.links if link.node == node), ""):
        return f"does not receive the changes on {record.owner}: {problem}"  # so a last pass would fail too
    return (
        "" if find_holder(state, directory) == record.owner else f"lacks the last changes on {record.owner}"
    )


def index_unusable_copies(state: ClusterState) -> dict[tuple[ServiceName, NodeId], str]:
    """Return why each member must not start a service. The node that has the service is never named."""
    found = {}
    for directory in _list_known_directories(state):
        for member in state.members:
            node = state.name_of(member.nodeid)
            if node != find_holder(state, directory) and (
                why := explain_unusable_copy(state, directory, node)
            ):
                found[directory.service, member.nodeid] = f"{directory.path} {why}"
    return found


def index_older_copies(state: ClusterState) -> dict[ServiceName, dict[NodeId, str]]:
    """Return the usable copies that rank behind another for the next start. Without a record, the largest is first."""
    found: dict[ServiceName, dict[NodeId, str]] = {}
    for directory in _list_known_directories(state):
        record, service = state.directories[directory.path].record, state.service(directory.service)
        if service is None or service.owner is not None:
            continue
        last = "" if record or service.last_owner is None else state.name_of(service.last_owner)
        sizes = _sum_sizes(state, directory.service)
        ranks = {
            node: (node == last, report.newest, sizes[node] * (record is None))
            for node, report in collect_reports(state, directory.path).items()
            if (record is None or any(report.newest)) and not explain_unusable_copy(state, directory, node)
        }
        best = max(ranks, key=ranks.__getitem__, default="")
        for member in state.members:
            if best and ranks.get(state.name_of(member.nodeid), ranks[best]) < ranks[best]:
                text = f"{best} has {'newer' if record else 'more'} data in {directory.path}"
                found.setdefault(directory.service, {})[member.nodeid] = text
    return found


def update_directories(state: ClusterState) -> ClusterState:
    """Bring the records up to date with the configuration, the store and the reports. Runs after each log entry."""
    if state.protocol < DIRECTORIES_SINCE or not (state.directories or get_directories(state.config)):
        return state
    configured, found = get_directories(state.config), dict[str, DirectoryState]()
    for path in sorted(state.directories.keys() - configured.keys()):
        state = write_record(state, StoredRecord(DIRECTORY, path))  # its followers would go stale
    for path, directory in configured.items():
        state = _load_record(state, path)
        state = _assess_record(state, directory)
        if record := _choose_next_record(state, directory):
            state = _store_record(state, path, record)
        found[path] = state.directories[path]
    return state if found == dict(state.directories) else replace(state, directories=frozendict(found))


def force_owner(state: ClusterState, request: str, change: ChangeReplica) -> ClusterState:
    """Make a node the owner of those directories of a stopped service that it could not serve otherwise."""
    service = state.service(change.service)
    if state.maintenance is not None:
        return finish_request(state, request, Code.FAIL, text=ReasonCode.IN_MAINTENANCE())
    if service is None or service.may_run_on or change.node not in _list_member_names(state):
        return finish_request(state, request, Code.FAIL, text=ReasonCode.DIRECTORY_NOT_FORCED())
    for directory in _list_known_directories(state):
        if (
            directory.service == service.name
            and change.node in directory.nodes
            and explain_unusable_copy(state, directory, change.node)
        ):
            record = replace(_begin_term(state, directory, change.node), followers=(), is_declared=True)
            state = _store_record(state, directory.path, record)
    return finish_request(state, request, Code.SUCCESS)


def may_claim(state: ClusterState, directory: Directory, node: str) -> bool:
    """Return True if a node that has the service may become or remain the owner."""
    service, report = state.service(directory.service), collect_reports(state, directory.path).get(node)
    if service is None or report is None or find_holder(state, directory) != node:
        return False
    if report.phase is CopyPhase.SERVING:  # it has the clients, as after a merge
        return report.is_intact and service.state is ServiceState.STARTED
    is_added = state.directories[directory.path].record is None and service.state is ServiceState.STARTED
    return report.phase is CopyPhase.CLAIMING and (
        is_added or not explain_unusable_copy(state, directory, node)
    )


def _list_known_directories(state: ClusterState) -> list[Directory]:
    """A dry run does not know the directories that its configuration adds, and assumes that they start."""
    configured = get_directories(state.config) if state.directories else {}
    return [directory for path, directory in configured.items() if path in state.directories]


def _sum_sizes(state: ClusterState, service: ServiceName) -> Counter[str]:
    """Return the size of each node's data in all new directories of a service, which must start on one node."""
    sizes = Counter[str]()
    for directory in _list_known_directories(state):
        for node, report in collect_reports(state, directory.path).items():
            sizes[node] += report.size if directory.service == service else 0
    return sizes


def _list_member_names(state: ClusterState) -> set[str]:
    return {state.name_of(member.nodeid) for member in state.members}


def _explain_refused_first_owner(state: ClusterState, directory: Directory, node: str) -> str:
    reports = collect_reports(state, directory.path)
    if absent := [other for other in directory.nodes if other not in reports]:
        return f"has not been compared with that on {' and '.join(absent)}"
    for sibling in (other for other in _list_known_directories(state) if other.service == directory.service):
        for other, report in collect_reports(state, sibling.path).items():
            if report.problem and other in directory.nodes:  # its size is unknown, and may be the largest
                return f"waits for {other}, where {sibling.path} cannot be copied"
    filled = [other for other, report in reports.items() if report.size]
    return f"is empty, unlike that on {filled[0]}" if filled and node not in filled else ""


def _load_record(state: ClusterState, path: str) -> ClusterState:
    """Adopt a record that a node has brought. It may be on that disk alone, so the members confirm it again."""
    known, stored = state.directories.get(path), get_record(state.store, DIRECTORY, path)
    if known is not None and known.version == stored.version:
        return state
    known = replace(
        known or DirectoryState(),
        record=decode_value(stored, DirectoryRecord),
        version=stored.version,
        store_index=state.index,
    )
    return replace(state, directories=state.directories | {path: known}, store_index=state.index)


def _assess_record(state: ClusterState, directory: Directory) -> ClusterState:
    """Note that the record has become durable or verified."""
    known = state.directories[directory.path]
    record = known.record
    if record is None or (known.is_verified and known.durable == record):
        return state
    if state.ballot.table.arbiter:
        is_durable = record.owner in map(state.name_of, list_store_writers(state, known.store_index))
    else:
        is_durable = is_store_durable(state, known.store_index)
    known = replace(
        known,
        durable=record if is_durable else known.durable,
        is_verified=known.is_verified or _is_newest_record(state, directory, record),
    )
    return replace(state, directories=state.directories | {directory.path: known})


def _is_newest_record(state: ClusterState, directory: Directory, record: DirectoryRecord) -> bool:
    """A node that has lost its copy may also have lost its store, so it vouches for nothing."""
    members = _list_member_names(state)
    intact = {node for node, report in collect_reports(state, directory.path).items() if report.is_intact}
    has_owner = record.owner in (members if record.is_declared else intact)
    if has_owner and members.issuperset(set(record.followers).intersection(directory.nodes)):
        return True
    witnesses = intact | members.difference(directory.nodes)
    votes = {node.name: node.votes for node in state.config.nodes}
    is_majority = 2 * sum(votes.get(node, 0) for node in witnesses) > sum(votes.values())
    return is_majority and not state.ballot.table.arbiter


def _choose_next_record(state: ClusterState, directory: Directory) -> DirectoryRecord | None:
    """Return the record that a claim or the owner's report calls for, or None if the present one stands."""
    known, holder = state.directories[directory.path], find_holder(state, directory)
    record = known.record
    is_settled = record is not None and record.owner == holder and known.is_verified
    if not is_settled and may_claim(state, directory, holder):
        return _begin_term(state, directory, holder)
    if record is None or not known.is_verified:
        return None
    report = collect_reports(state, directory.path).get(record.owner)
    if report is None or report.term != record.term or not report.is_intact:
        return None
    following = replace(record, followers=report.followers, is_declared=False)
    return None if following == record else following


def _begin_term(state: ClusterState, directory: Directory, owner: str) -> DirectoryRecord:
    """Return the record of a new owner. The other usable members follow it until it reports otherwise."""
    last, reports = state.directories[directory.path].record, collect_reports(state, directory.path)
    if last is None:
        return DirectoryRecord(term=1, owner=owner, is_declared=True)
    usable = {node for node in reports if not explain_unusable_copy(state, directory, node)}
    followers = usable - {owner} if owner in usable else set()
    return DirectoryRecord(term=last.term + 1, owner=owner, followers=tuple(sorted(followers)))


def _store_record(state: ClusterState, path: str, record: DirectoryRecord) -> ClusterState:
    known = state.directories[path]
    stored = StoredRecord(DIRECTORY, path, permanent=json.encode(record).decode())
    if state.ballot.table.arbiter:
        is_new_term = known.record is None or known.record.term != record.term
        version = RecordVersion(known.version.epoch + is_new_term, state.wall_s * 1000)
        state = replace(state, store=put_record(state.store, stored, version), store_index=state.index)
    else:
        state = write_record(state, stored)
    version = get_record(state.store, DIRECTORY, path).version
    known = replace(known, record=record, version=version, store_index=state.index, is_verified=True)
    return replace(state, directories=state.directories | {path: known})
