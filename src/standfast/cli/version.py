"""Version output for -V and `standfast cluster version`."""

from collections.abc import Iterator
from importlib import metadata
from typing import TextIO

from standfast.errors import UnreachableError
from standfast.operations.daemon_client import DaemonRequestSender
from standfast.wire.control.daemon import DaemonReport, GetDaemon
from standfast.wire.control.protocol import GetStatus, Status

ANSWER_S_MAX = 10.0  # longest wait for the daemon


def render_version(program: str) -> str:
    """Return the program's version and its licence."""
    version = metadata.version("standfast")
    return f"{program} {version}\nCopyright (C) the Standfast authors. Apache License 2.0.\n"


def print_versions(ask: DaemonRequestSender, out: TextIO) -> int:
    """Print the installed version and any different version that a daemon runs. Return the exit status."""
    installed = metadata.version("standfast")
    out.write(f"standfast {installed}\n")
    try:
        report = ask(GetDaemon(), timeout_s=ANSWER_S_MAX)
        status = ask(GetStatus(), timeout_s=ANSWER_S_MAX)
    except UnreachableError:
        return 0
    if isinstance(report, DaemonReport) and report.version != installed:
        runs = report.version or "an earlier release"
        out.write(f"the daemon still runs {runs}; restart it with: standfast node restart-daemon\n")
    if isinstance(status, Status):
        out.writelines(_describe_peer_versions(status, installed))
    return 0


def _describe_peer_versions(status: Status, installed: str) -> Iterator[str]:
    others = [node for node in status.nodes if node.online and not node.local]
    if same := [node.name for node in others if node.release == installed]:
        yield f"{', '.join(same)}: same version\n"
    for node in others:
        if node.release != installed:
            yield f"{node.name}: {node.release or ('an earlier release' if node.manager else 'unknown')}\n"
