"""clulog: writes a message to syslog for a script. Accepts the options of all RHCS versions."""

import os
import socket
import sys
import time
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import TextIO

from msgspec import Struct

from standfast.cli.options import OptionError, read_options, render_usage
from standfast.conf.checks.findings import Finding
from standfast.conf.syntax.parse import BYTES_MAX, parse_or_report
from standfast.linux.command_wrapper import run_cli_main
from standfast.wire.paths import PREFIX_VARIABLE, paths_under

PROGRAM = "clulog"
IDENT = "rgmanager"
LEVEL_DEFAULT = 6  # without -s, and the highest that is written unless cluster.conf says otherwise
TEXT_BYTES_MAX = 8192  # of one message; a longer one is cut

SEVERITIES = ("emerg", "alert", "crit", "err", "warning", "notice", "info", "debug")
FACILITIES = {
    "kern": 0,
    "user": 1,
    "mail": 2,
    "daemon": 3,
    "auth": 4,
    "syslog": 5,
    "lpr": 6,
    "news": 7,
    "uucp": 8,
    "cron": 9,
    "authpriv": 10,
    "ftp": 11,
    **{f"local{number}": 16 + number for number in range(8)},
}
FACILITY_DEFAULT = "local4"


class LogSettings(Struct, frozen=True, kw_only=True):
    """The default syslog facility and the highest level that is logged."""

    facility: str = FACILITY_DEFAULT
    level: int = LEVEL_DEFAULT


def main(argv: Sequence[str], environ: Mapping[str, str], out: TextIO, err: TextIO) -> int:
    """Run the command. A missing syslog socket is not an error, so that agents continue."""
    try:
        options, rest = read_options(PROGRAM, argv, "m:s:l:n:p:f:h?")
    except OptionError as error:
        err.write(f"{error}\n")
        out.write(render_usage(PROGRAM))
        return 0
    given = dict(options)
    if given.keys() & {"-h", "-?"}:
        out.write(render_usage(PROGRAM))
        return 0
    severity = _parse_severity(given.get("-s", given.get("-l", str(LEVEL_DEFAULT))))
    prefix = environ.get(PREFIX_VARIABLE, "")
    settings = read_settings(Path(paths_under(prefix).cluster_conf))
    facility = FACILITIES.get(given.get("-f", settings.facility).lower().removeprefix("log_"))
    if severity is None or facility is None or not rest:
        wrong = "no text" if severity is not None and facility is not None else "no such severity or facility"
        err.write(f"{PROGRAM}: {wrong}; nothing was logged\n")
        out.write(render_usage(PROGRAM))
        return 1
    if severity > settings.level:
        return 0
    module = given.get("-m", IDENT)
    text = rest[0] if module == IDENT else f"[{module}] {rest[0]}"
    line = encode_syslog_message(
        8 * facility + severity, given.get("-n", IDENT), given.get("-p", str(os.getpid())), text, time.time()
    )
    try:
        with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as log:
            log.sendto(line, f"{prefix}/dev/log")
    except OSError as error:
        err.write(f"{PROGRAM}: {prefix}/dev/log: {error.strerror or error}; not logged: {text}\n")
    return 0


def encode_syslog_message(priority: int, ident: str, pid: str, text: str, now_s: float) -> bytes:
    """Return a syslog packet. Line breaks become spaces, since they would start new messages."""
    stamp = time.ctime(now_s)[4:19]  # "Dec  7 03:12:07" in every locale
    words = " ".join(text.splitlines())
    return os.fsencode(f"<{priority}>{stamp} {ident}[{pid}]: {words}")[:TEXT_BYTES_MAX]


def read_settings(cluster_conf: Path) -> LogSettings:
    """Read rgmanager's log settings. <logging> (RHEL 6) overrides <rm> (RHEL 5)."""
    settings = LogSettings()
    try:
        with cluster_conf.open("rb") as stream:
            document = parse_or_report(stream.read(BYTES_MAX + 1))
    except OSError:
        return settings
    if isinstance(document, Finding):
        return settings
    for rm in document.root.elements("rm"):
        settings = _override_settings(settings, rm.get("log_facility"), rm.get("log_level"))
    for logging in document.root.elements("logging"):
        daemons = logging.elements("logging_daemon")
        own = (daemon for daemon in daemons if (daemon.get("name") or "").strip().lower() == IDENT)
        for element in (logging, *own):
            is_debug = (element.get("debug") or "").strip().lower() == "on"
            level = "debug" if is_debug else element.get("syslog_priority")
            settings = _override_settings(settings, element.get("syslog_facility"), level)
    return settings


def _override_settings(settings: LogSettings, facility: str | None, level: str | None) -> LogSettings:
    """Override the settings. Unknown values are treated as unset, as in the daemon's validation."""
    word, severity = (facility or "").strip().lower(), _parse_severity(level or "")
    return LogSettings(
        facility=word if word in FACILITIES else settings.facility,
        level=settings.level if severity is None else severity,
    )


def _parse_severity(text: str) -> int | None:
    word = text.strip().lower().removeprefix("log_")
    if word.isascii() and word.isdigit():
        return int(word) if int(word) < len(SEVERITIES) else None
    short = {"warn": "warning", "error": "err", "note": "notice"}.get(word, word)
    return SEVERITIES.index(short) if short in SEVERITIES else None


def run() -> int:
    """Run clulog as a program."""
    return run_cli_main(PROGRAM, lambda out, err: main(sys.argv[1:], os.environ, out, err))
