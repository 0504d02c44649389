"""standfast service debug-start and debug-stop: run a service's agents on this node through rg_test."""

import io
import logging

from msgspec import json

from standfast.command_line.declaration import JSON, Argument, Command, Invocation, Option
from standfast.node import rg_test
from standfast.node.files.log import configure_logging
from standfast.node.offline.start_guard import find_active_config
from standfast.wire.paths import PREFIX_VARIABLE, paths_under

_PARAMETERS = (
    Argument("<service>", "A disabled service, or vm:NAME"),
    Option("-n, --dry-run", "List the agent calls, and change nothing"),
    Option("--force", "Act even if the cluster may be running the service; this can corrupt data"),
    Option("--yes"),
    JSON,
)


@Command(
    "standfast service debug-start",
    *_PARAMETERS,
    description="The cluster does not know about this instance. Run debug-stop before you enable the service.",
)
@Command("standfast service debug-stop", *_PARAMETERS)
def _run_agents(args: Invocation) -> int:
    paths = paths_under(args.environ.get(PREFIX_VARIABLE, ""))
    try:
        config = find_active_config(paths, rg_test.fetch_status_if_running(paths))
    except OSError as error:
        args.print_error(f"{error.filename}: {error.strerror}; run the command as root")
        return 1
    kind, name = args.service.split(":", 1) if ":" in args.service else ("service", args.service)
    operation = args.subcommand.removeprefix("debug-")
    argv = ["noop" if args.dry_run else "test", str(config), operation, kind, name, *["--force"] * args.force]
    configure_logging(args.err)
    logging.getLogger().setLevel(logging.INFO)
    captured = io.StringIO()
    status = rg_test.main(
        argv, args.environ, captured if args.json else args.out, args.err, guarded=(operation,)
    )
    has_run = status in (0, rg_test.FAILED)
    if args.json:
        args.print_line(
            json.encode({"changed": has_run, "ok": not status, "output": captured.getvalue()}).decode()
        )
    if has_run and operation == "start" and not args.dry_run:
        args.print_error(
            f"before you enable the service, run on this node: standfast service debug-stop {args.service}"
        )
    return int(status != 0)
