"""The files through which a diskless node learns that a boot server has stored its configuration and its decisions.

The daemon writes an offer. `standfast boot follow-config` sends it to the boot server and writes the server's reply into
the receipt. A node boots with the receipts for what it was given; a node with a disk has none.
"""

from hashlib import sha256

RECEIPT_PATH = "etc/cluster/boot-server.receipt"  # relative to the node's root
OFFER_NAME = "offered"  # in the directory of archived configuration versions
DECISIONS_PATH = "etc/cluster/boot-server.decisions"  # the store file with which a node has booted
DECISIONS_RECEIPT_PATH = "etc/cluster/boot-server.decisions-receipt"
DECISIONS_OFFER_NAME = "offered-decisions"
FILES_RECEIPT_PATH = "etc/cluster/boot-server.files-receipt"  # for the settings in kept_files.py
RACE_RECEIPT_PATH = "etc/cluster/boot-server.race-receipt"  # for the fence race history
RAM_ONLY = "cluster.conf exists only in RAM"  # identifies the warning about a missing receipt


def make_receipt(document: bytes) -> bytes:
    """Return the line with which a boot server confirms that it has stored exactly this content."""
    return f"{sha256(document).hexdigest()}\n".encode()
