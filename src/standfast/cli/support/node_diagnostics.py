"""Collects this node's redacted diagnostics: versions, status, doctor findings, links, files and logs."""

import io
import os
import platform
import shutil
import subprocess
import time
from collections.abc import Callable, Iterable, Iterator, Mapping
from functools import partial
from importlib.metadata import version
from pathlib import Path
from threading import Thread

from msgspec import DecodeError

from standfast.cli.doctor import doctor, fact_gathering
from standfast.cli.doctor.node_checks import run_node_checks
from standfast.cli.rhcs import clustat
from standfast.cli.services import status
from standfast.cli.storage.status import fetch_overview, render_overview
from standfast.cli.version import print_versions
from standfast.conf.messaging import LOGFILE_DEFAULT
from standfast.conf.redact_output import Redactor, may_have_secret, redact_conf_text, redact_json_line
from standfast.conf.syntax.document import Document
from standfast.conf.syntax.parse import BYTES_MAX, parse_or_report
from standfast.errors import StandfastError
from standfast.linux.programs import SYSTEM_PATH, run_program
from standfast.linux.systemd import RUNTIME_UNIT_DIR
from standfast.operations.daemon_client import make_daemon_client
from standfast.this_machine.conf_file import read_file
from standfast.wire.control.support import SupportFile, take_last_lines
from standfast.wire.paths import PREFIX_VARIABLE, paths_under
from standfast.wire.storage import StorageKind

TOOL_S_MAX = 10.0  # longest run of one of corosync's programs
PROGRESS_INTERVAL_S = 10.0  # interval between progress messages
COROSYNC_CONF = "etc/corosync/corosync.conf"
CLUSTER_CONF = "etc/cluster/cluster.conf"
STATE = "var/lib/standfast"
JSON_FILES = ("history.log", "fencings.log")  # one object a line
LINKS = (("corosync-cfgtool", "-n"), ("corosync-quorumtool", "-s", "-i"), ("ip", "-brief", "address"))
STORAGE_COMMANDS = (  # none of them reads a disk, which might hang
    (StorageKind.ISCSI, ("iscsiadm", "--mode", "session")),
    (StorageKind.LOCKSPACE, ("dlm_tool", "status")),
    (StorageKind.LOCKSPACE, ("dlm_tool", "ls", "-n")),
    (StorageKind.VOLUME_GROUP, ("lvmlockctl", "--info")),
)

UNITS = ("standfastd", "corosync", "corosync-qdevice", "qdiskd")
JOURNAL_S_MAX = 60.0  # longest wait for the journal
NO_LOG_MESSAGE = "the daemon logs neither to the journal nor to a file; check the process that started it"
LINE_CHARS = 200  # of a usual line
LOG_FILES = (
    "standfastd.log",
    "corosync.out",
    "qdiskd.log",
    Path(LOGFILE_DEFAULT).name,
)  # used without systemd


def collect_logs(prefix: str, since_s: int, chars_max: int) -> dict[str, str]:
    """Return the end of each log by the name of its file, or why there is none; `since_s` is Unix time."""
    found: dict[str, str] = {}
    if not prefix and RUNTIME_UNIT_DIR.is_dir():
        found["journal.txt"] = read_journal(since_s, chars_max)
    for path in _find_log_files(prefix):
        try:
            found[path.name] = filter_log_since(read_tail(path, chars_max), since_s)
        except OSError as failure:
            found[path.name] = f"{path}: {failure.strerror}; it is left out\n"
    return found or {"left-out.txt": f"the log: {NO_LOG_MESSAGE}\n"}


def read_journal(since_s: int, chars_max: int) -> str:
    """Return the last lines of the journal since then."""
    command = (
        "journalctl",
        "--quiet",
        "--no-pager",
        "--output=short-iso-precise",
        f"--since=@{since_s}",
        f"--lines={chars_max // LINE_CHARS}",
        *(f"--unit={unit}" for unit in UNITS),
    )
    try:
        done = run_program(command, timeout_s=JOURNAL_S_MAX)
    except subprocess.TimeoutExpired:
        return f"journalctl timed out after {JOURNAL_S_MAX:.0f} s; the journal is left out\n"
    except OSError as failure:
        return f"journalctl: {failure.strerror}; the journal is left out\n"
    said = done.stderr if done.returncode else ""
    return take_last_lines(done.stdout, chars_max) + said


def filter_log_since(text: str, since_s: int) -> str:
    """Return the log from `since_s` onward, as far as its lines begin with the daemon's local timestamps."""
    first = time.strftime("%Y-%m-%dT%H:%M:%S", time.localtime(since_s))
    at = 0
    for line in text.splitlines(keepends=True):
        if line[:4].isdecimal() and line[10:11] == "T" and line[: len(first)] >= first:
            return text[at:]
        at += len(line)
    return "" if text[:4].isdecimal() and text[10:11] == "T" else text


def read_tail(path: Path, chars_max: int) -> str:
    """Return the last whole lines of a file. Raises OSError."""
    with path.open("rb") as file:
        length = file.seek(0, os.SEEK_END)
        file.seek(max(0, length - chars_max - 1))
        text = file.read(chars_max + 1).decode(errors="replace")
    return text.partition("\n")[2] if length > chars_max else text


def _find_log_files(prefix: str) -> Iterator[Path]:
    directory = Path(f"{prefix.rstrip('/')}/var/log/cluster")
    yield from (directory / name for name in LOG_FILES if (directory / name).exists())
    written = _find_daemon_stderr_file(prefix)
    if written is not None and not (directory / written.name).exists():
        yield written


def _find_daemon_stderr_file(prefix: str) -> Path | None:
    """Return the file that the daemon's output is redirected to, or None if it is not a file."""
    try:
        pid = Path(paths_under(prefix).run_dir, "daemon.lock").read_text().split()[0]
        path = Path(f"/proc/{int(pid)}/fd/2").readlink()
    except OSError, ValueError, IndexError:
        return None
    return path if path.is_file() else None


def collect_node_diagnostics(
    environ: Mapping[str, str],
    hide: Redactor,
    *,
    past_s: int,
    within_s: float,
    chars_max: int,
    say: Callable[[str], None] = lambda _: None,
) -> list[SupportFile]:
    """Collect the diagnostics concurrently, omitting any that take longer than `within_s`.

    Each log is limited to `chars_max` characters. `say` periodically receives a message about what is still
    pending.
    """
    prefix = environ.get(PREFIX_VARIABLE, "")
    since_s = int(time.time()) - past_s
    works: dict[str, Callable[[], dict[str, str]]] = {
        "versions.txt": lambda: {"versions.txt": _collect_versions(environ)},
        "status.txt": lambda: {"status.txt": _collect_status()},
        "doctor.txt": lambda: {"doctor.txt": _collect_doctor_findings(environ)},
        "links.txt": lambda: {"links.txt": _run_commands(LINKS, environ)},
        "storage.txt": lambda: {"storage.txt": _collect_storage(environ)},
        CLUSTER_CONF: lambda: {CLUSTER_CONF: _read_redacted_conf(paths_under(prefix).cluster_conf, hide)},
        COROSYNC_CONF: lambda: _collect_file_tail(
            Path(f"{prefix.rstrip('/')}/{COROSYNC_CONF}"), COROSYNC_CONF, chars_max
        ),
        STATE: partial(_collect_state_files, Path(paths_under(prefix).state_dir), hide, chars_max),
        "the logs": lambda: collect_logs(prefix, since_s, chars_max),
    }
    found: dict[str, dict[str, str]] = {}

    def gather(name: str) -> None:
        try:
            found[name] = works[name]()
        except (StandfastError, OSError) as failure:
            found[name] = {"left-out.txt": f"{name}: {failure}\n"}

    threads = {name: Thread(target=gather, args=(name,), daemon=True) for name in works}
    for thread in threads.values():
        thread.start()
    deadline = time.monotonic() + within_s
    for name, thread in threads.items():
        while thread.is_alive() and (left_s := deadline - time.monotonic()) > 0:
            thread.join(min(PROGRESS_INTERVAL_S, left_s))
            if thread.is_alive():
                say(f"Still waiting for {name}")
        if name not in found:
            found[name] = {"left-out.txt": f"{name}: it took longer than {within_s:.0f} s\n"}
    return _merge_and_redact([found[name] for name in works], hide)


def redact_json_lines(text: str, hide: Redactor) -> str:
    """Return lines of JSON without secrets; a damaged one is taken as it is."""
    return "".join(f"{_redact_line(line, hide)}\n" for line in text.splitlines())


def _redact_line(line: str, hide: Redactor) -> str:
    if not may_have_secret(line) and hide(line) == line:
        return line  # fast path for the common case
    try:
        return redact_json_line(line.encode(), hide).decode()
    except DecodeError, RecursionError:
        return hide(line)


def _merge_and_redact(parts: list[dict[str, str]], hide: Redactor) -> list[SupportFile]:
    texts: dict[str, str] = {}
    for part in parts:
        for name, text in part.items():
            texts[name] = texts.get(name, "") + text
    is_done = {CLUSTER_CONF, *(f"{STATE}/{name}" for name in JSON_FILES)}
    return [
        SupportFile(name, text if name in is_done else hide(text)) for name, text in texts.items() if text
    ]


def _collect_versions(environ: Mapping[str, str]) -> str:
    said = io.StringIO()
    print_versions(make_daemon_client(environ), said)
    up_s = float(Path("/proc/uptime").read_text().split()[0])
    rows = (
        ("Python", platform.python_version()),
        ("corosync", fact_gathering.read_corosync_version(environ.get("PATH", "")) or "not installed"),
        ("kernel", f"{os.uname().release} {os.uname().machine}"),
        ("system", _read_distribution_name()),
        ("msgspec", version("msgspec")),
        ("time", time.strftime("%Y-%m-%d %H:%M:%S %z")),
        ("up since", time.strftime("%Y-%m-%d %H:%M:%S", time.localtime(time.time() - up_s))),
    )
    return said.getvalue() + "".join(f"{name} {value}\n" for name, value in rows)


def _read_distribution_name() -> str:
    try:
        return platform.freedesktop_os_release().get("PRETTY_NAME", "unknown")
    except OSError:
        return "unknown"


def _collect_status() -> str:
    said = io.StringIO()
    status.main([], clustat.fetch_raw_status, said, said, clustat.make_display_environment(said))
    return said.getvalue()


def _collect_doctor_findings(environ: Mapping[str, str]) -> str:
    facts = fact_gathering.gather_facts(make_daemon_client(environ), environ)
    return doctor.render_findings(run_node_checks(facts))


def _collect_storage(environ: Mapping[str, str]) -> str:
    """Collect the storage overview and the state of each layer in use; "" without storage and locks."""
    overview, _ = fetch_overview(environ)
    if not overview.items and overview.locks is None:
        return ""
    kinds = {item.kind for item in overview.items}
    commands = [command for kind, command in STORAGE_COMMANDS if kind in kinds]
    return f"{render_overview(overview)}\n{_run_commands(commands, environ)}"


def _run_commands(commands: Iterable[tuple[str, ...]], environ: Mapping[str, str]) -> str:
    """Return each command followed by its output."""
    path = f"{environ.get('PATH', '')}{os.pathsep}{SYSTEM_PATH}"
    found: list[str] = []
    for command in commands:
        program = shutil.which(command[0], path=path)
        said = "it is not installed here\n" if program is None else _capture_output((program, *command[1:]))
        found.append(f"# {' '.join(command)}\n{said}\n")
    return "".join(found)


def _capture_output(command: tuple[str, ...]) -> str:
    try:
        done = run_program(command, timeout_s=TOOL_S_MAX)
    except subprocess.TimeoutExpired:
        return f"timed out after {TOOL_S_MAX:.0f} s\n"
    except OSError as failure:
        return f"{failure.strerror}\n"
    return done.stdout + done.stderr


def _read_redacted_conf(path: str, hide: Redactor) -> str:
    """Collect cluster.conf with its original layout, because messages refer to its line numbers."""
    try:
        data = read_file(path, BYTES_MAX)
    except OSError as failure:
        return f"{path}: {failure.strerror}\n"
    found = parse_or_report(data)
    return (
        redact_conf_text(found, hide) if isinstance(found, Document) else hide(data.decode(errors="replace"))
    )


def _collect_file_tail(path: Path, name: str, chars_max: int) -> dict[str, str]:
    try:
        return {name: read_tail(path, chars_max)}
    except FileNotFoundError:
        return {}
    except OSError as failure:
        return {"left-out.txt": f"{path}: {failure.strerror}\n"}


def _collect_state_files(directory: Path, hide: Redactor, chars_max: int) -> dict[str, str]:
    """Collect the daemon's human-readable state files."""
    found: dict[str, str] = {}
    for name in (*JSON_FILES, "defect.log"):
        for key, text in _collect_file_tail(directory / name, f"{STATE}/{name}", chars_max).items():
            found[key] = found.get(key, "") + (redact_json_lines(text, hide) if name in JSON_FILES else text)
    return found
