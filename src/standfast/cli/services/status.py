"""standfast status: chooses the layout. Piped output is clustat's, followed by further tables, notes and the verdict."""

import sys
from collections.abc import Callable, Collection, Sequence
from contextlib import suppress
from functools import cache, partial
from io import StringIO
from itertools import pairwise
from typing import TextIO
lazy from shlex import quote

from msgspec.structs import replace

from standfast.alerting.service_summary import summarize_services
from standfast.cli.rhcs import clustat
from standfast.cli.service_state import qualify_service_name
from standfast.cli.services.status_verdict import SummaryStyle, render_health
from standfast.command_line.declaration import Argument, Command, Invocation, Option, UsageError, load_command
from standfast.errors import StandfastError, UnreachableError
from standfast.linux.control_client import START_NODE_REMEDY, parse_status
from standfast.text import join_printable_lines
from standfast.wire.bans import Ban, list_bans
from standfast.wire.control.capacity import describe_capacity
from standfast.wire.control.maintenance import MAINTENANCE_NOTE
from standfast.wire.control.protocol import PERMANENT, UNTIL_FULL_STOP, ServiceStatus, Status
from standfast.wire.control.status_rows import (
    collect_node_attributes,
    list_all_rows,
    list_notable_rows,
    list_resource_parts,
)
from standfast.wire.health import ProblemKind
from standfast.wire.node_maintenance import index_maintained_services, list_nodes_in_maintenance
from standfast.wire.paths import PREFIX_VARIABLE
from standfast.wire.storage_overview import list_storage_states
lazy from standfast.alerting import replica_problems
lazy from standfast.cli.services.status_problem import render_problem
lazy from standfast.cli.services.status_summary import render_summary
lazy from standfast.cli.services.status_watch import has_escape_sequences, watch_status
lazy from standfast.cli.times import format_local_time
lazy from standfast.command_line.help import render_help
lazy from standfast.command_line.suggestions import describe_unknown_option
lazy from standfast.operations.status_incidents import IncidentReader

PROGRAM = "standfast status"

_OWN_OPTIONS = ("--summary", "--all", "--watch")
_LIFETIMES = {PERMANENT: "permanently", UNTIL_FULL_STOP: "until the whole cluster is stopped"}
_TRANSITIONAL_STATES = frozenset({"starting", "stopping", "recoverable", "recovering"})
"""Transitional states, which are shown with their duration."""


@Command(
    "standfast status",
    Argument("[<service>...]", "Show only these services, with their problems and descriptions"),
    Option("--summary", "Use the layout for a terminal, even if the output is a pipe or a file"),
    Option("--all", "Like --summary, with every service, problem, resource state and node attribute"),
    Option("--watch", "Follow the cluster until Ctrl-C, also across daemon restarts"),
    *(option for option in load_command("clustat").options if "-h" not in option.flags),
    synopsis=["[<options>] [<service>...]"],
    description="On a terminal, shows the cluster's health, each problem with its remedy, the nodes and the services. "
    "A large cluster shows only the services that need attention. "
    "Piped output has the RHCS layout, followed by the health and every problem. "
    "With options other than --summary, --all and --watch, this command is the same as clustat. "
    "Its exit status does not show the cluster's health; for that, use: standfast wait --timeout 0",
    raw_after=0,  # clustat parses the options
)
def _run_status(args: Invocation) -> int:
    screen = clustat.make_display_environment(args.out)
    if args.argv and args.argv[0] in ("-h", "--help"):
        args.out.write(render_help(args.command))
        return 0
    _refuse_unknown_options(args)
    # --watch keeps one reader, so that its readings of a large event log do not pile up.
    get_reader = cache(partial(_make_incident_reader, args.environ.get(PREFIX_VARIABLE, "")))
    own = [word for word in args.argv if word in _OWN_OPTIONS]
    names = [word for word in args.argv if not word.startswith("-")]
    others = [word for word in args.argv if word not in own and word not in names]
    if len(names) == 1 and not own and others == ["--json"]:
        return main(("--json", "-s", *names), _fetch_raw_status, args.out, args.err, screen)
    if len(names) == 1 and list(args.argv) == ["-s", *names] and args.is_for_terminal:
        _show_summary(args, args.out, args.err, screen, names, get_reader=get_reader)
        return main(args.argv, _fetch_raw_status, StringIO(), StringIO(), screen)
    if others and not own:
        return main(args.argv, _fetch_raw_status, args.out, args.err, screen)
    if others:
        hint = "; to repeat that, use -i <seconds>" if own[0] == "--watch" else ""
        raise UsageError(f"{own[0]} cannot be combined with {others[0]}{hint}")

    def show(out: TextIO, err: TextIO) -> int:
        if names or args.out.isatty() or "--summary" in own or "--all" in own:
            return _show_summary(args, out, err, screen, names, get_reader=get_reader)
        return main((), _fetch_raw_status, out, err, screen)

    def render() -> str:
        out = StringIO()
        show(out, out)
        return out.getvalue()

    if "--watch" not in own:
        return show(args.out, args.err)
    watch_status(args, render)
    return 0


def _refuse_unknown_options(args: Invocation) -> None:
    """Raise UsageError, with a suggestion, for a long option that neither this command nor clustat accepts."""
    for before, word in pairwise(("", *args.argv)):
        flag = word.partition("=")[0]
        is_known = flag in _OWN_OPTIONS or any(f"--{name}".startswith(flag) for name in clustat.LONG_OPTIONS)
        if flag.startswith("--") and not is_known and before not in ("-i", "-m", "-s"):
            raise UsageError(describe_unknown_option(args.command, PROGRAM, flag))


def _fetch_raw_status(local: bool) -> bytes:
    """Query the daemon as clustat does. A stopped node cannot tell whether the others run, so both remedies are named."""
    try:
        return clustat.fetch_raw_status(local)
    except UnreachableError as error:
        if error.remedy != START_NODE_REMEDY:
            raise
        raise UnreachableError(
            "the daemon is not running",
            remedy=f"{START_NODE_REMEDY}, or all nodes with: standfast cluster start",
            code="daemon-down",
        ) from error


def _make_incident_reader(prefix: str) -> Callable[[Status], Status]:
    return IncidentReader(prefix).add_details


def _show_summary(
    args: Invocation,
    out: TextIO,
    err: TextIO,
    screen: clustat.DisplayEnvironment,
    names: Sequence[str],
    *,
    get_reader: Callable[[], Callable[[Status], Status]],
) -> int:
    """Print the layout for a terminal. If the daemon hangs, print the last status that it saved."""
    style = SummaryStyle(
        columns=screen.columns(),
        has_colour=has_escape_sequences(args) and not args.environ.get("NO_COLOR"),
        shows_all="--all" in args.argv or bool(names),
        services=tuple(map(qualify_service_name, names)),
    )
    try:
        status = parse_status(_fetch_raw_status(local=False))
        if any(problem.place.page == "services" and not problem.planned for problem in status.problems or ()):
            status = get_reader()(status)
        out.write(render_summary(status, style))
    except StandfastError as error:
        err.write(join_printable_lines(f"{PROGRAM}: {args.format_message(error)}".split("\n")))
        if error.code == "daemon-timeout" and (saved := screen.remembered()):
            with suppress(StandfastError):  # a file of another release
                text, age_s = (
                    render_summary(parse_status(saved[0]), style),
                    max(0, int(screen.now_s() - saved[1])),
                )
                err.write(f"{PROGRAM}: {clustat.describe_saved_status(age_s)}\n")
                out.write(text)
        return 1
    return 0


def main(
    argv: Sequence[str],
    ask: Callable[[bool], bytes],
    out: TextIO,
    err: TextIO,
    screen: clustat.DisplayEnvironment,
) -> int:
    """Run clustat and, where it has no options of its own, add the notes and the verdict; `ask` is as for clustat."""
    screen.program = PROGRAM
    if argv:
        return clustat.main(argv, ask, out, err, screen)
    lines: list[bytes] = []

    def ask_once(local: bool) -> bytes:
        lines.append(ask(local))
        return lines[-1]

    screen.shows_coordinator = True
    status = clustat.main(argv, ask_once, out, err, screen)
    if status == 0:
        answer = parse_status(lines[-1])
        details = (
            render_clones_and_attributes(answer)
            + render_storage_summary(answer)
            + _render_table(answer, ("Resource", "State"), list_resource_parts(answer))
            + render_warnings_and_notes(_omit_file_notices(answer))
        )
        ends_with_blank = not answer.services and (not details or details.endswith("\n\n"))
        out.write(details + ("" if ends_with_blank else "\n") + _render_verdict(answer))
    return status


def _omit_file_notices(status: Status) -> Status:
    """Return the status without the lines about differing and expiring files, which the verdict has as problems."""
    kinds = (ProblemKind.FILE_DIFFERS, ProblemKind.CERTIFICATE_EXPIRES)
    texts = tuple(problem.text for problem in status.problems or () if problem.kind in kinds)
    return replace(status, worries=tuple(line for line in status.worries if not line.startswith(texts)))


def _render_verdict(status: Status) -> str:
    """Return the health and every problem of an assessed status, for a pipe: without colours or wrapped lines."""
    style = SummaryStyle(columns=sys.maxsize, shows_all=True)
    lines = render_health(status, summarize_services(status), style)
    if status.problems:
        for problem in status.problems:
            lines += render_problem(problem, status, style)
    return "\n".join(lines) + "\n"


def render_clones_and_attributes(status: Status) -> str:
    """Return a line for each clone and for each node that has attributes or a capacity, or "" if there are none."""
    clones = [
        (clone.name, "disabled" if clone.state == "disabled" else clone.because) for clone in status.clones
    ]
    attributes = [
        (node.name, " ".join(f"{name}={quote(value)}" for name, value in values.items()))
        for node in status.nodes
        if (values := collect_node_attributes(status, node.name))
    ]
    capacity = [
        (node.name, text) for node in status.nodes if (text := describe_capacity(status.capacity, node.name))
    ]
    return (
        _render_table(status, ("Clone", "State"), clones)
        + _render_table(status, ("Node", "Attributes"), attributes)
        + _render_table(status, ("Node", "Capacity in use"), capacity)
    )


def render_storage_summary(status: Status) -> str:
    """Return a line for each storage item and one for application locks, or "" if the cluster uses neither."""
    return _render_table(status, ("Storage", "State"), list_storage_states(status.storage, status.locks))


def _render_table(status: Status, titles: tuple[str, str], rows: Sequence[tuple[str, str]]) -> str:
    if not rows:
        return ""
    rows = [titles, ("-" * len(titles[0]), "-" * len(titles[1])), *rows]
    width = max(len(title) for title, _ in rows)
    table = join_printable_lines([f" {title:{width}}  {text}" for title, text in rows])
    return f"\n{table}" if status.services else f"{table}\n"


def render_warnings_and_notes(status: Status) -> str:
    """Return a line for each pending fencing, health warning, node note and service problem."""
    notes = [*status.fencing, *status.alarms, *status.worries]
    if status.maintenance is not None:
        notes.insert(0, MAINTENANCE_NOTE)
    if status.locked:
        notes.append(
            "the services are locked until the whole cluster is stopped, so none will start; unlock them "
            "with: standfast service unlock"
        )
    in_maintenance = list_nodes_in_maintenance(status)
    for member in status.nodes:
        if member.name in in_maintenance and not member.victim:
            notes.append(
                f"{member.name}: it is in maintenance: its services are not managed, and no others start there; "
                f"end it with: standfast node maintenance off {member.name}"
            )
        elif member.note and member.note not in notes:
            notes.append(f"{member.name}: {member.note}")
    covered = index_maintained_services(status)
    replica_notes, replaced = _list_replica_notes(status)
    notes += replica_notes
    notes += [
        f"{service.name}: {note}"
        for service in list_notable_rows(status)
        if service.state != "disabled" or (service.service or service.name) not in replaced
        for note in (
            *_list_freeze_notes(service, covered),
            *_list_service_notes(service, status.time_s),
            service.remark,
        )
        if note
    ]
    notes += map(describe_ban, list_bans(status.attributes))
    blank = "\n" if status.services else ""  # clustat itself ends with one where it has no services to show
    return blank + join_printable_lines(notes) if notes else ""


def _list_replica_notes(status: Status) -> tuple[list[str], list[str]]:
    """Return the notes about upstreams, restores, upgrades and paused changes, and the clones that those have disabled."""
    if not status.replicas:
        return [], []
    shown = {row.name for row in list_all_rows(status)}
    problems = list(replica_problems.find_paused_changes(status.services or ()))
    for replica in (replicas for replicas in status.replicas if replicas.service in shown):
        problems += replica_problems.find_replacement_problems(status, replica)
    notes = [
        f"{r.service}: standby cluster: {r.text}"
        for r in status.replicas
        if r.upstream and r.service in shown
    ]
    return [*notes, *(problem.text for problem in problems)], replica_problems.list_stopped_for_replacement(
        status
    )


def describe_ban(ban: Ban) -> str:
    """Return a line that describes a ban and how it ends."""
    until = f" until {format_local_time(ban.until_s * 1000)}" if ban.until_s else ""
    command = f"standfast service clear {quote(ban.service.removeprefix('service:'))} {ban.node}"
    return f"{ban.service}: banned from {ban.node}{until}; clear it with: {command}"


def _list_freeze_notes(service: ServiceStatus, covered: Collection[str]) -> list[str]:
    """Return the note about a freeze, unless the note about a node's maintenance has `covered` it."""
    if not service.frozen or service.unfreeze_name in covered:
        return []
    if lifetime := _LIFETIMES.get(service.freeze_lifetime):
        target = service.unfreeze_name.removeprefix("service:")
        return [f"frozen {lifetime}: not managed; unfreeze it with: standfast service unfreeze {target}"]
    return ["frozen: not managed until standfast service unfreeze"]


def _list_service_notes(service: ServiceStatus, time_s: int) -> list[str]:
    name = service.name.removeprefix("service:")
    notes = []
    if service.state == "started":
        notes += [endpoint.description for endpoint in service.endpoints if endpoint.has_problem]
        notes += [resource.problem for resource in service.resources if resource.problem]
        if service.waits_for == "migration":
            notes.append(service.because)
        if service.restarts_counted and service.max_restarts:
            notes.append(
                f"{service.restarts_counted} of {service.max_restarts} restarts used; "
                f"reset the count with: standfast service cleanup {quote(name)}"
            )
        return [*notes, service.because] if service.partial else notes
    if service.state in _TRANSITIONAL_STATES:
        because = f": {service.because}" if service.because else ""
        return [*notes, f"{service.state} for {max(0, time_s - service.transition_s)} s{because}"]
    because = service.because
    if service.state == "disabled":
        lifetime = _LIFETIMES.get(service.state_lifetime)
        start = (
            f"{'enable it with' if lifetime else 'it is not started until'}: standfast service enable {name}"
        )
        parts = (because, lifetime and f"it is disabled {lifetime}", "" if service.has_remedy else start)
        because = "; ".join(part for part in parts if part)
    return [*notes, because] if because else notes
