"""Runs all cluster.conf checks, and returns the findings in file order and the cluster if it is valid."""

from collections.abc import Iterable, Iterator
from itertools import islice

from msgspec import Struct

from standfast.conf.build import build_cluster, build_services
from standfast.conf.checks import semantic_checks
from standfast.conf.checks.clone_agent_checks import check_clone_agents
from standfast.conf.checks.clone_resources import check_clone_resources
from standfast.conf.checks.findings import NOWHERE, Finding, fatal, has_errors
from standfast.conf.checks.grammar_checks import check_grammar
from standfast.conf.checks.machine import NO_MACHINE_FACTS, MachineFacts
from standfast.conf.checks.nfs_servers import check_nfs_servers
from standfast.conf.checks.policy_checks import check_policy
from standfast.conf.checks.quorum_services import check_quorum_services
from standfast.conf.checks.replication_checks import check_replication
from standfast.conf.checks.resource_conflicts import check_resource_conflicts
from standfast.conf.checks.rule_conflicts import check_rule_conflicts
from standfast.conf.checks.rule_spelling import check_rule_spelling
from standfast.conf.checks.service_checks import check_dependency_cycles, check_names_of_resources
from standfast.conf.checks.single_failures import check_link_monitoring, check_quorum_after_node_failure
from standfast.conf.corosync import corosync_limits
from standfast.conf.corosync.node_addresses import check_service_addresses
from standfast.conf.corosync.votequorum import check_quorum_device, check_votequorum
from standfast.conf.directories import check_directories
from standfast.conf.fencing.fence_devices import check_fence_daemon, check_fencing
from standfast.conf.fencing.outlets import check_shared_outlets
from standfast.conf.fencing.reservations import check_keys, check_reserved_disks
from standfast.conf.fencing.self_fencing import check_self_fencing
from standfast.conf.model import Cluster
from standfast.conf.nodes import check_cluster_name_and_version, check_cman, check_nodes
from standfast.conf.quorumdisk import check_lockspace_and_log_names, check_quorum_disk
from standfast.conf.redact import redact_findings
from standfast.conf.resource_manager import Agents, check_resource_manager
from standfast.conf.storage.conflicts import check_storage
from standfast.conf.storage.dlm import check_dlm
from standfast.conf.storage.features import check_storage_features
from standfast.conf.storage.iscsi import check_iscsi
from standfast.conf.syntax.document import Document, Element, exclude_actions, list_rm_elements, walk
from standfast.conf.syntax.duplicate_sections import merge_duplicate_sections
from standfast.conf.syntax.service_elements import strip_policy
from standfast.conf.syntax.source_positions import index_lines
from standfast.conf.syntax.typographic_characters import check_invisible_characters

ROOT_NAME = "cluster"
FINDINGS_MAX = (
    20_000  # a file with more is refused; the largest cluster may have two warnings for each service
)
FINDINGS_SHOWN = 100  # of such a file
REPORTED_ONCE = frozenset({"I70", "I80", "I91", "I105"})  # identical messages are reported only once


class ValidationResult(Struct, frozen=True):
    """The findings for a document. `cluster` is None if any of them is an error."""

    cluster: Cluster | None
    findings: tuple[Finding, ...]


def validate(
    document: Document, agents: Agents = None, machine: MachineFacts = NO_MACHINE_FACTS
) -> ValidationResult:
    """Check a document, also against what is known of a machine."""
    root = document.root
    if root.name != ROOT_NAME:
        return ValidationResult(
            None, (fatal(root.spot, "I04", f"root element is <{root.name}>, expected <{ROOT_NAME}>"),)
        )
    root, twice = merge_duplicate_sections(root)
    found = [*twice, *islice(_run_checks(root, document.text, agents, machine), FINDINGS_MAX + 1)]
    if len(found) > FINDINGS_MAX:
        text = f"file has more than {FINDINGS_MAX} errors and warnings, of which the first are shown"
        found = [fatal(NOWHERE, "I83", text), *found[:FINDINGS_SHOWN]]
    findings = redact_findings(_sort_and_deduplicate(found), document)
    if has_errors(findings):
        return ValidationResult(None, findings)
    cluster = build_cluster(root)
    if late := (
        *check_self_fencing(root, cluster),
        *check_rule_conflicts(root, cluster),
        *check_rule_spelling(root, cluster),
        *check_replication(root, cluster),
        *check_nfs_servers(cluster),
        *check_quorum_services(cluster),
        *check_directories(cluster),
        *check_resource_conflicts(cluster.rm, machine.disks),
    ):
        findings = _sort_and_deduplicate((*findings, *redact_findings(late, document)))
    return ValidationResult(None if has_errors(late) else cluster, findings)


def restrict_to_services(document: Document, verdict: ValidationResult) -> ValidationResult:
    """Restrict a validation result to the findings and services of <rm>."""
    lines = index_lines(document.text)
    places = tuple(rm.place for rm in document.root.elements("rm") if rm.place)
    findings = tuple(
        finding
        for finding in verdict.findings
        if any(place.spot <= finding.spot < lines.locate_offset(place.end) for place in places)
    )
    root, _ = merge_duplicate_sections(document.root)
    return ValidationResult(None if has_errors(findings) else build_services(root), findings)


def _run_checks(written: Element, text: str, agents: Agents, machine: MachineFacts) -> Iterator[Finding]:
    yield from check_clone_agents(written, machine)
    root = strip_policy(written)
    everything, of_rm = walk(written), list_rm_elements(root)
    resources = exclude_actions(of_rm)
    yield from check_cluster_name_and_version(root)
    yield from check_grammar(root, everything)
    yield from check_nodes(root)
    yield from check_invisible_characters(written, text)
    yield from check_cman(root)
    yield from corosync_limits.check_transport(root)
    yield from corosync_limits.check_timers(root)
    yield from corosync_limits.check_ports(root)
    yield from corosync_limits.check_link_names_and_characters(root)
    yield from corosync_limits.check_logging(root)
    yield from check_votequorum(root)
    yield from check_quorum_after_node_failure(root)
    yield from check_link_monitoring(root, resources)
    yield from check_quorum_device(root)
    yield from check_fencing(root, machine)
    yield from check_shared_outlets(root)
    yield from check_keys(root)
    yield from check_reserved_disks(root)
    yield from check_fence_daemon(root)
    yield from check_storage_features(root)
    yield from check_quorum_disk(root)
    yield from check_lockspace_and_log_names(root)
    yield from check_dlm(root, resources)
    yield from check_resource_manager(root, machine.agents if agents is None else agents)
    yield from check_service_addresses(root, resources, machine)
    yield from check_storage(root, machine.disks)
    yield from check_iscsi(root, resources)
    yield from check_policy(written, resources)
    yield from check_clone_resources(written.get_section("rm"))
    yield from check_dependency_cycles(root)
    yield from check_names_of_resources(of_rm)
    yield from semantic_checks.check_eligible_nodes(root)
    yield from semantic_checks.check_intervals_and_restart_limits(root, of_rm)
    yield from semantic_checks.check_fence_address_conflicts(root, resources)
    yield from semantic_checks.check_unsupported_software(root)
    yield from semantic_checks.check_secrets(everything)
    yield from semantic_checks.check_against_local_machine(root, resources, machine)


def _sort_and_deduplicate(findings: Iterable[Finding]) -> tuple[Finding, ...]:
    """Sort the findings by position and drop duplicates."""
    said: dict[tuple[str, str], Finding] = {}
    for finding in findings:
        key = finding.code if finding.code in REPORTED_ONCE else f"{finding.code} {finding.spot}"
        said.setdefault((key, finding.text), finding)
    return tuple(sorted(said.values(), key=lambda finding: finding.spot))
