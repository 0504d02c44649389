"""Loads the incidents with which `standfast why` answers on a terminal."""

import shutil
from collections.abc import Mapping, Sequence

from standfast.cli.ledger.query_context import DeletedServiceError, FactsAtTime, QueryContext
from standfast.cli.ledger.why_text import IncidentLog, InstanceFacts, render_all_services, render_service
from standfast.command_line.declaration import Invocation, Option
from standfast.errors import StandfastError
from standfast.ledger.incidents import build_incidents
from standfast.ledger.report import build_report
from standfast.ledger.service_location import ServiceLocation, locate_service
from standfast.ledger.split_brain import exclude_discarded_events
from standfast.operations.ledger_files import read_with_initial_states
from standfast.operations.status_incidents import BACK_MS, add_incident_details
from standfast.text import join_printable_lines
from standfast.wire.control.protocol import ServiceStatus
from standfast.wire.control.why_not_elsewhere import AlternativeNode
from standfast.wire.ledger import DAY_MS
lazy from standfast.conf.redact import redact_document
lazy from standfast.conf.syntax.parse import parse
lazy from standfast.conf.syntax.service_elements import iter_services_with_clones, service_name
lazy from standfast.conf.syntax.write import render_xml_node
lazy from standfast.operations.config.archive import open_archive

VERBOSE = Option("--verbose", "Show every step and reason, as in piped output")
WIDTH_MAX = 120


def is_brief_output(args: Invocation) -> bool:
    """Return True if the answer has the layout for a terminal."""
    return args.out.isatty() and not args.json and not args.values.get("verbose")


def load_incident_log(here: QueryContext, event_ms: int, at_ms: int | None) -> IncidentLog:
    """Read the incidents around `at_ms` (None for now), at least back to the event that is to be explained."""
    now_ms = here.now_ms()
    query_ms = now_ms if at_ms is None else at_ms
    since_ms = min(event_ms - DAY_MS, query_ms - BACK_MS)
    lines, _ = read_with_initial_states(here.prefix, since_ms, now_ms)
    report = build_report(lines, since_ms, now_ms)
    return IncidentLog(
        lines=lines,
        earlier_lines=[line for line in lines if line.at_ms <= query_ms],
        report=report,
        incidents=[incident for incident in build_incidents(report) if incident.from_ms <= query_ms],
        at_ms=query_ms,
        now_ms=now_ms,
        is_past=at_ms is not None,
        width=min(WIDTH_MAX, shutil.get_terminal_size().columns),
    )


def explain_all_services(here: QueryContext, known: FactsAtTime, names: Sequence[str]) -> str:
    """Return a sentence about each service, and the open incidents."""
    return render_all_services(*_load_instances(here, known, names))


def explain_instances(
    here: QueryContext, known: FactsAtTime, names: Sequence[str], others: Sequence[AlternativeNode]
) -> str:
    """Return the answer for a service, or for the instances of a clone."""
    instances, log = _load_instances(here, known, names)
    status = known.status and add_incident_details(known.status, log.incidents)
    return render_service(instances, others, status, log)


def explain_missing_state(known: FactsAtTime) -> str:
    """Return why this node does not know the current state of the services."""
    if known.status is None or known.status.quorate:
        return known.status_error
    absent = ", ".join(node.name for node in known.status.nodes if not node.online and not node.local)
    effect = "" if known.status.maintenance else ", so it runs no services"
    return f"this node has no quorum{absent and f' without {absent}'}{effect}"


def get_logged_state_if_current(
    service: ServiceStatus, then: ServiceLocation | None
) -> ServiceLocation | None:
    """Return the event log's account of the service, or None if its current state is older or newer than the log."""
    if then is None or then.state != service.state:
        return None
    is_there = then.node == (service.owner or "") or service.state == "failed"  # which has no owner any more
    return then if is_there else None


def read_last_definition(environ: Mapping[str, str], deletion: DeletedServiceError) -> str:
    """Return the definition of a deleted service with its secrets masked, or "" if that version cannot be read."""
    if not deletion.version:
        return ""
    try:
        document = redact_document(parse("cluster.conf", open_archive(environ).read(deletion.version).data))
    except OSError, StandfastError:
        return ""
    for group, clone in iter_services_with_clones(document.root.get_section("rm")):
        if f"{group.name}:{service_name(group)}" == deletion.service:
            definition = render_xml_node(clone or group, "  ", "  ").splitlines()
            return join_printable_lines([f"Its definition in version {deletion.version}:", *definition])
    return ""


def _load_instances(
    here: QueryContext, known: FactsAtTime, names: Sequence[str]
) -> tuple[list[InstanceFacts], IncidentLog]:
    rows = {str(service.name): service for service in (known.status.services if known.status else None) or ()}
    instances, lines = [], exclude_discarded_events(known.lines)
    for name in names:
        row, location = rows.get(name), locate_service(lines, name)
        if row or location:
            instances.append(
                InstanceFacts(name, row, get_logged_state_if_current(row, location) if row else location)
            )
    event_ms = min(
        (instance.location.steps[0].at_ms for instance in instances if instance.location), default=known.at_ms
    )
    return instances, load_incident_log(here, event_ms, known.at_ms if known.is_past else None)
