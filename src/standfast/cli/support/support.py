"""standfast report --bundle: creates a support bundle with passwords redacted."""

import os
import re
from collections.abc import Iterator, Mapping
from pathlib import Path
from textwrap import wrap

from msgspec import json

from standfast.cli.ledger.query_context import QueryContext, make_query_context
from standfast.cli.support.archive import ArchiveEntry, BundleOutput, build_archive
from standfast.cli.support.gathering import BundleContents, TimeWindow, collect_bundle, identify_local_node
from standfast.cli.support.passwords import Passwords, collect_local_passwords
from standfast.cli.times import TimeError, format_local_time, parse_past_time
from standfast.command_line.declaration import YES, Argument, Command, Invocation, Option, UsageError
from standfast.command_line.interruption import interrupt_on_termination
from standfast.errors import StandfastError
from standfast.operations.daemon_client import make_daemon_client
from standfast.text import replace_unprintable
from standfast.this_machine.new_file import check_destination, write_new_file
from standfast.wire.ledger import DAY_MS
from standfast.wire.paths import PREFIX_VARIABLE

PROGRAM = "standfast report --bundle"
COLUMNS = 110


@Command(
    PROGRAM,
    Argument(
        "[<file>]", "The archive, or its directory (default: ./standfast-CLUSTER-DATE.tar.gz)", default=""
    ),
    Option(
        "--since <time>", 'Start of the period to cover: 22:00, "2026-12-22 22:00", 8h or 3d (default: 24h)'
    ),
    YES,
    Option("--json", "Write no file, and print the archive in Base64 inside a JSON object"),
    description="The bundle contains a report, and the versions, status, logs and configuration of every reachable node. "
    "Run it as root on any node. It does not change the cluster.",
    getopt=True,
)
def main(args: Invocation, here: QueryContext | None = None) -> int:
    """Collect and write the bundle. If the command is interrupted, no files are left behind."""
    if args.json and args.file:
        raise UsageError("--json prints the archive, so it takes no file")
    with interrupt_on_termination():
        return _write_bundle(args, here or make_query_context(args.environ))


def _write_bundle(args: Invocation, here: QueryContext) -> int:
    def say(text: str) -> None:
        (args.print_error if args.json else args.print_line)(replace_unprintable(text))

    try:
        now_ms = here.now_ms()
        since_ms = parse_past_time(args.since, now_ms) if args.since is not None else now_ms - DAY_MS
        passwords = _load_passwords_to_redact(args.environ)
        source = identify_local_node(make_daemon_client(args.environ), args.environ)
        directory = f"standfast-{_sanitize_file_name(source.cluster)}-{re.sub('[^0-9]', '', format_local_time(now_ms))[:12]}"
        path = _choose_archive_path(args.file, f"{directory}.tar.gz")
        if not args.json:
            check_destination(path)
        say("Collecting diagnostics from the nodes; this can take a minute")
        if source.daemon_error:
            say(f"Only this node is included: {source.daemon_error}")
        gathering = collect_bundle(args.environ, source, TimeWindow(since_ms, now_ms), passwords, say)
        data = build_archive(directory, gathering.contents, now_ms // 1000)
        if args.json:
            args.print_line(json.encode(BundleOutput(path.name, data)).decode())
            return 0
        args.out.writelines(
            f"{line}\n"
            for line in render_bundle_listing(gathering, path, len(data), format_local_time(since_ms))
        )
        args.out.flush()
        if not args.confirm("\nWrite it?"):
            args.print_error("nothing was written")
            return 1
        write_new_file(path, data)
    except (TimeError, StandfastError) as failure:
        args.print_error(failure)
        return 1
    args.out.writelines(f"{line}\n" for line in _render_next_steps(path))
    return 0


def render_bundle_listing(gathering: BundleContents, path: Path, length: int, since: str) -> Iterator[str]:
    """Yield the lines that say what will be in the archive, and what will not."""
    yield f"\n{path} ({format_size(length)}) will cover the period since {since}:\n"
    common = [content for content in gathering.contents if "/" not in content.name]
    yield from (f"{format_size(len(content.data)):>10}  {content.name}" for content in common)
    for node, text in gathering.nodes:
        own = _list_node_files(gathering, node)
        if not own:
            yield f"{'-':>10}  {replace_unprintable(node)}: {replace_unprintable(text)}"
            continue
        yield f"{format_size(sum(len(content.data) for content in own)):>10}  {replace_unprintable(node)}/"
        names = ", ".join(_format_name_and_size(content, node) for content in own)
        yield from wrap(names, COLUMNS, initial_indent=" " * 14, subsequent_indent=" " * 14)
    if gathering.remarks:
        yield "\nLeft out:"
        yield from (f"  {replace_unprintable(remark)}" for remark in gathering.remarks)
    if any(not _list_node_files(gathering, node) for node, _ in gathering.nodes):
        yield "\nRun this command on each missing node as well; it works without the cluster."
    yield "\nPasswords are redacted. Names and addresses of machines, services and people are not."


def _list_node_files(gathering: BundleContents, node: str) -> list[ArchiveEntry]:
    return [content for content in gathering.contents if content.name.startswith(f"{node}/")]


def format_size(length: int) -> str:
    """Format a byte count in human-readable units."""
    return f"{length / 1e6:.1f} MB" if length >= 1e6 else f"{max(1, round(length / 1000))} kB"


def _format_name_and_size(content: ArchiveEntry, node: str) -> str:
    return f"{replace_unprintable(content.name.removeprefix(f'{node}/'))} ({format_size(len(content.data))})"


def _render_next_steps(path: Path) -> Iterator[str]:
    yield f"\nWrote {path}; only you can read it."
    yield f"Inspect it with: tar -xzf {path}"
    yield "Send it to your support contact, then delete it. Its README.txt describes the contents."


def _load_passwords_to_redact(environ: Mapping[str, str]) -> Passwords:
    """Return the passwords. Raises RootNeededError if they cannot be read, and so could not be redacted."""
    if os.geteuid() != 0 and not environ.get(PREFIX_VARIABLE):
        raise RootNeededError(
            "only root can read the logs and the configuration; run it as root", code="root-needed"
        )
    try:
        return collect_local_passwords(environ)
    except OSError as failure:
        text = (
            f"{failure.filename}: {failure.strerror}; it is needed to redact passwords, so run this as root"
        )
        raise RootNeededError(text, code="root-needed") from failure


class RootNeededError(StandfastError):
    """The support bundle needs files that only root can read."""


def _choose_archive_path(given: str, name: str) -> Path:
    path = Path(given or name).absolute()
    return path / name if path.is_dir() else path


def _sanitize_file_name(name: str) -> str:
    return re.sub(r"[^\w.-]+", "-", name, flags=re.ASCII).strip("-.")[:64] or "cluster"
