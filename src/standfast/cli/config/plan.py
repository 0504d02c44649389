"""Requests, prints and activates the plan for a new cluster.conf."""

from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from functools import partial
from typing import TextIO

from msgspec import json
from msgspec.structs import replace

from standfast.command_line.declaration import Argument, Invocation, Option
from standfast.command_line.predicted_losses import (
    accept_losses,
    find_config_losses,
    require_force,
)
from standfast.conf.checks.machine import FactCollector
from standfast.conf.edit.diff import diff_configurations
from standfast.conf.instances import is_primary
from standfast.conf.model import Cluster
from standfast.conf.syntax.document import Document
from standfast.conf.syntax.parse import BYTES_MAX, parse
from standfast.errors import StandfastError
from standfast.linux.waiting import poll
from standfast.operations.config.active import read_running_conf
from standfast.operations.config.documents import CONF_NAME
from standfast.operations.config.submission import (
    Rejected,
    Undetermined,
    describe_refusal,
    submit_config,
)
from standfast.operations.daemon_client import ANSWER_S_MAX, DaemonRequestSender
from standfast.text import replace_unprintable
from standfast.this_machine.conf_file import read_file
from standfast.wire.control.config import GetPlan
from standfast.wire.control.config_plan import Plan, ServicePlan
from standfast.wire.control.protocol import GetStatus
from standfast.wire.paths import PREFIX_VARIABLE, paths_under
lazy from standfast.cli.config.plan_summary import summarize_plan
lazy from standfast.conf.edit.change_text import describe_changes
lazy from standfast.conf.load import load
lazy from standfast.operations.config.approval import is_plan_covered


class StopError(Exception):
    """Aborts the command. The arguments are the lines for standard error."""


_REPLAN_S_MAX = 60.0  # a service that keeps crashing can outdate several plans in a row
_REPLAN_PAUSE_S = 0.2

NEW_FILE = Argument("<file>", "The new cluster.conf")
VERBOSE = Option("--verbose", "On a terminal, show the full plan and the codes of warnings, as in a pipe")


def print_plan(args: Invocation, title: str, document: str, ask: DaemonRequestSender) -> Plan:
    """Request the plan for a document, print it and return it. Raises StopError."""
    found = _fetch_config_plan(title, document, ask)
    args.print_line(
        json.encode(found).decode() if args.json else format_plan(args, title, document, found, ask)
    )
    return found


def format_plan(args: Invocation, title: str, document: str, plan: Plan, ask: DaemonRequestSender) -> str:
    """Return the plan for a document: its summary on a terminal, if this user can read the version that it replaces."""
    if args.is_brief:
        with suppress(StandfastError, OSError):
            old, new = _read_active_config(args, ask), parse(title, document.encode())
            if diff_configurations(old, new) == plan.changes:
                heading = f"{title}: version {plan.old} becomes version {plan.new}"
                return "\n".join((heading, *summarize_plan(plan, describe_changes(old, new))))
    return "\n".join(render_plan(title, plan))


def describe_activation(args: Invocation, old: int, new: int) -> str:
    """Return the line that reports a new version."""
    return f"Version {new} is active" + (
        "" if args.is_brief else f" on every member (previously version {old})"
    )


def activate_config(
    args: Invocation,
    title: str,
    document: str,
    ask: DaemonRequestSender,
    follow: Callable[[Plan | None], int],
) -> int:
    """Activate a document, using the given plan ID or after confirming a new plan. Raises StopError.

    `follow` is called after the activation, and returns the exit status.
    """
    program, planned = args.command_name, args.given.get("--plan", "")
    is_dry_run = "-n" in args.given or "--dry-run" in args.given
    if args.json and not (planned or args.yes or is_dry_run):
        raise StopError(f"{program}: --json needs --yes or --plan, because it cannot prompt for confirmation")
    if not planned:
        found = print_plan(args, title, document, ask)
        if is_dry_run and args.is_brief:
            args.print_line("Dry run: nothing was changed")
        if found.refusals:
            return 1
        require_force(found.losses, force=args.force)
        if is_dry_run:
            return 0
        if not args.confirm("\nApply this plan?"):
            raise StopError(f"{program}: nothing was done")
        planned = found.id
    else:
        found = _fetch_config_plan(title, document, ask)
        require_force(found.losses, force=args.force)
    accept_losses(ask, found.losses)
    submit = partial(submit_config, partial(ask, progress=None if args.json else args.print_line), document)
    answer = submit(plan_id=planned)
    accepted = None if args.given.get("--plan") else found  # an ID stands for exactly one plan
    for _ in poll(_REPLAN_S_MAX, _REPLAN_PAUSE_S):
        if accepted is None or not (isinstance(answer, Rejected) and answer.is_outdated):
            break
        if (renewed := _renew_plan(args, document, accepted, ask)) is None:
            break
        found = renewed
        answer = submit(plan_id=found.id)
    if isinstance(answer, Undetermined):
        raise answer.make_error()
    if isinstance(answer, Rejected):
        raise StopError(*describe_refusal(program, answer.answer))
    done = describe_activation(args, answer.old, answer.new)
    if answer.warning:
        done += f"\nWarning: {answer.warning}"
    args.out.write(f"{json.encode(answer).decode() if args.json else done}\n")
    args.out.flush()
    is_followed = (
        not args.given.get("--plan") or args.is_for_terminal or args.values.get("rollback_on_failure")
    )
    return follow(found if is_followed else None)


def render_plan(file: str, found: Plan) -> Iterator[str]:
    """Yield the plan's lines: configuration changes, service actions in order, and required manual steps."""
    yield f"{file}: version {found.old} becomes version {found.new}"
    yield from _render_section("Cannot be done while the cluster runs:", found.refusals)
    yield from _render_section("Configuration changes:", found.changes or ("only the version number",))
    yield from _render_section("Changes to corosync:", found.messaging)
    yield from _render_section("Health checks:", found.describe_checks())
    if not found.refusals:
        steps = tuple(
            f"{number}. {_describe_service_action(each)}" for number, each in enumerate(found.services, 1)
        )
        yield from _render_section(
            "Service actions (concurrent unless noted):",
            steps or ("nothing",),
        )
        endings = tuple(f"{each.service}: {line}" for each in found.services for line in each.endings)
        yield from _render_section("How running resources are stopped:", endings)
        dependents = [
            f"{dependent.service}: depends on {dependent.depends_on}" for dependent in found.dependents
        ]
        yield from _render_section("Left running while a service that they depend on is down:", dependents)
        yield from _render_section(
            "Not interrupted:", (", ".join(found.untouched),) if found.untouched else ()
        )
    yield from _render_section("Needs --force:", [loss.text for loss in found.losses])
    yield from _render_section("Not ready:", found.describe_obstacles())
    yield from _render_section("Decisions:", [plan.describe() for plan in found.decisions])
    yield from _render_section("Manual steps:", found.needs)


def _render_section(title: str, lines: Sequence[str]) -> Iterator[str]:
    if lines:
        yield ""
        yield title
        yield from (f"  {replace_unprintable(part)}" for line in lines for part in line.splitlines())


def _describe_service_action(each: ServicePlan) -> str:
    """Describe the action on one service, including its downtime."""
    parts = [
        *(f"stop {name}" for name in each.stops),
        *(f"start {name}" for name in each.starts),
        *(f"reconfigure {name}" for name in each.tells),
    ]
    match each.what:
        case "start" if is_primary(each.service) and each.after:
            done = f"promoted on {each.after}"
        case "stop" | "restart" | "relocate" if is_primary(each.service):
            done = f"demoted on {each.before}" + (f", then promoted on {each.after}" if each.after else "")
        case "start":
            done = f"started on {each.after}" if each.after else "cannot be started anywhere"
        case "stop" if each.renamed_to:
            return f"{each.service}: stopped on {each.before}, and restarted as {each.renamed_to}"
        case "stop":
            done = f"stopped on {each.before} and not restarted"
        case "restart":
            done = f"restarted on {each.after}"
        case "relocate":
            done = f"moved from {each.before} to {each.after}"
        case "migrate":
            done = f"live-migrated from {each.before} to {each.after}"
        case "release":
            done = f"left running on {each.before}, unmanaged"
        case _:
            done = f"on {each.after}: {', '.join(parts)}"
    because = f" ({each.because})" if each.because and not parts else ""
    wait = f"; starts only after the stops of {', '.join(each.waits_for)}" if each.waits_for else ""
    wait += f"; {each.order}" if each.order else ""
    return f"{each.service}: {done}{because}{wait}{_describe_downtime(each)}"


def _describe_downtime(each: ServicePlan) -> str:
    if each.what in ("start", "stop"):
        return ""
    if each.outage_ms is None:
        return "; interrupted for an unknown time"
    if not each.outage_ms:
        return "; not interrupted"
    seconds = max(0.1, each.outage_ms / 1000)
    return f"; interrupted for {'less than' if each.is_bound else 'about'} {seconds:.1f} s"


def read_valid_conf(file: str, see: FactCollector, err: TextIO) -> tuple[str, Cluster]:
    """Return the text and model of a valid file, and print any validation warnings."""
    try:
        data = read_file(file, BYTES_MAX)
    except OSError as failure:
        raise StopError(f"{file}: cannot read: {failure.strerror}") from failure
    loaded = load(file, data, machine=see(data))
    if loaded.cluster is None:
        raise StopError(*loaded.lines, f"{file} has errors; nothing was done")
    err.writelines(f"{line}\n" for line in loaded.lines)
    return data.decode(), loaded.cluster


def _read_active_config(args: Invocation, ask: DaemonRequestSender) -> Document:
    paths = paths_under(args.environ.get(PREFIX_VARIABLE, ""))
    return parse(CONF_NAME, read_running_conf(partial(ask, timeout_s=ANSWER_S_MAX), paths))


def _renew_plan(args: Invocation, document: str, accepted: Plan, ask: DaemonRequestSender) -> Plan | None:
    """Return a current plan for the document, or None unless the accepted plan covers it."""
    with suppress(StandfastError, OSError):
        old, new = _read_active_config(args, ask), parse(CONF_NAME, document.encode())
        status = ask(GetStatus(), timeout_s=ANSWER_S_MAX)
        later = ask(GetPlan(document), timeout_s=ANSWER_S_MAX)
        if isinstance(later, Plan) and is_plan_covered(accepted, later, old, new, status):
            require_force(find_config_losses(ask, later), force=args.force)
            return later
    return None


def _fetch_config_plan(file: str, document: str, ask: DaemonRequestSender) -> Plan:
    answer = ask(GetPlan(document), timeout_s=ANSWER_S_MAX)
    if not isinstance(answer, Plan):
        raise StopError(*describe_refusal(file, answer))
    return replace(answer, losses=find_config_losses(ask, answer))
