"""Suggests a command or an option in place of a misspelt or misplaced one, or of one of another program.

A wrong suggestion is worse than none, because it may be run. A command is therefore suggested only for the kind of object
that the user named, never because its verb alone matches.
"""

from collections.abc import Iterable, Sequence
from difflib import get_close_matches
from itertools import chain, takewhile
from typing import NamedTuple

from standfast.command_line.declaration import Command, load_command
from standfast.command_line.known_guesses import (
    CHANGING_VERBS,
    GENERIC_VERBS,
    GUESSES,
    LISTINGS,
    NOTES,
    OBJECTS,
    OPTION_HINTS,
    PCS_EQUIVALENTS,
    PCS_GROUPS,
    READING_VERBS,
)
from standfast.command_line.table import MAIN_PROGRAM, list_command_names, list_forms, list_subcommands

LIKENESS_MIN = 0.75  # of 1: accepts two swapped letters in four, but not "before" for "force"
PREFIXED_LIKENESS_MIN = 0.6  # for an option with the same first two letters

_EQUIVALENTS = PCS_EQUIVALENTS | GUESSES
_CLUSTER_WIDE_GROUPS = ("", "cluster", "config")
_NAMED_OBJECTS = ("service", "node", "replica")
_FILE_SUFFIXES = (".conf", ".gz", ".json", ".tar", ".tgz", ".xml")


class _Hint(NamedTuple):
    """A subcommand without the program's name, and a sentence about it. Either can be empty."""

    command: str
    note: str = ""


def describe_unknown_command(parent: str, words: Sequence[str]) -> str:
    """Return the error for `words`, the first of which is not a subcommand of `parent`."""
    group = parent.partition(" ")[2]
    operands = [words[0].lower(), *takewhile(lambda word: not word.startswith("-"), words[1:])]
    error = f'unknown command "{words[0]}"'
    if hint := _find_hint(group, operands):
        ending = _format_question([f"{MAIN_PROGRAM} {hint.command}"]) if hint.command else "."
        return f"{error}{ending} {hint.note}".rstrip()
    if similar := _find_misspelt_subcommand(parent, operands[0]):
        return error + _format_question(similar)
    if (equivalent := PCS_EQUIVALENTS.get(group, "")).startswith(f"{group} "):
        # pcs has the argument in place of our subcommand.
        return error + _format_question([f"{MAIN_PROGRAM} {equivalent} {words[0]}"])
    return error


def describe_unknown_option(command: Command, name: str, flag: str) -> str:
    """Return the error for an option that `command`, called as `name`, does not have."""
    if hint := OPTION_HINTS.get(f"{name.partition(' ')[2]} {flag}"):
        return f'unknown option "{flag}"; {hint}'
    if command.with_arguments and flag in _list_flags(other := load_command(command.with_arguments)):
        return f'option "{flag}" requires <{other.arguments[0].placeholder}>'
    for form in list_forms(name):
        if flag in _list_flags(load_command(form)):
            return f'option "{flag}" requires {form.rpartition(" ")[2]}'
    flags = [*_list_flags(command), *(form.rpartition(" ")[2] for form in list_forms(name))]
    long_flags = {known_flag[2:]: known_flag for known_flag in flags if known_flag.startswith("--")}
    word = flag.lstrip("-")
    alike = [name for name in long_flags if name[:2] == word[:2]]
    found = _find_typo(word, long_flags) or get_close_matches(word, alike, 1, PREFIXED_LIKENESS_MIN)
    similar = [long_flags[name] for name in found]
    return f'unknown option "{flag}"{_format_question(similar)}'


def describe_choices(word: str, choices: Sequence[str]) -> str:
    """Return the remedy for a word that is not one of the choices."""
    if "prefer" in choices and word in ("avoid", "avoids", "ban"):
        return 'use "standfast service ban SERVICE NODE", and "standfast service clear" to undo it'
    return f"choose one of {', '.join(choices)}"


def _find_hint(group: str, words: Sequence[str]) -> _Hint | None:
    """Return the command that `words` mean after the command `group`, which is "" for the program itself."""
    first, *rest = words
    if hint := _look_up(group, words[:3]) if rest[1:] else None:
        return hint
    if hint := _look_up(group, words[:2]) if rest else None:
        return hint
    if (target := _find_object(group, first)) and (
        group in _CLUSTER_WIDE_GROUPS or target.startswith(f"{group} ")
    ):
        return _look_up(group, [first]) or _find_action(target, rest or ["list"]) or _Hint(target)
    verb, _, noun = first.partition("-")  # as in "list-units"
    if _find_object(group, noun):
        first, rest = verb, [noun, *rest]
    if rest and (target := _find_object(group, rest[0])):
        if group in _CLUSTER_WIDE_GROUPS or f"{target} ".startswith(f"{group} "):
            return _find_action(target, [first, *rest[1:]])
        if _list_synonyms(first):  # after a specific verb, the word is more likely the name of an object
            is_related = group in ("service", "node") and first in READING_VERBS
            return _find_action(target, [first, *rest[1:]]) if is_related or target == "resource" else None
    if group:
        return _find_action(group, words)
    if verb == "why":  # as in "why-offline"
        return _Hint(verb)
    return _look_up("", [first]) or _find_command_by_verb(first, rest)


def _look_up(group: str, words: Sequence[str]) -> _Hint | None:
    """Return the known guess that consists of exactly these words in `group`, or in the corresponding group of pcs."""
    for prefix in (group, PCS_GROUPS.get(group, group)):
        key = " ".join((prefix, *words)).lstrip()
        if key in _EQUIVALENTS or key in NOTES:
            return _Hint(_EQUIVALENTS.get(key, ""), NOTES.get(key, ""))
    return None


def _find_object(group: str, word: str) -> str | None:
    """Return the command for the kind of object that `word` names, as in "nodes" or "service/web"."""
    noun = word.partition("/")[0]
    for name in (noun, noun.removesuffix("s")):
        if group and list_subcommands(f"{MAIN_PROGRAM} {group} {name}"):
            return f"{group} {name}"
    return OBJECTS.get(noun) or OBJECTS.get(noun.removesuffix("s"))


def _find_action(group: str, words: Sequence[str]) -> _Hint | None:
    """Return the command that applies the verb `words[0]` to the objects of `group`, and to no others."""
    verb, *rest = words
    if not (known := list_subcommands(f"{MAIN_PROGRAM} {group}")):
        fits = verb in READING_VERBS or (group == "console" and _list_synonyms(verb))
        return _Hint(group, NOTES.get(group, "")) if fits or verb == "passwd" else None
    if verb in known and (rest or verb not in READING_VERBS or "list" not in known):
        command = f"{group} {verb}"
        return (_find_action(command, rest) if rest else None) or _Hint(command)
    if rest and rest[0] in known and verb not in known:
        if list_subcommands(f"{MAIN_PROGRAM} {group} {rest[0]}"):
            return _find_action(f"{group} {rest[0]}", [verb, *rest[1:]])
        return _Hint(f"{group} {rest[0]}") if verb in READING_VERBS and rest[0] in LISTINGS else None
    if verb not in known and (hint := _look_up(group, [verb])):
        return hint
    if group == "cluster" and verb in list_subcommands(MAIN_PROGRAM):
        return _Hint(verb)
    synonyms = _list_synonyms(verb)
    if verb in READING_VERBS and (rest or group == "config"):
        synonyms = ("show", "describe", "get", *synonyms)
    if group == "resource" and verb in READING_VERBS:
        return _find_action("service", words)
    hints = chain(
        (_Hint(f"{group} {synonym}") for synonym in synonyms if synonym in known),
        (_look_up(group, [synonym]) for synonym in synonyms),
    )
    return next(filter(None, hints), None)


def _find_command_by_verb(verb: str, rest: Sequence[str]) -> _Hint | None:
    """Return the hint for a verb without a kind of object. If it fits several kinds, the note names each."""
    has_name = bool(rest) and _is_name(rest[0])
    if _list_synonyms(verb):
        if verb in READING_VERBS and rest and rest[0] in ("status", "version"):
            return _find_action("cluster", rest)
        if not has_name and verb in (*READING_VERBS, *CHANGING_VERBS):
            return _find_action("cluster", [verb, *rest])
        example = _find_action("service", [verb, *rest])
        return example and _Hint(
            "", f'Name the kind of object first, as in "{MAIN_PROGRAM} {example.command}".'
        )
    hints: dict[str, tuple[str, _Hint]] = {}
    for group in _NAMED_OBJECTS if has_name else ("cluster", "config", *_NAMED_OBJECTS):
        if (hint := _find_action(group, [verb])) and hint.command:
            hints.setdefault(hint.command, (group, hint))
    if not hints:
        return None
    others = list(hints.values())
    is_assumed = has_name and others[0][0] == "replica"  # most services are not replicated
    first = _Hint("") if is_assumed else others.pop(0)[1]
    notes = (
        f'For {"a" if group in _NAMED_OBJECTS else "the"} {group}, use "{MAIN_PROGRAM} {hint.command}".'
        for group, hint in others
    )
    return _Hint(first.command, " ".join((first.note, *notes)).strip())


def _is_name(word: str) -> bool:
    """Whether `word` can be the name of a service or a node, as opposed to a file, a number or a setting."""
    return not (set("/=") & set(word) or word.isdigit() or word.endswith(_FILE_SUFFIXES))


def _list_synonyms(verb: str) -> Sequence[str]:
    return next((verbs for verbs in GENERIC_VERBS if verb in verbs), ())


def _find_misspelt_subcommand(parent: str, word: str) -> list[str]:
    """Return the subcommand that `word` abbreviates or misspells, as a list of at most one.

    A word that some command or known guess contains is spelt correctly: "node move" does not mean "node remove".
    Nor is a prefix or a suffix a misspelling: "unset" does not mean "set", nor "remove-all" "remove".
    """
    if _list_synonyms(word) or any(word in name.split() for name in (*list_command_names(), *_EQUIVALENTS)):
        return []
    for with_hidden in (False, True):
        names = list_subcommands(parent, with_hidden=with_hidden)
        alike = (name for name in names if name[0] == word[:1] or sorted(name) == sorted(word))
        if found := _find_typo(word, (name for name in alike if len(word) <= len(name) + 2)):
            return found
    return []


def _find_typo(word: str, known: Iterable[str]) -> list[str]:
    """Return the known word that `word` abbreviates or misspells, as a list of at most one."""
    names, word = sorted(known), word.lower()
    longer = [name for name in names if len(word) > 1 and name.startswith(word)]
    return longer if len(longer) == 1 else get_close_matches(word, names, n=1, cutoff=LIKENESS_MIN)


def _list_flags(command: Command) -> list[str]:
    return [flag for option in command.list_options() if option.text for flag in option.flags]


def _format_question(names: Sequence[str]) -> str:
    quoted = " or ".join(f'"{name}"' for name in names)
    return f"; did you mean {quoted}?" if names else ""
