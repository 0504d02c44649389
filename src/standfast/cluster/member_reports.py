"""The part of `reconcile` that keeps a member's record in step with what its node observes."""

from standfast.cluster.directories.records import DirectoriesReported
from standfast.cluster.entry import (
    DlmUseReported,
    ManagerReported,
    StuckStopsReported,
)
from standfast.cluster.fencing.stuck_stops import list_stuck_stops
from standfast.cluster.health_entries import HealthReported, LinksAndMountsReported
from standfast.cluster.participant_events import DlmPhase
from standfast.cluster.reconciliation import Reconciliation
from standfast.cluster.replication.releases import reset_newer_protocol_fields
from standfast.cluster.services.endpoints import build_endpoint_report
from standfast.cluster.services.guest_disks import record_guest_disks
from standfast.cluster.services.readiness import build_readiness_report


def reconcile_member_record(step: Reconciliation) -> None:
    """Report the node's health, readiness, links, service and lock managers and stuck stops where the state differs."""
    member, own_work = step.member, step.own_work
    _report_health(step)
    if own_work.links_and_mounts not in {"", member.links_and_mounts}:
        step.facts.append(LinksAndMountsReported(seen=own_work.links_and_mounts))
    if not own_work.awaits_readiness:
        results = member.readiness if own_work.readiness is None else own_work.readiness
        changes = build_readiness_report(member.readiness, results)
        if changes.changed or changes.removed or member.awaits_readiness:
            step.facts.append(changes)
    if own_work.directories != member.directories:
        step.facts.insert(0, DirectoriesReported(own_work.directories))  # before the end of a stop
    if own_work.manager_stopped != member.manager_stopped:
        step.facts.append(ManagerReported(stopped=own_work.manager_stopped))
    if own_work.dlm is not None:
        in_use = own_work.dlm is not DlmPhase.STOPPED
        if in_use != member.uses_dlm:
            step.facts.append(DlmUseReported(in_use=in_use))
    if own_work.endpoints != member.endpoints:
        step.facts.append(build_endpoint_report(member.endpoints, own_work.endpoints))
    if step.state.replicas or member.stuck_stops:
        stuck = list_stuck_stops(step.state, member, own_work)
        if stuck != member.stuck_stops:
            step.facts.append(StuckStopsReported(services=stuck))


def _report_health(step: Reconciliation) -> None:
    member, own_work = step.member, step.own_work
    reported: object = (member.remarks, member.storage, member.resources, member.has_alert_service)
    if record_guest_disks(step.state, member.nodeid, own_work.resources) is not step.state:
        reported = None  # a guest's disks may have been reported before this node became its owner
    if (
        own_work.remarks is not None
        and (own_work.remarks, own_work.storage, own_work.resources, own_work.has_alert_service) != reported
    ):
        report = reset_newer_protocol_fields(
            HealthReported(
                remarks=own_work.remarks,
                storage=own_work.storage,
                resources=own_work.resources,
                has_alert_service=own_work.has_alert_service,
            ),
            step.state.protocol,
        )
        if (report.remarks, report.storage, report.resources, report.has_alert_service) != reported:
            step.facts.append(report)
