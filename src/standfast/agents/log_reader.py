"""Reads the end of a service's logs on this node, and masks their secrets.

The daemon runs it as a program, because a log can be on a disk that hangs. It reads a LogRequest and prints NodeLogs.
"""

import os
import pwd
import re
import stat
import sys
from collections.abc import Iterator, Mapping
from contextlib import suppress
from pathlib import Path

from msgspec import json
from msgspec.structs import replace

from standfast.agents import contract, program_output
from standfast.agents.servers.systemd import list_logging_units
from standfast.conf.redact import find_embedded_secrets, is_secret
from standfast.conf.redact_output import Redactor, make_redactor
from standfast.decoding import from_json
from standfast.linux.programs import query_program
from standfast.linux.systemd import query_systemd
from standfast.text import replace_unprintable
from standfast.this_machine.stored_secrets import read_stored_secrets
from standfast.wire.agent_calls import normalize_unit_name
from standfast.wire.control.service_logs import LINES_MAX, LOGS_BYTES_MAX, LogRequest, NodeLogs, ResourceLog
from standfast.wire.paths import AGENT_OUTPUT, PREFIX_VARIABLE, make_failure_output_name
from standfast.wire.readiness import ResourceToCheck

REQUEST_BYTES_MAX = 16 * 1024 * 1024
TAIL_BYTES_MAX = 2 * LOGS_BYTES_MAX  # more than is shown, so that a secret of several lines is recognized
LINE_CHARS_MAX = 2000
JOURNAL_S_MAX = 5.0

_COLOUR = re.compile(r"\x1b\[[0-9;]*m")


def read_service_logs(request: LogRequest, environ: Mapping[str, str]) -> NodeLogs:
    """Return the logs that are not empty. Raises OSError if the secrets of cluster.conf cannot be read."""
    secrets = {
        log_path for found, _ in read_stored_secrets(environ.get(PREFIX_VARIABLE, "")) for log_path in found
    }
    logs: list[ResourceLog] = []
    for resource in request.resources:
        env = {
            **environ,
            "OCF_RESOURCE_INSTANCE": f"{resource.type}:{resource.name}",
            **{f"OCF_RESKEY_{name}": value for name, value in resource.parameters},
        }
        for name, value in program_output.list_resource_settings(env):
            secrets.update([value] if is_secret(name, "") else find_embedded_secrets(value, name))
        logs += _read_resource_logs(resource, env)
    failure = contract.get_run_directory(environ) / AGENT_OUTPUT / make_failure_output_name(request.service)
    logs.append(replace(_read_log_file("", failure), source="output of the last failed agent"))
    logs = [log for log in logs if log.lines or log.error]
    hide, count = make_redactor(secrets), min(max(request.lines, 1), LINES_MAX)
    return NodeLogs(
        logs=tuple(_mask_and_limit(log, hide, count, LOGS_BYTES_MAX // len(logs)) for log in logs)
    )


def _read_resource_logs(resource: ResourceToCheck, env: Mapping[str, str]) -> Iterator[ResourceLog]:
    name = f"{resource.type}:{resource.name}"
    if resource.type == "systemd":
        yield _read_journal(name, normalize_unit_name(resource.get("unit")), env)
    outputs = program_output.list_output_files(env)
    yield from (_read_log_file(name, path) for path in outputs)
    user, places = program_output.read_log_locations(env)
    for place in places:
        with suppress(FileNotFoundError):  # it was rotated meanwhile
            files = program_output.measure_log_sizes([place]).keys() - outputs
            if (
                not user
            ):  # no owner is checked, and the server could replace its log with a link to a directory
                files &= {Path(place)}
            if newest := max(files, key=lambda path: path.lstat().st_mtime_ns, default=None):
                yield _read_log_file(name, newest, user)


def _read_log_file(resource: str, path: Path, user: str = "") -> ResourceLog:
    """Return the last lines of a regular file. If a server's `user` can choose the path, the file must be that user's."""
    log = ResourceLog(resource, str(path))
    try:
        with os.fdopen(os.open(path, os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK), "rb") as file:
            status = os.fstat(file.fileno())
            if not stat.S_ISREG(status.st_mode) or (user and status.st_uid != pwd.getpwnam(user).pw_uid):
                return log
            start = file.seek(max(0, status.st_size - TAIL_BYTES_MAX))
            lines = file.read(TAIL_BYTES_MAX).decode(errors="replace").splitlines()
    except FileNotFoundError, KeyError:
        return log
    except OSError as error:
        return replace(log, error=str(error.strerror))
    return replace(
        log, lines=tuple(lines[1:] if start else lines)
    )  # a partial line could begin within a secret


def _read_journal(resource: str, unit: str, env: Mapping[str, str]) -> ResourceLog:
    units = [unit]
    with suppress(contract.OperationError, OSError):
        # The journal must stay readable while systemd hangs.
        if query_systemd("show", "--property=Version", timeout_s=JOURNAL_S_MAX / 2):
            units = list_logging_units(env, unit)
    words = (
        "journalctl",
        "--quiet",
        "--no-pager",
        "--output=short-iso",
        f"--lines={LINES_MAX}",
        *(f"--unit={unit_name}" for unit_name in units),
    )
    text = query_program(words, timeout_s=JOURNAL_S_MAX)
    error = "journalctl failed" if text is None else ""
    return ResourceLog(resource, f"journal of {unit}", tuple((text or "").splitlines()), error)


def _mask_and_limit(log: ResourceLog, hide: Redactor, count: int, bytes_max: int) -> ResourceLog:
    """Return the last `count` lines that fit, as printable text. They are masked first, so that no secret is cut."""
    kept = []
    for line in reversed(hide(_COLOUR.sub("", "\n".join(log.lines))).splitlines()[-count:]):
        shown = replace_unprintable(line[:LINE_CHARS_MAX].expandtabs()) + (
            "…" if line[LINE_CHARS_MAX:] else ""
        )
        if (bytes_max := bytes_max - len(json.encode(shown))) < 0:
            break
        kept.append(shown)
    return replace(log, source=replace_unprintable(log.source), lines=tuple(reversed(kept)))


def main() -> None:
    """Answer the request on standard input."""
    request = from_json(sys.stdin.buffer.read(), LogRequest, bytes_max=REQUEST_BYTES_MAX)
    try:
        sys.stdout.buffer.write(json.encode(read_service_logs(request, os.environ)))
    except OSError as error:
        sys.exit(str(error))


if __name__ == "__main__":
    main()
