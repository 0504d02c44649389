"""Adds and removes a quorum server."""

from collections.abc import Mapping

from standfast.conf.edit.node_edits import PAIR
from standfast.conf.edit.refusals import make_edit_error
from standfast.conf.edit.splice import edit_document, remove_child
from standfast.conf.edit.storage_edits import change_section
from standfast.conf.messaging_build import find_quorum_device, list_node_elements
from standfast.conf.nodes import read_node_votes
from standfast.conf.syntax.document import Document


def add_quorum_device(document: Document, attributes: Mapping[str, str]) -> Document:
    """Add a quorum server, which replaces two-node mode, or change its attributes."""
    if find_quorum_device(document.root) is None:
        if document.root.find_child("quorumd") is not None:
            raise make_edit_error(
                "cluster.conf already has a quorum disk; disable it and remove its <quorumd> first"
            )
        document = change_section(document, "cman", dict.fromkeys(dict(PAIR)))
    return change_section(document, "quorumd", {"model": "net", **attributes})


def remove_quorum_device(document: Document) -> Document:
    """Remove the quorum server. Two nodes return to two-node mode."""
    if find_quorum_device(document.root) is None:
        return document
    is_pair = [read_node_votes(node) for node in list_node_elements(document.root)] == [1, 1]
    document = change_section(document, "cman", dict(PAIR) if is_pair else {"expected_votes": None})
    device = find_quorum_device(document.root)
    assert device is not None
    return edit_document(document, remove_child(document, document.root, device))
