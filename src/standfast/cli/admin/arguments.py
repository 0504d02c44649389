"""The arguments, options and output that the editing commands have in common."""

import re
import shlex
from collections.abc import Callable, Iterable, Sequence
lazy import getpass

from msgspec import json

from standfast.cli.admin.change import CHANGE_OPTIONS, FILE_OPTION, FORCE, change_config
from standfast.cli.admin.change_outcome import ROLLBACK_ON_FAILURE
from standfast.cli.admin.pacemaker_settings import explain_pacemaker_setting
from standfast.command_line.declaration import JSON, Argument, Invocation, UsageError
from standfast.conf.edit.named_edits import MissingElementError, Settings
from standfast.conf.edit.refusals import XML_NAME, check_xml_characters, make_edit_error
from standfast.conf.service_attributes import parse_dependency
from standfast.conf.syntax.document import Document
from standfast.text import format_table, replace_unprintable
from standfast.this_machine.conf_file import read_file
lazy from standfast.operations.config.preferred_move import PreferredMove

VALUE_BYTES_MAX = 4096  # of a value that is read from a file
SETTING_HELP = (
    "KEY=VALUE; KEY= to unset; KEY@FILE to read the value from a file, or KEY@- from standard input"
)
SETTINGS = Argument("[<setting>...]", SETTING_HELP)
REQUIRED_SETTINGS = Argument("<setting>...", SETTING_HELP)
SERVICE = Argument("<service>", "A service, or vm:NAME for a virtual machine")
EDIT_OPTIONS = (*CHANGE_OPTIONS, ROLLBACK_ON_FAILURE, FORCE)
LIST_OPTIONS = (JSON, FILE_OPTION)

MISTAKE_CODES = frozenset(
    (
        *("I54", "I58", "I59", "I60", "I71"),  # unknown names
        *("I52", "I53", "I55", "I81", "I90", "I112", "I136"),  # invalid values
        *("I56", "I102", "I134"),  # incomplete resources
        *("I41", "I78", "I104", "I105"),  # fencing that would not work
    )
)
_PCS_KEYWORDS = {
    "op": "give an operation's times as settings, such as monitor.interval=10s",
    "meta": "give a service's settings as KEY=VALUE after its name",
}
_SETTING = re.compile(r"([^=@]+)([=@])(.*)", re.DOTALL)


def run_edit(
    args: Invocation,
    edit: Callable[[Document], Document],
    move: PreferredMove | None = None,
    *,
    service: str | None = None,
) -> int:
    """Apply an edit, refusing likely mistakes unless --force is given, and return the exit status.

    --wait covers the services in the plan and `service`, by default the command's <service>.
    """
    awaited = parse_dependency(args.values.get("service", "") if service is None else service)

    def check_and_edit(document: Document) -> Document:
        for word in () if args.values.get("force") else args.argv:
            key, _, value = word.partition("=")
            if value and (problem := explain_pacemaker_setting(key)):
                raise make_edit_error(problem)
        return edit(document)

    return change_config(
        args, check_and_edit, services=[awaited] if awaited else [], refused_codes=MISTAKE_CODES, move=move
    )


def run_removal(args: Invocation, remove: Callable[[Document], Document]) -> int:
    """Like `run_edit`, but only warn if there is nothing to remove."""

    def remove_if_present(document: Document) -> Document:
        try:
            return remove(document)
        except MissingElementError as error:
            args.print_error(f"warning: {replace_unprintable(str(error))}")
            return document

    return run_edit(args, remove_if_present)


def parse_settings(args: Invocation, words: Iterable[str], *, has_free_keys: bool = False) -> dict[str, str]:
    """Parse KEY=VALUE and KEY@FILE arguments. Keys must be valid attribute names, unless the edit resolves them."""
    settings: dict[str, str] = {}
    for word in words:
        if not (match := _SETTING.fullmatch(word)):
            raise UsageError(
                f'"{replace_unprintable(word)}" is not a setting; {_PCS_KEYWORDS.get(word, "use KEY=VALUE")}'
            )
        key, separator, value = match.groups()
        if not has_free_keys and not XML_NAME.fullmatch(key):
            raise UsageError(f'invalid setting name "{replace_unprintable(key)}"')
        check_xml_characters(key, "the name of a setting")
        if key in settings:
            raise UsageError(f'"{key}" is given twice')
        settings[key] = value if separator == "=" else _read_value(args, key, value)
        check_xml_characters(settings[key], f'value of "{key}"')
    return settings


def split_names_and_settings(
    args: Invocation, words: Sequence[str]
) -> tuple[tuple[str, ...], dict[str, str]]:
    """Separate plain names from KEY=VALUE arguments."""
    return tuple(word for word in words if "=" not in word), parse_settings(
        args, (word for word in words if "=" in word)
    )


def format_settings(settings: Settings) -> str:
    """Return settings as they are typed in a shell."""
    return " ".join(f"{key}={shlex.quote(value)}" for key, value in settings.items())


def print_listing(
    args: Invocation, data: object, rows: Iterable[Sequence[str]], *, if_empty: str = ""
) -> int:
    """Print `data` with --json, and otherwise `rows` in aligned columns, or on a terminal `if_empty`. Return 0."""
    if args.json:
        args.print_line(json.encode(data).decode())
        return 0
    table = [[replace_unprintable(cell) for cell in row] for row in rows]
    args.out.write(f"{if_empty}\n" if if_empty and not data and args.is_for_terminal else format_table(table))
    return 0


def _read_value(args: Invocation, key: str, source: str) -> str:
    where = f"cannot read {key} from {'standard input' if source == '-' else source}"
    try:
        if source != "-":
            text = read_file(source, VALUE_BYTES_MAX).decode()
        elif args.stdin is not None and args.stdin.isatty():
            text = getpass.getpass(f"{key}: ")
        else:
            text = args.stdin.readline(VALUE_BYTES_MAX + 1) if args.stdin else ""
    except OSError as error:
        raise make_edit_error(f"{where}: {error.strerror}") from error
    except UnicodeError, EOFError:
        text = ""
    value = text.removeprefix("\ufeff").rstrip("\r\n")
    if len(value.splitlines()) != 1 or len(text.encode(errors="replace")) > VALUE_BYTES_MAX:
        raise make_edit_error(f"{where}: expected one line of UTF-8 text of at most {VALUE_BYTES_MAX} bytes")
    return value
