"""The database client. It runs on the lab's client machine, which no partition separates from any node.

usage: client.py JOURNAL VIRTUAL_IP NODE...

It writes numbered rows to the virtual IP and to every server that accepts them, probes each server on its node's own
address, consumes replication slots, and appends what it learns to the journal.
VIRTUAL_IP may also be a list of hosts, separated by commas, among which libpq finds the primary.
It calls libpq directly, so that a connection costs no process.
"""

import ctypes
import itertools
import os
import sys
import threading
import time
from contextlib import closing, suppress
from pathlib import Path

PROBE_S = 0.05
WRITE_S = 0.1
READ_S = 1.0
DECODE_S = 0.5
RECONNECT_S = 0.2
FAILOVER_SLOTS_SINCE = 170000
CONNINFO = (
    "user=postgres sslmode=disable gssencmode=disable connect_timeout=5"
    " keepalives_idle=1 keepalives_interval=1 tcp_user_timeout=3000"
)
SLOT = (
    "select restart_lsn - '0/0' from pg_replication_slots where slot_name = 'backup' and wal_status <> 'lost'"
)
VALID_SLOTS = (
    "select string_agg(slot_name, ',') from pg_replication_slots s"
    " where wal_status is distinct from 'lost' and to_jsonb(s)->>'invalidation_reason' is null"
)
NUMBERED_SLOTS = (
    "select string_agg(slot_name, ' ' order by slot_name) from pg_replication_slots"
    " where slot_name ~ '^(capture|spare)_'"
)
DECODE = (
    "select range_agg(int4range(n, n + 1)) from pg_logical_slot_get_changes('{}', null, null),"
    " cast(substring(data from 'INSERT.*:([0-9]+)$') as int) n where n is not null"
)
_COMMAND_OK, _TUPLES_OK = 1, 2

_libpq = ctypes.CDLL("libpq.so.5")
_libpq.PQconnectdb.restype = _libpq.PQexec.restype = ctypes.c_void_p
_libpq.PQgetvalue.restype = ctypes.c_char_p


class Connection:
    def __init__(self, host: str) -> None:
        choice = "target_session_attrs=read-write connect_timeout=2" if "," in host else ""
        self._handle = ctypes.c_void_p(_libpq.PQconnectdb(f"host={host} {CONNINFO} {choice}".encode()))

    def query(self, sql: str) -> str:
        """Return the first value of a statement's result. Raises ConnectionError unless it has succeeded."""
        result = ctypes.c_void_p(_libpq.PQexec(self._handle, sql.encode()))
        try:
            if (status := _libpq.PQresultStatus(result)) not in (_COMMAND_OK, _TUPLES_OK):
                raise ConnectionError
            return _libpq.PQgetvalue(result, 0, 0).decode() if status == _TUPLES_OK else ""
        finally:
            _libpq.PQclear(result)

    def close(self) -> None:
        _libpq.PQfinish(self._handle)


class Client:
    def __init__(self, journal: str, nodes: list[str]) -> None:
        self._journal = os.open(journal, os.O_WRONLY | os.O_APPEND)
        self._numbers = itertools.count(1)
        self._slot_numbers = itertools.count(1)
        self._renewal = Path(journal).parent / "faults/slots.renewal"
        self._is_writable = {node: threading.Event() for node in nodes}

    def _record(self, *words: object) -> None:
        os.write(self._journal, " ".join(map(str, (time.time(), *words))).encode() + b"\n")

    def write_rows(self, host: str) -> None:
        """Insert rows forever. A commit that waits for a standby is never cancelled."""
        while True:
            if host in self._is_writable:
                self._is_writable[host].wait()
            with suppress(ConnectionError), closing(Connection(host)) as connection:
                while True:
                    number = next(self._numbers)
                    connection.query(f"insert into numbers values ({number})")
                    self._record("acknowledged", host, number)
                    time.sleep(WRITE_S)
            time.sleep(RECONNECT_S)

    def consume_physical_slot(self, host: str) -> None:
        """Create a slot once, and advance it forever, as a WAL receiver for backups would."""
        is_created = False
        while True:
            with suppress(ConnectionError), closing(Connection(host)) as connection:
                if not is_created:
                    connection.query("select pg_create_physical_replication_slot('backup', true)")
                    is_created = True
                self._record("slot-resumed", host, connection.query(f"select ({SLOT})"))
                while True:
                    position = connection.query("select pg_current_wal_flush_lsn() - '0/0'")
                    self._record("slot-consumed", host, position)
                    connection.query(
                        f"select pg_replication_slot_advance('backup', '0/0'::pg_lsn + {position})"
                    )
                    time.sleep(READ_S)
            time.sleep(RECONNECT_S)

    def consume_numbered_slots(self, host: str) -> None:
        """Keep an unused physical slot and, from version 17 on, a failover slot, whose rows it records.

        Both are replaced under new names if one is lost, or if the test asks for that.
        """
        names: list[str] = []
        while True:
            with suppress(ConnectionError), closing(Connection(host)) as connection:
                if not names or connection.query(NUMBERED_SLOTS).split() != names:
                    names = self._replace_slots(host, connection)
                while not self._renewal.exists():
                    for name in names[:-1]:
                        self._record("decoded", host, connection.query(DECODE.format(name)) or "{}")
                    time.sleep(DECODE_S)
                self._renewal.unlink(missing_ok=True)
                names = []
            time.sleep(RECONNECT_S)

    def _replace_slots(self, host: str, connection: Connection) -> list[str]:
        """Return the sorted names of the new slots. The physical one is the last."""
        for name in connection.query(NUMBERED_SLOTS).split():
            self._record("slot-dropped", host, name)
            connection.query(f"select pg_drop_replication_slot('{name}')")
        number = next(self._slot_numbers)
        names = [f"spare_{number}"]
        connection.query(f"select pg_create_physical_replication_slot('{names[0]}')")
        if int(connection.query("show server_version_num")) >= FAILOVER_SLOTS_SINCE:
            names.insert(0, f"capture_{number}")
            connection.query(
                f"select pg_create_logical_replication_slot('{names[0]}', 'test_decoding', failover => true)"
            )
        self._record("slots-created", host, ",".join(names))
        return names

    def probe_server(self, node: str) -> None:
        """Record forever whether a server is writable and which rows it has, even while its commits block."""
        while True:
            with suppress(ConnectionError), closing(Connection(node)) as connection:
                self._follow_server(node, connection)
            self._is_writable[node].clear()
            time.sleep(RECONNECT_S)

    def _follow_server(self, node: str, connection: Connection) -> None:
        started = connection.query("select extract(epoch from pg_postmaster_start_time())")
        read_at, last_role = 0.0, ""
        while True:
            asked = time.monotonic_ns()
            role = "primary" if connection.query("select pg_is_in_recovery()") == "f" else "standby"
            if role == "primary":
                self._record("writable", node, started, f"{asked}-{time.monotonic_ns()}")
                self._is_writable[node].set()
            if role != last_role or time.monotonic() > read_at:
                self._record("reading", node)
                rows = connection.query("select range_agg(int4range(n, n + 1)) from numbers")
                self._record("rows", node, role, rows or "{}")
                self._record("slot", node, role, connection.query(f"select ({SLOT})"))
                if role == "primary":
                    self._record("slots", node, connection.query(VALID_SLOTS))
                read_at, last_role = time.monotonic() + READ_S, role
            time.sleep(PROBE_S)


def main() -> None:
    journal, address, *nodes = sys.argv[1:]
    client = Client(journal, nodes)
    for host in (address, *nodes):
        threading.Thread(target=client.write_rows, args=(host,)).start()
    for consume in (client.consume_physical_slot, client.consume_numbered_slots):
        threading.Thread(target=consume, args=(address,)).start()
    for node in nodes:
        threading.Thread(target=client.probe_server, args=(node,)).start()


if __name__ == "__main__":
    main()
