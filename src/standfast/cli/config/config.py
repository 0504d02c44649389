"""standfast config: prints an example, and lists, shows and compares stored versions of cluster.conf."""

import os
from collections.abc import Mapping, Sequence
from difflib import unified_diff
from functools import partial
from pathlib import Path
from time import localtime, strftime, time

from msgspec import Struct, json

from standfast.cli.config.plan import StopError
from standfast.command_line.declaration import JSON, Argument, Command, Invocation, Option
from standfast.conf.checks.findings import render_finding
from standfast.conf.edit.diff import diff_configurations
from standfast.conf.nodes import read_config_version
from standfast.conf.redact import redact_document
from standfast.conf.syntax.document import BLANKS, Document
from standfast.conf.syntax.parse import parse_or_report
from standfast.conf.syntax.write import render_canonical_xml
from standfast.errors import StandfastError
from standfast.operations.config.archive import ConfigArchive
from standfast.operations.daemon_client import DaemonRequestSender, extract_status, make_daemon_client
from standfast.text import replace_unprintable
from standfast.this_machine.conf_file import DamagedVersionError
from standfast.wire.control.config import LOCAL_FILE
from standfast.wire.control.protocol import GetStatus
from standfast.wire.paths import PREFIX_VARIABLE, paths_under
lazy from standfast.cli.times import TimeError, format_local_time, parse_past_time
lazy from standfast.conf.edit.change_text import describe_changes
lazy from standfast.conf.example import EXAMPLE
lazy from standfast.ledger.report import list_config_changes
lazy from standfast.operations.ledger_files import read_ledger
lazy from standfast.wire.ledger import DAY_MS

PROGRAM = "standfast config"
ANSWER_S_MAX = 10.0
LINES_SHOWN = 3  # differences of each version in the history


class ConfigPaths(Struct, frozen=True):
    """Where the node keeps its versions, and its cluster.conf."""

    versions: Path
    cluster_conf: Path


class StoredVersionInfo(Struct, frozen=True, kw_only=True):
    """A stored configuration version: when this node stored it (Unix time) and what it changed."""

    version: int
    since_s: int
    changes: tuple[str, ...]
    summary: tuple[str, ...] = ()  # `changes` in the words of the commands


def get_config_paths(environ: Mapping[str, str]) -> ConfigPaths:
    """Return the files of the node that the environment names."""
    paths = paths_under(environ.get(PREFIX_VARIABLE, ""))
    return ConfigPaths(Path(paths.versions), Path(paths.cluster_conf))


# Every subcommand accepts these options; each lists those that affect it.
@Command(
    PROGRAM,
    *map(Option, ("-n", "--json", "--yes", "--show-secrets")),
    description="Every node keeps the configuration in /etc/cluster/cluster.conf. "
    "The cluster distributes each version that you activate.",
    getopt=True,
)
def main(args: Invocation, files: ConfigPaths | None = None, ask: DaemonRequestSender | None = None) -> int:
    """Run the subcommand and report its errors."""
    try:
        if args.show_secrets and (args.subcommand != "show" or os.geteuid() != 0):
            raise StopError(f"{PROGRAM}: --show-secrets is for root only, and only for: {PROGRAM} show")
        files, ask = files or get_config_paths(args.environ), ask or make_daemon_client(args.environ)
        archive = ConfigArchive(partial(ask, timeout_s=ANSWER_S_MAX), files.cluster_conf, files.versions)
        return args.run_subcommand(archive, ask)
    except StopError as stop:
        name = args.command_name if args.is_brief else PROGRAM
        args.err.writelines(f"{line}\n".replace(f"{PROGRAM}: ", f"{name}: ", 1) for line in stop.args)
    except OSError as failure:
        remedy = "; run this as root" if isinstance(failure, PermissionError) else ""
        args.print_error(f"{failure.filename}: {failure.strerror}{remedy}")
    except StandfastError as error:
        if args.subcommand != "diff":
            raise
        args.print_error(error)
    return 2 if args.subcommand == "diff" else 1


@Command(f"{PROGRAM} example")
def _print_example(args: Invocation, *_: object) -> int:
    args.out.write(EXAMPLE)
    return 0


@Command(
    f"{PROGRAM} show",
    Argument(
        "[<version>]", "A version number, or a past time such as 1h or 08:25 (default: the active version)"
    ),
    Option("--show-secrets", "Print the file verbatim, including passwords (root only)"),
)
def _print_stored_config(args: Invocation, archive: ConfigArchive, _: DaemonRequestSender) -> int:
    version = (
        max(_list_stored_versions(archive))
        if args.version is None
        else _select_version(archive, args.version)
    )
    document = read_stored_version(archive, version)
    text = document.text if args.show_secrets else _render_redacted(document)
    if args.out.isatty():  # a terminal would obey control characters
        text = "".join(
            character if character.isprintable() or character in BLANKS else f"&#x{ord(character):X};"
            for character in text
        )
    args.out.write(text)
    return 0


def _select_version(archive: ConfigArchive, text: str) -> int:
    """Return the version with this number, or the last one that this node had stored at this time. Raises StopError."""
    if (version := read_config_version(text)) is not None:
        return version
    try:
        at_ms = parse_past_time(text, int(time() * 1000))
    except TimeError as error:
        raise StopError(f"{PROGRAM}: {error}; for the version numbers, see: {PROGRAM} history") from None
    earlier = [
        number for number, since_s in _list_stored_versions(archive).items() if since_s * 1000 <= at_ms
    ]
    if not earlier:
        raise StopError(
            f"{PROGRAM}: this node has no version from {format_local_time(at_ms)} or earlier; see: {PROGRAM} history"
        )
    return max(earlier)


@Command(f"{PROGRAM} history", JSON)
def _print_history(args: Invocation, archive: ConfigArchive, _: DaemonRequestSender) -> int:
    lines: list[StoredVersionInfo] = []
    readable: set[int] = set()
    before: Document | None = None
    for version, since_s in _list_stored_versions(archive).items():
        try:
            document = read_stored_version(archive, version)
        except StopError as damaged:  # e.g. after a power loss; the other versions remain usable
            lines.append(
                StoredVersionInfo(version=version, since_s=since_s, changes=(f"damaged: {damaged}",))
            )
            continue
        describe = describe_changes if args.is_brief else diff_configurations
        differing = () if before is None else tuple(describe(before, document))
        summary = tuple(describe_changes(before, document)) if args.json and before is not None else ()
        lines.append(StoredVersionInfo(version=version, since_s=since_s, changes=differing, summary=summary))
        before = document
        readable.add(version)
    if args.json:
        args.out.write(json.encode(lines).decode() + "\n")
        return 0
    authors = _read_authors(args, lines) if args.is_for_terminal else {}
    width = max((len(author) + 2 for author in authors.values() if author), default=0)
    earlier = 0  # the last readable version, which is the base of the diff
    for line in lines:
        since = strftime("%Y-%m-%d %H:%M:%S", localtime(line.since_s))
        shown = [replace_unprintable(text) for text in line.changes[:LINES_SHOWN]]
        if len(line.changes) > LINES_SHOWN:
            shown.append(
                f"and {len(line.changes) - LINES_SHOWN} more; see: {PROGRAM} diff {earlier} {line.version}"
            )
        first, *more = shown or ["" if line is lines[0] else "only the version number"]
        args.out.write(
            f"{line.version:>8}  {since}  {authors.get(line.version, ''):{width}}{first}".rstrip() + "\n"
        )
        args.out.writelines(f"{'':{31 + width}}{text}\n" for text in more)
        earlier = line.version if line.version in readable else earlier
    if len(lines) > 1:
        hint = "" if any(authors.values()) else "; see who made each change with: standfast report"
        args.print_note(f"roll back with: {PROGRAM} rollback VERSION{hint}", PROGRAM)
    return 0


def _read_authors(args: Invocation, versions: Sequence[StoredVersionInfo]) -> dict[int, str]:
    """Return who requested each version, as far as the event log of the days on which they were stored tells."""
    prefix, authors = args.environ.get(PREFIX_VARIABLE, ""), dict[int, str]()
    for day in sorted({version.since_s * 1000 // DAY_MS for version in versions}):
        lines, _ = read_ledger(prefix, day * DAY_MS, (day + 1) * DAY_MS - 1)
        authors |= {
            change.version: replace_unprintable(change.caller) for change in list_config_changes(lines)
        }
    return authors


@Command(
    f"{PROGRAM} diff",
    Argument("[<old>]", "A version number (default: this node's cluster.conf)"),
    Argument("[<new>]", "A version number (default: the active version)"),
    exit_status="0 if they are identical, 1 if they differ, 2 on failure.",
    usage_status=2,
)
def _print_diff(args: Invocation, archive: ConfigArchive, ask: DaemonRequestSender) -> int:
    wanted = [parse_version(text) for text in (args.old, args.new) if text is not None]
    after = wanted[1] if len(wanted) == 2 else fetch_active_version(ask)
    new = read_stored_version(archive, after)
    if wanted:
        old, name = read_stored_version(archive, wanted[0]), f"version {wanted[0]}"
    else:
        old, name = read_stored_version(archive, LOCAL_FILE), str(archive.cluster_conf)
    lines = unified_diff(
        _render_redacted(old).splitlines(),
        _render_redacted(new).splitlines(),
        name,
        f"version {after}",
        lineterm="",
    )
    told = [f"{replace_unprintable(line)}\n" for line in (*lines, *_list_hidden_differences(old, new))]
    args.out.writelines(told)
    if not (told or wanted) and args.is_brief:
        args.print_note(f"{name} equals the active version; for earlier changes, run: {PROGRAM} history")
    return 1 if told else 0


def _list_hidden_differences(old: Document, new: Document) -> list[str]:
    """Describe differences that the diff does not show: passwords, or only comments and layout."""
    shown = diff_configurations(redact_document(old), redact_document(new))
    secret = [line for line in diff_configurations(old, new) if line not in shown]
    if secret or old.text == new.text or _render_redacted(old) != _render_redacted(new):
        return secret
    return ["only comments, layout or the order of attributes differ"]


def fetch_active_version(ask: DaemonRequestSender) -> int:
    """Return the number of the active version. Raises UnreachableError."""
    return extract_status(ask(GetStatus(), timeout_s=ANSWER_S_MAX)).config_version


def parse_version(text: str) -> int:
    """Return a version number. Raises StopError."""
    version = read_config_version(text)
    if version is None:
        raise StopError(f'{PROGRAM}: "{text}" is not a version number; see: {PROGRAM} history')
    return version


def _render_redacted(document: Document) -> str:
    """Return the document in canonical form with secrets masked, so that layout does not affect a diff."""
    return render_canonical_xml(redact_document(document))


def _list_stored_versions(archive: ConfigArchive) -> dict[int, int]:
    """Return when each version was stored, oldest first; there is at least one. Raises StopError, OSError."""
    if not (stored := archive.list_versions()):
        raise StopError(
            f"{PROGRAM}: no versions are stored on this node yet; the daemon stores each active version, "
            "start it with: standfast node start"
        )
    return stored


def read_stored_version(archive: ConfigArchive, version: int, *, needs_secrets: bool = False) -> Document:
    """Return a version, or LOCAL_FILE. Raises StopError, StandfastError, OSError."""
    try:
        stored = archive.read(version)
    except DamagedVersionError as damage:
        raise StopError(f"{damage.filename}: {damage.strerror}") from None
    except FileNotFoundError:
        if version == LOCAL_FILE:
            raise
        listed = ", ".join(map(str, _list_stored_versions(archive)))
        raise StopError(
            f"{PROGRAM}: version {version} is not stored on this node; stored versions: {listed}"
        ) from None
    document = parse_or_report(stored.require_secrets() if needs_secrets else stored.data)
    if not isinstance(document, Document):
        raise StopError(render_finding(str(archive.get_path(version)), document))
    return document
