"""Validates an edit by finding the errors that `standfast config check` reports for the new file but not the old one.

Pure.
"""

from collections.abc import Iterator, Mapping

from standfast.conf.checks.findings import Finding, Level, SourcePosition, error, split_new_findings
from standfast.conf.checks.validate import ValidationResult, validate
from standfast.conf.model import ResourceElement, ResourceManager
from standfast.conf.syntax.document import Document
from standfast.resources.agent import AgentMetadata, Parameter
from standfast.resources.builtin import BUILTIN_AGENTS, NON_OVERRIDABLE_AGENTS
from standfast.resources.resource import ServiceTrees
from standfast.resources.tree import build_trees


def find_new_findings(old: Document, new: Document) -> tuple[Finding, ...]:
    """Return the errors and warnings that apply to the new file but not to the old one."""
    found, _ = split_new_findings(_list_findings(new), _list_findings(old))
    return tuple({finding.text: finding for finding in found}.values())


def find_new_errors(old: Document, new: Document) -> tuple[str, ...]:
    """Return the error messages that apply to the new file but not to the old one."""
    return tuple(
        finding.text for finding in find_new_findings(old, new) if finding.level is not Level.WARNING
    )


def find_new_warnings(old: Document, new: Document) -> tuple[str, ...]:
    """Return the warnings that apply to the new file but not to the old one."""
    return tuple(finding.text for finding in find_new_findings(old, new) if finding.level is Level.WARNING)


def build_resource_trees(document: Document) -> ServiceTrees | None:
    """Return the resources of all services as they would be started; None where the file cannot be used."""
    return _build_trees_if_valid(validate(document))


def _list_findings(document: Document) -> Iterator[Finding]:
    verdict = validate(document)
    yield from verdict.findings
    forest = _build_trees_if_valid(verdict)
    for tree in forest.trees if forest else ():
        yield from (
            error(SourcePosition(finding.line), "", f"{tree.service}: {finding.text}")
            for finding in tree.missing
        )


def _build_trees_if_valid(verdict: ValidationResult) -> ServiceTrees | None:
    if verdict.cluster is None:
        return None
    return build_trees(
        verdict.cluster.rm, {**_build_placeholder_metadata(verdict.cluster.rm), **NON_OVERRIDABLE_AGENTS}
    )


def _build_placeholder_metadata(rm: ResourceManager) -> Mapping[str, AgentMetadata]:
    """Return permissive metadata for each resource type in the file, since third-party agents are unknown here."""

    def below(elements: tuple[ResourceElement, ...]) -> Iterator[ResourceElement]:
        for element in elements:
            yield element
            yield from below(element.children)

    names: dict[str, dict[str, None]] = {}
    for element in below((*rm.resources, *(service.element for service in rm.services))):
        builtin = None if element.get("name") else BUILTIN_AGENTS.get(element.type.lower())
        primary = builtin.primary.name if builtin and builtin.primary else "name"
        known = names.setdefault(element.type.lower(), {primary: None})
        known.update((name, None) for name, _ in element.attributes if name != "ref")
    return {
        kind: AgentMetadata(type=kind, parameters=tuple(Parameter(name=name) for name in known))
        for kind, known in names.items()
    }
