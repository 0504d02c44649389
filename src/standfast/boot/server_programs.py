"""Runs the boot server's daemons: under systemd if it is the init system, otherwise in separate sessions."""

import os
import shutil
import signal
import socket
import subprocess
import sys
from collections.abc import Iterator
from hashlib import sha256
from pathlib import Path

from msgspec import Struct

from standfast.boot.program_call import call
from standfast.boot.served import units
from standfast.boot.site.paths import BootPaths
from standfast.boot.site.settings import JOURNAL_PORT, RootMode, Site
from standfast.errors import StandfastError
from standfast.linux.file_replacement import replace_file
from standfast.linux.files import read_file
from standfast.linux.kernel_calls import open_pidfd, signal_pidfd, wait_for_process_exit
from standfast.linux.process_table import read_start_time
from standfast.linux.programs import FULL_PATH
from standfast.linux.systemd import RUNTIME_UNIT_DIR, Systemd, find_systemd
from standfast.linux.waiting import poll
from standfast.node.startstop.launcher import read_log_tail

UNITS = Path("/etc/systemd/system")
END_S_MAX = 10.0
CHECK_S_MAX = 30.0
READY_S_MAX = 20.0
POLL_S = 0.02
NFS_PORT = 2049
STARTED = ".started"  # suffix of the file with the configuration digest that a program started with
PORT = 16853  # of `standfast boot serve`


class ServerProgram(Struct, frozen=True, kw_only=True):
    """One program: its unit's name, what it is for, its command, and the package that has it."""

    unit: str
    purpose: str
    command: tuple[str, ...]
    package: str
    address: tuple[str, int]  # takes connections when it is ready
    check: tuple[str, ...] = ()  # command that validates its configuration
    files: tuple[str, ...] = ()  # configuration files; a change restarts the program


def list_server_programs(paths: BootPaths, site: Site) -> tuple[ServerProgram, ...]:
    """Return the programs, with their files below the boot server's directories."""
    dnsmasq, apache = f"{paths.state_dir}/dnsmasq.conf", f"{paths.state_dir}/apache.conf"
    return (
        ServerProgram(
            unit=units.DNSMASQ,
            purpose="DHCP, DNS and TFTP",
            command=("dnsmasq", "--keep-in-foreground", "--log-facility=-", f"--conf-file={dnsmasq}"),
            package="dnsmasq-base",
            address=(site.address, 53),
            check=("dnsmasq", "--test", f"--conf-file={dnsmasq}"),
            files=(dnsmasq, *sorted(str(file) for file in Path(paths.additions).glob("*.conf"))),
        ),
        ServerProgram(
            unit=units.APACHE,
            purpose="images",
            command=("apache2", "-D", "FOREGROUND", "-f", apache),
            package="apache2-bin",
            address=(site.address, site.http_port),
            check=("apache2", "-t", "-f", apache),
            files=(apache,),
        ),
        ServerProgram(
            unit=units.JOURNAL,
            purpose="node journals",
            command=(
                "/lib/systemd/systemd-journal-remote",
                f"--listen-http={site.address}:{JOURNAL_PORT}",
                f"--output={paths.journals}",
                "--split-mode=host",
            ),
            package="systemd-journal-remote",
            address=(site.address, JOURNAL_PORT),
        ),
        ServerProgram(
            unit=units.ADMISSION,
            purpose="machine admission and boot progress",
            command=(sys.executable, "-m", "standfast.boot", "serve"),
            package="",
            address=(site.address, PORT),
        ),
    )


def check_installed(programs: tuple[ServerProgram, ...]) -> None:
    """Raise StandfastError with the packages of programs that are not there."""
    missing = " ".join(
        program.package
        for program in programs
        if program.package and shutil.which(program.command[0], path=FULL_PATH) is None
    )
    if missing:
        text = f"required server programs are missing; run: apt-get install --no-install-recommends {missing}"
        raise StandfastError(text, code="boot-program")


def check_configuration(program: ServerProgram) -> None:
    """Raise StandfastError with the program's message if it rejects its configuration."""
    if not program.check:
        return
    ended = call(program.check, program.package, limit_s=CHECK_S_MAX)
    if ended.exit_code != 0:
        said = " ".join(ended.error.split())
        text = f"{program.command[0]} rejects its configuration: {said}; fix boot.toml or your own additions"
        raise StandfastError(text, code="boot-program")


def render_unit_files(programs: tuple[ServerProgram, ...]) -> dict[str, bytes]:
    """Return the unit files by path; there are none if the machine was not booted with systemd."""
    if not RUNTIME_UNIT_DIR.is_dir():
        return {}
    return {
        f"{UNITS}/{program.unit}.service": units.render_unit(
            f"Standfast boot server: {program.purpose}", " ".join(_resolve_command(program))
        ).encode()
        for program in programs
    }


def start_or_restart_programs(paths: BootPaths, programs: tuple[ServerProgram, ...]) -> tuple[str, ...]:
    """Start stopped programs and restart those whose configuration changed; return what was started.

    Raises StandfastError with the final output of a program that exits immediately, or OSError.
    """
    started: list[str] = []
    systemd = find_systemd()
    for program in programs:
        record, wanted = Path(paths.state_dir, f"{program.unit}{STARTED}"), _digest_configuration(program)
        is_current = record.exists() and read_file(record) == wanted
        if systemd is None:
            has_started = _start_detached(paths, program, is_current)
        else:
            has_started = _start_or_restart_unit(systemd, program, is_current)
        if has_started:
            replace_file(record, wanted)
            started.append(program.unit)
    return tuple(started)


def _digest_configuration(program: ServerProgram) -> bytes:
    """Return a digest of all that a program was started with."""
    parts = (*(word.encode() for word in program.command), *(read_file(Path(file)) for file in program.files))
    return sha256(b"".join(sha256(part).digest() for part in parts)).hexdigest().encode()


def reload_nfs_exports(site: Site) -> Iterator[str]:
    """Reload the NFS exports (exportfs(8)), and yield problems that would prevent nodes from mounting their
    root.
    """
    if shutil.which("exportfs", path=FULL_PATH) is not None:
        ended = call(("exportfs", "-ra"), "nfs-kernel-server")
        if ended.exit_code != 0:
            yield f"the NFS server rejects its exports: {' '.join(ended.error.split())}"
    is_needed = any(site.get_root_mode(node) is RootMode.NFS for node in site.nodes)
    if is_needed and not is_listening((site.address, NFS_PORT)):
        yield (
            "no NFS server is running here for the nodes with an NFS root: apt-get install nfs-kernel-server"
        )


def _check_port_free(program: ServerProgram) -> None:
    """Raise StandfastError if another program is listening on the port."""
    if is_listening(program.address):
        host, port = program.address
        text = (
            f"another program is listening on {host}, port {port}, which {program.command[0]} needs: stop it "
            f"(see ss -tlnp){', or set another http_port' if program.unit == units.APACHE else ''}"
        )
        raise StandfastError(text, code="boot-program")


def _start_or_restart_unit(systemd: Systemd, program: ServerProgram, is_current: bool) -> bool:
    unit = f"{program.unit}.service"
    is_active = systemd.is_active(unit)
    if is_active and is_current:
        return False
    if not is_active:
        _check_port_free(program)
    systemd.reload_units()
    systemd.enable(unit)
    systemd.restart(unit)
    for _attempt in poll(READY_S_MAX, POLL_S):  # there is no readiness notification
        if is_listening(program.address):
            return True
        if systemd.read_property(unit, "SubState") == "auto-restart":
            break
    said = call(("journalctl", f"--unit={unit}", "--lines=5", "--output=cat"), "systemd").output
    raise StandfastError(
        f"{program.command[0]} did not start; its last output:\n{said.decode(errors='replace').strip()}",
        code="boot-program",
    )


def _start_detached(paths: BootPaths, program: ServerProgram, is_current: bool) -> bool:
    file = Path(paths.run_dir, f"{program.unit}.pid")
    if _is_running(file) and is_current:
        return False
    _stop_detached(file)
    _check_port_free(program)
    file.parent.mkdir(mode=0o755, parents=True, exist_ok=True)
    log = file.with_suffix(".log")
    with log.open("ab") as output:
        began = output.tell()
        process = subprocess.Popen(
            _resolve_command(program),
            stdin=subprocess.DEVNULL,
            stdout=output,
            stderr=output,
            cwd="/",
            env={**os.environ, "PATH": f"{os.environ.get('PATH', '')}:{FULL_PATH}"},
            start_new_session=True,
        )
    replace_file(file, f"{process.pid} {read_start_time(process.pid)}\n".encode(), mode=0o644)
    for _ in poll(READY_S_MAX, POLL_S):  # there is no readiness notification
        if process.poll() is not None:
            break
        if is_listening(program.address):
            return True
    if process.poll() is None:
        process.kill()
    process.wait()
    file.unlink()
    raise StandfastError(
        f"{program.command[0]} did not start; its last output:\n{read_log_tail(log, began)}",
        code="boot-program",
    )


def is_listening(address: tuple[str, int]) -> bool:
    """Return whether a server accepts connections at `address`."""
    try:
        socket.create_connection(address, timeout=1.0).close()
    except OSError:
        return False
    return True


def _stop_detached(file: Path) -> None:
    if not _is_running(file):
        return
    descriptor = open_pidfd(int(file.read_text().split()[0]))
    try:
        signal_pidfd(descriptor, signal.SIGTERM)
        if not wait_for_process_exit(descriptor, END_S_MAX):
            signal_pidfd(descriptor, signal.SIGKILL)
            wait_for_process_exit(descriptor, END_S_MAX)
    finally:
        os.close(descriptor)
    file.unlink(missing_ok=True)


def _is_running(file: Path) -> bool:
    try:
        pid, started = file.read_text().split()
    except OSError, ValueError:
        return False
    return read_start_time(int(pid)) == started


def _resolve_command(program: ServerProgram) -> tuple[str, ...]:
    """Return the command with its program's whole path."""
    first = program.command[0]
    return (shutil.which(first, path=FULL_PATH) or first, *program.command[1:])
