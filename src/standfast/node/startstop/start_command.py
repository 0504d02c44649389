"""standfast node start: starts corosync and the daemon, and waits until this node has joined the cluster.

It is equivalent to `service cman start` followed by `service rgmanager start`.
"""

import sys

from standfast.command_line.declaration import Argument, Command, Invocation, Option
from standfast.command_line.dispatch import run_program
from standfast.node.files.node_paths import build_node_paths
from standfast.node.startstop.preparation import CorosyncPreparation
from standfast.node.startstop.steps import StepRunner, run_steps
from standfast.quantities import parse_timeout_s
from standfast.wire.paths import PREFIX_VARIABLE
lazy from standfast.node.startstop.start import NodeStartSequence

PROGRAM = "standfast node start"
INTERRUPTED = (
    "interrupted; anything already started keeps running and joins when it can: check it with standfast "
    "status, resume waiting with standfast node start, or stop it with standfast node stop"
)


@Command(
    PROGRAM,
    Argument(
        "[<node>...]", 'Start these nodes instead; the options are then those of "standfast cluster start"'
    ),
    Option("--name <node>", "This node's name in cluster.conf", default=""),
    Option(
        "--engine <corosync|solo>",
        "solo runs a single-node cluster without corosync, and is the default there",
    ),
    Option(
        "--wait-quorum <seconds>",
        "Fail if there is no quorum within this time; the daemon keeps waiting (default: no timeout)",
        convert=parse_timeout_s,
    ),
    Option("--maintenance", "Start in maintenance mode, and leave services that already run here untouched"),
    Option("--no-wait", "Return once the daemon is running, without waiting for quorum or the fence domain"),
    Option(
        "--membership-only",
        'Vote and fence, but run no services until the next "standfast node start" (service cman start)',
    ),
    Option(
        "--prepare", "Only run the checks, wait for the network and write corosync.conf (used by systemd)"
    ),
    Option("--json", "Report each step as a JSON object, one per line"),
    with_arguments="standfast cluster start",
    exit_status="0 if the node is up, 1 if it is not, 2 for a usage error, 130 if interrupted.",
)
def main(args: Invocation) -> int:
    """Start this node, or only prepare corosync."""
    paths = build_node_paths(args.environ.get(PREFIX_VARIABLE, ""))

    advice: list[str] = []

    def prepare(steps: StepRunner) -> str:
        steps.reporter.report_title("Preparing corosync")
        return CorosyncPreparation(args.name, args.environ, paths, steps).prepare_at_boot(args.engine)

    def start(steps: StepRunner) -> str:
        steps.reporter.report_title("Starting cluster")
        node_start = NodeStartSequence(args.command_name, args, paths, steps)
        result = node_start.run()
        advice.append(node_start.advice)
        return result

    work = prepare if args.prepare else start
    exit_status = run_steps(
        work, INTERRUPTED, as_json=args.json, out=args.out, err=args.err, is_brief=args.is_brief
    )
    if not args.json:
        args.out.writelines(f"Next: {text}\n" for text in advice if text)
    return exit_status


if __name__ == "__main__":
    sys.exit(run_program(PROGRAM))
