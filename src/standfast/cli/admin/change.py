"""The path that every configuration command takes: read, edit, validate, plan, confirm, apply and wait.

An edit of version N is proposed as version N + 1, which the cluster accepts only once. The command that loses
a race repeats its edit on the winner's version, so that neither change is lost.
"""

from collections.abc import Callable, Collection
from difflib import unified_diff
from pathlib import Path
from random import uniform
from time import monotonic, sleep

from msgspec import Struct, json
from msgspec.structs import replace

from standfast.cli.admin.preferred_move import PreferredMove
from standfast.cli.config.conf_file import lock_for_edit, read_file, replace_file
from standfast.cli.config.plan import ANSWER_S_MAX, describe_refusal, render_plan
from standfast.cli.config.running_config import NotRunningError, read_editable_conf, read_running_conf
from standfast.cli.services.wait import WAIT_OPTIONS, WaitOutcome, print_wait_outcome, wait_until_settled
from standfast.command_line.declaration import JSON, YES, Invocation, Option, UsageError
from standfast.conf.document import Document
from standfast.conf.edit.amend import set_config_version
from standfast.conf.edit.ccs_tool_edits import Draft, increment_config_version, make_edit_error
from standfast.conf.edit.diff import diff_configurations
from standfast.conf.findings import Finding, Level, strip_line_citations
from standfast.conf.instances import get_configured_name
from standfast.conf.load import load_document
from standfast.conf.nodes import read_config_version
from standfast.conf.parse import BYTES_MAX, parse
from standfast.conf.redact import redact_document
from standfast.conf.update import REFUSED_IN_EDITS
from standfast.conf.write import render_canonical_xml
from standfast.errors import StandfastError, UnreachableError
from standfast.ids import ServiceName
from standfast.linux.command_wrapper import INTERRUPTED
from standfast.operations.daemon_client import DaemonRequestSender, extract_status, make_daemon_client
from standfast.text import replace_unprintable
from standfast.this_machine.facts import collect_machine_facts
from standfast.wire.config import GetPlan, UpdateConfig, Updated, UpdateRejected
from standfast.wire.config_plan import Plan, ServicePlan
from standfast.wire.control import Answer, GetStatus
from standfast.wire.paths import PREFIX_VARIABLE, paths_under
from standfast.wire.reasons import ReasonCode

RETRY_S_MAX = 300.0  # how long to repeat an edit that loses against other changes
STORE_S_MAX = 5.0  # how long a node may take to store a version that has just become active

FILE_OPTION = Option("-f, --file <file>", "Use this file instead of the running cluster", key="conf_file")
DRY_RUN = Option("-n, --dry-run", "Show the plan and change nothing")
FORCE = Option("--force", "Accept unknown agents, unknown parameters and other likely mistakes")
CHANGE_OPTIONS = (DRY_RUN, YES, JSON, *WAIT_OPTIONS, FILE_OPTION)

Edit = Callable[[Document], str]
"""Returns the edited text, whose config_version is ignored. It is called again after a concurrent change."""

_NAME = "cluster.conf"
_RETRIED_REASONS = frozenset({"not-newer", "lost-race", "moved", "not-synced"})
_UNKNOWN_OUTCOME = "the change is applied completely or not at all; it is safe to repeat the command"


class ChangeResult(Struct, frozen=True, kw_only=True):
    """The JSON output of a change. With `dry_run`, `changed` means that it would change. Secrets are redacted."""

    changed: bool
    old: int
    new: int
    dry_run: bool = False
    diff: str = ""  # in unified format
    changes: tuple[str, ...] = ()
    warnings: tuple[str, ...] = ()
    plan: Plan | None = None
    wait: WaitOutcome | None = None


def change_config(
    args: Invocation,
    edit: Edit,
    *,
    services: Collection[str] | None = (),
    refused_codes: Collection[str] = (),
    move: PreferredMove | None = None,
) -> int:
    """Make a change, print its result and return the exit status. Options that `args` lacks count as not given."""
    try:
        return report_change(args, make_change(args, edit, refused_codes=refused_codes, move=move), services)
    except StandfastError as error:
        if args.values.get("json"):
            failure = {"changed": False, "diff": "", "code": error.code, "error": str(error)}
            args.print_line(json.encode(failure).decode())
        raise
    except KeyboardInterrupt:
        args.print_error(f"interrupted; {_UNKNOWN_OUTCOME}")
        return INTERRUPTED


def make_change(
    args: Invocation, edit: Edit, *, refused_codes: Collection[str] = (), move: PreferredMove | None = None
) -> ChangeResult:
    """Apply an edit to the cluster or to --file, and print its plan but not its result. Raises StandfastError.

    New validation warnings with one of `refused_codes` are errors unless --force is given.
    `move` is confirmed with the plan, and made after the activation.
    """
    file = args.values.get("conf_file")
    if file is None:
        return _change_cluster(args, edit, refused_codes, move)
    if args.values.get("wait"):
        raise UsageError("--wait cannot be combined with --file")
    with lock_for_edit(file):
        text, result = prepare_change(args, read_config(args), edit, refused_codes)
        _print_warnings(args, result.warnings)
        if result.changed and not result.dry_run:
            replace_file(file, text.encode())
    _print_lines(args, result.changes)
    return result


def report_change(args: Invocation, result: ChangeResult, services: Collection[str] | None = ()) -> int:
    """Print a result and return the exit status. --wait covers the plan's services and `services` (None means all)."""
    if not result.changed:
        summary = f"The configuration is unchanged (version {result.old})"
    elif result.dry_run:
        summary = f"\n{result.diff}\nDry run: nothing was changed"
    elif args.values.get("conf_file") is not None:
        summary = f"Version {result.new} is saved in {args.conf_file}"
    else:
        summary = f"\nVersion {result.new} is active on every member (previously version {result.old})"
    _print_lines(args, summary.split("\n"))
    if args.values.get("wait") and not result.dry_run:
        steps = result.plan.services if result.plan else ()
        planned = {get_configured_name(ServiceName(step.service)) for step in steps}
        outcome = wait_until_settled(args, None if services is None else {*services, *planned})
        print_wait_outcome(args, outcome)
        if outcome.problems and result.changed:
            args.print_error(
                f"the change remains active; undo it with: standfast config rollback {result.old}"
            )
        result = replace(result, wait=outcome)
    if args.values.get("json"):
        args.print_line(json.encode(result).decode())
    return result.wait.exit_status if result.wait else 0


def read_config(args: Invocation, *, for_edit: bool = False) -> Document:
    """Return --file or the active configuration. `for_edit` refuses if the local cluster.conf has unapplied edits."""
    file = args.values.get("conf_file")
    try:
        data = _read_active_config(args, for_edit=for_edit) if file is None else read_file(file, BYTES_MAX)
    except OSError as error:
        remedy = "; run this command as root" if isinstance(error, PermissionError) else ""
        raise make_edit_error(f"cannot read {error.filename}: {error.strerror}{remedy}") from error
    return parse(file or _NAME, data)


def get_config_version(document: Document) -> int:
    """Return a document's config_version, or 0 if it is missing or invalid."""
    return read_config_version(document.root.get("config_version") or "") or 0


def renumber_config(document: Document, version: int) -> Document:
    """Return the document with this config_version."""
    return parse(_NAME, set_config_version(Draft(_NAME, document), version).encode())


def has_same_content(old: Document, new: Document) -> bool:
    """Return True if two documents differ at most in layout and config_version."""

    def render(document: Document) -> str:
        kept = tuple(pair for pair in document.root.attributes if pair[0] != "config_version")
        return render_canonical_xml(replace(document, root=replace(document.root, attributes=kept)))

    return render(old) == render(new)


def render_redacted_diff(old: Document, new: Document) -> str:
    """Return a unified diff of two configurations in canonical layout, without secrets."""
    before, after = (
        render_canonical_xml(redact_document(one)).splitlines(keepends=True) for one in (old, new)
    )
    return "".join(
        unified_diff(
            before, after, f"version {get_config_version(old)}", f"version {get_config_version(new)}"
        )
    )


def _read_active_config(args: Invocation, *, for_edit: bool) -> bytes:
    ask, paths = make_daemon_client(args.environ), paths_under(args.environ.get(PREFIX_VARIABLE, ""))
    try:
        extract_status(ask(GetStatus(), timeout_s=ANSWER_S_MAX))
    except UnreachableError as error:
        if "conf_file" in args.values and not isinstance(error.__cause__, PermissionError):
            example = paths.cluster_conf if Path(paths.cluster_conf).exists() else "FILE"
            error.add_note(f"To work on a file without a running cluster, add: -f {example}")
        raise
    deadline = monotonic() + STORE_S_MAX
    while True:
        try:
            return (read_editable_conf if for_edit else read_running_conf)(ask, paths)
        except NotRunningError:
            if monotonic() > deadline:
                raise
        sleep(0.1)


def prepare_change(
    args: Invocation, old: Document, edit: Edit, refused_codes: Collection[str]
) -> tuple[str, ChangeResult]:
    """Return the validated text of the next version, and the result that applying it would have."""
    increment_config_version(Draft(args.values.get("conf_file") or _NAME, old))  # rejects uneditable files
    version, edited = get_config_version(old), parse(_NAME, edit(old).encode())
    result = ChangeResult(changed=False, old=version, new=version, dry_run=bool(args.values.get("dry_run")))
    if has_same_content(old, edited):
        return old.text, result
    new = renumber_config(edited, version + 1)
    findings = {f"{one.text} [{one.code}]": one for one in _list_new_findings(args, old, new)}
    mistakes = [line for line, one in findings.items() if one.code in refused_codes]
    errors = [
        line
        for line, one in findings.items()
        if one.level is not Level.WARNING or one.code in REFUSED_IN_EDITS
    ]
    if errors:
        raise make_edit_error("\n".join((*dict.fromkeys(errors + mistakes), "nothing was changed")))
    if mistakes and not args.values.get("force"):
        raise make_edit_error("\n".join((*mistakes, "nothing was changed; if this is intended, add --force")))
    return new.text, replace(
        result,
        changed=True,
        new=version + 1,
        diff=render_redacted_diff(old, new),
        changes=diff_configurations(old, new),
        warnings=tuple(findings),
    )


def _list_new_findings(args: Invocation, old: Document, new: Document) -> list[Finding]:
    """Return the findings that the edit introduced, so that an invalid file can be fixed one step at a time."""
    machine = collect_machine_facts(args.environ, new)
    findings = load_document(_NAME, new, machine=machine).findings
    if not findings:
        return []
    before = load_document(_NAME, old, machine=collect_machine_facts(args.environ, old)).findings
    known = {strip_line_citations(one.text) for one in before}
    return [one for one in findings if strip_line_citations(one.text) not in known]


def _change_cluster(
    args: Invocation, edit: Edit, refused_codes: Collection[str], move: PreferredMove | None
) -> ChangeResult:
    ask, deadline = make_daemon_client(args.environ), monotonic() + RETRY_S_MAX
    accepted: object = None
    while True:
        text, result = prepare_change(
            args, read_config(args, for_edit=not _is_applying_local_file(args)), edit, refused_codes
        )
        if not result.changed:
            return result
        answer = ask(GetPlan(text), timeout_s=ANSWER_S_MAX)
        if isinstance(answer, Plan) and not _is_overtaken(args, answer, result.old):
            plan = _add_steps(answer, move.plan() if move else ())
            result = replace(result, plan=plan)
            if plan.refusals:
                raise make_edit_error("\n".join((*plan.refusals, "nothing was changed")))
            effects = (result.changes, _list_interruptions(plan), plan.decisions)
            if effects != accepted:
                asked_at = monotonic()
                _confirm_change(args, result, plan)
                accepted, deadline = effects, deadline + monotonic() - asked_at
            if result.dry_run:
                return result
            answer = _propose_config(ask, text, plan)
        if isinstance(answer, Updated):
            warnings = [*answer.warning.splitlines(), *(move.run().splitlines() if move else ())]
            _print_warnings(args, warnings)
            return replace(result, warnings=(*result.warnings, *warnings))
        is_outdated = isinstance(answer, UpdateRejected) and answer.reason in _RETRIED_REASONS
        if not is_outdated and not isinstance(answer, Plan):
            raise make_edit_error("\n".join(describe_refusal(_NAME, answer)))
        if monotonic() > deadline:
            raise make_edit_error(
                "the cluster keeps changing, so nothing was changed; retry after: standfast wait"
            )
        sleep(uniform(0.05, 0.5))


def _is_overtaken(args: Invocation, plan: Plan, base: int) -> bool:
    """Return True if another update has replaced version `base`, or is queued ahead of this one."""
    not_newer = str(ReasonCode.CONFIG_NOT_NEWER(version=plan.new, current=0)).removesuffix("0")
    if plan.old != base or any(text.startswith(not_newer) for text in plan.refusals):
        return True
    return bool(plan.refusals) and get_config_version(read_config(args)) != base


def _add_steps(plan: Plan, steps: tuple[ServicePlan, ...]) -> Plan:
    names = {step.service for step in steps}
    return replace(
        plan,
        services=plan.services + steps,
        untouched=tuple(name for name in plan.untouched if name not in names),
    )


def _is_applying_local_file(args: Invocation) -> bool:
    """Return True if the command's <file> is this node's cluster.conf, whose edits are then not overwritten."""
    local = paths_under(args.environ.get(PREFIX_VARIABLE, "")).cluster_conf
    return Path(args.values.get("file") or "").resolve() == Path(local).resolve()


def _list_interruptions(plan: Plan) -> list[tuple[str, str]]:
    """Return the services that the plan stops wholly or partly, each with its action."""
    return [
        (step.service, step.what)
        for step in plan.services
        if step.stops or step.what in {"stop", "restart", "relocate"}
    ]


def _confirm_change(args: Invocation, result: ChangeResult, plan: Plan) -> None:
    """Print the plan, and ask for confirmation if it interrupts a service or discards a decision. Raises ConfError."""
    _print_warnings(args, result.warnings)
    _print_lines(
        args, list(render_plan(_NAME, replace(plan, changes=plan.changes or ("comments or order",))))
    )
    names = replace_unprintable(", ".join(name for name, _ in _list_interruptions(plan)))
    lost = replace_unprintable(", ".join(one.service for one in plan.decisions if not one.renamed_to))
    effects = [("interrupt", names)] if names else []
    effects += [("discard", f"the decisions about {lost}")] if lost else []
    if not effects or result.dry_run or args.values.get("yes"):
        return
    does, do = (" and ".join(f"{verb}{ending} {what}" for verb, what in effects) for ending in ("s", ""))
    if args.values.get("json") or not args.confirm(f"\nThis {does}. Continue?"):
        raise make_edit_error(f"nothing was changed; to {do} without confirmation, add --yes")


def _propose_config(ask: DaemonRequestSender, text: str, plan: Plan) -> Answer:
    try:
        return ask(UpdateConfig(text, plan.id))
    except UnreachableError as error:
        raise UnreachableError(str(error), remedy=_UNKNOWN_OUTCOME, code=error.code) from error


def _print_lines(args: Invocation, lines: Collection[str]) -> None:
    if lines and not args.values.get("json"):
        args.print_line("\n".join(map(replace_unprintable, lines)))


def _print_warnings(args: Invocation, warnings: Collection[str]) -> None:
    for text in warnings:
        args.print_error(f"warning: {replace_unprintable(text)}")
