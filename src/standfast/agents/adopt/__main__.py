"""standfast service adopt: proposes or creates a cluster service for a server that runs on this machine."""

import os
import re
import sys
from pathlib import Path

from msgspec import json
from msgspec.structs import replace

from standfast.agents.adopt.adoption import (
    BYTES_MAX,
    AdoptError,
    AdoptionPlan,
    parse_adoption_json,
    render_report,
)
from standfast.agents.adopt.containers import find_running_container, propose_container_service
from standfast.agents.adopt.creation import create_service
from standfast.agents.adopt.looking import KINDS, AdoptOptions, propose_service
from standfast.agents.adopt.node_check import list_unmet_requirements
from standfast.agents.adopt.units import list_active_units
from standfast.agents.contract import PROGRAM_PATH, OperationError
from standfast.agents.programs import run_checked, run_systemctl_checked
from standfast.command_line.declaration import Argument, Command, Invocation, Option, UsageError
from standfast.command_line.dispatch import dispatch_command, run_program
from standfast.decoding import UnreadableError, collapse_to_line
from standfast.wire.agent_calls import normalize_unit_name

PROGRAM = "standfast service adopt"
LACKING, FAILED = 1, 2
STOP_S_MAX = 600.0
_LINE_CHARS_MAX = 1000


@Command(
    PROGRAM,
    Argument(
        "[<server>]",
        f"{', '.join(kind.words[0] for kind in KINDS)}, a systemd unit, or a Podman container",
    ),
    Option("--address <address>", "The virtual IP at which clients reach the service", default=""),
    Option("--name <name>", "The service's name (default: the server's)", default=""),
    Option("--data <directory>...", "An additional directory that moves with the service"),
    Option("--unit", "Start the server through its systemd unit (the default if SELinux is enforcing)"),
    Option("--agent", "Start the server through its resource agent even if SELinux is enforcing"),
    Option("--json", "Print JSON, which --check reads"),
    Option("--check <file>", "List what this node lacks to run the service; - is standard input"),
    Option("--create", "Create the service now, without a shared disk", can_abbreviate=False),
    Option(
        "--disposable",
        "With --create: let the service move without the data on this node's disk",
        can_abbreviate=False,
    ),
    Option("--replicas <nodes>", "Replicate PostgreSQL to these nodes, separated by commas"),
    Option("--read-address <address>", "With --replicas: a virtual IP for read-only clients"),
    Option("--replication <degrade|strict|async>", "With --replicas: the replication policy"),
    Option("--requires <fencing|quorum>", "What a failover waits for; implies --create"),
    Option("--health-port <port>", "With --replicas: the port of the HTTP health checks"),
    Option("-n, --dry-run", "Show the plan of --create or --replicas, and change nothing"),
    Option("--yes", "Do not ask for confirmation"),
    Option("--force", "Proceed even if data would be lost", can_abbreviate=False),
    Option("--ssh-user <user>", "With --replicas: log in to other nodes as this user"),
    Option("--pair <node=code>...", "With --replicas: reach a node through its management agent"),
    description="Inspects the running server and prints its service definition, what must be identical on the other nodes, "
    "and what to disable. Nothing is changed, except with --create or --replicas (see: standfast replica adopt --help).",
    exit_status="0 on success, 1 if this node does not meet the requirements, 2 on failure.",
    exclusive=("--unit", "--agent"),
    inherits=False,
)
def main(args: Invocation) -> int:
    """Inspect a server, or check this node against the result from another node."""
    if args.replicas is not None:
        return dispatch_command(
            "standfast replica adopt", args.argv, args.out, args.err, args.environ, stdin=args.stdin
        )
    for key in ("read_address", "replication", "health_port", "ssh_user", "pair"):
        if args.values[key]:
            raise UsageError(f"--{key.replace('_', '-')} needs --replicas")
    creates = bool(args.create or args.requires or args.dry_run)
    for key in () if creates else ("yes", "force", "disposable"):
        if args.values[key]:
            raise UsageError(f"--{key} needs --create")
    if creates and (args.json or args.check is not None):
        raise UsageError("--json and --check only inspect a server, so they cannot be combined with --create")
    if (args.server is None) == (args.check is None):
        raise UsageError(
            "specify either a server, or --check with the --json output from the node that runs it"
        )
    if args.check is not None and (args.name or args.address or args.data or args.unit or args.agent):
        raise UsageError("--check can only be combined with --json")
    os.environ["PATH"] = f"{os.environ.get('PATH') or PROGRAM_PATH}:{PROGRAM_PATH}"  # after su, it lacks sbin
    try:
        if args.check is not None:
            status, text = _check_node(_read_adoption_file(args.check), as_json=args.json)
        elif creates:
            return _create_service(
                args, replace(_validate_options(args), uses_local_disks=True, is_disposable=args.disposable)
            )
        else:
            wish = _validate_options(args)
            _require_root()
            adoption = propose_service(wish)
            status, text = (
                0,
                _format_json(adoption) if args.json else render_report(adoption, tuple(args.argv)),
            )
    except (AdoptError, OperationError, ValueError) as error:
        args.print_error(collapse_to_line(str(error), _LINE_CHARS_MAX))
        return FAILED
    except OSError as error:
        args.print_error(f"{error.filename}: {error.strerror}; fix that and try again")
        return FAILED
    args.out.write(text)
    return status


def _create_service(args: Invocation, options: AdoptOptions) -> int:
    _require_root()
    is_unit = any(options.server in kind.words for kind in KINDS) or list_active_units(
        normalize_unit_name(options.server)
    )
    if not is_unit and (container := find_running_container(options.server)):
        adoption = propose_container_service(container, options)
        return create_service(
            args, adoption, lambda verb: run_checked(("podman", verb, container.name), package="podman")
        )
    adoption = propose_service(options)
    units = list_active_units(*adoption.needs.idle_units)
    return create_service(
        args, adoption, lambda verb: run_systemctl_checked(verb, "--", *units, limit_s=STOP_S_MAX)
    )


def _validate_options(args: Invocation) -> AdoptOptions:
    if not re.fullmatch(r"\w[\w@.:\\-]*", args.server, re.ASCII):
        raise AdoptError(f'"{args.server}" is neither a server nor a unit; see: {args.command_name} --help')
    if args.name and not re.fullmatch(r"\w[\w-]{0,39}", args.name, re.ASCII):
        raise AdoptError(f'--name "{args.name}" is invalid; use up to 40 letters, digits, _ and -')
    for directory in args.data:
        if not Path(directory).is_dir():
            raise AdoptError(f'--data "{directory}" is not a directory')
    return AdoptOptions(
        server=args.server,
        name=args.name,
        address=args.address,
        data=tuple(args.data),
        as_unit=args.unit,
        as_agent=args.agent,
    )


def _read_adoption_file(name: str) -> AdoptionPlan:
    with Path("/dev/stdin" if name == "-" else name).open("rb") as file:
        data = file.read(BYTES_MAX + 1)
    try:
        return parse_adoption_json(data)
    except UnreadableError as error:
        raise AdoptError(
            f'{name} is not what "standfast service adopt SERVER --json" writes: {error}; run that where the server runs'
        ) from None


def _check_node(adoption: AdoptionPlan, *, as_json: bool) -> tuple[int, str]:
    _require_root()
    found = list_unmet_requirements(adoption)
    status = LACKING if found else 0
    if as_json:
        return status, _format_json(found)
    lines = [
        (collapse_to_line(lack.text, _LINE_CHARS_MAX), collapse_to_line(lack.cure, _LINE_CHARS_MAX))
        for lack in found
    ]
    verdict = (
        f"{os.uname().nodename} is {'not ' if found else ''}ready for {collapse_to_line(adoption.name, 80)}\n"
    )
    return status, "".join(f"{text}\n    {remedy}\n" for text, remedy in lines) + verdict


def _require_root() -> None:
    if os.geteuid() != 0:
        raise AdoptError("only root can inspect a server's processes and files; use sudo")


def _format_json(found: object) -> str:
    return json.format(json.encode(found)).decode() + "\n"


if __name__ == "__main__":
    sys.exit(run_program(PROGRAM))
