"""Derives the readiness rows of the status, and their problems, from the results that the members have reported."""

from collections.abc import Collection, Iterable, Iterator, Mapping
from operator import attrgetter
from shlex import quote

from msgspec.structs import replace

from standfast.alerting.problem_builder import shorten_service_name
from standfast.checksums import compute_checksum
from standfast.cluster.attributes.values import build_stored_record
from standfast.cluster.services.readiness import get_instance_on
from standfast.cluster.state import ClusterState
from standfast.cluster.store.durable_store import ATTRIBUTE, get_record
from standfast.conf.instances import get_configured_name, make_copy_name
from standfast.ids import NodeId, ServiceName
from standfast.services.scheduler.placement import PlacementContext, make_constraints
from standfast.services.state.record import Goal, ServiceRecord, ServiceState
from standfast.wire.acknowledgements import ACCEPTED_FILE_PREFIX
from standfast.wire.attributes import CLUSTER, NodeAttribute
from standfast.wire.control.readiness import Certificate, FileDifference, NodeFinding, ServiceReadiness
from standfast.wire.health import Place, Problem, ProblemKind, Remedy, RemedyOperation, Severity
from standfast.wire.node_maintenance import MAINTENANCE_ATTRIBUTE
from standfast.wire.readiness import CERTIFICATE_PREFIX, FindingKind, NodeFact, Readiness, ServiceResult

_DAY_S = 86400


def list_service_readiness(state: ClusterState, placement: PlacementContext) -> tuple[ServiceReadiness, ...]:
    """Return a row for each configured service, or none until a member has reported."""
    reports = {
        m.nodeid: {result.name: result for result in m.readiness} for m in state.members if m.readiness
    }
    constraints, rows = make_constraints(placement), []
    duplicates = {
        (result.name, member.nodeid)
        for member in state.members
        for result in member.readiness
        if result.readiness is Readiness.NOT_READY and result.findings[0].kind == FindingKind.DUPLICATE
    }
    failures: dict[ServiceName, set[str]] = {}
    for record in state.services:
        for nodeid in record.failed_on:
            if nodeid != record.owner:
                failures.setdefault(get_configured_name(record.name), set()).add(state.name_of(nodeid))
    for service in state.config.rm.services if reports else ():
        results = {
            node.name: reports.get(node.nodeid, {}).get(service.name)
            for node in state.config.nodes
            if constraints.is_eligible(get_instance_on(service, node.name), node.nodeid)
            or (service.name, node.nodeid) in duplicates
        }
        rows.append(_mark_failures(_build_row(state, service.name, results), failures.get(service.name, ())))
    return tuple(rows)


def list_readiness_problems(
    state: ClusterState, rows: Iterable[ServiceReadiness], placement: PlacementContext, time_s: int
) -> Iterator[Problem]:
    """Yield a problem for each node that is not ready for a service, and for each expiring or differing file."""
    nodeids = {node.name: node.nodeid for node in state.config.nodes}
    for row in rows:
        for node in row.not_ready:
            record = state.service(row.service) or state.service(make_copy_name(row.service, node))
            if record is not None and not _is_down(record):
                nodeid = nodeids[node]
                finding = next(finding for finding in row.findings if finding.node == node)
                if finding.kind == FindingKind.LOCAL_DATA:
                    continue
                is_duplicate = finding.kind == FindingKind.DUPLICATE
                if is_duplicate and record.owner in {None, nodeid}:  # the next check removes the finding
                    continue
                is_urgent = (
                    state.maintenance is None
                    and record.state is not ServiceState.DISABLED
                    and (is_duplicate or nodeid not in placement.drained)
                    and MAINTENANCE_ATTRIBUTE not in placement.attributes.get(nodeid, ())
                )
                severity = Severity.DANGER if is_urgent else Severity.HINT
                verb = "also runs on" if is_duplicate else f"cannot {_describe_start(record, nodeid)}"
                yield _build_problem(row.service, verb, finding, severity)
        yield from _list_suspected_duplicates(state, row)
        yield from _list_local_data(state, row)
        yield from _list_expiring_certificates(state, row, time_s)
        yield from (
            _build_notice(state, row, difference)
            for difference in row.differences
            if not difference.is_accepted
        )


def _choose_severity(state: ClusterState, service: ServiceName) -> Severity:
    record = state.service(service)
    is_disabled = record is not None and record.state is ServiceState.DISABLED
    return Severity.HINT if is_disabled else Severity.DANGER


def _list_local_data(state: ClusterState, row: ServiceReadiness) -> Iterator[Problem]:
    """Yield one problem for all nodes that would serve other data, because its remedy is not on any of them."""
    if findings := [finding for finding in row.findings if finding.kind == FindingKind.LOCAL_DATA]:
        finding = replace(findings[0], node=", ".join(sorted({finding.node for finding in findings})))
        severity = _choose_severity(state, row.service)
        yield replace(
            _build_problem(row.service, "would serve other data on", finding, severity),
            key=f"local-data:{row.service}",
            about=row.service,
            node="",
            advice=finding.remedy,
            remedy=None,
        )


def _list_expiring_certificates(state: ClusterState, row: ServiceReadiness, time_s: int) -> Iterator[Problem]:
    name = shorten_service_name(row.service)
    for path in sorted(
        {certificate.path for certificate in row.certificates if certificate.notice_s <= time_s}
    ):
        copies = sorted((copy for copy in row.certificates if copy.path == path), key=attrgetter("expiry_s"))
        first, latest = copies[0], copies[-1]
        nodes = ", ".join(copy.node for copy in copies if copy.notice_s <= time_s)
        left_s = first.expiry_s - time_s
        when = "has expired" if left_s <= 0 else f"expires within {-(-left_s // _DAY_S)} d"
        text, is_renewed = f"the certificate {path} on {nodes} {when}", latest.notice_s > time_s
        yield Problem(
            severity=_choose_severity(state, row.service),
            text=f"{name}: {text}",
            place=Place("services", row.service),
            about=path,
            key=f"certificate:{row.service}:{path}",
            kind=ProblemKind.CERTIFICATE_EXPIRES.value,
            subject=name,
            subjects=(row.service,),
            state=text,
            advice=f"copy the renewed one, and then apply it with: standfast service reload {name}"
            if is_renewed
            else f"renew it, and on that node run: standfast service copy-files {name}",
            remedy=_build_copy_remedy(row.service, latest.node) if is_renewed else None,
        )


def _build_copy_remedy(service: ServiceName, source: str) -> Remedy:
    return Remedy(RemedyOperation.COPY_FILES.value, (service,), source)


def _list_suspected_duplicates(state: ClusterState, row: ServiceReadiness) -> Iterator[Problem]:
    """Yield one notice if a status check that may not test its own node succeeds on other nodes than the owner."""
    if not (suspected := [finding for finding in row.findings if finding.readiness == Readiness.READY]):
        return
    record = state.service(row.service)
    if record is None or record.owner is None:
        return
    if nodes := sorted({finding.node for finding in suspected} - {state.name_of(record.owner)}):
        finding = replace(suspected[0], node=", ".join(nodes))
        problem = _build_problem(row.service, "may also run on", finding, Severity.HINT)
        yield replace(problem, key=f"duplicate:{row.service}", about=row.service, node=nodes[0])


def _build_row(
    state: ClusterState, service: ServiceName, results: Mapping[str, ServiceResult | None]
) -> ServiceReadiness:
    if all(result and not result.findings and not result.facts for result in results.values()):
        return ServiceReadiness(service=service, ready=tuple(results))
    nodes: dict[Readiness, list[str]] = {readiness: [] for readiness in Readiness}
    findings: list[NodeFinding] = []
    certificates: list[Certificate] = []
    files: dict[str, dict[str, list[str]]] = {}
    for node, result in results.items():
        nodes[result.readiness if result else Readiness.UNKNOWN].append(node)
        findings += (
            NodeFinding(
                node=node,
                readiness=finding.readiness.value,
                cause=finding.cause,
                resource=finding.resource,
                remedy=finding.remedy,
                kind=finding.kind,
            )
            for finding in (result.findings if result else ())
        )
        for fact in result.facts if result else ():
            if fact.name.startswith(CERTIFICATE_PREFIX):
                certificates.append(_parse_certificate(node, fact))
            elif not fact.must_match_owner:
                files.setdefault(fact.name, {}).setdefault(fact.value, []).append(node)
    return ServiceReadiness(
        service=service,
        ready=tuple(nodes[Readiness.READY]),
        not_ready=tuple(nodes[Readiness.NOT_READY]),
        unknown=tuple(nodes[Readiness.UNKNOWN]),
        findings=tuple(findings),
        differences=tuple(
            _build_difference(state, service, path, holders)
            for path, holders in files.items()
            if len(holders) > 1
        ),
        certificates=tuple(replace(found, is_shared=found.path not in files) for found in certificates),
    )


def _parse_certificate(node: str, fact: NodeFact) -> Certificate:
    notice, expiry, key = fact.value.split(" ", 2)
    path = fact.name.removeprefix(CERTIFICATE_PREFIX)
    return Certificate(node=node, path=path, key=key, notice_s=int(notice), expiry_s=int(expiry))


def _mark_failures(row: ServiceReadiness, failed: Collection[str]) -> ServiceReadiness:
    """Turn "ready" into "unknown" for the nodes on which the service has failed although the checks pass."""
    if not (nodes := tuple(node for node in row.ready if node in failed)):
        return row
    cause = "the checks pass, but the service has failed there"
    remedy = f"after a repair, run: standfast service cleanup {quote(shorten_service_name(row.service))}"
    findings = (
        NodeFinding(node=node, readiness=Readiness.UNKNOWN.value, cause=cause, remedy=remedy)
        for node in nodes
    )
    return replace(
        row,
        ready=tuple(node for node in row.ready if node not in nodes),
        unknown=(*row.unknown, *nodes),
        findings=(*row.findings, *findings),
    )


def _build_difference(
    state: ClusterState, service: ServiceName, path: str, holders: Mapping[str, list[str]]
) -> FileDifference:
    """Describe a file, given the nodes that have each of its digests."""
    attribute = ACCEPTED_FILE_PREFIX + compute_checksum(f"{service} {path}".encode(), size=6)
    versions = tuple(compute_checksum(digest.encode(), size=2) for digest in holders)
    stored = get_record(
        state.store, ATTRIBUTE, build_stored_record(NodeAttribute(CLUSTER, attribute, None)).name
    )
    return FileDifference(
        path=path,
        groups=tuple(map(tuple, holders.values())),
        is_accepted=set(stored.permanent.removeprefix("=").split(",")).issuperset(versions),
        attribute=attribute,
        versions=versions,
    )


def _is_down(record: ServiceRecord) -> bool:
    """Return True if the instance should run but does not, which is a problem of its own with the same cause."""
    if record.intent is not None:
        return record.intent.goal is Goal.START
    is_spare = record.pinned_to is not None and record.retry_at_ms is None
    return record.state is ServiceState.FAILED or (record.state is ServiceState.STOPPED and not is_spare)


def _describe_start(record: ServiceRecord, nodeid: NodeId) -> str:
    if record.owner is None:
        return "start on"
    return "restart on" if record.owner == nodeid else "fail over to"


def _build_problem(service: ServiceName, verb: str, finding: NodeFinding, severity: Severity) -> Problem:
    name, state = shorten_service_name(service), f"{verb} {finding.node}"
    return Problem(
        severity=severity,
        text=f"{name} {state}: {finding.cause}",
        place=Place("services", service),
        about=f"{service} on {finding.node}",
        key=f"readiness:{service}@{finding.node}",
        kind=ProblemKind.SERVICE_NOT_READY.value,
        subject=name,
        subjects=(service,),
        state=state,
        cause=finding.cause,
        node=finding.node,
        advice=f"on {finding.node}, {finding.remedy or 'correct this'}, and check again",
        remedy=Remedy(RemedyOperation.CHECK_READINESS.value, (service,)),
    )


def _choose_source(state: ClusterState, row: ServiceReadiness, difference: FileDifference) -> str:
    """Return the node whose file is probably the right one: the latest certificate, or the one that is being served."""
    if copies := [certificate for certificate in row.certificates if certificate.path == difference.path]:
        return max(copies, key=attrgetter("expiry_s")).node
    record = state.service(row.service)
    if record is not None and record.owner is not None:
        return state.name_of(record.owner)
    return max(difference.groups, key=len)[0]


def _build_notice(state: ClusterState, row: ServiceReadiness, difference: FileDifference) -> Problem:
    service, name = row.service, shorten_service_name(row.service)
    return Problem(
        severity=Severity.HINT,
        text=f"{name}: {difference.describe()}",
        place=Place("services", service),
        about=difference.path,
        key=f"file:{service}:{difference.path}",
        kind=ProblemKind.FILE_DIFFERS.value,
        subject=name,
        subjects=(service,),
        state=difference.describe(),
        advice="copy the file from the node with the right one, or accept the difference with: "
        f"standfast service check --accept {name}",
        remedy=_build_copy_remedy(service, _choose_source(state, row, difference)),
    )
