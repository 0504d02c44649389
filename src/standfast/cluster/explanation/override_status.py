"""Finds the overrides that still matter, so that the status can repeat what the operator must ensure.

They are notices. The operator has chosen them, so they send no alert and do not change the cluster's health.
"""

from collections.abc import Iterator

from standfast.cluster.explanation.cman_status import compute_current_votes
from standfast.cluster.participant import Participant
from standfast.cluster.state import ClusterState
from standfast.cluster.store.outdated_leases import list_nodes_with_outdated_leases
from standfast.conf.corosync.quorum import compute_expected_votes, compute_quorum
from standfast.conf.model import Cluster
from standfast.membership.quorum import Ballot
from standfast.membership.votes import build_vote_table
from standfast.messages.configured_overrides import list_configured_overrides
from standfast.messages.overrides import (
    DEBUG_START_PREFIX,
    Override,
    describe_forced_start,
    describe_outdated_leases,
    describe_vote_override,
)
from standfast.wire.health import Place, Problem, ProblemKind, Severity


def list_override_problems(node: Participant) -> Iterator[Problem]:
    """Yield a notice for each override. Those that a command has made are planned; settings are not."""
    state = node.session.state
    config = node.session.config if state is None else state.config
    if override := find_vote_override(config, compute_current_votes(node)):
        yield _build_problem(override, "nodes", is_planned=True)
    for override in () if state is None else _list_forced_starts(state):
        yield _build_problem(override, "nodes", is_planned=True)
    if state is not None and (absent := list_nodes_with_outdated_leases(state)):
        yield _build_problem(describe_outdated_leases(absent), "fencing", is_planned=True)
    for override in list_configured_overrides(config):
        yield _build_problem(override, "configuration", is_planned=False)


def find_vote_override(config: Cluster, ballot: Ballot) -> Override | None:
    """Return the override if votes that were changed at run time allow two partitions with quorum.

    A node that starts knows only the configured votes. So the change matters while some members have quorum by the
    changed votes, and all other nodes together would have it by the configured ones.
    """
    table = build_vote_table(config)
    if ballot.expected >= table.expected_votes and dict(ballot.table.votes) == dict(table.votes):
        return None
    if config.two_node or config.messaging.wait_for_all:
        return None  # fencing decides between two nodes, and with wait_for_all no partition starts alone
    fewest = _count_smallest_quorum(config, ballot)
    total = sum(node.votes for node in config.nodes)
    needed = compute_quorum(config)
    if config.messaging.voting_device is not None:
        total = compute_expected_votes(config)
    elif config.messaging.auto_tie_breaker:
        needed = min(needed, (total + 1) // 2)
    if fewest is None or total - fewest < needed:
        return None
    absent = [node for node in config.nodes if node.nodeid not in ballot.present]
    if total - fewest - sum(node.votes for node in absent) >= needed:
        absent = []
    return describe_vote_override([node.name for node in absent])


def _count_smallest_quorum(config: Cluster, ballot: Ballot) -> int | None:
    """Return the fewest configured votes of any members that have quorum by the ballot; None if all lack it."""
    current, voters = dict(ballot.table.votes), dict(ballot.expects)
    fewest = {0: 0}  # by the ballot's votes, up to its quorum
    for node in config.nodes:
        if node.nodeid not in voters:
            continue
        for votes, configured in tuple(fewest.items()):
            reached = min(ballot.quorum, votes + current.get(node.nodeid, 0))
            fewest[reached] = min(configured + node.votes, fewest.get(reached, configured + node.votes))
    return fewest.get(ballot.quorum) if ballot.quorum else None


def _list_forced_starts(state: ClusterState) -> Iterator[Override]:
    """Yield the untracked instances, except while the cluster itself manages the service on that node."""
    for attribute in state.attributes:
        if not attribute.name.startswith(DEBUG_START_PREFIX):
            continue
        name = attribute.name.removeprefix(DEBUG_START_PREFIX)
        record = state.service(name)
        if record is None or record.owner is None or state.name_of(record.owner) != attribute.node:
            yield describe_forced_start(name, attribute.node)


def _build_problem(override: Override, page: str, *, is_planned: bool) -> Problem:
    return Problem(
        severity=Severity.HINT,
        text=override.text,
        place=Place(page),
        about=override.key,
        key=f"{ProblemKind.OVERRIDE}:{override.key}",
        kind=ProblemKind.OVERRIDE.value,
        subjects=override.nodes,
        state=override.state,
        planned=is_planned,
        risk=f"{override.risk}, unless you {override.promise}",
        advice=override.ending,
    )
