"""standfast boot follow-config: runs on a node, for a boot server, and sends it each cluster.conf that becomes active.

It writes one JSON object per line (`version` and `text`), reads the server's receipts from standard input, and ends at EOF.
"""

import os
import select
import sys
from pathlib import Path

from msgspec import json

from standfast.boot.site.paths import BootPaths
from standfast.command_line.declaration import Command, Invocation
from standfast.linux.file_replacement import replace_file
from standfast.linux.files import read_file
from standfast.node.directory_events import open_directory_events, read_directory_events, watch_directory
from standfast.node.files.cluster_conf import parse_config_version
from standfast.wire.boot_receipt import OFFER_NAME, RECEIPT_PATH, make_receipt
from standfast.wire.paths import VERSION_SUFFIX, list_config_versions, paths_under

RESEND_S = 10.0  # after which an unconfirmed configuration is sent again


@Command(
    "standfast boot follow-config",
    description="A boot server runs this command on a node to receive each version as it becomes active.",
)
def main(args: Invocation, paths: BootPaths) -> int:
    """Send the active configuration, then each change, until the boot server disconnects."""
    prefix = paths.prefix
    versions, receipt_file = Path(paths_under(prefix).versions), Path(prefix or "/", RECEIPT_PATH)
    versions.mkdir(mode=0o700, parents=True, exist_ok=True)
    events = open_directory_events()
    watch_directory(events, versions)
    sent, received, is_pending = b"", b"", False
    while True:
        document = _read_current_config(versions)
        receipt = make_receipt(document)
        if document and document != sent:
            line = {"version": parse_config_version(document) or 0, "text": document.decode(errors="replace")}
            args.out.write(json.encode(line).decode() + "\n")
            args.out.flush()
            # A boot server of an earlier release neither installs a receipt nor replies.
            sent, received, is_pending = document, b"", receipt_file.exists()
        elif is_pending and received.endswith(receipt):
            replace_file(receipt_file, receipt)
            is_pending = False
        ready, _unused, _none = select.select((events, sys.stdin), (), (), RESEND_S if is_pending else None)
        if not ready:
            sent = b""
        if sys.stdin in ready:
            if not (data := os.read(sys.stdin.fileno(), 4096)):
                return 0
            received = received[-len(receipt) :] + data
        read_directory_events(events)


def _read_current_config(versions: Path) -> bytes:
    """Return the configuration that the daemon offers, else the newest archived one, else b""."""
    if (versions / OFFER_NAME).exists():
        return read_file(versions / OFFER_NAME)
    newest = max(list_config_versions(file.name for file in versions.iterdir()), default=0)
    return read_file(versions / f"{newest}{VERSION_SUFFIX}") if newest else b""
