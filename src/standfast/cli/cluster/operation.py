"""The plan, confirmation, progress, rollback and result of a command that changes several machines."""

from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager, suppress

from msgspec import Struct, json

from standfast.cli.admin.change import DRY_RUN
from standfast.cli.cluster.remote import ACCESS_OPTIONS, NodeAccess
from standfast.command_line.declaration import JSON, YES, Invocation
from standfast.command_line.interruption import interrupt_on_termination
from standfast.errors import StandfastError
from standfast.linux.command_wrapper import INTERRUPTED
from standfast.text import replace_unprintable

OPERATION_OPTIONS = (DRY_RUN, YES, JSON, *ACCESS_OPTIONS)


class OperationResult(Struct, kw_only=True):
    """The JSON output. With `dry_run`, `changed` means that something would change."""

    changed: bool = False
    dry_run: bool = False
    diff: str = ""
    changes: tuple[str, ...] = ()
    warnings: tuple[str, ...] = ()
    code: str = ""
    error: str = ""


class Operation:
    """One run of a multi-node command."""

    def __init__(self, args: Invocation) -> None:
        self.args = args
        self.access = NodeAccess(args)
        self.result = OperationResult(dry_run=args.dry_run)

    def report(self, text: str) -> None:
        """Print progress, on standard error with --json. A closed terminal must not prevent a rollback."""
        with suppress(OSError):
            for line in text.splitlines():
                print(
                    replace_unprintable(line),
                    file=self.args.err if self.args.json else self.args.out,
                    flush=True,
                )

    def warn(self, text: str) -> None:
        """Print a warning and add it to the result."""
        self.result.warnings += (text,)
        self.args.print_error(f"warning: {replace_unprintable(text)}")

    def approve(self, changes: Sequence[str], consequence: str = "") -> bool:
        """Print the plan and return whether to execute it. A `consequence` needs confirmation. Raises StandfastError."""
        self.result.changes = tuple(changes)
        if not changes:
            return False
        self.report("\n  ".join(("Plan:", *changes)))
        if self.args.dry_run:
            self.report(self.result.diff + (f"This {consequence}." if consequence else ""))
        elif (
            consequence
            and not self.args.yes
            and (self.args.json or not self.args.confirm(f"This {consequence}. Continue?"))
        ):
            raise StandfastError(
                f"nothing was changed, because this {consequence}; confirm with --yes", code="not-confirmed"
            )
        self.result.changed = True
        return not self.args.dry_run

    @contextmanager
    def undo_on_failure(self, description: str, undo: Callable[[], object]) -> Iterator[None]:
        """Call `undo` if the block fails or is interrupted."""
        try:
            yield
        except (StandfastError, KeyboardInterrupt) as failure:
            self.report(f"Rolling back: {description}")
            try:
                undo()
            except StandfastError as error:
                failure.add_note(f"the rollback is incomplete: {error}")
                failure.add_note("fix the cause, then repeat the command to complete the change")
            raise


def run_operation(
    args: Invocation,
    work: Callable[[Operation], str],
    result: OperationResult | None = None,
    *,
    is_query: bool = False,
) -> int:
    """Run `work`, which returns a summary. Print the result and return the exit status."""
    operation, status = Operation(args), 0
    result = operation.result = result or operation.result
    try:
        with interrupt_on_termination(), operation.access:
            summary = work(operation)
        if not result.changed and not is_query:
            summary = f"{summary}\nNothing was changed"
        operation.report("Dry run: nothing was changed" if args.dry_run and result.changed else summary)
    except (StandfastError, KeyboardInterrupt) as error:
        if isinstance(error, StandfastError):
            status, result.code, text = 1, error.code, str(error)
        else:
            status, result.code, text = (
                INTERRUPTED,
                "interrupted",
                "interrupted; it is safe to repeat the command",
            )
        result.error = "\n".join(
            map(replace_unprintable, (*text.splitlines(), *getattr(error, "__notes__", ())))
        )
        args.print_error(result.error)
    if args.json:
        args.print_line(json.encode(result).decode())
    return status


def describe_action(action: str, nodes: Iterable[str]) -> list[str]:
    """Return the plan line for an action on some nodes, or no line if there are none."""
    names = ", ".join(nodes)
    return [f"{action} {names}"] if names else []
