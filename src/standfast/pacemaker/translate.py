"""Translates a CIB and a corosync.conf into a cluster.conf, with a finding for every construct.

docs/dev/decisions/pacemaker-import.md describes the design.
"""

import re
from collections.abc import Iterator
from math import gcd

from msgspec import Struct

from standfast.conf.checks.findings import Level, strip_line_citations
from standfast.conf.checks.resource_conflicts import find_resource_conflicts
from standfast.conf.fencing.fence_devices import needs_fence_methods
from standfast.conf.instances import get_configured_name
from standfast.conf.load import load
from standfast.conf.model import POLL_S_DEFAULT, ResourceManager
from standfast.conf.syntax.document import Comment, Document, Element, walk
from standfast.conf.syntax.write import render_canonical_xml
from standfast.pacemaker.cib import Cib, PacemakerInputError, Role, Source
from standfast.pacemaker.corosync import Section
from standfast.pacemaker.draft import Draft, ServiceDraft, build_comment
from standfast.pacemaker.fencing import report_missing_fencing, translate_fencing
from standfast.pacemaker.findings import Finding, FindingLog, Scope, Verdict
from standfast.pacemaker.leftovers import report_leftovers
from standfast.pacemaker.locations import translate_locations
from standfast.pacemaker.membership import translate_membership
from standfast.pacemaker.nodes import translate_nodes
from standfast.pacemaker.properties import translate_alerts_and_tickets, translate_properties
from standfast.pacemaker.recovery import translate_resources
from standfast.pacemaker.relations import translate_relations
from standfast.pacemaker.requires import translate_requires
from standfast.pacemaker.services import translate_services
from standfast.pacemaker.settings import SettingResolver
from standfast.pacemaker.values import parse_score


class Translation(Struct, frozen=True, kw_only=True):
    """The result of an import. `text` contains the passwords of the CIB; the findings and notes do not."""

    text: str
    findings: tuple[Finding, ...]
    notes: tuple[str, ...]  # about the input as a whole; they do not change the verdict
    services: dict[
        str, str
    ]  # the service of each primitive, group and clone that has one, without "service:"
    # State that cluster.conf cannot hold:
    standby: tuple[str, ...]  # nodes
    frozen: tuple[str, ...]  # services
    unpromoted: tuple[str, ...]  # clones whose primary role is disabled
    is_in_maintenance: bool
    node_attributes: dict[str, dict[str, str]]  # permanent attributes that agents own, by node
    cluster_attributes: dict[str, str]

    @property
    def verdict(self) -> Verdict:
        """The worst verdict of all findings."""
        return max(
            (finding.verdict for finding in self.findings),
            key=lambda verdict: verdict.exit_status,
            default=Verdict.EXACT,
        )


def translate(cib: Cib, corosync: Section | None = None) -> Translation:
    """Translate a cluster. Unless a finding is unsupported, the text is a valid cluster.conf.

    Raises PacemakerInputError if neither file names a node, or they name different ones.
    """
    draft = _start_draft(cib)
    translate_nodes(draft, corosync)
    if not draft.nodes:
        raise PacemakerInputError(
            "the CIB names no cluster node; add the cluster's corosync.conf with --corosync FILE",
            code="pacemaker-input",
        )
    translate_membership(draft, corosync)
    unfenced = translate_fencing(draft, translate_services(draft))
    translate_relations(draft)
    translate_locations(draft)
    translate_resources(draft)
    translate_requires(draft, _build_document, may_suggest=bool(unfenced) and not draft.has_fencing)
    report_missing_fencing(draft, unfenced, is_required=needs_fence_methods(_build_document(draft).root))
    _report_placement_strategy(draft)
    _report_failures(draft)
    _report_promotion(draft)
    translate_alerts_and_tickets(draft)
    translate_properties(draft)
    report_leftovers(draft)
    _report_invalid_elements(draft, _build_document(draft))
    state = draft.state
    return Translation(
        text=render_canonical_xml(_build_document(draft)),
        findings=draft.log.list_findings(),
        notes=(*draft.notes, *_describe_status(cib)),
        services={name: services[0].name for name, services in draft.services_by_id.items()},
        standby=tuple(state.standby),
        frozen=tuple(state.frozen),
        unpromoted=tuple(dict.fromkeys(state.unpromoted)),
        is_in_maintenance=state.is_in_maintenance,
        node_attributes=state.node_attributes,
        cluster_attributes=state.cluster_attributes,
    )


def _start_draft(cib: Cib) -> Draft:
    log = FindingLog()
    resolver = SettingResolver(log)
    properties = resolver.view(cib.properties)
    # These provide defaults, so they are translated even if no resource needs them.
    for name in (
        "stop-all-resources",
        "is-managed-default",
        "default-resource-stickiness",
        "default-action-timeout",
    ):
        properties.take(name)
    return Draft(
        cib=cib,
        log=log,
        resolver=resolver,
        properties=properties,
        resources={resource.id: resource for resource in cib.walk_resources()},
        has_fencing=properties.is_true("fencing-enabled", "stonith-enabled", default=True),
        has_capacity=properties.parse(str, "default", "placement-strategy") != "default",
    )


def _report_placement_strategy(draft: Draft) -> None:
    ids = [
        resource_id
        for service in draft.services
        if any(rule.name == "demand" for rule in service.rules)
        for resource_id in service.ids
    ]
    if ids and (setting := draft.properties.take("placement-strategy")):
        text = "capacity is respected, but a service goes to the node with the fewest services and is not repacked"
        draft.log.add_placement_difference(setting.source, text, ids)


def _report_failures(draft: Draft) -> None:
    """Report the services whose recorded failures may keep them off a node, or blocked, in Pacemaker."""
    failed = {action.resource for node in draft.cib.status for action in node.failed}
    failed |= {
        match[1]
        for node in draft.cib.status
        for name, value in node.attributes.items()
        if value != "0" and (match := re.match("fail-count-([^:#]+)", name))
    }
    text = (
        "its failures are not imported, so it may run where Pacemaker avoids it; run: crm_resource --cleanup"
    )
    for service in draft.services:
        if not failed.isdisjoint(service.ids):
            moved = [service]
            for follower in moved:  # Pacemaker also keeps its leaders off the node
                moved += {leader for leader, _ in follower.leaders}.difference(moved)
            draft.log.add_placement_difference(
                service.top.source, text, sorted(n for service_draft in moved for n in service_draft.ids)
            )


def _report_promotion(draft: Draft) -> None:
    """Report that primaries do not follow the scores. This changes the placement only if one is outscored now."""
    text = "a secondary with a higher promotion score does not replace a working primary"
    for service in draft.services:
        if 0 < service.primaries < (service.copies or 0):
            primaries, others = _list_promotion_scores(draft, service)
            scope = Scope.PRIMARY if primaries and others and max(others) > min(primaries) else Scope.NONE
            draft.log.add_placement_difference(service.top.source, text, service.ids, scope)


def _list_promotion_scores(draft: Draft, service: ServiceDraft) -> tuple[list[int], list[int]]:
    """Return the present scores of the nodes that have a primary, and those of the other online nodes."""
    primaries: list[int] = []
    others: list[int] = []
    ids = service.ids
    for node in draft.cib.status:
        if node.is_online:
            values = {**draft.state.node_attributes.get(node.name, {}), **node.attributes}
            score = sum(parse_score(values.get(f"master-{name}", "")) or 0 for name in ids)
            is_primary = any(
                resource.role is Role.PROMOTED and resource.resource in ids for resource in node.active
            )
            (primaries if is_primary else others).append(score)
    return primaries, others


def _report_conflicts(draft: Draft, rm: ResourceManager) -> None:
    """Report the services that share an address or a device, which Pacemaker would run at the same time."""
    services = {f"service:{service.name}": service for service in draft.services}
    text = "another service has the same address or device, so only one of them runs at a time"
    for holders in find_resource_conflicts(rm).values():
        for service in (services[get_configured_name(holder.service)] for holder in holders):
            draft.log.add_placement_difference(service.top.source, text, service.ids)


def _describe_status(cib: Cib) -> Iterator[str]:
    if offline := [node.name for node in cib.status if not node.is_online]:
        yield f"Offline nodes: {', '.join(offline)}. A takeover needs all nodes."
    if failed := [
        f"{action.resource} {action.action} on {node.name}" for node in cib.status for action in node.failed
    ]:
        yield f"Failed actions: {', '.join(failed)}. Clean them up before a takeover."


def _build_document(draft: Draft) -> Document:
    build = draft.build_element
    unsupported = [finding for finding in draft.log.list_findings() if finding.verdict is Verdict.UNSUPPORTED]
    blocked = {name for finding in unsupported for name in finding.resources}
    poll_s = gcd(POLL_S_DEFAULT, *draft.check_intervals_s)  # so that every interval is kept
    nodes = (build("clusternode", node.xml, node.children, node.source) for node in draft.nodes)
    rm = (
        *([build("failoverdomains", {}, draft.domains)] if draft.domains else ()),
        *(part for service in draft.services for part in _build_service(draft, service, blocked)),
    )
    sections = (
        *draft.sections,
        build("clusternodes", {}, nodes),
        *([build("fencedevices", {}, draft.fence_devices)] if draft.fence_devices else ()),
        build("rm", {"status_poll_interval": poll_s if poll_s < POLL_S_DEFAULT else None}, rm),
    )
    header = ["Imported from Pacemaker."]
    header += [
        "INCOMPLETE: the import report lists unsupported constructs. Resolve them before you use this file."
    ] * bool(unsupported)
    root = build("cluster", {**draft.xml, "config_version": 1}, sections)
    return Document(root=root, before=tuple(map(build_comment, header)))


def _build_service(draft: Draft, service: ServiceDraft, blocked: set[str]) -> Iterator[Element | Comment]:
    """Yield a service with its comments. It does not start if something that it needs is unsupported."""
    values = {"name": service.name, "domain": None, **service.xml}
    for resource in service.top.walk():
        if resource.description and resource.source.kind != "primitive":
            yield build_comment(resource.description)
    if not blocked.isdisjoint(service.ids):
        values["autostart"] = 0
        yield build_comment("Disabled, because a part of its configuration is unsupported.")
    element = draft.build_element("service", values, (*service.rules, *service.resources), service.top.source)
    yield (
        draft.build_element("clone", service.clone_xml, [element], service.top.source)
        if service.is_clone
        else element
    )


def _report_invalid_elements(draft: Draft, document: Document) -> None:
    """Validate the result, and report each error and conflict for the construct that its element comes from."""
    loaded = load("cluster.conf", render_canonical_xml(document).encode())
    if loaded.cluster:
        _report_conflicts(draft, loaded.cluster.rm)
    errors = [finding for finding in loaded.findings if finding.level is not Level.WARNING]
    origins: dict[int, Source] = {}  # by line
    if errors and loaded.document:
        inherited: dict[int, Source] = {}
        for built, parsed in zip(walk(document.root), walk(loaded.document.root), strict=True):
            own = draft.origins.get(id(built))
            if source := own[1] if own else inherited.get(id(built)):
                inherited |= dict.fromkeys(map(id, built.children), source)
                origins[parsed.line] = source
    for error in errors:
        source = origins.get(error.spot.line, Source("configuration", "", 0))
        ids = draft.list_primitive_ids(source.id) if source.id in draft.services_by_id else []
        text = strip_line_citations(error.text).replace(" ()", "")
        draft.log.add_unsupported(source, f"cluster.conf does not allow this: {text}", ids)
