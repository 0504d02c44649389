"""Adds and removes a quorum server. The edits keep comments, layout and config_version."""

from collections.abc import Mapping

from standfast.conf.edit.amend import remove_element
from standfast.conf.edit.ccs_tool_edits import PAIR, Draft, make_edit_error
from standfast.conf.edit.storage_edits import change_section
from standfast.conf.messaging_build import find_quorum_device, list_node_elements
from standfast.conf.nodes import read_node_votes


def add_quorum_device(draft: Draft, attributes: Mapping[str, str]) -> str:
    """Return the text with a quorum server, which replaces two-node mode, or with its changed attributes."""
    if find_quorum_device(draft.root) is None:
        if draft.root.find_child("quorumd") is not None:
            raise make_edit_error(
                "cluster.conf already has a quorum disk; disable it and remove its <quorumd> first"
            )
        draft = change_section(draft, "cman", dict.fromkeys(dict(PAIR)))
    return change_section(draft, "quorumd", {"model": "net", **attributes}).document.text


def remove_quorum_device(draft: Draft) -> str:
    """Return the text without a quorum server. Two nodes return to two-node mode."""
    if find_quorum_device(draft.root) is None:
        return draft.document.text
    is_pair = [read_node_votes(node) for node in list_node_elements(draft.root)] == [1, 1]
    draft = change_section(draft, "cman", dict(PAIR) if is_pair else {"expected_votes": None})
    device = find_quorum_device(draft.root)
    assert device is not None
    return draft.apply(remove_element(draft, draft.root, device))
