"""Replication slots and the preparation of a switchover, with real servers. The logical slots need version 17."""

import os
import signal
import subprocess
from pathlib import Path

import pytest
from msgspec.structs import replace
from tests.contract.agents.postgresql_copies import (  # noqa: F401 - a fixture
    BINDIR,
    MARKS,
    Copy,
    create_recent_template,
    create_template,
    open_copies,
    run_as_postgres,
)

from standfast.wire.replica_agent import ConditionKind, ReplicaReport, ReplicaState
from standfast.wire.replica_logs import has_final_position
from standfast.wire.replica_slots import describe_losses, has_seen_slots

pytestmark = MARKS

NAMES = "select string_agg(slot_name, ' ' order by slot_name) from pg_replication_slots where slot_name !~ '^standfast_'"
POSITION = "select restart_lsn from pg_replication_slots where slot_name = 'backup'"
DECODE = """select string_agg(right(data, 1), ' ') from pg_logical_slot_get_changes('capture', null, null)
    where data ~ 'INSERT'"""
CAPTURED = "select confirmed_flush_lsn from pg_replication_slots where slot_name = 'capture'"


def enable_logical_decoding(primary: Copy) -> None:
    primary.query("alter system set wal_level = logical")
    primary.call("demote")
    primary.promote()
    primary.reach(ReplicaState.PRIMARY)


def prepare(primary: Copy, standby: Copy) -> tuple[ReplicaReport, ReplicaReport]:
    """Do what the daemons do before a planned demotion, and return the reports."""
    primary.order = replace(primary.order, is_switchover=True)
    standby.give_order(source=primary.node, is_switchover=True)
    own = primary.wait_for(lambda report: report.state is ReplicaState.PRIMARY and not report.is_preparing)
    return own, standby.wait_for(lambda report: has_seen_slots(report, own))


def switch_over(old: Copy, new: Copy) -> None:
    old.call("demote")
    new.promote()
    old.follow(new)
    new.synchronize(old)


def list_slot_warnings(report: ReplicaReport) -> list[str]:
    return [one.text for one in report.conditions if one.kind == ConditionKind.SLOTS_UNSYNCHRONIZED]


def test_physical_slots_survive_and_a_former_primary_keeps_no_orphan(template: Path) -> None:
    with open_copies(template) as (a, b):
        enable_logical_decoding(a)
        b.follow(a)
        a.synchronize(b)
        b.query("select pg_create_physical_replication_slot('own')")
        a.query(
            "select pg_create_physical_replication_slot(name, true) from unnest('{backup,old}'::name[]) name",
            "select pg_create_logical_replication_slot('capture', 'pgoutput')",
        )
        prepare(a, b)
        assert b.query(NAMES) == "backup old own"

        a.query(
            "select pg_drop_replication_slot('old')", "select pg_create_physical_replication_slot('late')"
        )
        primary, standby = prepare(a, b)
        assert describe_losses(primary, [standby]) == "the replication slot capture would be lost"
        assert list_slot_warnings(primary) == [
            "these logical replication slots exist only on the primary: capture"
        ]
        assert not list_slot_warnings(standby)
        position = a.query(POSITION)

        # A demotion alone drops nothing, because the same copy may be promoted again.
        a.call("demote")
        a.promote()
        assert a.query(NAMES) == "backup capture late"
        b.follow(a)
        switch_over(a, b)
        assert b.query(NAMES) == "backup late own"
        assert b.query(f"select ({POSITION}) <= '{position}'") == "t"
        a.wait_for(lambda _: a.query(NAMES) == "backup late own")

        # A real consumer continues on the new primary, and the standby's slot follows it.
        end = b.query("insert into t values (1)", "select pg_switch_wal()")
        b.query("insert into t values (2)")
        run_as_postgres("mkdir", b.folder / "received")
        receive = (
            f"{BINDIR}/pg_receivewal",
            "-h",
            b.folder,
            "-p15432",
            "-Sbackup",
            "--synchronous",
            "--no-loop",
        )
        run_as_postgres(*receive, f"--endpos={end}", "-D", b.folder / "received")
        b.query("select pg_replication_slot_advance('backup', pg_current_wal_flush_lsn())")
        a.wait_for(lambda _: a.query(POSITION) == b.query(POSITION))
        b.crash()
        a.promote()
        assert a.query(f"select ({POSITION}) >= '{end}'") == "t"


def test_copy_has_the_physical_slots_in_the_first_report_that_can_make_it_a_successor(template: Path) -> None:
    with open_copies(template) as (a, b):
        a.query("select pg_create_physical_replication_slot('backup')")
        b.give_order(source=a.node, may_rebuild=True, missing_slots=("backup",))
        assert b.wait_for(has_final_position).slots == ("backup",)
        b.reach(ReplicaState.STREAMING)

        a.call("demote")
        b.promote()
        a.detach()
        a.give_order(source=b.node, may_rebuild=True, missing_slots=("backup",))
        assert a.wait_for(has_final_position).slots == ("backup",)


def test_failover_slot_survives_and_waits_only_for_the_synchronous_standbys(recent_template: Path) -> None:

    def await_copy(primary: Copy, standby: Copy) -> None:
        """The server keeps a copy of the slot only once the consumer has passed the point of its creation."""

        def is_copied(report: ReplicaReport) -> bool:
            primary.query("select pg_current_xact_id()")
            assert primary.query(DECODE) == ""
            return "capture" in report.slots

        standby.give_order(source=primary.node, is_switchover=True)
        standby.wait_for(is_copied)
        standby.wait_for(lambda _: standby.query(CAPTURED) == primary.query(CAPTURED))

    with open_copies(recent_template) as (a, b):
        enable_logical_decoding(a)
        b.follow(a)
        a.synchronize(b)
        assert b.query("show hot_standby_feedback") == "off"
        a.query("select pg_create_logical_replication_slot('capture', 'test_decoding', failover => true)")
        await_copy(a, b)
        assert not list_slot_warnings(a.reach(ReplicaState.PRIMARY))
        a.query("insert into t values (1)")
        switch_over(a, b)
        assert b.query(DECODE) == "1"
        await_copy(b, a)

        a.detach()
        b.query("set synchronous_commit = local", "insert into t values (2)")
        with pytest.raises(subprocess.CalledProcessError):
            b.query("set statement_timeout = 1500", DECODE)
        b.give_order(is_primary=True)
        b.wait_for(lambda report: report.has_passed_barrier)
        assert b.query(DECODE) == "2"

        a.follow(b)
        b.synchronize(a)
        await_copy(b, a)
        b.query("insert into t values (3)")
        b.crash()
        a.promote()
        assert a.query(DECODE) == "3"

        b.call("start")
        b.follow(a)
        a.synchronize(b)
        await_copy(a, b)
        a.query("select pg_drop_replication_slot('capture')")
        b.wait_for(lambda _: b.query(NAMES, "show hot_standby_feedback") == "off")


def test_new_failover_slot_is_reported_until_its_consumer_has_advanced_and_then_survives(
    recent_template: Path,
) -> None:
    with open_copies(recent_template) as (a, b):
        enable_logical_decoding(a)
        b.follow(a)
        a.synchronize(b)
        # Without its background writer, the primary logs the running transactions only on request.
        writer = a.find_pid("background writer")
        os.kill(writer, signal.SIGSTOP)
        try:
            a.query(
                "select pg_create_logical_replication_slot('capture', 'test_decoding', failover => true)",
                "insert into t values (1)",
            )
            b.await_rows("1")
            b.give_order(source=a.node, may_rebuild=True, missing_slots=("capture",))
            report = b.reach(ReplicaState.STREAMING)
            assert list_slot_warnings(report) == ["the copy lacks data that these slots need: capture"]
            assert [(one.is_advisory, one.grace_s) for one in report.conditions] == [(True, 0)]
            assert report.is_preparing

            b.wait_for(lambda _: b.query("select temporary from pg_replication_slots where synced") == "t")
            assert a.query(DECODE) == "1"
            report = b.wait_for(lambda report: not a.query(DECODE) and "capture" in report.slots)
            assert (report.conditions, report.is_preparing) == ((), False)
        finally:
            os.kill(writer, signal.SIGCONT)
        a.query("insert into t values (2)")
        a.crash()
        b.promote()
        assert b.query(DECODE).endswith("2")


def test_each_switchover_begins_with_a_checkpoint(template: Path) -> None:
    with open_copies(template, 1) as (a,):
        for _ in range(2):
            a.give_order(is_primary=True)
            assert not a.reach(ReplicaState.PRIMARY).is_preparing
            position = a.query("insert into t values (1)", "select pg_current_wal_lsn()")
            a.give_order(is_primary=True, is_switchover=True)
            assert a.reach(ReplicaState.PRIMARY).is_preparing
            a.wait_for(lambda report: not report.is_preparing)
            assert a.query(f"select redo_lsn >= '{position}' from pg_control_checkpoint()") == "t"
