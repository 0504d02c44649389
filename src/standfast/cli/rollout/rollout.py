"""standfast cluster rollout: a rolling upgrade or reboot, one node at a time, while services run on the other nodes.

The cluster performs the rollout. This command only starts it and shows its progress. See docs/operate/maintenance.md.
"""

import os
from collections import Counter
from collections.abc import Mapping, Sequence
from textwrap import indent
from typing import TextIO

from msgspec import json
from msgspec.structs import replace

from standfast.cli.rollout import machine, unit_turn
from standfast.cli.rollout.cluster_client import ClusterClient
from standfast.cli.rollout.follow import follow_rollout, render_outcome, render_rollout_plan
from standfast.cli.rollout.obstacles import describe_invalid_files
from standfast.cli.services.objections import render_warnings
from standfast.cli.services.operation_runner import FORCE, NEVER_ASKS
from standfast.cli.services.readiness import refresh_readiness
from standfast.cli.services.standby import render_plan
from standfast.command_line.declaration import Argument, Command, Invocation, Option, UsageError
from standfast.command_line.known_guesses import ROLLOUT_HINTS
from standfast.command_line.predicted_losses import require_force
from standfast.conf.instances import get_configured_name
from standfast.errors import StandfastError, UnreachableError
from standfast.linux.command_wrapper import INTERRUPTED
from standfast.linux.diskless_node import is_diskless
from standfast.operations.daemon_client import make_daemon_client
from standfast.quantities import parse_whole_seconds
from standfast.text import replace_unprintable
from standfast.wire.control.protocol import Status
from standfast.wire.control.rollout import (
    SETTLE_S,
    WAIT_S_MAX,
    BeginRollout,
    ChangeRollout,
    Rollout,
    RolloutChange,
    RolloutOrder,
    RolloutPhase,
    RolloutVerb,
)
from standfast.wire.health import ProblemKind, Severity
from standfast.wire.paths import PREFIX_VARIABLE

PROGRAM = "standfast cluster rollout"
_PRIMARY_NAME = "standfast cluster rollout"
LIMIT_S = 3600

_ORDERING = {"--without", "--may-stop", "--limit", "--settle", "--force"}
_GOES_WITH = {  # by what is asked for; "": only to look
    "--continue": {"--no-wait"},
    "--cancel": set(),
    "--json": {"--redact"},
    "--after": set(),
    "--before": {*_ORDERING, "--reboot"},
    "--": {*_ORDERING, "--reboot", "--no-wait", "--plan", "-n", "--yes"},
    "--reboot": {*_ORDERING, "--no-wait", "--plan", "-n", "--yes"},
    "": {"--no-wait"},
}


@Command(
    PROGRAM,
    Argument("[<program>...]"),
    Option("--reboot", "Reboot each node, after running the program if one is given"),
    Option("-n, --plan", "Show which services would move, and change nothing"),
    Option("--without <node>", "Skip these nodes, which may be offline (comma-separated)"),
    Option("--may-stop <service>", "Allow downtime for these services (comma-separated)"),
    Option("--limit <seconds>", f"Timeout for each step on a node (default: {LIMIT_S})"),
    Option("--settle <seconds>", f"How long a node must stay healthy (default: {SETTLE_S})"),
    Option("--no-wait", "Return immediately; the cluster continues the rollout"),
    NEVER_ASKS,
    FORCE,
    Option("--continue", "Resume a stopped rollout"),
    Option("--cancel", "Cancel the rollout; a running program is not terminated"),
    Option("--json", "Print the rollout's progress as JSON and exit"),
    Option("--redact", "With --json, omit the program and its output"),
    Option(
        "--before <unit>", "Drain this node before a systemd unit updates it (used by standfast-ask@.service)"
    ),
    Option("--after <unit>", "Report that this unit has finished"),
    synopsis=["[<options>] [-- <program> ...]"],
    description="Drains each node in turn, runs the program there as root, waits until the node is healthy "
    "and returns its services. Nodes with primaries go last, or else this one. "
    "Without a program or --reboot, shows the current or the last rollout.",
    exit_status="0 if the rollout is complete or running, 1 if it was refused or has stopped.",
    getopt=True,
)
def main(args: Invocation) -> int:
    """Start, change or show a rollout."""
    argv, given, environ, out, err = args.argv, args.given, args.environ, args.out, args.err
    end = argv.index("--") if "--" in argv else len(argv)
    command = tuple(argv[end + 1 :])
    rest = args.program[: len(args.program) - len(command)]
    asked = {*given, *argv[end : end + 1]}
    verb = next(verb for verb in _GOES_WITH if verb in asked or not verb)
    if fault := _find_usage_error(verb, asked, rest, command, argv[:end]):
        raise UsageError(fault)
    cluster = ClusterClient(make_daemon_client(environ))
    try:
        match verb:
            case "--" | "--reboot":
                return _start_rollout(
                    cluster,
                    _build_rollout_request(cluster.fetch_status(), given, command, environ),
                    args,
                )
            case "--before" | "--after":
                _run_unit_hook(cluster, given, environ, out)
                return 0
            case _:
                return _show_or_control_rollout(cluster, verb, given, out)
    except StandfastError as error:
        args.print_error(replace_unprintable(str(error)))
        return 1
    except KeyboardInterrupt:
        err.write(
            f"{args.command_name}: a started rollout continues; to watch it: {_PRIMARY_NAME}; to cancel it: {_PRIMARY_NAME} "
            "--cancel\n"
        )
        return INTERRUPTED


def _find_usage_error(
    verb: str, asked: set[str], rest: Sequence[str], command: Sequence[str], own: Sequence[str]
) -> str:
    if rest:
        hint = ROLLOUT_HINTS.get(rest[0], 'to run a program on every node in turn, put it after "--"')
        return f'unexpected argument "{replace_unprintable(rest[0])}"; {hint}'
    if verb == "--" and not (command and command[0]):
        return 'a command is required after "--"'
    if any("\udc80" <= letter <= "\udcff" for word in (*own, *command) for letter in word):
        return "an argument is not UTF-8; put the command into a script"
    if not verb and "--redact" in asked:
        return "--redact requires --json"
    if strangers := sorted(asked - {verb} - _GOES_WITH[verb]):
        return (
            f"{strangers[0]} cannot be used with {verb}"
            if verb
            else f"{strangers[0]} requires a command or --reboot"
        )
    names = [word.partition("=")[0] for word in own]
    return next(
        (f"specify {name} once, with commas" for name in sorted(_ORDERING) if names.count(name) > 1), ""
    )


def _build_rollout_request(
    status: Status, given: Mapping[str, str], command: tuple[str, ...], environ: Mapping[str, str]
) -> RolloutOrder:
    """Build the rollout order from the options. Raises StandfastError."""
    if "--reboot" in given and (command or "--before" in given):
        machine.refuse_update_of_diskless_node(environ.get(PREFIX_VARIABLE, ""))
    if "--reboot" in given and not machine.has_systemd(environ):
        raise _make_invalid_request_error("--reboot requires a node that was booted with systemd")
    # Primaries come last, so that each is switched over once, and to a node that is already updated.
    primaries = Counter(node for clone in status.clones for node in clone.primaries)
    members = sorted(
        (node for node in status.nodes if not node.estranged),
        key=lambda node: (primaries[node.name], node.local),
    )
    without = _parse_name_list_option(given, "--without", {node.name: node.name for node in members})
    services = {
        name: configured
        for service in status.services or ()
        for configured in (str(get_configured_name(service.name)),)
        for name in (service.name, configured, configured.removeprefix("service:"))
    }
    unit = given.get("--before", "")
    nodes = tuple(node.name for node in members if (node.local if unit else node.name not in without))
    if not nodes:
        raise _make_invalid_request_error("--without leaves no node")
    limit_s, settle_s = _parse_seconds(given, "--limit", LIMIT_S), _parse_seconds(given, "--settle", SETTLE_S)
    if limit_s <= settle_s:
        raise _make_invalid_request_error(f"--limit must be longer than --settle ({settle_s} s)")
    return RolloutOrder(
        id=os.urandom(8).hex(),
        nodes=nodes,
        command=command,
        reboot="--reboot" in given,
        unit=unit,
        without=without,
        may_stop=_parse_name_list_option(given, "--may-stop", services),
        limit_s=limit_s,
        settle_s=settle_s,
    )


def _parse_name_list_option(
    given: Mapping[str, str], option: str, known: Mapping[str, str]
) -> tuple[str, ...]:
    names = given[option].split(",") if option in given else []
    for name in names:
        if name not in known:
            kind = "nodes" if option == "--without" else "services"
            raise _make_invalid_request_error(
                f'{option}: there is no "{name}" in cluster.conf; see: standfast names {kind}'
            )
    return tuple(known[name] for name in names)


def _parse_seconds(given: Mapping[str, str], option: str, default: int) -> int:
    text = given.get(option, str(default))
    if (seconds := parse_whole_seconds(text)) is None or seconds > WAIT_S_MAX:
        raise _make_invalid_request_error(f'{option}: "{text}" is not a number of seconds up to {WAIT_S_MAX}')
    return seconds


def _make_invalid_request_error(text: str) -> StandfastError:
    return StandfastError(text, code="rollout-order")


def _start_rollout(cluster: ClusterClient, order: RolloutOrder, args: Invocation) -> int:
    given, out = args.given, args.out
    _check_no_rollout_running(cluster.send_rollout_request().rollout)
    for name in order.nodes:
        if found := cluster.find_drain_obstacle(name, order):
            raise StandfastError(f"cannot start the rollout: {found}", code="rollout-refused")
    losses = cluster.predict_losses(order.nodes)
    require_force(losses, force=args.force, warn=lambda text: args.print_line(f"warning: {text}"))
    out.write(render_rollout_plan(order))
    if order.command and is_diskless(args.environ.get(PREFIX_VARIABLE, "")):
        out.write(
            f"warning: a diskless node loses changed packages at its next boot; {machine.IMAGE_REMEDY}\n"
        )
    refresh_readiness(args, None)
    status = cluster.fetch_status()
    clones = status.replicas
    not_ready = [
        problem
        for problem in status.problems or ()
        if problem.kind == ProblemKind.SERVICE_NOT_READY and problem.severity is Severity.DANGER
    ]
    out.writelines(f"warning: {replace_unprintable(problem.text)}\n" for problem in not_ready)
    out.writelines(
        f"warning: {replace_unprintable(complaint)}\n"
        for complaint in describe_invalid_files(clones, order.nodes)
    )
    if given.keys() & {"-n", "--plan"}:
        for name in order.nodes:
            plan = cluster.drain(name, drained=True, plan=True)
            text = render_plan("drain", name, plan, is_brief=args.is_brief)
            text = f"{name}:\n{indent(text, '  ')}" if args.is_brief else text
            out.write(text if plan.moves else f"{name}: no services\n")
            out.write(render_warnings(cluster.fetch_shutdown_blockers(name, order), name))
        return 0
    rollout = cluster.send_rollout_request(BeginRollout(order)).rollout
    if rollout is None or rollout.order.id != order.id:
        _check_no_rollout_running(rollout)
        raise StandfastError(
            f"the cluster did not confirm the request; see: {_PRIMARY_NAME}", code="rollout-refused"
        )
    return _watch_rollout(cluster, rollout, given, out)


def _check_no_rollout_running(rollout: Rollout | None) -> None:
    if rollout is not None and not rollout.is_over:
        text = f"another rollout is at {rollout.node}; to watch it: {_PRIMARY_NAME}; to cancel it: {_PRIMARY_NAME} --cancel"
        raise StandfastError(text, code="rollout-refused")


def _show_or_control_rollout(cluster: ClusterClient, verb: str, given: Mapping[str, str], out: TextIO) -> int:
    rollout = cluster.send_rollout_request().rollout
    if verb == "--json":
        if rollout is not None and "--redact" in given:
            lines = tuple(replace(line, text="") if line.is_output else line for line in rollout.lines)
            rollout = replace(rollout, order=replace(rollout.order, command=()), lines=lines)
        out.write(json.encode(rollout).decode() + "\n")
        return 0
    if rollout is None or (verb and rollout.is_over):
        out.write("No rollout is in progress.\n")
        return 1 if verb == "--continue" else 0
    out.write(render_rollout_plan(rollout.order))
    told = rollout.told if verb else 0
    if verb == "--cancel":
        while rollout is not None and not rollout.is_over:  # it may have taken a step meanwhile
            rollout = _change_rollout(
                cluster, rollout, RolloutVerb.CANCEL, "an operator has cancelled the rollout"
            )
        out.write("" if rollout is None else render_outcome(rollout))
        return 0
    if verb == "--continue" and rollout.stopped:
        rollout = (
            _change_rollout(cluster, rollout, RolloutVerb.RESUME, "an operator has resumed the rollout")
            or rollout
        )
    return _watch_rollout(cluster, rollout, given, out, told)


def _change_rollout(cluster: ClusterClient, rollout: Rollout, verb: RolloutVerb, text: str) -> Rollout | None:
    after = cluster.send_rollout_request(
        ChangeRollout(RolloutChange(id=rollout.order.id, step=rollout.step, verb=verb, text=text))
    ).rollout
    return after if after is not None and after.order.id == rollout.order.id else None


def _watch_rollout(
    cluster: ClusterClient, rollout: Rollout, given: Mapping[str, str], out: TextIO, told: int = 0
) -> int:
    rollout = follow_rollout(cluster, rollout, out, told=told, until=lambda _: "--no-wait" in given)
    out.write(
        render_outcome(rollout) or f"The rollout continues; watch it on any node with: {_PRIMARY_NAME}\n"
    )
    return 0 if rollout.is_running or rollout.phase is RolloutPhase.DONE else 1


def _run_unit_hook(
    cluster: ClusterClient, given: Mapping[str, str], environ: Mapping[str, str], out: TextIO
) -> None:
    if not given.get("--before", given.get("--after")):
        raise _make_invalid_request_error("a systemd unit name is required")
    if "--after" in given:
        try:
            unit_turn.record_unit_exit(environ, given["--after"])
        except OSError as failure:
            raise _make_invalid_request_error(f"{failure.filename}: {failure.strerror}") from failure
        return
    try:
        status = cluster.fetch_status()
    except UnreachableError:
        if not unit_turn.is_outside_cluster(environ):
            raise
        out.write("this node is not in the cluster, so nothing has to move\n")
        return
    order = _build_rollout_request(status, given, (), environ)
    unit_turn.drain_before_systemd_unit(cluster, order, out, force="--force" in given)
