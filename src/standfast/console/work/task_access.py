"""Keeps secrets in tasks from those who may only view a cluster: who may read the output, and masked command lines.

Pure.
"""

import re
import shlex
from collections.abc import Sequence

from standfast.command_line.remote_access import ARGUMENT_BYTES_MAX, ARGUMENTS_MAX, get_required_permission
from standfast.command_line.table import list_subcommands
from standfast.conf.redact import HIDDEN, is_secret, redact_value
from standfast.console.work.task import Task
from standfast.wire.ricci import Right

_PAIRING_CODE = re.compile(r"(--pair[= ][^\s=]*=)\S+")


def can_read_output(task: Task, rights: frozenset[Right]) -> bool:
    """Whether these permissions on the task's cluster allow reading its output.

    Earlier releases stored no permission. Their title is either the command, or a sentence about a change.
    """
    if task.permissions:
        return rights.issuperset(task.permissions)
    if task.title.partition(" ")[0] not in list_subcommands(""):
        return bool(rights - {Right.VIEW})
    try:
        right = None if task.title.endswith("…") else get_required_permission(shlex.split(task.title))
    except ValueError:
        right = None
    return (right or Right.CONFIG) in rights


def format_masked_command(arguments: Sequence[str]) -> str:
    """Return a command line as it is typed, with its secrets masked and without what exceeds the limits."""
    words = (_mask_word(word[:ARGUMENT_BYTES_MAX]) for word in arguments[:ARGUMENTS_MAX])
    return _PAIRING_CODE.sub(rf"\g<1>{HIDDEN}", redact_value(shlex.join(words)))


def _mask_word(word: str) -> str:
    key, _, value = word.partition("=")
    is_masked = value and is_secret(key.lstrip("-").rpartition(".")[2], "")
    return f"{key}={HIDDEN}" if is_masked else redact_value(word)
