"""standfast config edit: edits the active configuration in a text editor, and activates it."""

import re
import shlex
import shutil
import signal
import tempfile
from collections.abc import Mapping
from contextlib import suppress
from functools import partial
from pathlib import Path

from standfast.cli.admin.change import build_change_result, make_context, print_change, report_change
from standfast.cli.admin.change_outcome import ROLLBACK_ON_FAILURE
from standfast.cli.config.plan import VERBOSE
from standfast.cli.services.operation_runner import FORCE
from standfast.cli.services.wait import WAIT_OPTIONS
from standfast.command_line.declaration import Command, Invocation, Option, UsageError
from standfast.conf.edit.masks import mask_secrets
from standfast.conf.edit.refusals import make_edit_error
from standfast.conf.syntax.document import Document
from standfast.conf.syntax.parse import BYTES_MAX, parse
from standfast.errors import StandfastError
from standfast.linux.command_wrapper import INTERRUPTED
from standfast.linux.file_replacement import replace_file
from standfast.linux.programs import run_attached
from standfast.operations.config.active import read_config
from standfast.operations.config.archive import open_archive
from standfast.operations.config.change import ChangeConfig, ConfigChange
from standfast.operations.config.documents import CONF_NAME, get_config_version
from standfast.operations.config.text_edit import MergeConflictError, build_text_edit
from standfast.operations.operation import Context
from standfast.text import join_printable_lines
from standfast.this_machine.conf_file import read_file

PROGRAM = "standfast config edit"
DEFAULT_EDITORS = ("editor", "vi", "nano")

_DIRECTORY_PREFIX = "standfast-edit-"
_FILE_NAME = re.compile(r"cluster\.conf\.([1-9][0-9]{0,9})\.xml")  # the number is the version that was edited


class _WorkingCopy:
    """The edited text of version `base`, in a directory that only its owner can enter. Raises OSError."""

    def __init__(self, directory: Path, base: Document, data: bytes) -> None:
        self.directory, self.base = directory, base
        replace_file(self.path, data)

    @property
    def path(self) -> Path:
        return self.directory / f"{CONF_NAME}.{get_config_version(self.base)}.xml"

    def rebase(self, current: Document, merged: Document) -> None:
        """Continue with a merged text, in the file of version `current`. The earlier file stays."""
        self.base = current
        replace_file(self.path, mask_secrets(merged, stored=current).encode())

    def read(self) -> bytes:
        self.path.chmod(0o600)  # an editor may have replaced the file
        return read_file(str(self.path), BYTES_MAX)

    @property
    def has_edits(self) -> bool:
        with suppress(OSError):
            return self.read() != mask_secrets(self.base).encode() or len(self._list_texts()) > 1
        return False

    def _list_texts(self) -> list[Path]:
        return [path for path in self.directory.iterdir() if _FILE_NAME.fullmatch(path.name)]


@Command(
    PROGRAM,
    Option("--resume <file>", "Continue with the text that an earlier run has saved"),
    Option("-n, --dry-run", "Show the plan and keep the text, but change nothing"),
    Option("--yes", "Do not ask for confirmation, and do not reopen the editor after an error"),
    FORCE,
    VERBOSE,
    *WAIT_OPTIONS,
    ROLLBACK_ON_FAILURE,
    description="Opens cluster.conf in $VISUAL or $EDITOR. Afterwards it validates the text, shows the plan and asks "
    "for confirmation. config_version is set automatically.\n\n"
    "Secrets appear as ****, which keeps the stored value. A concurrent change is merged with yours. "
    "If the text is not activated, it is kept in a file that only you can read.",
)
def _edit_config(args: Invocation, *_: object) -> int:
    """Run the editor until the text is activated or the user gives up, and keep a text that was not activated."""
    if args.json:
        raise UsageError("--json cannot be used with an editor")
    context, editor = make_context(args), _find_editor(args.environ)
    try:
        copy = _create_working_copy(context, args.resume)
    except OSError as error:
        raise make_edit_error(
            f"cannot prepare the text for the editor: {error.filename}: {error.strerror}"
        ) from error
    change = None
    try:
        while (change := _attempt_edit(args, context, editor, copy)) is None:
            if args.yes or not args.confirm("Edit again?"):
                return 1
    except KeyboardInterrupt:
        args.print_error(
            "interrupted; an update that has started will continue, see: standfast config history"
        )
        return INTERRUPTED
    finally:
        if (change is None or (change.changed and args.dry_run)) and copy.has_edits:
            resume = f"{PROGRAM} --resume {shlex.quote(str(copy.path))}"
            args.print_error(f"your text is saved in {copy.path}; continue with: {resume}")
        else:
            shutil.rmtree(copy.directory, ignore_errors=True)
    if args.resume and not args.dry_run:
        _remove_resumed_text(Path(args.resume))
    return report_change(args, build_change_result(args, change))


def _find_editor(environ: Mapping[str, str]) -> list[str]:
    """Return the editor's program and options. Raises ConfError."""
    setting = environ.get("VISUAL", "").strip() or environ.get("EDITOR", "").strip()
    try:
        candidates = [shlex.split(setting)] if setting else [[name] for name in DEFAULT_EDITORS]
    except ValueError:
        candidates = []
    for name, *options in candidates:
        if program := shutil.which(name, path=environ.get("PATH")):
            return [program, *options]
    raise make_edit_error(
        f'the editor "{setting or "vi"}" was not found; set VISUAL or EDITOR to an installed one'
    )


def _create_working_copy(context: Context, resumed: str | None) -> _WorkingCopy:
    """Copy the masked configuration, or a saved text, to a new directory. Raises StandfastError, OSError."""
    base = read_config(context, for_edit=True)  # refuses before the user has typed anything
    if resumed is None:
        data = mask_secrets(base).encode()
    else:
        data = read_file(resumed, BYTES_MAX)
        base = _read_resumed_base(context, resumed, base)
    directory = Path(tempfile.mkdtemp(prefix=_DIRECTORY_PREFIX, dir=context.environ.get("TMPDIR") or None))
    try:
        return _WorkingCopy(directory, base, data)
    except OSError:
        shutil.rmtree(directory, ignore_errors=True)
        raise


def _read_resumed_base(context: Context, file: str, active: Document) -> Document:
    """Return the version from which a saved text was made. Raises StandfastError, OSError."""
    if (found := _FILE_NAME.fullmatch(Path(file).name)) is None:
        raise make_edit_error(
            f"{file} was not saved by this command; activate another file with: standfast config apply {file}"
        )
    if (version := int(found[1])) == get_config_version(active):
        return active
    try:
        stored = open_archive(context.environ).read(version)
    except FileNotFoundError:
        raise make_edit_error(
            f"{file} is an edit of version {version}, which this node does not store; repeat the edit with: {PROGRAM}"
        ) from None
    return parse(CONF_NAME, stored.require_secrets())


def _remove_resumed_text(path: Path) -> None:
    """Remove a saved text that is now active, unless the user has copied it to a directory of their own."""
    if path.absolute().parent.name.startswith(_DIRECTORY_PREFIX):
        with suppress(OSError):
            path.unlink()
            path.absolute().parent.rmdir()


def _attempt_edit(
    args: Invocation, context: Context, editor: list[str], copy: _WorkingCopy
) -> ConfigChange | None:
    """Run the editor once and activate the text. Print the error and return None if that fails."""
    try:
        _run_editor([*editor, str(copy.path)], args.environ)
        try:
            return _activate_text(args, context, copy)
        except MergeConflictError as conflict:
            args.err.write(join_printable_lines(f"{PROGRAM}: {conflict}".split("\n")))
            copy.rebase(conflict.current, conflict.merged)
            args.print_error(
                "nothing was changed; the text now has both changes, with your side of each conflict"
            )
    except OSError as error:
        args.print_error(f"{error.filename}: {error.strerror}")
    except StandfastError as error:
        args.err.write(join_printable_lines(f"{PROGRAM}: {error}".split("\n")))
    return None


def _run_editor(command: list[str], environ: Mapping[str, str]) -> None:
    """Run the editor on the terminal. Raises ConfError if it fails, OSError if it cannot be started."""
    previous = signal.signal(signal.SIGINT, lambda *_: None)  # Ctrl-C belongs to the editor
    try:
        status = run_attached(command, env=environ)
    finally:
        signal.signal(signal.SIGINT, previous)
    if status:
        raise make_edit_error(f"the editor exited with status {status}, so nothing was changed")


def _activate_text(args: Invocation, context: Context, copy: _WorkingCopy) -> ConfigChange:
    operation = ChangeConfig(
        edit=build_text_edit(copy.base, copy.path.name, copy.read()),
        source=copy.path.name,
        force=args.force,
        review=partial(_confirm_change, args, get_config_version(copy.base)),
    )
    change = operation.plan(context)
    if not change.changed:
        return change
    operation.review(change)
    return change if args.dry_run else operation.execute(context, change)


def _confirm_change(args: Invocation, base: int, change: ConfigChange) -> None:
    if change.old != base:
        args.print_line(f"Version {change.old} was activated meanwhile, and your edit is merged with it.")
    print_change(args, change)
    if not args.dry_run and not args.confirm("\nApply this plan?"):
        raise make_edit_error("nothing was changed")
