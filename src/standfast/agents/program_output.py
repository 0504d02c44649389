"""Redirects the output of a program that an agent starts to a per-resource file, never to the daemon's pipe.

A server that is left running keeps its output open, and a pipe that nobody reads any more would kill it. The file is on a
disk, as /run is memory that all services need; a link below /run leads to it.
"""

import os
import shutil
import stat
from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import BinaryIO, TextIO

from standfast.agents import contract
from standfast.agents.failure_reason import extract_exit_reason, extract_failure_reason
from standfast.conf.redact import redact_agent_output
from standfast.this_machine.process_settings import ENVIRONMENT_BYTES_MAX, parse_environment_file
from standfast.wire.paths import PREFIX_VARIABLE, paths_under, quote_file_name

OUTPUT_BYTES_MAX = 1024 * 1024  # a larger file in /run is truncated
LOG_BYTES_MAX = 8 * 1024 * 1024  # a larger file on disk is rotated, keeping this much
REPORT_BYTES_MAX = 4096  # length of the output tail that is reported after a failure
REASON_BYTES_MAX = 64 * 1024  # how much of it is searched for the reason
LAST_LINE_CHARS_MAX = 120
SECRET_CHARS_MIN = 8  # a shorter value in an environment file is masked only if its name marks it as a secret
LOGS = "/var/log/cluster/resources"

_LOG_LOCATIONS = "log-locations"  # in the run directory
_APPEND = os.O_RDWR | os.O_APPEND | os.O_CLOEXEC | os.O_NOFOLLOW | os.O_NONBLOCK


def output_path(env: Mapping[str, str]) -> Path:
    """Return the file that receives the output of the resource's programs."""
    try:
        return _locate_output_link(env).readlink()
    except OSError:
        return _locate_output_link(env)


def list_output_files(env: Mapping[str, str]) -> tuple[Path, ...]:
    """Return the files that may hold the resource's output, also from before the last boot."""
    return tuple(dict.fromkeys((_locate_log_file(env), output_path(env))))


def record_log_locations(env: Mapping[str, str], user: str, patterns: Sequence[str]) -> None:
    """Record the user and the log files or directories of a starting server, for `standfast service logs`."""
    if patterns:
        with suppress(OSError):
            data = os.fsencode("\0".join((user, *patterns)))
            contract.write_file_atomically(contract.locate_resource_run_file(env, _LOG_LOCATIONS), data)


def read_log_locations(env: Mapping[str, str]) -> tuple[str, list[str]]:
    """Return the user and the log locations that the server's last start has recorded."""
    try:
        data = contract.locate_resource_run_file(env, _LOG_LOCATIONS).read_bytes()
    except OSError:
        return "", []
    user, *patterns = os.fsdecode(data).split("\0")
    return user, patterns


def list_exclusive_output_files(env: Mapping[str, str]) -> tuple[str, ...]:
    """Return the resource's output files as the kernel names them, provided that nothing else writes to them."""
    path = output_path(env)
    return (
        (os.path.realpath(path),)
        if path in {_locate_output_link(env), _locate_log_file(env)} and path.exists()
        else ()
    )


def choose_output_file(env: Mapping[str, str], usual: str = "", owner: tuple[int, int] = (-1, -1)) -> None:
    """Choose the file for a program that is about to start: the distribution's (`usual`), ours, or else one below /run.

    `owner`: the user and group of the distribution's file, where it has to be made.
    """
    link = _locate_output_link(env)
    for path in (*((Path(usual),) if usual else ()), _locate_log_file(env)):
        with suppress(OSError):
            link.parent.mkdir(parents=True, exist_ok=True)
            if path == _locate_log_file(env):
                path.parent.mkdir(parents=True, exist_ok=True)
                _ensure_regular_file(path, 0o600, (-1, -1))
            else:
                _ensure_regular_file(path, 0o640, owner)
            if shutil.disk_usage(path).free >= OUTPUT_BYTES_MAX:
                link.unlink(missing_ok=True)
                link.symlink_to(path)
                return
    with suppress(OSError):
        if link.is_symlink():
            link.unlink()


def open_output(path: Path, out: TextIO) -> BinaryIO:
    """Open an output file to append to it; where that is impossible, the null device."""
    try:
        path.parent.mkdir(parents=True, exist_ok=True)
        output = os.fdopen(os.open(path, _APPEND | os.O_CREAT, 0o600), "a+b", buffering=0)
        _truncate_if_large(path, output)
    except OSError as error:
        contract.warn(out, f"{path}: {error.strerror}; the output of the program is lost")
        return Path(os.devnull).open("a+b", buffering=0)
    return output


def truncate_large_output(env: Mapping[str, str]) -> None:
    """Truncate the output file of a running program if it is too large."""
    path = output_path(env)
    with suppress(OSError), os.fdopen(os.open(path, _APPEND), "a+b", buffering=0) as output:
        _truncate_if_large(path, output)


def measure_log_sizes(patterns: Iterable[str]) -> dict[Path, int]:
    """Return the sizes of a program's own log files. Each pattern names a file or a directory of files."""
    found = {}
    for pattern in map(Path, patterns):
        with suppress(OSError):
            for path in sorted(pattern.iterdir()) if pattern.is_dir() else (pattern,):
                if stat.S_ISREG((status := path.lstat()).st_mode):
                    found[path] = status.st_size
    return found


def read_new_log_lines(patterns: Iterable[str], before: Mapping[Path, int]) -> list[str]:
    """Return the lines appended to these logs since their sizes were measured."""
    lines: list[str] = []
    for path, length in measure_log_sizes(patterns).items():
        if length != (begins_at := before.get(path, 0)):
            with suppress(OSError), os.fdopen(os.open(path, _APPEND), "rb") as log:
                lines += _read_tail_lines(log, begins_at if begins_at < length else 0, REASON_BYTES_MAX)
    return lines


def report_failure_output(
    env: Mapping[str, str], output: BinaryIO, begins_at: int, out: TextIO, logged: Iterable[str] = ()
) -> str:
    """Report the tail of the output after `begins_at`, and return the cause of the failure, or "".

    `logged` holds the new lines of the program's own log files.
    """
    for line in _mask_secrets(env, _read_tail_lines(output, begins_at, REPORT_BYTES_MAX)):
        contract.log_line(out, line)
    return extract_failure_reason(
        _mask_secrets(env, [*_read_tail_lines(output, begins_at, REASON_BYTES_MAX), *logged])
    )


def read_exit_reason(env: Mapping[str, str]) -> str:
    """Return the beginning of the line of output that best explains why the program has ended; "" if there is none."""
    with suppress(OSError), os.fdopen(os.open(output_path(env), _APPEND), "rb") as output:
        last = _mask_secrets(env, [extract_exit_reason(_read_tail_lines(output, 0, REASON_BYTES_MAX))])
        return "".join(last).strip()[:LAST_LINE_CHARS_MAX]
    return ""


def list_resource_settings(env: Mapping[str, str]) -> tuple[tuple[str, str], ...]:
    """Return the names and values that can hold the resource's secrets: its parameters and its environment file."""
    secrets = list(contract.parameters(env).items())
    with suppress(OSError, ValueError):
        if (path := Path(contract.parameter(env, "environment_file"))).is_file():
            with path.open("rb") as file:
                variables = parse_environment_file(file.read(ENVIRONMENT_BYTES_MAX + 1))
            secrets += (
                ("secret" if len(value) >= SECRET_CHARS_MIN else name, value)
                for name, value in variables.items()
            )
    return tuple(secrets)


def _mask_secrets(env: Mapping[str, str], lines: Iterable[str]) -> list[str]:
    """Mask the resource's secrets in a program's output, which appears in the status and the event log.

    The daemon masks them too, but it does not know the environment file, and cannot recognize a truncated secret.
    """
    return redact_agent_output("\n".join(lines), list_resource_settings(env), "").splitlines()


def _read_tail_lines(file: BinaryIO, begins_at: int, bytes_max: int) -> list[str]:
    try:
        file.seek(max(begins_at, file.seek(0, os.SEEK_END) - bytes_max))
        text = file.read(bytes_max)
    except OSError:  # the null device cannot seek
        return []
    return [line for line in text.decode(errors="replace").splitlines() if line.strip()]


def _truncate_if_large(path: Path, output: BinaryIO) -> None:
    """Truncate an oversized output file, like copytruncate. Distribution logs are left to logrotate."""
    length = output.seek(0, os.SEEK_END)
    if str(path.parent).endswith(LOGS):
        if length > LOG_BYTES_MAX:
            flags = os.O_WRONLY | os.O_CREAT | os.O_TRUNC
            with suppress(OSError), os.fdopen(os.open(f"{path}.1", flags, 0o600), "wb") as kept:
                kept.write(os.pread(output.fileno(), LOG_BYTES_MAX, length - LOG_BYTES_MAX))
            output.truncate(0)
    elif length > OUTPUT_BYTES_MAX and str(path.parents[1]).endswith(paths_under("").run_dir):
        output.truncate(0)


def _ensure_regular_file(path: Path, mode: int, owner: tuple[int, int]) -> None:
    """Ensure that a regular file exists, in a directory that another user may own. Raises OSError."""
    try:
        descriptor = os.open(path, _APPEND | os.O_CREAT | os.O_EXCL, mode)
    except FileExistsError:
        if not stat.S_ISREG(path.lstat().st_mode):
            raise
        return
    try:
        os.fchown(descriptor, *owner)
    finally:
        os.close(descriptor)


def _locate_output_link(env: Mapping[str, str]) -> Path:
    return contract.locate_resource_run_file(env, "output")


def _locate_log_file(env: Mapping[str, str]) -> Path:
    name = quote_file_name(contract.get_instance_name(env)).replace("%3A", ":")
    return Path(f"{env.get(PREFIX_VARIABLE, '').rstrip('/')}{LOGS}", f"{name}.log")
