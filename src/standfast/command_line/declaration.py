"""Declares a command's options, arguments and help text, and defines what its function receives.

@Command("standfast node standby", Argument("<node>", "The node"), Option("-n, --plan", "Change nothing"))
def set_standby(args: Invocation) -> int:
    ...  # reads args.node and args.plan
"""

from collections.abc import Callable, Mapping, Sequence
from typing import Any, TextIO

from standfast.command_line.table import MAIN_PROGRAM, get_module_name

_DECLARED: dict[str, Command] = {}


class UsageError(Exception):
    """The command line is invalid. The message and the synopsis are printed, and the command exits with its usage status."""


class Parameter:
    """An option or a positional argument, declared by its `syntax` as the help shows it.

    `<name>` is a value, `<a|b>` a choice, `[...]` optional and `...` repeatable. The value becomes the attribute `key` of
    the Invocation, after `convert`, whose ValueError says what is expected. Without `text`, it is not listed.
    """

    def __init__(
        self,
        syntax: str,
        text: str = "",
        *,
        key: str = "",
        convert: Callable[[str], object] = str,
        default: object = None,
        required: bool = False,
        required_unless: str = "",  # the long option without which an optional argument must be given
        can_abbreviate: bool = True,  # False if that would make an abbreviation of a released option ambiguous
    ) -> None:
        self.required_unless, self.can_abbreviate = required_unless, can_abbreviate
        self.syntax, self.text, self.convert, self.default = syntax, text, convert, default
        self.flags = [word.rstrip(",").partition("[")[0] for word in syntax.split() if word.startswith("-")]
        self.placeholder = syntax.partition("<")[2].partition(">")[0]
        self.choices = self.placeholder.split("|") if "|" in self.placeholder else []
        self.key = key or (self.flags[-1].lstrip("-") if self.flags else self.placeholder).replace("-", "_")
        self.is_repeatable = ">..." in syntax
        self.is_value_optional = "[" in syntax.partition("<")[0]
        self.is_required = required if self.flags else not self.is_value_optional


class Option(Parameter):
    """An option such as "--json" or "-m, --node <node>". If it is given without a value, its value is True.

    An option such as "--node <node> [<setting>...]" also takes the KEY=VALUE and KEY@FILE words that follow it. Its value
    is a list of (value, words) pairs.
    """

    @property
    def takes_settings(self) -> bool:
        """Whether the settings that follow the option belong to it."""
        return self.syntax.endswith("> [<setting>...]")


class Argument(Parameter):
    """A positional argument such as "<service>", "[<file>]" or "<node>..."."""


HELP = Option("-h, --help", "Show this help and exit")
JSON = Option("--json", "Print the result as JSON")
YES = Option("--yes", "Do not ask for confirmation")


class Command:
    """Declares a command of the table. As a decorator, it also registers the function that runs the command.

    Subcommands inherit the options, `getopt` and `usage_status`. A command with subcommands needs no function; if it has
    one, that function calls `Invocation.run_subcommand`. A form inherits from the parent of the command that it is
    a form of.
    """

    implicit_options: Sequence[Option] = (HELP,)

    def __init__(
        self,
        name: str,
        *parameters: Parameter,
        description: str = "",  # paragraphs; those that are indented are shown verbatim
        exit_status: str = "",
        synopsis: Sequence[str] = (),  # replaces the generated one
        exclusive: Sequence[str] = (),  # at most one of these options may be given
        extra_argument_hint: str = "",
        with_arguments: str = "",  # the command that runs in place of this one if there are positional arguments
        getopt: bool = False,  # as in getopt(3), long options may be abbreviated and values may begin with "-"
        inherits: bool = True,  # False if the parent's options and function do not apply
        usage_status: int = 0,  # by default 2, or 1 with `getopt`
        raw_after: int | None = None,  # options are not recognized after this many positional arguments
        find_implied: Callable[[Sequence[str]], str]
        | None = None,  # the subcommand that these words omit, or ""
    ) -> None:
        self.name, self.exit_status, self.synopsis = name, exit_status, synopsis
        self.find_implied, self.with_arguments, self.inherits = find_implied, with_arguments, inherits
        self.paragraphs = description.split("\n\n") if description else []
        self.options = [parameter for parameter in parameters if isinstance(parameter, Option)]
        self.arguments = [parameter for parameter in parameters if isinstance(parameter, Argument)]
        self.exclusive, self.extra_argument_hint, self.raw_after = exclusive, extra_argument_hint, raw_after
        self.getopt, self.usage_status = getopt, usage_status or int(getopt)
        self.handler: Callable[..., int] | None = None
        _DECLARED[self.name] = self

    def __call__[Handler: Callable[..., int]](self, handler: Handler) -> Handler:
        """Register `handler`, which takes an Invocation and returns the exit status."""
        self.handler = handler
        return handler

    def list_ancestors_and_self(self) -> list[Command]:
        """Return the commands that this one inherits from, outermost first, and then itself. A program passes nothing on."""
        parent = self.name.partition(" --")[0].rpartition(" ")[0]
        if not self.inherits or " " not in parent:
            return [self]
        return [*load_command(parent).list_ancestors_and_self(), self]

    def list_options(self) -> list[Option]:
        """Return the command's own and inherited options."""
        return [
            *(option for command in reversed(self.list_ancestors_and_self()) for option in command.options),
            *self.implicit_options,
        ]


def load_command(name: str) -> Command:
    """Return the declaration of a command in the table, importing its module if necessary."""
    if name not in _DECLARED:
        __import__(get_module_name(name))
    return _DECLARED[name]


class Invocation:
    """One run of a command: its streams and environment, and an attribute for each declared parameter."""

    def __init__(
        self, command: Command, out: TextIO, err: TextIO, stdin: TextIO | None, environ: Mapping[str, str]
    ) -> None:
        self.command, self.out, self.err, self.stdin, self.environ = command, out, err, stdin, environ
        self.command_name = command.name  # the name by which it was called, for messages
        self.argv: Sequence[str] = ()  # the words after the command's name
        self.given: dict[str, str] = {}  # the options that were given, with their unconverted values
        self.values: dict[str, Any] = {}
        self._depth = -1

    def __getattr__(self, key: str) -> Any:
        if key not in self.values:
            raise AttributeError(f'"{self.command.name}" declares no parameter "{key}"')
        return self.values[key]

    @property
    def subcommand(self) -> str:
        """The last word of the command's name."""
        return self.command.name.rpartition(" ")[2]

    @property
    def is_interactive(self) -> bool:
        """Whether both standard input and standard output are a terminal."""
        return self.stdin is not None and self.stdin.isatty() and self.out.isatty()

    @property
    def is_for_terminal(self) -> bool:
        """Whether a person reads the output, which is then free to change."""
        return self.out.isatty() and not self.values.get("json")

    @property
    def is_brief(self) -> bool:
        """Whether to use plain words: if no output is redirected, except with --verbose and in RHCS commands."""
        is_own = self.command.name.startswith(f"{MAIN_PROGRAM} ")
        return is_own and self.is_for_terminal and self.err.isatty() and not self.values.get("verbose")

    def format_message(self, message: object) -> str:
        """Return the text of a message or error; if `is_brief`, with the names that the user chose."""
        if not self.is_brief:
            return str(message)
        from standfast.messages.instance_names import shorten_names

        return shorten_names(getattr(message, "brief", "") or str(message))

    def run_subcommand(self, *arguments: object, **keywords: object) -> int:
        """Call the next function on the way to the selected subcommand, and return its exit status."""
        self._depth += 1
        handlers = [command.handler for command in self.command.list_ancestors_and_self() if command.handler]
        return handlers[self._depth](self, *arguments, **keywords)

    def print_line(self, text: str) -> None:
        """Write a line to standard output immediately."""
        print(text, file=self.out, flush=True)

    def print_message(self, text: str) -> None:
        """Write a message that may name services to standard output. Data, such as a log, needs `print_line`."""
        self.print_line(self.format_message(text))

    def print_error(self, text: object) -> None:
        """Write a line to standard error, prefixed with the name by which the command was called."""
        print(f"{self.command_name}: {self.format_message(text)}", file=self.err, flush=True)

    def print_note(self, text: str, program: str = "") -> None:
        """Write progress or a hint to standard error. Unless `is_brief`, it follows `program` or the command's name."""
        text = self.format_message(text)
        line = text[:1].upper() + text[1:] if self.is_brief else f"{program or self.command_name}: {text}"
        print(line, file=self.err, flush=True)

    def confirm(self, question: str, accepted: Sequence[str] = ("y", "yes")) -> bool:
        """Return True if --yes was given, or if the user agrees to `question`."""
        if self.yes:
            return True
        print(f"{self.format_message(question)} [yes/no] ", end="", file=self.out, flush=True)
        return self.stdin is not None and self.stdin.readline().strip().lower() in accepted
