"""Crashes a primary in the middle of its work, promotes the most advanced copy, and checks what clients get."""

import os
import random
import signal
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

from msgspec import Struct
from tests.contract.agents.postgresql_copies import WAIT_S_MAX, Copy, open_copies
from tests.support.waiting import eventually

from standfast.agents.postgresql.instance import Instance
from standfast.agents.postgresql.observation import read_newest_history
from standfast.agents.postgresql.standby_files import find_wal_end
from standfast.agents.postgresql.timelines import name_segment
from standfast.agents.postgresql.wal_records import WalLayout
from standfast.wire.replica_agent import ConditionKind, ReplicaReport, ReplicaState
from standfast.wire.replica_logs import contains_log

LAYOUT = WalLayout(2**20, 8192)
SECTOR_BYTES = 512

_SUBTRANSACTIONS = """do $$ begin for i in 1..100 loop
    begin insert into t values (-i); exception when unique_violation then null; end; end loop; end $$"""
_FILL_SEGMENT = "select pg_logical_emit_message(false, 'x', repeat('x', 700000)); select pg_switch_wal()"

WORK = {
    "subtransactions": f"begin; {_SUBTRANSACTIONS}",
    "prepared": "begin; create table prepared (n int); prepare transaction 'plain'",
    "prepared subtransactions": f"begin; {_SUBTRANSACTIONS}; prepare transaction 'nested'",
    "bulk load": "begin; create table bulk as select generate_series(1, 30000)",
    "new database": "create database fresh",
    "copied database": "create database copied strategy file_copy",
    "recycled segments": f"{_FILL_SEGMENT}; checkpoint; " * 6,
}
LOCKS = ("pg_authid", "pg_database", "pg_class", "pg_attribute", "pg_proc", "pg_statistic")
TAILS = ("commit", "switch", "pages", "segments", "incomplete", "torn", "unsent")


class Crash(Struct, frozen=True, kw_only=True):
    """What the primary does before it fails."""

    work: tuple[str, ...] = ()  # keys of WORK, which stay open across a checkpoint
    lock: str = ""  # a catalog that is locked exclusively
    tail: str = "commit"  # what the WAL ends with
    is_switched_over: bool = False  # a timeline has begun shortly before
    is_total: bool = False  # the secondary loses power too
    does_primary_return: bool = False  # in time for the election
    seed: int = 0


def draw_crash(seed: int) -> Crash:
    """Return a crash after which at least one copy is likely to answer no query."""
    chance = random.Random(seed)
    lock = chance.choice(("", "", "", *LOCKS))
    work = {*chance.sample(sorted(WORK), chance.randint(0, 3)), *(() if lock else ("subtransactions",))}
    return Crash(
        work=tuple(sorted(work)),
        lock=lock,
        tail=TAILS[seed % len(TAILS)],
        is_switched_over=chance.random() < 0.3,
        is_total=chance.random() < (0.4 if lock else 0.8),
        does_primary_return=chance.random() < 0.5,
        seed=seed,
    )


class Session:
    """A client that stays connected, since no login may be possible later."""

    def __init__(self, psql: subprocess.Popen[str]) -> None:
        self._psql = psql

    def execute(self, statements: str) -> int:
        """Return the end of the WAL after the statements."""
        assert self._psql.stdout
        end = "case when pg_is_in_recovery() then 0 else pg_current_wal_insert_lsn() - '0/0' end"
        script = f"{statements}; select 'end', {end};"
        print(script, file=self._psql.stdin, flush=True)
        return int(next(line for line in self._psql.stdout if line.startswith("end|")).removeprefix("end|"))


@contextmanager
def open_session(copy: Copy) -> Iterator[Session]:
    """Yield a session whose caches hold what an insert needs."""
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "text": True}
    with subprocess.Popen(
        [*copy.build_psql(), "-vON_ERROR_STOP=1"], user="postgres", cwd="/", **pipes
    ) as psql:
        try:
            session = Session(psql)
            session.execute("begin; insert into t values (0); rollback" if copy.order.is_primary else "")
            yield session
        finally:
            psql.kill()


def check_failover(template: Path, crash: Crash) -> list[ReplicaReport]:
    """Assert that a copy is promoted at its reported position with every acknowledged row, and that the other follows.

    Return the reports of the election.
    """
    print(crash)
    settings = "max_prepared_transactions = 5\nwal_keep_size = 0\n" if crash.work else ""
    with open_copies(template, prepare=lambda copy: _configure(copy, settings)) as (primary, secondary):
        secondary.follow(primary)
        if crash.is_switched_over:
            primary.call("demote")
            secondary.promote()
            primary, secondary = secondary, primary
            secondary.follow(primary)
        primary.synchronize(secondary)
        _work_and_crash(primary, secondary, crash)
        voters = [secondary, primary] if crash.does_primary_return else [secondary]
        for copy in voters:
            copy.give_order(requires_quorum=True, must_detach=True)
            if copy is primary or not (copy.data / "postmaster.pid").exists():
                copy.call("start")
        reports = [copy.wait_for(lambda report: report.is_detached) for copy in voters]
        elected, report = max(zip(voters, reports, strict=True), key=lambda vote: vote[1].position)
        assert all(contains_log(report, other) for other in reports)
        follower = primary if elected is secondary else secondary
        _promote_and_follow(elected, follower, report)
        return reports


def _configure(copy: Copy, settings: str) -> None:
    if copy.data.exists():
        copy.write_include("work.conf", settings)


def _work_and_crash(primary: Copy, secondary: Copy, crash: Crash) -> None:
    """Leave the acknowledged rows 1 and 2 in the table `t`."""
    with ExitStack() as sessions:
        writer, locker = (sessions.enter_context(open_session(primary)) for _ in range(2))
        receiver = secondary.find_pid("walreceiver")
        for name in crash.work:
            sessions.enter_context(open_session(primary)).execute(WORK[name])
        writer.execute("checkpoint; set synchronous_commit = remote_apply; insert into t values (1)")
        secondary.query("checkpoint")
        locker.execute(f"begin; lock {crash.lock}" if crash.lock else "begin")
        acknowledged = writer.execute("insert into t values (2)")
        if crash.tail in {"torn", "unsent"}:
            secondary.crash()
        elif crash.tail == "incomplete":
            os.kill(receiver, signal.SIGSTOP)
        end = _write_tail(locker, writer, crash)
        if crash.tail == "switch":
            eventually(lambda: _read_wal_end(secondary) >= end - LAYOUT.page_bytes, within_s=WAIT_S_MAX)
        primary.crash()
    if crash.tail == "incomplete":
        os.kill(receiver, signal.SIGCONT)
        eventually(lambda: not Path(f"/proc/{receiver}").exists(), within_s=WAIT_S_MAX)
    if crash.tail == "torn":
        _erase_sector(primary, random.Random(crash.seed).randrange(acknowledged + SECTOR_BYTES, end))
    if crash.is_total and (secondary.data / "postmaster.pid").exists():
        secondary.crash()


def _write_tail(locker: Session, writer: Session, crash: Crash) -> int:
    if crash.tail == "commit":
        return 0
    if crash.tail == "switch":
        return locker.execute("select pg_switch_wal()")
    # 30 MB are more than the sockets hold.
    least, most = {"segments": (2**20, 2**22), "incomplete": (30 * 2**20, 31 * 2**20)}.get(
        crash.tail, (9000, 90000)
    )
    length = random.Random(crash.seed).randint(least, most)
    end = locker.execute(f"select pg_logical_emit_message(false, 'x', repeat('x', {length}))")
    waits_for = "on" if crash.tail in {"pages", "segments"} else "local"
    writer.execute(f"set synchronous_commit = {waits_for}; insert into t values (0)")
    return end


def _open_instance(copy: Copy) -> Instance:
    return Instance(copy.environment("postgresql-replica", **copy.parameters))


def _read_wal_end(copy: Copy) -> int:
    """Return the end of the WAL from the redo point on, whether or not the copy answers queries."""
    instance = _open_instance(copy)
    instance.work = copy.folder / "missing"  # the agent's state must stay as it is
    found = find_wal_end(instance, LAYOUT, 0, "")
    return found.end if found else 0


def _erase_sector(copy: Copy, position: int) -> None:
    name = name_segment(read_newest_history(_open_instance(copy)), position, LAYOUT.segment_bytes)
    with (copy.data / "pg_wal" / name).open("r+b") as segment:
        segment.seek(position % LAYOUT.segment_bytes // SECTOR_BYTES * SECTOR_BYTES)
        segment.write(bytes(SECTOR_BYTES))


def _promote_and_follow(elected: Copy, follower: Copy, report: ReplicaReport) -> None:
    is_from_files = any(condition.kind == ConditionKind.NO_QUERIES for condition in report.conditions)
    end = report.position if is_from_files else _read_wal_end(elected)
    elected.give_order(is_primary=True, wait_for=(follower.node,), wait_count=1)
    elected.call("promote")
    *history, branch = elected.reach(ReplicaState.PRIMARY).history
    assert (tuple(history), branch.start) == (report.history, end)
    assert elected.query("select string_agg(n::text, ' ' order by n) from t where n > 0") == "1 2"
    if not (follower.data / "postmaster.pid").exists():
        follower.give_order(source=elected.node, may_rebuild=True)
        follower.call("start")
    for name in elected.query("select gid from pg_prepared_xacts").split():
        elected.query("set synchronous_commit = local", f"rollback prepared '{name}'")
    elected.query("set synchronous_commit = local", "delete from t where n = 0", "checkpoint")
    follower.follow(elected)
    assert ReplicaState.SEEDING not in follower.states
    elected.query("insert into t values (3)")
    follower.await_rows("1 2 3")
