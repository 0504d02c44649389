"""Keeps secrets in tasks from those who may only view a cluster: who may read the output, and masked command lines.

Pure.
"""

import shlex
from collections.abc import Sequence
from itertools import pairwise

from standfast.command_line.remote_access import ARGUMENT_BYTES_MAX, ARGUMENTS_MAX, get_required_permission
from standfast.command_line.table import list_subcommands
from standfast.conf.redact import HIDDEN, is_secret, redact_value
from standfast.console.work.task import Task
from standfast.wire.management.ricci import Right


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
    """Return a command line as it is typed, with its secrets masked."""
    return redact_value(shlex.join(mask_arguments(arguments)))


def mask_arguments(arguments: Sequence[str]) -> list[str]:
    """Return the words of a command line with their secrets masked, and without what exceeds the limits."""
    words = (word[:ARGUMENT_BYTES_MAX] for word in arguments[:ARGUMENTS_MAX])
    return [_mask_word(word, before) for before, word in pairwise(("", *words))]


def _mask_word(word: str, before: str) -> str:
    if before.startswith("--") and "=" not in before and _is_secret_name(before):
        return HIDDEN
    key, _, value = word.partition("=")
    if value and _is_secret_name(key):
        return f"{key}={HIDDEN}"
    return redact_value(f"{key}={redact_value(value, key)}" if value else word)


def _is_secret_name(name: str) -> bool:
    """Whether an option or a setting holds a secret. The value of --pair contains a pairing code, and a command may."""
    return name in {"--pair", "--command", "--restore-command"} or is_secret(
        name.lstrip("-").rpartition(".")[2], ""
    )
