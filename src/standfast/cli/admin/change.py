"""The entry point of every configuration command: shows the plan, asks, applies the change and waits."""

import os
from collections.abc import Collection, Iterator
from contextlib import contextmanager
from functools import partial
from pathlib import Path

from msgspec import UNSET, Struct, UnsetType, json
from msgspec.structs import replace

from standfast.cli.admin.change_outcome import (
    follow_change,
    is_wait_requested,
    may_roll_back,
    suggest_rollback,
)
from standfast.cli.config.plan import VERBOSE, describe_activation, render_plan
from standfast.cli.progress_line import ProgressLine
from standfast.cli.services.wait import WAIT_OPTIONS, WaitOutcome
from standfast.command_line.declaration import JSON, YES, Invocation, Option, UsageError
from standfast.conf.edit.refusals import make_edit_error
from standfast.conf.syntax.document import Document
from standfast.errors import StandfastError, UnreachableError
from standfast.linux.command_wrapper import INTERRUPTED
from standfast.operations.config import active
from standfast.operations.config.change import (
    UNKNOWN_OUTCOME,
    ChangeConfig,
    ConfigChange,
    Edit,
    FollowUp,
)
from standfast.operations.config.documents import (
    CONF_NAME,
)
from standfast.operations.daemon_client import make_daemon_client
from standfast.operations.operation import Context
from standfast.text import replace_unprintable
from standfast.wire.control.config_plan import Plan
from standfast.wire.paths import PREFIX_VARIABLE, paths_under
lazy from standfast.alerting.problem_builder import format_names
lazy from standfast.cli.config.plan_summary import summarize_plan

FILE_OPTION = Option("-f, --file <file>", "Use this file instead of the running cluster", key="conf_file")
DRY_RUN = Option("-n, --dry-run", "Show the plan and change nothing")
FORCE = Option("--force", "Accept a predicted loss, unknown agents and parameters, and other likely mistakes")
CHANGE_OPTIONS = (DRY_RUN, YES, JSON, VERBOSE, *WAIT_OPTIONS, FILE_OPTION)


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
    rollback_version: int | UnsetType = UNSET  # the version that has undone the change


class _Printer(Struct, frozen=True):
    args: Invocation

    def report(self, text: str) -> None:
        _print_lines(self.args, [self.args.format_message(text)])

    def warn(self, text: str) -> None:
        self.args.print_error(f"warning: {replace_unprintable(text)}")


def change_config(
    args: Invocation,
    edit: Edit,
    *,
    services: Collection[str] | None = (),
    refused_codes: Collection[str] = (),
    move: FollowUp | None = None,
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
        args.print_error(f"interrupted; {UNKNOWN_OUTCOME}")
        return INTERRUPTED


def make_change(
    args: Invocation, edit: Edit, *, refused_codes: Collection[str] = (), move: FollowUp | None = None
) -> ChangeResult:
    """Apply an edit to the cluster or to --file, and print its plan but not its result. Raises StandfastError.

    New validation warnings with one of `refused_codes` are errors unless --force is given.
    `move` is confirmed with the plan, and made after the activation.
    """
    context, operation = make_context(args), _build_operation(args, edit, refused_codes, move)
    if operation.file is not None and is_wait_requested(args):
        raise UsageError(
            f"{'--wait' if args.wait else '--rollback-on-failure'} cannot be combined with --file"
        )
    with _suggest_file_option(args), ProgressLine(args, "Planning the change"):
        change = operation.plan(context)
    operation.review(change)
    if change.changed and not args.values.get("dry_run"):
        change = operation.execute(context, change)
    if operation.file is not None:
        _print_lines(args, change.list_changes(is_brief=args.is_brief))
    return build_change_result(args, change)


def read_config(args: Invocation, *, for_edit: bool = False) -> Document:
    """Return --file or the active configuration. `for_edit` refuses if the local cluster.conf has unapplied edits."""
    with _suggest_file_option(args):
        return active.read_config(make_context(args), args.values.get("conf_file"), for_edit=for_edit)


def make_context(args: Invocation) -> Context:
    """Return the context in which an operation reaches the local daemon and prints to the command's streams."""
    return Context(ask=make_daemon_client(args.environ), environ=args.environ, reporter=_Printer(args))


def report_change(args: Invocation, result: ChangeResult, services: Collection[str] | None = ()) -> int:
    """Print a result and return the exit status. --wait covers the plan's services and `services` (None means all)."""
    if not result.changed:
        summary = f"The configuration is unchanged (version {result.old})"
    elif result.dry_run:
        summary = ("" if args.is_brief else f"\n{result.diff}\n") + "Dry run: nothing was changed"
    elif args.values.get("conf_file") is not None:
        summary = f"Version {result.new} is saved in {args.conf_file}"
    else:
        summary = ("" if args.is_brief else "\n") + describe_activation(args, result.old, result.new)
    _print_lines(args, summary.split("\n"))
    status = 0
    if not result.dry_run:
        outcome = follow_change(args, result.plan, services)
        result = replace(result, wait=outcome.wait, rollback_version=outcome.rollback_version or UNSET)
        status = outcome.exit_status
        if result.changed and outcome.wait and outcome.wait.problems and not may_roll_back(args):
            suggest_rollback(args, result.old)
    if args.values.get("json"):
        args.print_line(json.encode(result).decode())
    return status


def print_change(args: Invocation, change: ConfigChange) -> None:
    """Print the warnings of a change, and its plan if it has one."""
    for warning in change.list_warnings(is_brief=args.is_brief):
        _Printer(args).warn(warning)
    if (plan := change.plan) is not None and args.is_brief:
        _print_lines(args, list(summarize_plan(plan, change.list_changes(is_brief=True))))
    elif plan is not None:
        _print_lines(
            args,
            list(
                render_plan(
                    CONF_NAME,
                    replace(plan, changes=plan.changes or ("only comments, layout or order",)),
                )
            ),
        )


def review_change(args: Invocation, change: ConfigChange) -> None:
    """Print the plan, and ask for confirmation if it interrupts a service. Raises ConfError."""
    print_change(args, change)
    if (plan := change.plan) is None:
        return
    interruptions = dict(change.list_interruptions())
    ending = [
        service.service
        for service in plan.services
        if service.what == "stop" and not service.renamed_to and args.is_for_terminal
    ]
    groups = {"stop": ending, "interrupt": [name for name in interruptions if name not in ending]}
    effects = [(verb, _join_names(args, names)) for verb, names in groups.items() if names]
    if not effects or args.values.get("dry_run") or args.values.get("yes"):
        return
    does, do = (" and ".join(f"{verb}{ending} {what}" for verb, what in effects) for ending in ("s", ""))
    if args.values.get("json") or not args.confirm(f"\nThis {does}. Continue?"):
        raise make_edit_error(f"nothing was changed; to {do} without confirmation, add --yes")


def _join_names(args: Invocation, services: list[str]) -> str:
    return replace_unprintable(format_names(services) if args.is_for_terminal else ", ".join(services))


def _build_operation(
    args: Invocation, edit: Edit, refused_codes: Collection[str], move: FollowUp | None
) -> ChangeConfig:
    return ChangeConfig(
        edit=edit,
        file=args.values.get("conf_file"),
        refused_codes=refused_codes,
        force=bool(args.values.get("force")),
        overwrites_local_edits=_is_applying_local_file(args),
        follow_up=move,
        review=partial(review_change, args),
    )


def build_change_result(args: Invocation, change: ConfigChange) -> ChangeResult:
    """Return the JSON output for a change."""
    return ChangeResult(
        changed=change.changed,
        old=change.old,
        new=change.new,
        dry_run=bool(args.values.get("dry_run")),
        diff=change.diff,
        changes=change.changes,
        warnings=change.warnings,
        plan=change.plan,
    )


@contextmanager
def _suggest_file_option(args: Invocation) -> Iterator[None]:
    """Add a hint about --file to the error of a daemon that is not running."""
    try:
        yield
    except UnreachableError as error:
        if "conf_file" in args.values and not isinstance(error.__cause__, PermissionError):
            local = paths_under(args.environ.get(PREFIX_VARIABLE, "")).cluster_conf
            example = local if os.path.exists(local) else "FILE"  # noqa: PTH110 - Path.exists can raise PermissionError
            error.add_note(f"To work on a file without a running cluster, add: -f {example}")
        raise


def _is_applying_local_file(args: Invocation) -> bool:
    """Return True if the command's <file> is this node's cluster.conf, whose edits are then not overwritten."""
    local = paths_under(args.environ.get(PREFIX_VARIABLE, "")).cluster_conf
    return Path(args.values.get("file") or "").resolve() == Path(local).resolve()


def _print_lines(args: Invocation, lines: Collection[str]) -> None:
    if lines and not args.values.get("json"):
        args.print_line("\n".join(map(replace_unprintable, lines)))
