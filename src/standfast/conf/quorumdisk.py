"""Checks the quorum disk and some names in cluster.conf. Only an enabled disk can cause errors."""

from collections.abc import Callable, Iterator

from standfast.conf.checks.findings import Finding, SourcePosition, error, warning
from standfast.conf.messaging import QuorumDisk
from standfast.conf.messaging_build import (
    HEURISTICS_MAX,
    find_quorum_device,
    has_legacy_quorum_disk,
    is_flag_set,
    list_node_elements,
    read_number_attribute,
    read_number_or_default,
    read_quorum_disk,
    read_token_and_coefficient_ms,
)
from standfast.conf.nodes import read_node_votes
from standfast.conf.syntax.document import BLANKS, Element

NODEID_MAX_WITH_DISK = 16
TOKEN_MS_MIN_WITH_DISK = 10_000  # in RHCS
TKO_MIN = 4  # a lease must outlast two intervals
TIMEOUT_S_MAX = 1200
VOTES_MAX = 255

_Report = Callable[[SourcePosition, str, str], Finding]


def check_quorum_disk(root: Element) -> Iterator[Finding]:
    """Yield what is wrong with <quorumd>."""
    disk = root.find_child("quorumd")
    if disk is None or find_quorum_device(root) is not None:
        return
    settings = read_quorum_disk(root)
    report: _Report = warning if settings is None else error
    if not (settings.name if settings else disk.get("device") or disk.get("label")):
        yield report(disk.spot, "I45", "quorumd needs device or label")
    yield from _check_heuristics(disk, report)
    if has_legacy_quorum_disk(root):
        yield from _check_rhcs_timing(root, disk)
    elif settings is not None:
        yield from _check_settings(disk, settings)
        yield from _check_votes(root, disk, settings.votes)
    yield from _check_nodes(root, disk, report)


def check_lockspace_and_log_names(root: Element) -> Iterator[Finding]:
    """Yield the lock spaces, their masters and logging daemons that lack a name."""
    for daemon in root.find_all("logging", "logging_daemon"):
        if not daemon.get("name"):
            yield warning(daemon.spot, "I51", "logging_daemon without name ignored")
    for element in (*root.find_all("dlm", "lockspace"), *root.find_all("dlm", "lockspace", "master")):
        if not element.get("name"):
            yield warning(element.spot, "I62", f"{element.name} without name")


def _check_heuristics(disk: Element, report: _Report) -> Iterator[Finding]:
    heuristics = disk.elements("heuristic")
    for heuristic in heuristics:
        if not (heuristic.get("program") or "").strip(BLANKS):
            yield report(heuristic.spot, "I46", "heuristic without program")
    if len(heuristics) > HEURISTICS_MAX:
        yield warning(
            heuristics[HEURISTICS_MAX].spot, "I46", f"only the first {HEURISTICS_MAX} heuristics are used"
        )
    used = heuristics[:HEURISTICS_MAX]
    total = sum(max(1, read_number_or_default(heuristic, "score", 1)) for heuristic in used) if used else 1
    least = read_number_or_default(disk, "min_score", 0)
    if least > total:
        yield report(disk.spot, "I47", f"min_score {least} can never be reached (sum of scores {total})")


def _check_settings(disk: Element, settings: QuorumDisk) -> Iterator[Finding]:
    if settings.tko < TKO_MIN:
        yield error(disk.locate_attribute("tko"), "I320", f"quorumd: tko must be at least {TKO_MIN}")
    timeouts_s = (settings.timeout_ms // 1000, *(heuristic.timeout_s for heuristic in settings.heuristics))
    for element, timeout_s in zip((disk, *disk.elements("heuristic")), timeouts_s, strict=False):
        if timeout_s > TIMEOUT_S_MAX:
            yield error(
                element.spot, "I320", f"{element.name}: interval * tko must be at most {TIMEOUT_S_MAX} s"
            )
    for name, path in (("device", settings.device), ("status_file", settings.status_file)):
        if path and not path.startswith("/") and (name, path) != ("status_file", "-"):
            yield error(
                disk.locate_attribute(name), "I321", f'quorumd: {name} "{path}" is not an absolute path'
            )


def _check_votes(root: Element, disk: Element, votes: int) -> Iterator[Finding]:
    nodes, cman = list_node_elements(root), root.get_section("cman")
    node_votes = sum(read_node_votes(node) or 0 for node in nodes)
    if min(len(nodes), node_votes) < 2:
        yield error(disk.spot, "I322", "a quorum disk needs at least two nodes and two node votes")
    elif not 1 <= votes <= VOTES_MAX:
        yield error(disk.spot, "I322", f"quorumd: votes must be 1..{VOTES_MAX}")
    elif votes >= node_votes:
        yield warning(
            disk.spot,
            "I323",
            f"the quorum disk is a single point of failure: without its {votes} votes, the nodes have no quorum; "
            f'set votes="{node_votes - 1}"',
        )
    expected = read_number_attribute(cman, "expected_votes")
    if expected and expected != node_votes + votes and not is_flag_set(cman, "two_node"):
        yield warning(
            cman.spot,
            "I324",
            f"expected_votes {expected} is ignored: the nodes and the disk have {node_votes + votes}",
        )


def _check_rhcs_timing(root: Element, disk: Element) -> Iterator[Finding]:
    token_ms, _ = read_token_and_coefficient_ms(root)
    if token_ms < TOKEN_MS_MIN_WITH_DISK:
        yield warning(
            disk.spot, "I49", f"token {token_ms} ms is too short for a quorum disk ({TOKEN_MS_MIN_WITH_DISK})"
        )
        return
    interval_s = max(1, read_number_or_default(disk, "interval", 1))
    tko = read_number_or_default(disk, "tko", (token_ms // 1000 - interval_s) // 2)
    tko_up = max(2, read_number_or_default(disk, "tko_up", tko // 3))
    upgrade_wait = max(1, read_number_or_default(disk, "upgrade_wait", 2))
    master_wait = max(tko_up + 1, read_number_or_default(disk, "master_wait", tko // 2))
    failover_ms = interval_s * (tko + master_wait + upgrade_wait) * 1000
    if failover_ms >= token_ms:
        yield warning(
            disk.spot,
            "I48",
            f"quorum disk needs {failover_ms} ms to fail over, token is {token_ms} ms; "
            f"RHCS needs token {failover_ms + interval_s * 1000}",
        )


def _check_nodes(root: Element, disk: Element, report: _Report) -> Iterator[Finding]:
    nodes = list_node_elements(root)
    if any(read_number_or_default(node, "nodeid", 0) > NODEID_MAX_WITH_DISK for node in nodes):
        yield report(disk.spot, "I50", f"quorum disk supports node ids 1..{NODEID_MAX_WITH_DISK}")
    unequal = next((node for node in nodes if read_node_votes(node) != 1), None)
    if unequal is not None and not (disk.get("votes") or "").strip(BLANKS):
        yield report(
            disk.spot,
            "I50",
            f"quorumd needs explicit votes: node {unequal.get('name')} has {unequal.get('votes')} votes",
        )
