"""standfast cluster import pacemaker --takeover: replaces a running Pacemaker while its resources keep running."""

from msgspec.structs import replace

from standfast.cli.admin.change import DRY_RUN
from standfast.cli.cluster.operation import ACCESS_OPTIONS, CommandRun, run_command
from standfast.cli.migration.takeover_preflight import run_preflight, translate_running_cluster
from standfast.cli.migration.takeover_revert import revert_takeover
from standfast.cli.migration.takeover_session import (
    DESCRIPTIONS,
    REVERT,
    REVERT_STAGES,
    TAKEOVER,
    TAKEOVER_STAGES,
    TakeoverSession,
    refuse_problems,
)
from standfast.cli.services.wait import TIMEOUT
from standfast.command_line.declaration import YES, Invocation, Option, UsageError
from standfast.errors import StandfastError
from standfast.operations.cluster import maintenance
from standfast.operations.cluster.provisioning import wait_for_members
from standfast.operations.daemon_client import describe_unexpected_response
from standfast.pacemaker import handover
from standfast.wire.attributes import AttributeKind, SetAttribute
from standfast.wire.control import Acknowledged
from standfast.wire.maintenance import ChangeMaintenance, MaintenanceAction, MaintenancePlan
from standfast.wire.takeover_steps import CIB_FILE, Handover, PacemakerEdit, Stage

_CONSEQUENCE = "replaces Pacemaker. Resources keep running, but there is no failover until the last step"

OPTIONS = (
    Option(
        "--takeover", "Replace the running Pacemaker while its resources keep running, or resume doing so"
    ),
    Option("--revert", "Hand the cluster back to Pacemaker after a complete or partial takeover"),
    DRY_RUN,
    YES,
    TIMEOUT,
    *ACCESS_OPTIONS,
)


def is_requested(args: Invocation) -> bool:
    """Return True for --takeover or --revert. Raises UsageError if the other options do not fit."""
    if not (args.takeover or args.revert):
        if args.dry_run or args.yes or args.ssh_user or args.pair:
            raise UsageError("--dry-run, --yes, --ssh-user and --pair need --takeover or --revert")
        return False
    if args.takeover and args.revert:
        raise UsageError("--takeover cannot be combined with --revert")
    if any(args.values.get(key) for key in ("cib", "corosync", "output", "force", "compare")):
        raise UsageError(
            "--takeover and --revert work on the running cluster; omit files, --force and --compare"
        )
    return True


def run(args: Invocation) -> int:
    """Take the local Pacemaker cluster over or hand it back, and return the exit status."""
    return run_command(args, _take_over if args.takeover else revert_takeover)


def list_remaining_stages(last: Stage, *, pacemaker_runs_everywhere: bool) -> list[Stage]:
    """Return the stages that complete a takeover whose journal names `last`."""
    if last is Stage.STOP_PACEMAKER and pacemaker_runs_everywhere:
        return TAKEOVER_STAGES  # the recorded state may be outdated
    return TAKEOVER_STAGES[TAKEOVER_STAGES.index(last) :]


def _take_over(operation: CommandRun) -> str:
    session = TakeoverSession(operation)
    if session.journal.stage is not Stage.REVERTED:
        session.inspect_nodes(session.journal.nodes)
    last = session.journal.stage
    if last is Stage.TAKEN_OVER:
        return "Standfast has already taken this cluster over"
    if last in REVERT_STAGES:
        raise StandfastError(
            f"could not begin, because a revert is unfinished; run: {REVERT}", code="step-failed"
        )
    if last is Stage.REVERTED:
        session.journal = run_preflight(session)
        operation.report(_describe_places(session.journal.handover))
    else:
        operation.report("Resuming an interrupted takeover")
    runs_everywhere = all(one.runs_pacemaker for one in session.facts.values())
    stages = list_remaining_stages(session.journal.stage, pacemaker_runs_everywhere=runs_everywhere)
    plan = [DESCRIPTIONS[stage] for stage in stages]
    if drbd_files := sorted({path for one in session.facts.values() for path in one.drbd_files}):
        plan.insert(0, f"replace DRBD's fence handlers in {', '.join(drbd_files)} once Pacemaker has stopped")
    if not operation.approve(plan, _CONSEQUENCE):
        return ""
    with session.explain_failure(f"Continue with: {TAKEOVER}\nOr return to Pacemaker with: {REVERT}"):
        for stage in session.run_stages(stages):
            if stage is Stage.PAUSE_PACEMAKER:
                _pause_pacemaker(session)
            elif stage is Stage.RESUME_STANDFAST:
                _resume_standfast(session)
        session.journal = replace(session.journal, cib="", key=b"")
        session.enter_stage(Stage.TAKEN_OVER)
    return (
        f"Standfast now manages the cluster. Pacemaker is masked, and its CIB is saved as "
        f"{session.state_directory / CIB_FILE}.\nNext: standfast status, standfast doctor. To go back: {REVERT}"
    )


def _pause_pacemaker(session: TakeoverSession) -> None:
    session.edit_pacemaker(PacemakerEdit.PAUSE)
    facts, cib = session.inspect_pacemaker(wait_s=session.operation.args.timeout)
    problems = list(handover.list_cluster_problems(cib))
    problems += (f"{resource} overrides maintenance mode" for resource in facts.always_managed)
    translation = translate_running_cluster(facts, cib)
    if translation.text != session.journal.conf:
        problems.append("Pacemaker's configuration differs from the confirmed one; revert, and begin again")
    refuse_problems("the cluster has changed since the preflight", problems, "step-failed")
    state = replace(handover.build_takeover_handover(cib, translation), boot_ids=session.boot_ids)
    session.journal = replace(session.journal, cib=facts.cib, handover=state)


def _resume_standfast(session: TakeoverSession) -> None:
    context, nodes = session.operation.context, session.journal.nodes
    wait_for_members(context, nodes)
    if maintenance.fetch_status(context).maintenance is None:
        return
    session.inspect_nodes(nodes)
    state = handover.drop_stale_attributes(session.journal.handover, session.boot_ids)
    for attribute in state.attributes:
        if attribute.kind is not AttributeKind.DURABLE:
            answer = context.ask(SetAttribute(attribute), timeout_s=maintenance.STATUS_S_MAX)
            if not isinstance(answer, Acknowledged):
                raise StandfastError(describe_unexpected_response(answer), code="request-failed")
    plan = maintenance.send_request(context, ChangeMaintenance(action=MaintenanceAction.PROBE))
    if not isinstance(plan, MaintenancePlan):
        raise StandfastError(describe_unexpected_response(plan), code="request-failed")
    if problems := handover.compare_probes(state.places, plan):
        problems.append(
            "to accept this, run: standfast cluster maintenance off --force; then repeat the takeover"
        )
        summary = "maintenance mode is still on, because the probes differ from Pacemaker's last state"
        refuse_problems(summary, problems, "in-maintenance")
    leave = maintenance.LeaveMaintenance()
    leave.accept(plan, None)
    leave.execute(context, plan)


def _describe_places(state: Handover) -> str:
    nodes: dict[str, dict[str, str]] = {}
    for place in state.places:  # a primary follows its copy
        nodes.setdefault(place.service, {})[place.node] = place.node + (
            " (primary)" if place.is_primary else ""
        )
    lines = [f"{service} on {', '.join(labels.values())}" for service, labels in nodes.items()]
    return "\n  ".join(("These services stay where they are:", *lines)) if lines else "No resource is running"
