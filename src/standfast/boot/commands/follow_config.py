"""standfast boot follow-config: runs on a node, for a boot server, and sends it the active cluster.conf and decisions.

It writes one JSON object per line (see `NodeOffer`), reads the server's receipts from standard input, and ends at EOF.
"""

import os
import select
import sys
from pathlib import Path

from msgspec import json

from standfast.boot.site.paths import BootPaths
from standfast.cluster.store.boot_decisions import (
    BootDecisions,
    decode_boot_decisions,
    make_decisions_receipt,
)
from standfast.command_line.declaration import Command, Invocation
from standfast.decoding import UnreadableError
from standfast.linux.file_replacement import replace_file
from standfast.linux.files import read_file
from standfast.node.directory_events import open_directory_events, read_directory_events, watch_directory
from standfast.node.files.cluster_conf import parse_config_version
from standfast.wire.boot_receipt import (
    DECISIONS_OFFER_NAME,
    DECISIONS_RECEIPT_PATH,
    OFFER_NAME,
    RECEIPT_PATH,
    make_receipt,
)
from standfast.wire.paths import VERSION_SUFFIX, list_config_versions, paths_under

RESEND_S = 10.0  # after which an unconfirmed offer is sent again


@Command(
    "standfast boot follow-config",
    description="A boot server runs this command on a node to receive each version as it becomes active.",
)
def main(args: Invocation, paths: BootPaths) -> int:
    """Send the active configuration, then each change, until the boot server disconnects."""
    root, versions = Path(paths.prefix or "/"), Path(paths_under(paths.prefix).versions)
    versions.mkdir(mode=0o700, parents=True, exist_ok=True)
    events = open_directory_events()
    watch_directory(events, versions)
    sent, received = None, b""
    pending: dict[bytes, Path] = {}  # the awaited receipts, and the file for each
    while True:
        document, decisions = _read_current_config(versions), _read_offered_decisions(versions)
        if document and (document, decisions) != sent:
            line = {"version": parse_config_version(document) or 0, "text": document.decode(errors="replace")}
            args.out.write(
                json.encode(line | ({"decisions": decisions} if decisions else {})).decode() + "\n"
            )
            args.out.flush()
            sent, received = (document, decisions), b""
            pending = {make_receipt(document): root / RECEIPT_PATH}
            if decisions:
                pending[make_decisions_receipt(decisions.records)] = root / DECISIONS_RECEIPT_PATH
            # A receipt marks a node as diskless, so only its boot may create the file.
            pending = {receipt: file for receipt, file in pending.items() if file.exists()}
        for receipt in [receipt for receipt in pending if receipt in received]:
            replace_file(pending.pop(receipt), receipt)
        ready, _unused, _none = select.select((events, sys.stdin), (), (), RESEND_S if pending else None)
        if not ready:
            sent = None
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
