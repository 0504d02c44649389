"""standfast boot follow-config: runs on a node, for a boot server, and sends it cluster.conf, decisions and kept files.

It writes one JSON object per line (see `NodeOffer`), reads the server's receipts from standard input, and ends at EOF.
"""

import os
import select
import sys
import time
from contextlib import suppress
from pathlib import Path

from msgspec import json

from standfast.boot.site.paths import BootPaths
from standfast.cluster.store.boot_decisions import (
    BootDecisions,
    decode_boot_decisions,
    make_decisions_receipt,
)
from standfast.command_line.declaration import Command, Invocation
from standfast.decoding import UnreadableError, from_json
from standfast.fencing.two_node_race import RaceHistory
from standfast.linux import diskless_node
from standfast.linux.file_replacement import replace_file
from standfast.linux.files import read_file
from standfast.node.directory_events import open_directory_events, read_directory_events, watch_directory
from standfast.node.files.boot_and_epoch import read_boot_id
from standfast.node.files.cluster_conf import parse_config_version
from standfast.text import replace_unprintable
from standfast.wire.boot_receipt import (
    DECISIONS_OFFER_NAME,
    DECISIONS_RECEIPT_PATH,
    FILES_RECEIPT_PATH,
    OFFER_NAME,
    RECEIPT_PATH,
    make_receipt,
)
from standfast.wire.kept_files import RACE_HISTORY, SETTINGS, Keeping, NodeFileReport
from standfast.wire.paths import VERSION_SUFFIX, list_config_versions, paths_under

RESEND_S = 10.0  # after which an unconfirmed offer is sent again
SCAN_S = 2.0  # between two searches for changed files; a new file in a watched directory is found at once
SECRET_MARK = "run/standfast-root/has-secret"  # see boot/image/first_stage.sh


class _FileReporter:
    """Reports this node's kept files, and reads them again only when one has changed."""

    def __init__(self, prefix: str) -> None:
        self._prefix = prefix
        self._versions: object = None
        self._report = NodeFileReport()

    def build_report(self) -> NodeFileReport:
        """Return the current report. Raises OSError."""
        written = diskless_node.list_written_files(self._prefix, {*SETTINGS, Keeping.FENCING})
        unstored = diskless_node.list_written_files(self._prefix, {Keeping.OVERLAY}).keys()
        versions = [(path, facts.st_ino, facts.st_size, facts.st_ctime_ns) for path, facts in written.items()]
        if (versions, unstored) != self._versions:
            files = {file.path: file for file in diskless_node.read_written_files(self._prefix, written)}
            history = _decode_race_history(files[RACE_HISTORY].data) if RACE_HISTORY in files else None
            self._versions = versions, unstored
            self._report = NodeFileReport(
                files=tuple(files[path] for path in sorted(files)),
                unstored=tuple(map(replace_unprintable, sorted({*unstored, *written} - files.keys()))),
                has_met_peer=history is not None and history.settled_boot == read_boot_id(""),
                has_secret=Path(self._prefix or "/", SECRET_MARK).exists(),
            )
        return self._report


def _decode_race_history(data: bytes) -> RaceHistory | None:
    with suppress(UnreadableError):
        return from_json(data, RaceHistory, bytes_max=diskless_node.BYTES_MAX)
    return None


@Command(
    "standfast boot follow-config",
    description="A boot server runs this command on a node to receive each version as it becomes active.",
)
def main(args: Invocation, paths: BootPaths) -> int:
    """Send the active configuration, then each change, until the boot server disconnects."""
    root, versions = Path(paths.prefix or "/"), Path(paths_under(paths.prefix).versions)
    versions.mkdir(mode=0o700, parents=True, exist_ok=True)
    events = open_directory_events()
    for directory in (versions, versions.parent, Path(paths.cluster_conf).parent):
        with suppress(FileNotFoundError):
            watch_directory(events, directory)
    reporter, sent, sent_s, received = _FileReporter(paths.prefix), None, 0.0, b""
    pending: dict[bytes, Path] = {}  # the awaited receipts, and the file for each
    unjudged: NodeFileReport | None = None  # the report whose race history awaits an answer
    while True:
        document, decisions = _read_current_config(versions), _read_offered_decisions(versions)
        kept = reporter.build_report() if (root / FILES_RECEIPT_PATH).exists() else None
        is_overdue = bool(pending or unjudged) and time.monotonic() > sent_s + RESEND_S
        if document and (is_overdue or (document, decisions, kept) != sent):
            line = {"version": parse_config_version(document) or 0, "text": document.decode(errors="replace")}
            optional = {name: part for name, part in (("decisions", decisions), ("kept", kept)) if part}
            args.out.write(json.encode(line | optional).decode() + "\n")
            args.out.flush()
            sent, sent_s, received = (document, decisions, kept), time.monotonic(), b""
            pending, unjudged = {make_receipt(document): root / RECEIPT_PATH}, kept
            if decisions:
                pending[make_decisions_receipt(decisions.records)] = root / DECISIONS_RECEIPT_PATH
            if kept:
                pending[diskless_node.make_files_receipt(kept.files)] = root / FILES_RECEIPT_PATH
            # A receipt marks a node as diskless, so only its boot may create the file.
            pending = {receipt: file for receipt, file in pending.items() if file.exists()}
        for receipt in [receipt for receipt in pending if receipt in received]:
            replace_file(pending.pop(receipt), receipt)
        if unjudged and diskless_node.record_race_answer(paths.prefix, unjudged.files, received):
            unjudged = None
        ready, _unused, _none = select.select((events, sys.stdin), (), (), SCAN_S)
        if sys.stdin in ready:
            if not (data := os.read(sys.stdin.fileno(), 4096)):
                return 0
            received = received[-4096:] + data
        read_directory_events(events)


def _read_offered_decisions(versions: Path) -> BootDecisions | None:
    try:
        return decode_boot_decisions(read_file(versions / DECISIONS_OFFER_NAME))
    except FileNotFoundError, UnreadableError:
        return None


def _read_current_config(versions: Path) -> bytes:
    """Return the configuration that the daemon offers, else the newest archived one, else b""."""
    if (versions / OFFER_NAME).exists():
        return read_file(versions / OFFER_NAME)
    newest = max(list_config_versions(file.name for file in versions.iterdir()), default=0)
    return read_file(versions / f"{newest}{VERSION_SUFFIX}") if newest else b""
