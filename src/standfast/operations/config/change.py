"""The operation behind every configuration command: read, edit, validate, plan and activate.

An edit of version N is proposed as version N + 1, which the cluster accepts only once. The command that loses
a race repeats its edit on the winner's version, so that neither change is lost.
"""

from collections.abc import Callable, Collection, Sequence
from functools import partial
from random import uniform
from time import monotonic
from typing import Protocol

from msgspec import Struct
from msgspec.structs import replace

from standfast.command_line.predicted_losses import (
    accept_losses,
    find_config_losses,
    require_force,
)
from standfast.conf.checks.findings import Finding, Level, render_finding, split_new_findings
from standfast.conf.checks.machine import MachineFacts
from standfast.conf.checks.update import REFUSED_IN_EDITS
from standfast.conf.edit.change_text import describe_changes
from standfast.conf.edit.diff import diff_configurations
from standfast.conf.edit.refusals import make_edit_error
from standfast.conf.edit.versions import check_editable, set_config_version
from standfast.conf.edit.watchdog_edits import derive_watchdog_timers
from standfast.conf.fencing.device_files import list_device_files
from standfast.conf.fencing.fence_devices import needs_fence_methods
from standfast.conf.load import LoadedConfig, load, load_document
from standfast.conf.syntax.document import Document
from standfast.conf.syntax.parse import parse
from standfast.linux.diskless_node import is_diskless, list_unstored_device_files
from standfast.linux.waiting import pause
from standfast.messages.configured_overrides import list_new_overrides
from standfast.messages.overrides import Override
from standfast.operations.config.active import read_config
from standfast.operations.config.approval import is_plan_covered
from standfast.operations.config.documents import (
    CONF_NAME,
    get_config_version,
    has_same_content,
    render_redacted_diff,
)
from standfast.operations.config.submission import (
    Rejected,
    Undetermined,
    describe_refusal,
    submit_config,
)
from standfast.operations.daemon_client import ANSWER_S_MAX
from standfast.operations.operation import Context
from standfast.text import replace_unprintable
from standfast.this_machine.conf_file import lock_for_edit, replace_file
from standfast.this_machine.facts import collect_machine_facts
from standfast.this_machine.required_programs import check_configured_programs
from standfast.wire.accepted_loss import Loss
from standfast.wire.control.config import GetPlan, Updated
from standfast.wire.control.config_plan import Plan, ServicePlan
from standfast.wire.control.protocol import GetStatus
from standfast.wire.paths import PREFIX_VARIABLE

RETRY_S_MAX = 300.0  # how long to repeat an edit that loses against other changes
UNKNOWN_OUTCOME = "the change is applied completely or not at all; it is safe to repeat the command"

Edit = Callable[[Document], Document]
"""Returns the edited document, whose config_version is ignored. It is called again after a concurrent change."""


class FollowUp(Protocol):
    """Service actions that belong to a change, and that run after its activation."""

    def plan(self) -> tuple[ServicePlan, ...]:
        """Return the actions, which are added to the plan of the change."""

    def find_losses(self) -> tuple[Loss, ...]:
        """Return the losses of the planned actions."""

    def run(self) -> str:
        """Carry out the planned actions. Return a warning if they failed, otherwise ""."""


class ConfigChange(Struct, frozen=True, kw_only=True):
    """A validated edit of version `old`, which is planned or done. Only `base` and `text` contain secrets."""

    base: str  # the text of version `old`
    text: str  # the text of version `new`
    old: int
    new: int  # equals `old` if the edit changes nothing
    diff: str = ""  # in unified format
    changes: tuple[str, ...] = ()
    warnings: tuple[str, ...] = ()
    brief_warnings: dict[str, str] = {}  # the text for a terminal, by warning
    plan: Plan | None = None  # None for a file

    @property
    def changed(self) -> bool:
        """Whether the edit makes a new version."""
        return self.new != self.old

    def list_changes(self, *, is_brief: bool) -> tuple[str, ...]:
        """Return `changes`, or with `is_brief` the same differences in the words of the commands."""
        if not is_brief:
            return self.changes
        return tuple(
            describe_changes(parse(CONF_NAME, self.base.encode()), parse(CONF_NAME, self.text.encode()))
        )

    def list_warnings(self, *, is_brief: bool) -> list[str]:
        """Return `warnings`; with `is_brief`, without codes and references to the XML."""
        return [
            self.brief_warnings.get(warning, warning) if is_brief else warning for warning in self.warnings
        ]

    def list_interruptions(self) -> list[tuple[str, str]]:
        """Return the services that the plan interrupts wholly or partly, each with its action."""
        return [
            (step.service, step.what)
            for step in (self.plan.services if self.plan else ())
            if (step.stops and step.outage_ms != 0) or step.what in {"stop", "restart", "relocate"}
        ]

    def has_same_effects(self, other: ConfigChange) -> bool:
        """Return True if whoever accepted the other change need not be asked about this one."""
        mine, theirs = (
            (change.changes, change.list_interruptions(), change.plan.decisions if change.plan else ())
            for change in (self, other)
        )
        return mine == theirs


def refuse_other_effects(_: ConfigChange) -> None:
    """Raise ConfError, because the accepted plan no longer holds. This is the default of `ChangeConfig.review`."""
    raise make_edit_error(
        "a concurrent change has altered the plan, so nothing was changed; repeat the command"
    )


class ChangeConfig(Struct, frozen=True, kw_only=True):
    """Apply an edit to the running cluster, or to `file`.

    New validation warnings with one of `refused_codes` are errors. If a concurrent change gives the edit other effects
    than the accepted ones, `review` receives the new plan, and raises StandfastError to reject it.
    """

    edit: Edit
    file: str | None = None
    refused_codes: Collection[str] = ()
    force: bool = False  # accept the warnings of `refused_codes`, and the losses of the plan
    overwrites_local_edits: bool = False  # go on if this node's cluster.conf differs from the active version
    source: str = ""  # the file that a person edited; findings then name their line in it
    is_verbatim: bool = False  # derive no setting from the edit
    follow_up: FollowUp | None = None
    review: Callable[[ConfigChange], None] = refuse_other_effects

    def validate(self, context: Context, old: Document) -> ConfigChange:
        """Return the edit of `old` without a plan, so the daemon is not asked. Raises StandfastError."""
        check_editable(old)
        version, edited = get_config_version(old), self.edit(old)
        if not self.is_verbatim:
            edited = derive_watchdog_timers(old, edited)
        if has_same_content(old, edited):
            return ConfigChange(base=old.text, text=old.text, old=version, new=version)
        new = set_config_version(edited, version + 1)
        new_findings, overrides = _review_edit(context, old, new, checks_programs=self.file is None)
        findings = {
            render_finding(self.source, finding)
            if self.source
            else f"{finding.text} [{finding.code}]": finding
            for finding in new_findings
        }
        # The first service that requires fencing gets a warning about missing devices, as in a new cluster.
        refused = set(self.refused_codes) - (set() if needs_fence_methods(old.root) else {"I41"})
        mistakes = [line for line, finding in findings.items() if finding.code in refused]
        errors = [
            line
            for line, finding in findings.items()
            if finding.level is not Level.WARNING or finding.code in REFUSED_IN_EDITS
        ]
        briefs = {
            line: line if self.source else finding.brief or finding.text for line, finding in findings.items()
        }
        if errors or (mistakes and not self.force):
            lines = dict.fromkeys(errors + mistakes)
            ending = "nothing was changed" + ("" if errors else "; if this is intended, add --force")
            brief = "\n".join((*(replace_unprintable(briefs[line]) for line in lines), ending))
            raise make_edit_error("\n".join((*lines, ending)), brief=brief)
        return ConfigChange(
            base=old.text,
            text=new.text,
            old=version,
            new=version + 1,
            diff=render_redacted_diff(old, new),
            changes=diff_configurations(old, new),
            warnings=(*findings, *(override.text for override in overrides)),
            brief_warnings=briefs,
        )

    def plan(self, context: Context) -> ConfigChange:
        """Return the validated edit, with its effects on the running cluster. Raises StandfastError."""
        if self.file is not None:
            return self.validate(context, read_config(context, self.file))
        return self._plan_on_cluster(context, monotonic() + RETRY_S_MAX)

    def execute(self, context: Context, plan: ConfigChange) -> ConfigChange:
        """Activate or save a planned change, and return the change that was made. Raises StandfastError."""
        if self.file is not None:
            return self._save(context, self.file, plan)
        deadline = monotonic() + RETRY_S_MAX
        while plan.plan is not None:
            accept_losses(context.ask, plan.plan.losses)
            ask = partial(context.ask, progress=partial(_report_progress, context, plan.plan))
            outcome = submit_config(ask, plan.text, plan_id=plan.plan.id)
            if isinstance(outcome, Undetermined):
                raise outcome.make_error()
            if isinstance(outcome, Updated):
                warnings = outcome.warning.splitlines() + (
                    self.follow_up.run().splitlines() if self.follow_up else []
                )
                for warning in warnings:
                    context.reporter.warn(warning)
                return replace(plan, warnings=(*plan.warnings, *warnings))
            _require_outdated(outcome)
            _pause_before_retry(deadline)
            accepted, plan = plan, self._plan_on_cluster(context, deadline)
            if (
                plan.changed
                and not plan.has_same_effects(accepted)
                and not _is_covered(context, accepted, plan)
            ):
                asked_at = monotonic()
                self.review(plan)
                deadline += monotonic() - asked_at
        return plan

    def _save(self, context: Context, file: str, change: ConfigChange) -> ConfigChange:
        with lock_for_edit(file):
            current = read_config(context, file)
            if current.text != change.base:
                change = self.validate(context, current)
            if change.changed:
                replace_file(file, change.text.encode())
        return change

    def _plan_on_cluster(self, context: Context, deadline: float) -> ConfigChange:
        while True:
            change = self.validate(context, read_config(context, for_edit=not self.overwrites_local_edits))
            if not change.changed:
                return change
            _refuse_unstored_device_files(context.environ.get(PREFIX_VARIABLE, ""), change)
            answer = context.ask(GetPlan(change.text), timeout_s=ANSWER_S_MAX)
            if not isinstance(answer, Plan):
                _require_outdated(Rejected(answer))
            elif not _has_lost_race(context, answer, change.old):
                if answer.refusals:
                    raise make_edit_error("\n".join((*answer.refusals, "nothing was changed")))
                plan = replace(answer, losses=find_config_losses(context.ask, answer))
                if self.follow_up is not None:
                    plan = add_plan_steps(plan, self.follow_up.plan(), self.follow_up.find_losses())
                require_force(plan.losses, force=self.force)
                return replace(change, plan=plan)
            _pause_before_retry(deadline)


def _refuse_unstored_device_files(prefix: str, change: ConfigChange) -> None:
    """Raise ConfError if the change gives a fence device a file that this diskless node would lose at its next boot."""
    if is_diskless(prefix):
        clusters = (load(CONF_NAME, text.encode()).cluster for text in (change.base, change.text))
        old, new = (list_device_files(cluster) if cluster else set() for cluster in clusters)
        if files := list_unstored_device_files(prefix, new - old):
            raise make_edit_error(
                f"a diskless node would lose {files[0]} at its next boot, so nothing was changed; put the file into "
                "/etc/cluster, which the boot server stores"
            )


def _is_covered(context: Context, accepted: ConfigChange, later: ConfigChange) -> bool:
    """Return True if the edit is the same, and the accepted plan covers the later one."""
    if accepted.plan is None or later.plan is None or accepted.text != later.text:
        return False
    old, new = (parse(CONF_NAME, text.encode()) for text in (later.base, later.text))
    return is_plan_covered(
        accepted.plan, later.plan, old, new, context.ask(GetStatus(), timeout_s=ANSWER_S_MAX)
    )


def _require_outdated(rejected: Rejected) -> None:
    """Raise ConfError unless repeating the edit can succeed."""
    if not rejected.is_outdated:
        raise make_edit_error("\n".join(describe_refusal(CONF_NAME, rejected.answer)))


def _pause_before_retry(deadline: float) -> None:
    """Wait briefly after a lost race. Raises ConfError after the deadline."""
    if monotonic() > deadline:
        raise make_edit_error(
            "the cluster keeps changing, so nothing was changed; retry after: standfast wait"
        )
    pause(uniform(0.05, 0.5))


def _has_lost_race(context: Context, plan: Plan, base: int) -> bool:
    """Return True if another update has replaced version `base`, or is queued ahead of this one."""
    if plan.old != base or plan.overtaken:
        return True
    return bool(plan.refusals) and get_config_version(read_config(context)) != base


def _review_edit(
    context: Context, old: Document, new: Document, *, checks_programs: bool
) -> tuple[Sequence[Finding], Sequence[Override]]:
    """Return the findings and overrides that the edit introduced. An invalid file can thus be fixed step by step."""

    def check(document: Document, machine: MachineFacts) -> LoadedConfig:
        loaded = load_document(CONF_NAME, document, machine=machine)
        if not checks_programs or loaded.cluster is None:
            return loaded
        missing = check_configured_programs(document, loaded.cluster, machine.hostname)
        return replace(loaded, findings=(*loaded.findings, *missing))

    facts = collect_machine_facts(context.environ, new, accepted=old)
    edited = check(new, facts)
    if not (edited.findings or list_new_overrides(None, edited.cluster)):
        return (), ()
    # Both versions are checked against the same metadata, so the fence agents run at most once.
    old_facts = replace(
        collect_machine_facts(context.environ, old, accepted=old),
        endless_agents=facts.endless_agents,
        fence_keys=facts.fence_keys,
        fence_numbers=facts.fence_numbers,
        unfenced=facts.unfenced,
    )
    earlier = check(old, old_facts)
    findings, _ = split_new_findings(edited.findings, earlier.findings)
    return findings, list_new_overrides(earlier.cluster, edited.cluster)


def add_plan_steps(plan: Plan, steps: tuple[ServicePlan, ...], losses: tuple[Loss, ...]) -> Plan:
    """Return the plan with service actions that follow its activation, and their losses."""
    names = {step.service for step in steps}
    return replace(
        plan,
        services=plan.services + steps,
        losses=plan.losses + losses,
        untouched=tuple(name for name in plan.untouched if name not in names),
    )


def _report_progress(context: Context, plan: Plan, text: str) -> None:
    """Show a line of the daemon's progress, unless the plan has already shown it."""
    if text not in plan.messaging:
        context.reporter.report(text)
