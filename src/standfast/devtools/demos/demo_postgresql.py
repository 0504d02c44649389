"""The PostgreSQL demonstration: a client writes numbered rows through a switchover and a failover."""

import time
from collections.abc import Callable
from pathlib import Path

from standfast.devtools.demos.demo_drawings import draw_copies, draw_writes
from standfast.devtools.demos.demo_output import EMBEDDED_TIMING_NOTE, Narrator, fetch_history, wait_until
from standfast.devtools.demos.row_writer import (
    CREATE_TABLE,
    TABLE,
    AcknowledgedRow,
    RowWriter,
    build_psql_command,
)
from standfast.devtools.demos.saved_logs import save_logs_on_failure
from standfast.errors import StandfastError
from standfast.lab import address_ownership, postgresql
from standfast.lab.client_protocol import DaemonAction
from standfast.lab.cluster import Lab, LabOptions, read_status, wait_until_ready
from standfast.wire.control.replicas import FailoverRisk, ReplicaStatus

WAIT_S = 300.0  # timeout for each step
_ROWS_PER_STEP = 100
_FIRST, _SECOND = _NODES = ("vapp1", "vapp2")


def run_postgresql_demo(narrator: Narrator, directory: Path, *, corosync: bool) -> None:
    """Run the demonstration in a new lab in `directory`. Raises StandfastError or OSError."""
    narrator.print_heading(f"Start two nodes with power fencing, and PostgreSQL {postgresql.find_version()}")
    wanted = LabOptions(directory=directory, nodes=2, start_daemons=False, corosync=corosync, postgresql=True)
    with Lab.up(wanted, narrator.progress) as lab, save_logs_on_failure(directory):
        demo = _PostgresqlDemo(narrator, lab)
        demo.start_cluster()
        demo.adopt_server()
        with demo.writer:
            demo.switch_over()
            demo.cut_power()
            demo.restore_power()
        demo.verify_rows()


class _PostgresqlDemo:
    def __init__(self, narrator: Narrator, lab: Lab) -> None:
        self.writer = RowWriter(lab)
        self._narrator = narrator
        self._lab = lab
        self._address = lab.network.service_address
        self._events: list[tuple[float, str]] = []

    def start_cluster(self) -> None:
        postgresql.create_servers(self._lab)
        self._narrator.progress("each node runs a new, independent PostgreSQL server")
        for name in _NODES:
            path = self._lab.place.cluster_conf(name)  # a fenced node must stay off until the next step
            path.write_text(path.read_text().replace(' port="', ' action="off" port="'))
            self._lab.operate_daemon(name, DaemonAction.START)
        if obstacle := wait_until_ready(self._lab, WAIT_S):
            raise StandfastError(obstacle, code="demo-failed")
        self._show("runuser", "-u", "postgres", "--", "psql", "-c", CREATE_TABLE)

    def adopt_server(self) -> None:
        self._narrator.print_heading(f"Replicate the server to {_SECOND}")
        self._narrator.run_on_terminal(
            self._lab.node(_FIRST), *postgresql.build_adopt_command(self._lab), "--yes"
        )
        self._show_status(FailoverRisk.SAFE)

    def switch_over(self) -> None:
        self._narrator.print_heading(f"Switch over to {_SECOND} while a client inserts numbered rows")
        self._wait_for_rows(_FIRST)
        self._mark("switchover")
        self._show("standfast", "service", "move", "postgresql", _SECOND)
        last, first = self._wait_for_rows(_SECOND)
        self._narrator.print_note(f"Writes paused for {(first.at_ms - last.at_ms) / 1000:.1f} s.")
        self._show_status(FailoverRisk.SAFE)

    def cut_power(self) -> None:
        self._narrator.print_heading(f"Failover: cut the power of {_SECOND}, the primary")
        cut_ms = self._mark(f"{_SECOND} loses power")
        self._lab.kill(_SECOND)
        last, first = self._wait_for_rows(_FIRST)
        labels = {
            ("member.lost", _SECOND): f"detected the failure of {_SECOND}",
            ("fence.done", _SECOND): f"fenced {_SECOND}",
            ("service.started", "primary:postgresql"): "promoted its standby",
            ("service.started", "service:postgresql-ip"): "added the virtual IP",
        }
        steps = [
            (line.at_ms, f"{_FIRST} {label}")
            for line in fetch_history(self._lab.node(_FIRST))
            if line.at_ms >= cut_ms - 1 and (label := labels.get((line.event, line.subject)))
        ]
        if len(steps) != len(labels):
            raise StandfastError(f"{_FIRST}: the history has unexpected steps: {steps}", code="demo-failed")
        rows = [(row.at_ms, f"{row.node} acknowledged row {row.number}") for row in (last, first)]
        self._narrator.print_timeline(sorted([*rows, *steps]))
        if not self._lab.layout().corosync:
            self._narrator.print_note(EMBEDDED_TIMING_NOTE)
        self._show_status(FailoverRisk.UNAVAILABLE)

    def restore_power(self) -> None:
        self._narrator.print_heading(f"Power on {_SECOND}, which returns as a standby")
        self._mark(f"{_SECOND} is powered on")
        self._lab.power_on(_SECOND)
        self._lab.operate_daemon(_SECOND, DaemonAction.START)
        self._show_status(FailoverRisk.SAFE)
        self._wait_for_rows(_FIRST)

    def verify_rows(self) -> None:
        self._narrator.print_heading("Check that no acknowledged row is missing")
        self._narrator.print_note("Rows that the client saw acknowledged, by node and time:")
        self._narrator.print_drawing(draw_writes(self.writer.rows, _NODES, self._events))
        acknowledged = {str(row.number) for row in self.writer.rows}
        replayed = (
            f"select pg_last_wal_replay_lsn() >= '{self._query(_FIRST, 'select pg_current_wal_flush_lsn()')}'"
        )
        self._wait("the standby has replayed the log", lambda: self._query(_SECOND, replayed) == "t")
        for node in _NODES:
            if missing := acknowledged - set(self._query(node, f"select n from {TABLE}").split()):
                text = f"{node}: {len(missing)} acknowledged rows are missing, including {min(missing)}"
                raise StandfastError(text, code="demo-failed")
            self._narrator.print_note(f"Verified: {node} has all {len(acknowledged)} acknowledged rows.")
        judgement = address_ownership.check_single_owner(self._lab.address_events(), self._address)
        if judgement.verdict is not address_ownership.Verdict.KEPT:
            raise StandfastError(f"{self._address}: {judgement.because}", code="demo-failed")
        self._narrator.print_note(f"Verified: the virtual IP {judgement.because}.")
        self._narrator.print_note("To experiment with such a cluster, run: ./run lab up --postgres")

    def _mark(self, label: str) -> float:
        """Add an event to the final chart, and return its time."""
        self._events.append((time.time() * 1000, label))
        return self._events[-1][0]

    def _wait_for_rows(self, node: str) -> tuple[AcknowledgedRow, AcknowledgedRow]:
        """Wait for new rows from a node. Return the row before its current series, if any, and the first one."""
        rows, count = self.writer.rows, len(self.writer.rows)
        self._wait(
            f"{node} acknowledges rows",
            lambda: sum(row.node == node for row in rows[count:]) >= _ROWS_PER_STEP,
        )
        last = max((index for index, row in enumerate(rows) if row.node != node), default=0)
        return rows[last], rows[last + 1]

    def _show_status(self, expected: FailoverRisk) -> None:
        clone = wait_until(
            f"a failover is {expected}", lambda: self._fetch_clone(expected), timeout_s=WAIT_S, pause_s=0.3
        )
        self._narrator.print_drawing(draw_copies(clone, self._address))
        self._show("standfast", "replica", "status")

    def _fetch_clone(self, expected: FailoverRisk) -> ReplicaStatus | None:
        """Return the status of the database if its failover risk is as expected. A gap in the status is a failure."""
        status = read_status(self._lab, _FIRST, WAIT_S)
        if status is None or not status.replicas:
            cause = "its daemon does not respond" if status is None else status.unavailable
            raise StandfastError(f"{_FIRST} does not report the database: {cause}", code="demo-failed")
        return status.replicas[0] if status.replicas[0].failover is expected else None

    def _query(self, host: str, sql: str) -> str:
        done = self._lab.core.run((*build_psql_command(host), "-c", sql))
        if done.returncode:
            raise StandfastError(f"{host}: {done.stderr.strip()}", code="demo-failed")
        return done.stdout.strip()

    def _show(self, *words: str) -> None:
        self._narrator.run(self._lab.node(_FIRST), *words, limit_s=WAIT_S)

    def _wait(self, what: str, condition: Callable[[], bool]) -> None:
        wait_until(what, condition, timeout_s=WAIT_S, pause_s=0.3)
