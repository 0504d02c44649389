"""Archives files with the administrator's archive_library, which only a server can load.

The server is an empty standby with archive_mode=always. It accepts no connections and writes no WAL of its own.

Source: the PostgreSQL documentation, "Archive Modules" and "Continuous Archiving in Standby".
"""

import os
import re
import shutil
import signal
import subprocess
from contextlib import ExitStack

from standfast.agents.contract import Exit, OperationError, wait_until
from standfast.agents.postgresql import wal_spool
from standfast.agents.postgresql.instance import Instance, read_text, update_file
from standfast.agents.postgresql.shell_commands import build_command_environment

_UNUSED_SEGMENT = "7FFFFFFF0000000000000001"  # so that the server never reads one of the files as its own
_FAILURE = re.compile(r"^(?:ERROR|FATAL|PANIC|WARNING(?=: +archiv)): +(.*)", re.MULTILINE)
_SETTINGS = (
    "archive_mode=always",
    "hot_standby=off",
    "recovery_target_timeline=current",
    "shared_buffers=1MB",
    "huge_pages=off",
    "ssl=off",
    "logging_collector=off",
    "log_destination=stderr",
    "log_min_messages=warning",
    "log_error_verbosity=default",
    "lc_messages=C",
    *(f"recovery_target{kind}=" for kind in ("", "_lsn", "_name", "_time", "_xid")),
    *(f"{name}=" for name in ("listen_addresses", "log_line_prefix", "shared_preload_libraries")),
    *(f"{name}=" for name in ("primary_conninfo", "restore_command", "archive_cleanup_command")),
)


class ModuleArchiver:
    """Starts the server at the first file, and stops it when `stack` is closed."""

    def __init__(self, instance: Instance, stack: ExitStack, limit_s: float) -> None:
        self._instance, self._stack, self._limit_s = instance, stack, limit_s
        self._data = instance.work / "archiver"
        self._server: subprocess.Popen[bytes] | None = None

    def push(self, name: str) -> None:
        """Archive a file of the spool. Raises OperationError."""
        if self._server is None:
            self._create_data()
        link, log = self._data / "pg_wal" / name, self._data / "output"
        ready = self._data / f"pg_wal/archive_status/{name}.ready"
        logged = len(read_text(log))
        link.symlink_to(wal_spool.locate_spool(self._instance) / name)
        ready.touch()
        if self._server is None:
            self._server = self._start_server()
        else:
            self._server.send_signal(signal.SIGHUP)  # wakes the archiver
        server = self._server

        def find_failure() -> str:
            found = _FAILURE.search(read_text(log)[logged:])
            return found[1] if found else "" if server.poll() is None else "its server has exited"

        wait_until(lambda: not ready.exists() or bool(find_failure()), self._limit_s, 0.02)
        ready.unlink(missing_ok=True)
        link.unlink()
        if not ready.with_suffix(".done").exists():
            raise OperationError(Exit.GENERIC, f"archive_library failed: {find_failure() or 'timed out'}")

    def _create_data(self) -> None:
        instance, data = self._instance, self._data
        shutil.rmtree(data, ignore_errors=True)
        self._stack.callback(shutil.rmtree, data, ignore_errors=True)
        options = ("--no-sync", "--no-locale", "--auth=reject", "--wal-segsize=1")
        instance.run((instance.find_program("initdb"), *options, str(data)))
        instance.run((instance.find_program("pg_resetwal"), f"--next-wal-file={_UNUSED_SEGMENT}", str(data)))
        update_file(data / "postgresql.auto.conf", read_text(instance.data / "postgresql.auto.conf"))
        (data / "standby.signal").touch()

    def _start_server(self) -> subprocess.Popen[bytes]:
        instance, data = self._instance, self._data
        settings = (
            f"config_file={instance.config}",
            f"data_directory={data}",
            f"hba_file={data}/pg_hba.conf",
            f"ident_file={data}/pg_ident.conf",
            f"external_pid_file={data}/external.pid",
            f"unix_socket_directories=@standfast-{os.urandom(8).hex()}",
            *_SETTINGS,
        )
        words = (instance.find_program("postgres"), "-D", str(data), *(f"--{one}" for one in settings))
        with (data / "output").open("ab") as output:
            server = instance.spawn(
                words, output, subprocess.STDOUT, variables=build_command_environment(instance)
            )
        self._stack.enter_context(server)
        self._stack.callback(server.send_signal, signal.SIGQUIT)
        return server
