"""clustat: shows members and services as a table, in long form, as XML or as JSON, once or periodically."""

import os
import sys
import time
from collections import defaultdict
from collections.abc import Callable, Sequence
from typing import TextIO, cast
lazy import signal

from msgspec import Struct, json
from msgspec.structs import replace

from standfast.cli.options import Option, OptionError, read_options, render_usage
from standfast.cli.rhcs.clustat_text import (
    QUORUM_DISK_ID,
    list_quorum_disk_rows,
    render_members,
    render_service_blocks,
    render_services,
    render_status_header,
)
from standfast.cli.service_state import get_service_exit_status, qualify_service_name
from standfast.decoding import UnreadableError
from standfast.errors import StandfastError, UnreachableError
from standfast.linux.command_wrapper import run_cli_main
from standfast.linux.control_client import (
    BootServerError,
    get_os_error_text,
    make_protocol_error,
    parse_status,
    stream_answer_lines,
)
from standfast.text import replace_unprintable
from standfast.wire.control.protocol import (
    LINE_BYTES_MAX,
    GetStatus,
    NodeStatus,
    Status,
    encode_call,
    read_answer_fields,
)
from standfast.wire.control.status_rows import get_actual_state, list_all_rows, sort_by_service
from standfast.wire.paths import PREFIX_VARIABLE, paths_under
lazy from standfast.cli.rhcs.clustat_xml import (
    Ages,
    render_cluster,
    render_document,
    render_groups,
    render_nodes,
)
lazy from standfast.release import release

PROGRAM = "clustat"
COLUMNS = 80  # where standard output is no terminal
ANSWER_S_MAX = 5.0  # longest wait for the daemon
INTERVAL_DIGITS_MAX = 9  # of -i; some thirty years
CLEAR_SCREEN = "\x1b[H\x1b[2J"
LONG_OPTIONS = ("json", "help", "version")
EXCLUSIVE = (("-i", "-x"), ("-i", "--json"), ("-x", "--json"), ("-m", "--json"), ("-s", "--json"))
NOT_FOUND = 255  # exit status: no such member or service, or no states at all


class DisplayEnvironment(Struct, kw_only=True):
    """The display environment of clustat: a clock, the terminal width and a function that pauses."""

    now_s: Callable[[], float] = time.time
    columns: Callable[[], int] = lambda: COLUMNS
    hold_signals: Callable[[], None] = lambda: None  # afterwards SIGINT and SIGTERM only interrupt a pause
    pause: Callable[[int], bool] = lambda _seconds: True  # returns True if the next refresh is the last
    clears: bool = False
    program: str = PROGRAM  # the command name in the usage text and in messages
    shows_coordinator: bool = False  # whether to mark the coordinator; clustat does not
    remembered: Callable[[], tuple[bytes, float] | None] = lambda: None  # the saved status and its Unix time


class _Options:
    """What the command line asks for."""

    def __init__(self, options: Sequence[Option]) -> None:
        self.letters = frozenset(name for name, _ in options)
        self.interval_s = 0  # 0: once
        self.member: str | None = None
        self.service: str | None = None
        for name, value in options:
            if name == "-i":
                self.interval_s = _parse_interval_s(value)
            elif name == "-m":
                self.member = value
            elif name == "-s":
                self.service = qualify_service_name(value)


def main(
    argv: Sequence[str],
    ask: Callable[[bool], bytes],
    out: TextIO,
    err: TextIO,
    screen: DisplayEnvironment | None = None,
) -> int:
    """Run the command. `ask(local)` returns the daemon's raw response to GetStatus."""
    program = PROGRAM if screen is None else screen.program
    try:
        options, rest = read_options(program, argv, "fIi:lm:s:vxQh?", LONG_OPTIONS)
    except OptionError as error:
        err.write(f"{error}\n")
        if program != PROGRAM:  # only clustat keeps the original's exit status of 0
            err.write(f"see: {program} --help\n")
            return 2
        out.write(render_usage(PROGRAM).replace(PROGRAM, program, 1))
        return 0
    for name, _ in options:
        if name in {"-h", "-?", "--help"}:
            out.write(render_usage(PROGRAM).replace(PROGRAM, program, 1))
            return 0
        if name in {"-v", "--version"}:
            out.write(f"{PROGRAM} version {release()}\n")
            return 0
    if rest:
        err.write(
            f'{program}: unexpected argument "{rest[0]}"; select a service with -s or a member with -m\n'
        )
        return 1
    chosen = _Options(options)
    for option, other in EXCLUSIVE:
        if option in chosen.letters and other in chosen.letters:
            out.write(f"Error: Options '{option}' and '{other}' are mutually exclusive\n")
            return 1
    screen = screen or DisplayEnvironment()
    show = _show_once if chosen.interval_s == 0 else _show_periodically
    return show(chosen, ask, out, err, screen)


def run() -> int:
    """Run clustat as a program."""
    return run_cli_main(
        PROGRAM,
        lambda out, err: main(sys.argv[1:], fetch_raw_status, out, err, make_display_environment(out)),
    )


def fetch_raw_status(local: bool) -> bytes:
    """Return the local daemon's raw response to GetStatus."""
    line = encode_call(GetStatus(local=local))
    paths = paths_under(os.environ.get(PREFIX_VARIABLE, ""))
    try:
        return next(stream_answer_lines(line, socket_path=paths.control_socket, timeout_s=ANSWER_S_MAX))
    except UnreachableError as error:
        if (
            error.code != "daemon-down"
            or isinstance(error, BootServerError)
            or not _is_missing(paths.cluster_conf)
        ):
            raise
        remedy = "this machine is not in a cluster; create one with: standfast cluster setup"
        raise UnreachableError(error.problem, remedy=remedy, code="daemon-down") from error.__cause__


def _is_missing(path: str) -> bool:
    """Return True if a file is known not to exist. A user may lack the permission to find out."""
    try:
        os.stat(path)  # noqa: PTH116
    except OSError as error:
        return isinstance(error, FileNotFoundError)
    return False


def make_display_environment(out: TextIO) -> DisplayEnvironment:
    """Return a Screen with the system clock and, if `out` is a terminal, its width."""
    screen = DisplayEnvironment(
        hold_signals=_block_exit_signals, pause=_wait_for_signal_or_timeout, remembered=_read_saved_status
    )
    if out.isatty():
        screen.columns = lambda: os.get_terminal_size(out.fileno()).columns or COLUMNS
        screen.clears = True
    return screen


def describe_saved_status(age_s: int) -> str:
    """Return the warning that precedes the saved status of an unresponsive daemon."""
    return f"showing the status from {age_s} s ago; ask another node for the current status"


def _read_saved_status() -> tuple[bytes, float] | None:
    path = f"{paths_under(os.environ.get(PREFIX_VARIABLE, '')).run_dir}/status.json"
    try:
        with open(path, "rb") as file:  # noqa: PTH123
            return file.read(LINE_BYTES_MAX), os.fstat(file.fileno()).st_mtime
    except OSError:
        return None


def _show_periodically(
    chosen: _Options,
    ask: Callable[[bool], bytes],
    out: TextIO,
    err: TextIO,
    screen: DisplayEnvironment,
) -> int:
    """Refresh periodically. After a signal, refresh once more and return that exit status."""
    screen.hold_signals()
    is_last = False
    while True:
        if screen.clears:
            out.write(CLEAR_SCREEN)
        status = _show_once(chosen, ask, out, err, screen)
        out.flush()
        if is_last:
            return status
        is_last = screen.pause(chosen.interval_s)


def _show_once(
    chosen: _Options, ask: Callable[[bool], bytes], out: TextIO, err: TextIO, screen: DisplayEnvironment
) -> int:
    """Ask the daemon once and print what the options choose."""
    try:
        line = ask("-f" in chosen.letters)
        if "--json" in chosen.letters:
            return _show_json(line, out, screen)
        status = parse_status(line)
    except UnreachableError as error:
        err.write(_describe_connection_error(error, screen.program))
        if error.code == "daemon-timeout":
            _show_saved_status(chosen, out, err, screen)
        return 1
    except StandfastError as error:
        err.write(f"{screen.program}: {error}\n")
        return 1
    return _print_status(chosen, status, out, err, screen)


def _show_saved_status(chosen: _Options, out: TextIO, err: TextIO, screen: DisplayEnvironment) -> None:
    """Print the last known status of an unresponsive daemon, and its age."""
    remembered = screen.remembered()
    if remembered is None or chosen.letters & {"-Q", "-I"}:
        return
    line, written_s = remembered
    age_s = max(0, int(screen.now_s() - written_s))
    try:
        if "--json" in chosen.letters:
            _show_json(line, out, screen, age_s=age_s)
            return
        status = parse_status(line)
    except StandfastError:
        return  # a file of another release
    err.write(f"{screen.program}: {describe_saved_status(age_s)}\n")
    _print_status(chosen, status, out, err, screen, age_s=age_s)


def _print_status(
    chosen: _Options, status: Status, out: TextIO, err: TextIO, screen: DisplayEnvironment, *, age_s: int = 0
) -> int:
    """Print the selected parts of a status that is `age_s` seconds old."""
    if "-Q" in chosen.letters:
        return 0 if status.quorate else 1
    if "-I" in chosen.letters:
        out.write(f"0x{status.local:08x}\n")
        return 0
    now_s = int(screen.now_s())
    silent = {node.name: max(age_s, now_s - node.silent_s) for node in status.nodes if node.silent_s}
    ages = defaultdict(lambda: age_s, silent)
    err.writelines(
        f"{screen.program}: {name} has been silent for {silent_s} s; its status and that of its services may be "
        "stale\n"
        for name, silent_s in silent.items()
    )
    status = _select_node_flags(chosen, status, screen)
    if status.services is None and status.unavailable and chosen.member is None:
        warnings = err if "-x" in chosen.letters else out
        warnings.write(f"Service states unavailable: {replace_unprintable(status.unavailable)}\n")
    if chosen.member is not None:
        return _show_member(chosen, status, out, err, screen, ages=ages)
    if chosen.service is not None:
        return _show_service(chosen, status, out, err, screen, ages=ages)
    _show_all(chosen, status, out, screen, ages=ages)
    return 0


def _show_json(line: bytes, out: TextIO, screen: DisplayEnvironment, age_s: int = 0) -> int:
    """Print the status with exactly the fields that the daemon sent. Only clustat keeps the states of RHCS."""
    status = parse_status(line)
    try:
        answer = read_answer_fields(line) | ({"age_s": age_s} if age_s else {})
    except UnreadableError as error:  # in an unknown field, which parse_status skips
        raise make_protocol_error(str(error)) from None
    if screen.program != PROGRAM:
        for field, rows in (("services", status.services or ()), ("clones", status.clones)):
            for fields, row in zip(
                cast("list[dict[str, object]]", answer.get(field) or ()), rows, strict=True
            ):
                fields["state"] = get_actual_state(row)
    out.write(json.encode(answer).decode() + "\n")
    return 0


def _select_node_flags(chosen: _Options, status: Status, screen: DisplayEnvironment) -> Status:
    """Keep the node flags that RHCS shows: -f omits those from the configuration, and -m that of the service manager."""
    shows_manager = chosen.member is None and status.services is not None
    nodes = (
        replace(
            node,
            estranged=(node.estranged or node.nodeid == QUORUM_DISK_ID) and "-f" not in chosen.letters,
            manager=node.manager and not node.manager_stopped and shows_manager,
            decides=node.decides and screen.shows_coordinator,
        )
        for node in (*status.nodes, *list_quorum_disk_rows(status))
    )
    return replace(status, nodes=tuple(nodes))


def _show_all(
    chosen: _Options, status: Status, out: TextIO, screen: DisplayEnvironment, *, ages: Ages
) -> None:
    members = _sort_members(status.nodes)
    services = None if status.services is None else sort_by_service(status.services)
    if "-x" in chosen.letters:
        groups = "" if services is None else render_groups(services, ages)
        out.write(render_document(render_cluster(status), render_nodes(members, ages), groups))
        return
    columns = screen.columns()
    out.write(render_status_header(status, now_s=screen.now_s()))
    out.write(render_members(members, columns=columns) + "\n")
    # Like the original, clustat lists services only where rgmanager runs; standfast status always does.
    if services and (screen.shows_coordinator or not any(m.local and m.manager_stopped for m in members)):
        long = "-l" in chosen.letters
        out.write(render_service_blocks(services) if long else render_services(services, columns=columns))


def _show_member(
    chosen: _Options, status: Status, out: TextIO, err: TextIO, screen: DisplayEnvironment, *, ages: Ages
) -> int:
    name = chosen.member or ""
    found = [member for member in status.nodes if member.name.lower() == name.lower()]
    if "-x" in chosen.letters:
        out.write(render_document(render_nodes(found, ages)))
    elif found:
        out.write(render_members(found, columns=screen.columns()))
    if not found:
        known = ", ".join(member.name for member in _sort_members(status.nodes))
        err.write(f'{screen.program}: no member "{name}"; known members: {known or "none"}\n')
        return NOT_FOUND
    return 0 if found[0].online or chosen.service is not None else 1


def _show_service(
    chosen: _Options, status: Status, out: TextIO, err: TextIO, screen: DisplayEnvironment, *, ages: Ages
) -> int:
    if status.services is None:
        if "-x" in chosen.letters:
            out.write(render_document())
        return NOT_FOUND
    name = chosen.service
    found = sort_by_service(row for row in status.services if name in (row.name, row.service))
    if "-x" in chosen.letters:
        out.write(render_document(render_groups(found, ages)))
    elif found:
        long = "-l" in chosen.letters
        out.write(render_service_blocks(found) if long else render_services(found, columns=screen.columns()))
    if not found:
        known = ", ".join(service.name for service in sort_by_service(status.services))
        err.write(f'{screen.program}: no service "{name}"; known services: {known or "none"}\n')
        return NOT_FOUND
    return get_service_exit_status(next(row for row in list_all_rows(status) if row.name == name))


def _sort_members(members: Sequence[NodeStatus]) -> list[NodeStatus]:
    """The configured ones by node id, then the others."""
    return sorted(members, key=lambda m: (m.estranged, m.nodeid))


def _describe_connection_error(error: UnreachableError, program: str) -> str:
    """Return the message for a daemon that does not answer. Only clustat begins with the line of the original."""
    if program != PROGRAM:
        return f"{program}: {error}\n"
    reason = get_os_error_text(error)
    if error.code == "daemon-timeout":
        return f"Timed out waiting for a response from Resource Group Manager\n{PROGRAM}: {error}\n"
    if reason is not None:
        return f"Could not connect to CMAN: {reason}\n{PROGRAM}: {error}\n"
    return f"{PROGRAM}: {error}\n"


def _parse_interval_s(text: str) -> int:
    """As atoi(3) reads it, but at least 1."""
    digits = text.strip()
    digits = digits[: len(digits) - len(digits.lstrip("0123456789"))]
    return max(int(digits[:INTERVAL_DIGITS_MAX]), 1) if digits else 1


def _block_exit_signals() -> None:
    signal.pthread_sigmask(signal.SIG_BLOCK, {signal.SIGINT, signal.SIGTERM})


def _wait_for_signal_or_timeout(seconds: int) -> bool:
    """Wait; return True as soon as one of the held signals has come, also while the last round was printed."""
    return signal.sigtimedwait({signal.SIGINT, signal.SIGTERM}, seconds) is not None
