"""A PostgreSQL client on the lab's client machine that inserts numbered rows and records each acknowledgement."""

import itertools
import os
import threading
import time
from contextlib import closing, suppress
from pathlib import Path
from typing import BinaryIO, Self

from msgspec import Struct

from standfast.errors import StandfastError
from standfast.lab.cluster import Lab
from standfast.lab.postgresql import find_version

TABLE = "demo"
CREATE_TABLE = f"create table {TABLE} (n int primary key)"
INTERVAL_S = 0.02

_INSERT = "insert into {} values ({}) returning rtrim(pg_read_file('/etc/hostname'), e'\\n');\n"
_CONNECTION = "user=postgres sslmode=disable connect_timeout=2 tcp_user_timeout=1000 keepalives_idle=1 keepalives_interval=1"
_RECONNECT_S = 0.05


class AcknowledgedRow(Struct, frozen=True):
    """A row whose commit succeeded, the node that committed it, and when, in Unix milliseconds."""

    number: int
    node: str
    at_ms: float


def build_psql_command(host: str, options: str = "") -> tuple[str, ...]:
    """Return a psql command that prints only values and exits at the first error. `options` extend its conninfo."""
    program = f"/usr/lib/postgresql/{find_version()}/bin/psql"
    return (program, "-XAtq", "-vON_ERROR_STOP=1", "-h", host, "-d", f"{_CONNECTION} {options}")


class RowWriter:
    """Inserts rows while its `with` block runs. It reconnects after errors, and never repeats a number."""

    def __init__(self, lab: Lab, host: str = "", options: str = "", table: str = TABLE) -> None:
        """`host` defaults to the lab's virtual IP."""
        self.rows: list[AcknowledgedRow] = []
        self._core = lab.core
        self._command = build_psql_command(host or lab.network.service_address, options)
        self._table = table
        self._numbers = itertools.count(1)
        self._stop = threading.Event()
        self._thread = threading.Thread(target=self._write_until_stopped, daemon=True)

    def __enter__(self) -> Self:
        self._thread.start()
        return self

    def __exit__(self, *_exception: object) -> None:
        self._stop.set()
        self._thread.join(2.0)  # a blocked commit ends with the lab

    def _write_until_stopped(self) -> None:
        while not self._stop.wait(_RECONNECT_S):
            with suppress(OSError, StandfastError):
                self._run_session()

    def _run_session(self) -> None:
        (stdin, requests), (answers, stdout) = os.pipe(), os.pipe()
        with os.fdopen(requests, "wb", buffering=0) as sink, os.fdopen(answers, "rb") as source:
            try:
                with Path(os.devnull).open("wb") as null:
                    psql = self._core.start(self._command, stdin=stdin, stdout=stdout, stderr=null.fileno())
            finally:
                os.close(stdin)
                os.close(stdout)
            with closing(psql):
                self._insert_rows(sink, source)

    def _insert_rows(self, sink: BinaryIO, source: BinaryIO) -> None:
        while not self._stop.wait(INTERVAL_S):
            number = next(self._numbers)
            sink.write(_INSERT.format(self._table, number).encode())
            if not (node := source.readline().decode().strip()):
                return
            self.rows.append(AcknowledgedRow(number, node, time.time() * 1000))
