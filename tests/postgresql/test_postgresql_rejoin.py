"""A large or busy copy rejoins in the cheapest way, and a replaced primary does not keep its clients."""

import os
import shutil
import subprocess
from pathlib import Path

import pytest
from msgspec.structs import replace
from tests.contract.agents.postgresql_copies import (
    MARKS,
    WAIT_S_MAX,
    Copy,
    create_template,  # noqa: F401 - a fixture
    open_copies,
    run_as_postgres,
)
from tests.support.waiting import eventually

from standfast.agents.postgresql.deposed_primary import stop_if_replaced
from standfast.agents.postgresql.instance import Instance, switch_user
from standfast.wire.replica_agent import RESEED_COMMAND, ReplicaState

pytestmark = MARKS

REBUILDS = {ReplicaState.SEEDING, ReplicaState.REWINDING}
WRITE_WAL = "select pg_logical_emit_message(true, 'x', repeat('x', 6000000))"


def keep_little_wal(copy: Copy) -> None:
    if copy.data.exists():
        copy.write_include("wal.conf", "wal_keep_size = 2MB\nmin_wal_size = 2MB\n")


@pytest.mark.parametrize("ending", [pytest.param("stop", marks=pytest.mark.system), "demote", "crash"])
def test_primary_is_rewound_whatever_it_has_written_since_its_checkpoint(template: Path, ending: str) -> None:
    with open_copies(template, prepare=keep_little_wal) as (a, b):
        b.follow(a)
        a.query("checkpoint", WRITE_WAL, "insert into t values (1)")
        b.await_rows("1")
        b.promote()
        a.query("insert into t values (-1)")
        if ending == "crash":
            a.query("select pg_drop_replication_slot(slot_name) from pg_replication_slots")
            a.crash()
        else:
            a.call(ending)
        b.query("insert into t values (2)")
        a.call("start")
        a.detach()
        a.query("checkpoint")
        a.follow(b)
        assert a.states & REBUILDS == {ReplicaState.REWINDING}
        a.await_rows("1 2")
        assert eventually(lambda: a.query("show wal_keep_size") == "2MB")


def test_rewind_keeps_the_wal_of_a_long_checkpoint_that_the_source_has_deleted(template: Path) -> None:
    with open_copies(template, prepare=keep_little_wal) as (a, b):
        b.follow(a)
        a.query("checkpoint", "insert into t select generate_series(-2000, -1)", "delete from t")
        last = "select checkpoint_lsn - redo_lsn from pg_control_checkpoint()"
        with subprocess.Popen(
            a.build_psql("select pg_backup_start('spread', false)"), user="postgres", cwd="/"
        ):
            delayed = "select 1 from pg_stat_activity where wait_event = 'CheckpointWriteDelay'"
            assert eventually(lambda: a.query(delayed), within_s=WAIT_S_MAX)
            a.query(WRITE_WAL)
            a.query("alter system set checkpoint_completion_target = 0", "select pg_reload_conf()")
        assert int(a.query(last)) > 5 * 2**20
        end = a.query("insert into t values (1) returning pg_current_wal_lsn()")
        b.wait_for(lambda _: b.query(f"select restart_lsn >= '{end}' from pg_replication_slots") == "t")
        b.await_rows("1")
        b.promote()
        a.query("insert into t values (-1)")
        a.call("demote")
        b.query("insert into t values (2)", "checkpoint")
        a.follow(b)
        assert a.states & REBUILDS == {ReplicaState.REWINDING}
        a.await_rows("1 2")


def test_only_a_requested_reseed_deletes_the_data_to_make_room(template: Path) -> None:
    def mount_disk(copy: Copy) -> None:
        if not copy.data.exists():
            copy.data.mkdir()
            subprocess.run(
                ["mount", "-t", "tmpfs", "-o", "size=100M,mode=700", "tmpfs", copy.data], check=True
            )
            shutil.chown(copy.data, "postgres")

    with open_copies(template, prepare=lambda copy: (keep_little_wal(copy), mount_disk(copy))) as (a, b):
        b.follow(a)
        b.call("stop")
        size = f"size={shutil.disk_usage(b.data).used + 15 * 2**20}"
        subprocess.run(["mount", "-o", f"remount,{size}", b.data], check=True)
        a.query("select pg_drop_replication_slot(slot_name) from pg_replication_slots")
        a.query(WRITE_WAL, "insert into t values (1)", "checkpoint")
        a.reach(ReplicaState.PRIMARY)
        b.call("start")
        b.give_order(source=a.node, may_rebuild=True)
        report = b.wait_for(lambda report: RESEED_COMMAND in report.problem)
        assert b.query("select count(*) from t") == "0"
        (b.work / "progress").unlink(missing_ok=True)  # the pause before the next attempt is over
        b.follow(a, discard=report.data_id)
        b.await_rows("1")
        assert not [*b.data.rglob("previous")]


def lose_daemon(primary: Copy) -> None:
    """Give the last order of a cluster that does not fence, and let it become old."""
    primary.order = replace(primary.order, requires_quorum=True)
    primary.reach(ReplicaState.PRIMARY)
    primary.await_observer()
    os.utime(primary.work / "unfenced", (0, 0))


@pytest.mark.system
def test_replaced_primary_stops_without_its_daemon(template: Path) -> None:
    with open_copies(template) as (a, b):
        b.follow(a)
        a.synchronize(b)
        a.query("insert into t values (1)")
        lose_daemon(a)
        b.promote()
        assert eventually(lambda: not (a.data / "postmaster.pid").exists(), within_s=WAIT_S_MAX)
        a.call("stop")
        a.call("start")
        a.follow(b)
        assert ReplicaState.SEEDING not in a.states
        a.await_rows("1")


def test_primary_without_orders_keeps_running_during_manual_work(template: Path) -> None:
    with open_copies(template) as (a, b):
        b.follow(a)
        a.synchronize(b)
        lose_daemon(a)
        instance = Instance(a.environment("postgresql-replica", **a.parameters))
        b.detach()
        with switch_user(instance.account):
            assert not stop_if_replaced(instance)
        run_as_postgres(f"{b.bindir}/pg_ctl", "promote", "-D", b.data)
        with switch_user(instance.account):
            assert not stop_if_replaced(instance)
        assert a.query("select pg_is_in_recovery()") == "f"
