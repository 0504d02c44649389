"""Parses and validates cluster.conf in one call, for the daemon and for `ccs_tool update`."""

from msgspec import Struct

from standfast.conf.checks.findings import Finding, render_finding
from standfast.conf.checks.machine import NO_MACHINE_FACTS, MachineFacts
from standfast.conf.checks.validate import ValidationResult, restrict_to_services, validate
from standfast.conf.model import Cluster
from standfast.conf.resource_manager import Agents
from standfast.conf.syntax.document import Document
from standfast.conf.syntax.parse import parse_or_report
from standfast.errors import ConfError


class LoadedConfig(Struct, frozen=True):
    """A validated file. `cluster` is None if it has errors, and `document` is None if it is not XML.

    `lines` are the findings, formatted as `FILE:LINE:COLUMN: error|warning: TEXT [CODE]`.
    """

    cluster: Cluster | None
    findings: tuple[Finding, ...]
    document: Document | None
    lines: tuple[str, ...]

    @property
    def lacks_agents(self) -> bool:
        """Whether the file uses a resource type without an agent on this machine. Such resources are not validated."""
        return any(finding.code == "I71" for finding in self.findings)


def load(
    name: str, data: bytes, agents: Agents = None, machine: MachineFacts = NO_MACHINE_FACTS
) -> LoadedConfig:
    """Parse and validate a file; never raises. `name` is used in messages.

    `machine` enables checks against the local machine; `agents` supplies only its resource types.
    """
    return load_document(name, parse_or_report(data), agents, machine)


def load_cluster(name: str, data: bytes) -> Cluster:
    """Parse and validate a file that must be valid. Raises ConfError."""
    loaded = load(name, data)
    if loaded.cluster is None:
        raise ConfError("\n".join(loaded.lines), code="conf-invalid")
    return loaded.cluster


def load_document(
    name: str, document: Document | Finding, agents: Agents = None, machine: MachineFacts = NO_MACHINE_FACTS
) -> LoadedConfig:
    """Validate a parsed document, or wrap its parse error."""
    if isinstance(document, Finding):
        return LoadedConfig(None, (document,), None, (render_finding(name, document),))
    return _build_loaded_config(name, document, validate(document, agents, machine))


def load_services(name: str, data: bytes, agents: Agents = None) -> LoadedConfig:
    """Load a file for its services only, ignoring errors outside <rm>."""
    document = parse_or_report(data)
    if isinstance(document, Finding):
        return load_document(name, document)
    verdict = validate(document, agents)
    if verdict.cluster is None and document.root.find_child("rm") is not None:
        verdict = restrict_to_services(document, verdict)
    return _build_loaded_config(name, document, verdict)


def _build_loaded_config(name: str, document: Document, verdict: ValidationResult) -> LoadedConfig:
    lines = tuple(render_finding(name, finding) for finding in verdict.findings)
    return LoadedConfig(verdict.cluster, verdict.findings, document, lines)
