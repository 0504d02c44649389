"""Helpers for tests of edits."""

from standfast.conf.edit.versions import increment_config_version
from standfast.conf.syntax.document import Document
from standfast.conf.syntax.parse import parse


def draft(text: str) -> Document:
    return parse("cluster.conf", text.encode())


def saved(edited: Document) -> str:
    """Return the text that ccs_tool writes after an edit."""
    return increment_config_version(edited).text
