"""The edits of cluster.conf that `standfast storage` makes."""

from collections.abc import Mapping

from standfast.conf.edit.node_edits import PAIR
from standfast.conf.edit.refusals import make_edit_error
from standfast.conf.edit.splice import append_at_path, append_child, change_attributes, edit_document
from standfast.conf.messaging_build import find_quorum_device, list_node_elements
from standfast.conf.model import StorageFeature
from standfast.conf.nodes import read_node_votes
from standfast.conf.storage.dlm import needs_sctp
from standfast.conf.storage.features import SECTIONS, find_enabled_section
from standfast.conf.syntax.document import Document, Element


def enable_feature(document: Document, feature: StorageFeature) -> Document:
    """Enable a feature and what it requires: several links need SCTP, and a quorum disk replaces two-node mode."""
    if feature is StorageFeature.LVM:
        document = enable_feature(document, StorageFeature.DLM)
    elif feature is StorageFeature.DLM:
        # A running lock manager keeps its protocol, which only a full stop can change.
        if needs_sctp(document.root) and find_enabled_section(document.root, feature) is None:
            document = change_section(document, "dlm", {"protocol": "sctp"})
    elif feature is StorageFeature.QUORUM_DISK:
        if find_quorum_device(document.root) is not None:
            raise make_edit_error(
                'the cluster already uses a quorum server; remove <quorumd model="net"> first'
            )
        document = change_section(document, "cman", dict.fromkeys(dict(PAIR)))
    return change_section(document, SECTIONS[feature], {"enabled": "1"})


def disable_feature(document: Document, feature: StorageFeature) -> Document:
    """Disable a feature and keep its settings. Without a quorum disk, two nodes return to two-node mode."""
    if feature is StorageFeature.QUORUM_DISK:
        is_pair = [read_node_votes(node) for node in list_node_elements(document.root)] == [1, 1]
        document = change_section(document, "cman", dict(PAIR) if is_pair else {"expected_votes": None})
    return change_section(document, SECTIONS[feature], {"enabled": "0"})


def add_mount(document: Document, device: str, mountpoint: str, options: str) -> Document:
    """Declare a GFS2 file system that all nodes mount."""
    given = (("device", device), ("mountpoint", mountpoint), ("options", options))
    mount = Element(name="mount", attributes=tuple(pair for pair in given if pair[1]))
    return edit_document(document, append_at_path(document, document.root, ("dlm",), mount))


def change_section(document: Document, name: str, changes: Mapping[str, str | None]) -> Document:
    """Set attributes of a top-level section, creating it if necessary. None removes an attribute."""
    if (section := document.root.find_child(name)) is not None:
        return edit_document(document, *change_attributes(document, section, changes))
    new = Element(name=name, attributes=tuple((key, value) for key, value in changes.items() if value))
    return edit_document(document, append_child(document, document.root, new)) if new.attributes else document
