"""standfast config plan and apply: preview the effects of a new cluster.conf, and activate it as previewed."""

from collections.abc import Collection
from functools import partial

from msgspec import json, to_builtins

from standfast.cli.admin.change import DRY_RUN, ChangeResult, change_config, report_change
from standfast.cli.admin.change_outcome import ROLLBACK_ON_FAILURE, follow_change
from standfast.cli.config.plan import (
    NEW_FILE,
    VERBOSE,
    StopError,
    activate_config,
    print_plan,
    read_valid_conf,
)
from standfast.cli.services.operation_runner import FORCE
from standfast.cli.services.wait import WAIT_OPTIONS
from standfast.command_line.declaration import JSON, YES, Command, Invocation, Option, UsageError
from standfast.conf.checks.machine import FactCollector
from standfast.conf.edit.refusals import make_edit_error
from standfast.conf.edit.versions import set_config_version
from standfast.conf.load import load_document
from standfast.conf.syntax.document import Document
from standfast.conf.syntax.parse import BYTES_MAX, parse
from standfast.errors import StandfastError
from standfast.linux.command_wrapper import INTERRUPTED
from standfast.operations.config.active import read_running_conf
from standfast.operations.config.documents import get_config_version, has_same_content
from standfast.operations.daemon_client import ANSWER_S_MAX, DaemonRequestSender, make_daemon_client
from standfast.this_machine.conf_file import read_file
from standfast.this_machine.facts import collect_machine_facts
from standfast.wire.control.config_plan import Plan
from standfast.wire.paths import PREFIX_VARIABLE, paths_under

_AUTO_VERSION = Option(
    "--auto-version", "Ignore the file's config_version, and assign the next one if anything differs"
)


@Command(
    "standfast config plan",
    NEW_FILE,
    JSON,
    VERBOSE,
    description="Shows which services would be interrupted, and for how long. Nothing is changed.",
    exit_status="0 if the file can be activated without --force or is already active, otherwise 1.",
    getopt=True,
    inherits=False,
)
@Command(
    "standfast config apply",
    NEW_FILE,
    Option(
        "--plan <id>", 'Apply a plan that "standfast config plan" printed, without asking for confirmation'
    ),
    YES,
    FORCE,
    Option("--json", "Print the plan and the result as JSON, one per line; requires --yes or --plan"),
    _AUTO_VERSION,
    DRY_RUN,
    VERBOSE,
    *WAIT_OPTIONS,
    ROLLBACK_ON_FAILURE,
    description="Shows the plan and asks for confirmation. If the cluster has changed since then, the plan is refused.\n\n"
    "With --auto-version, it asks only if a service is interrupted, and --json prints a single object.",
    getopt=True,
    inherits=False,
)
def main(args: Invocation, ask: DaemonRequestSender | None = None, see: FactCollector | None = None) -> int:
    """Validate the file, then preview or activate it."""
    ask, see = ask or make_daemon_client(args.environ), see or partial(collect_machine_facts, args.environ)
    if args.values.get("plan") and (args.auto_version or args.dry_run):
        raise UsageError("--plan cannot be combined with --auto-version or --dry-run")
    if args.values.get("auto_version"):
        return _apply_template(args, see)
    try:
        text, cluster = read_valid_conf(args.file, see, args.err)
        if _is_active(args, parse(args.file, text.encode()), ask):
            version, is_dry_run = cluster.config_version, args.values.get("dry_run", True)
            return report_change(
                args, ChangeResult(changed=False, old=version, new=version, dry_run=is_dry_run), None
            )
        if args.subcommand == "apply":
            return activate_config(args, args.file, text, ask, partial(follow_activation, args, None))
        found = print_plan(args, args.file, text, ask)
    except StopError as stop:
        args.err.writelines(f"{line}\n" for line in stop.args)
        return 1
    except KeyboardInterrupt:
        args.print_error(
            "interrupted; an update that has started will continue, check it with: standfast config history"
        )
        return INTERRUPTED
    if not args.json and not found.refusals:
        options = f"{'--force ' if found.losses else ''}--plan {found.id}"
        args.print_line(f"\nTo apply exactly this plan: standfast config apply {options} {args.file}")
    return 1 if found.refusals or found.losses else 0


def _is_active(args: Invocation, document: Document, ask: DaemonRequestSender) -> bool:
    paths = paths_under(args.environ.get(PREFIX_VARIABLE, ""))
    try:
        active = parse(paths.cluster_conf, read_running_conf(partial(ask, timeout_s=ANSWER_S_MAX), paths))
    except StandfastError, OSError:
        return False  # the request for a plan reports any problem
    return get_config_version(active) == get_config_version(document) and has_same_content(active, document)


def follow_activation(args: Invocation, services: Collection[str] | None, plan: Plan | None) -> int:
    """Follow the activation of a whole file and return the exit status. With --json, the outcome is a line of its own."""
    outcome = follow_change(args, plan, services)
    if args.json and outcome.wait is not None:
        rollback = {"rollback_version": outcome.rollback_version} if outcome.rollback_version else {}
        args.print_line(json.encode(to_builtins(outcome.wait) | rollback).decode())
    return outcome.exit_status


def _apply_template(args: Invocation, see: FactCollector) -> int:
    try:
        template = set_config_version(parse(args.file, read_file(args.file, BYTES_MAX)), 1)
    except OSError as error:
        raise make_edit_error(f"cannot read {args.file}: {error.strerror}") from error
    loaded = load_document(args.file, template, machine=see(template))
    if loaded.cluster is None:
        raise make_edit_error("\n".join((*loaded.lines, "nothing was changed")))
    versions_seen: set[int] = set()

    def replace_config(active: Document) -> Document:
        versions_seen.add(get_config_version(active))
        if len(versions_seen) > 1 and not has_same_content(active, template):
            raise make_edit_error(
                "the file would undo a concurrent change, so nothing was changed; see: standfast config history"
            )
        return template

    return change_config(args, replace_config, services=None)
