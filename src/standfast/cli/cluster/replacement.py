"""standfast replica restore, upgrade, declare, confirm and revert: replace the data of a PostgreSQL database."""

import re

from standfast.cli.cluster.operation import OPERATION_OPTIONS, run_operation
from standfast.cli.service_state import qualify_service_name
from standfast.cli.services.operation_runner import FORCE
from standfast.cli.times import parse_zoned_time
from standfast.command_line.declaration import Argument, Command, Invocation, Option, UsageError
from standfast.ids import ServiceName
from standfast.operations.cluster.replica_restore import DeclareData, RestoreDatabase
from standfast.operations.cluster.replica_revert import ConfirmReplacement, RevertReplacement
from standfast.operations.cluster.replica_upgrade import UpgradeDatabase
from standfast.wire.steps.replacements import JOBS_MAX, Recovery

_SERVICE = Argument("<service>", "A replicated PostgreSQL database")
_RESUME = "Repeat the command to resume it."


def parse_text(text: str) -> str:
    """Return an option's value if it is one line. Raises ValueError."""
    if not text.strip() or not text.isprintable():
        raise ValueError("expected one line of text")
    return text


def parse_directory(text: str) -> str:
    """Return an absolute path without a final slash. Raises ValueError."""
    if not re.fullmatch(r"(/(?!\.\.?(/|$))[^/]+)+/?", parse_text(text)):
        raise ValueError("expected an absolute path, such as /usr/lib/postgresql/18/bin")
    return text.rstrip("/")


def _parse_time(text: str) -> str:
    return parse_zoned_time(text)[0]  # a starting server knows no zone names


def _parse_lsn(text: str) -> str:
    if not re.fullmatch(r"[0-9A-Fa-f]{1,8}/[0-9A-Fa-f]{1,8}", text):
        raise ValueError("expected a WAL position, such as 0/3000060")
    return text


def _parse_timeline(text: str) -> int:
    if not re.fullmatch(r"[1-9][0-9]{0,5}", text):
        raise ValueError("expected the number of a timeline")
    return int(text)


def _parse_jobs(text: str) -> int:
    if not re.fullmatch(r"[1-9][0-9]{0,2}", text) or int(text) > JOBS_MAX:
        raise ValueError(f"expected a number from 1 to {JOBS_MAX}")
    return int(text)


def _get_service(args: Invocation) -> ServiceName:
    return ServiceName(qualify_service_name(args.service))


@Command(
    "standfast replica restore",
    _SERVICE,
    Option(
        "--command <shell-command>",
        "A shell command that restores a backup into the directory %p, as the database's user",
        key="backup_command",
        convert=parse_text,
        required=True,
    ),
    Option(
        "--restore-command <shell-command>",
        "PostgreSQL's restore_command (default: that of the backup tool, or of the server)",
        convert=parse_text,
    ),
    Option("--target-time <timestamp>", "Recover up to this time", convert=_parse_time),
    Option("--target-name <name>", "Recover up to this restore point", convert=parse_text),
    Option("--target-lsn <lsn>", "Recover up to this WAL position", convert=_parse_lsn),
    Option(
        "--target-timeline <number>", "Follow this timeline (default: the primary's)", convert=_parse_timeline
    ),
    Option("--node <node>", "Restore on this node, if there is no primary", default=""),
    *OPERATION_OPTIONS,
    exclusive=("--target-time", "--target-name", "--target-lsn"),
    description="The database keeps running until the backup is recovered in a staging directory. "
    f"Without a target, that of the backup tool applies, or the end of the archive. {_RESUME}",
)
def _restore_backup(args: Invocation) -> int:
    command = args.backup_command
    if "%p" not in command:
        raise UsageError("--command must restore into %p, the staging directory")
    targets = ((kind, args.values[f"target_{kind}"]) for kind in ("time", "name", "lsn"))
    recovery = Recovery(
        command=command,
        restore_command=args.restore_command or "",
        target=next((target for target in targets if target[1]), None),
        timeline=args.target_timeline or 0,
    )
    return run_operation(args, RestoreDatabase(service=_get_service(args), node=args.node, recovery=recovery))


@Command(
    "standfast replica upgrade",
    _SERVICE,
    Option("--bindir <directory>", "The programs of the new version", convert=parse_directory, required=True),
    Option(
        "--directory <directory>",
        "The new data directory (default: the current path with the new version in it, if that is on the same volumes)",
        convert=parse_directory,
    ),
    Option(
        "--jobs <number>",
        "Process this many databases or tablespaces at once (default: 1)",
        convert=_parse_jobs,
    ),
    Option("--clone", "Clone the files instead of copying them, on a file system with reflinks"),
    *OPERATION_OPTIONS,
    FORCE,
    description=f"Checks all nodes, runs pg_upgrade on the primary, and seeds the secondaries. {_RESUME}",
)
def _upgrade_database(args: Invocation) -> int:
    request = UpgradeDatabase(
        service=_get_service(args),
        bindir=args.bindir,
        directory=args.directory or "",
        jobs=args.jobs or 1,
        clones_files=bool(args.clone),
    )
    return run_operation(args, request)


@Command(
    "standfast replica declare",
    _SERVICE,
    Argument("<node>", "The node that has the data"),
    *OPERATION_OPTIONS,
    description="Disable the service, restore or upgrade one data directory, then run this. "
    f"It finishes a pending recovery, enables the service, and seeds the other copies. {_RESUME}",
)
def _declare_data(args: Invocation) -> int:
    return run_operation(args, DeclareData(service=_get_service(args), node=args.node))


@Command("standfast replica confirm", _SERVICE, *OPERATION_OPTIONS)
def _confirm_replacement(args: Invocation) -> int:
    return run_operation(args, ConfirmReplacement(service=_get_service(args)))


@Command(
    "standfast replica revert",
    _SERVICE,
    *OPERATION_OPTIONS,
    description=f"Cancels an unfinished restore or upgrade, or returns to the data from before a finished one. {_RESUME}",
)
def _revert_replacement(args: Invocation) -> int:
    return run_operation(args, RevertReplacement(service=_get_service(args)))
