"""Data that physical replication alone would not keep, with real servers."""

import os
import signal
from pathlib import Path

from tests.contract.agents.postgresql_copies import (
    MARKS,
    Copy,
    create_template,  # noqa: F401 - a fixture
    open_copies,
    run_as_postgres,
)

from standfast.cluster.replicas.conditions import describe_async_commits
from standfast.resources.declaration import RESTART_SERVER

pytestmark = MARKS

SLOT = "select pg_create_logical_replication_slot('capture', 'pgoutput')"
OPTIONS = "select string_agg(subname || '=' || subsynccommit, ' ' order by subname) from pg_subscription"


def enable_logical_decoding(copy: Copy) -> None:
    if copy.data.exists():
        copy.write_include("logical.conf", "wal_level = logical\n")


def test_restart_in_place_keeps_unlogged_rows_and_slots_and_applies_settings(template: Path) -> None:
    with open_copies(template, prepare=enable_logical_decoding) as (a, b):
        b.follow(a)
        a.synchronize(b)
        a.query("create unlogged table cache as select 1", SLOT, "alter system set shared_buffers = '9MB'")
        assert a.wait_for(lambda _: True).unlogged_tables == "postgres.public.cache"

        a.call(RESTART_SERVER)

        a.call("status", 8)
        assert a.query("table cache", "show shared_buffers").split() == ["1", "9MB"]
        a.query("insert into t values (1)")  # it returns once the standby has confirmed it
        report = a.wait_for(lambda report: report.has_passed_barrier)
        assert (report.slots, report.has_drifted) == (("capture",), False)
        assert "not the running primary" in b.call(RESTART_SERVER, 1)


def test_subscription_confirms_only_what_a_standby_has(template: Path) -> None:
    """The primary publishes from one of its databases to another."""
    with open_copies(template, prepare=enable_logical_decoding) as (a, b):
        b.follow(a)
        a.synchronize(b)
        a.query(
            "create publication p for table t", SLOT, "insert into t values (1)", 'create database "my shop"'
        )
        source = f"connection 'host={a.folder} port=15432 dbname=postgres' publication p"
        run_as_postgres(
            *a.build_psql(
                "create table t (n int)",
                f"create subscription feed {source} with (create_slot = false, slot_name = capture, copy_data = false)",
                f"create subscription chosen {source} with (connect = false, synchronous_commit = local)",
            ),
            "my shop",
        )

        report = a.wait_for(lambda _: True)
        assert describe_async_commits(report) == (
            'synchronous_commit is lowered for the subscriptions "my shop".chosen, "my shop".feed'
        )
        report = a.wait_for(lambda report: "feed" not in describe_async_commits(report))
        assert describe_async_commits(report).endswith('the subscription "my shop".chosen')
        assert a.query(OPTIONS) == "chosen=local feed=on"

        count_rows = (*a.build_psql("select count(*) from t"), "my shop")
        a.wait_for(lambda _: run_as_postgres(*count_rows) == "1")
        receiver = b.find_pid("walreceiver")
        os.kill(receiver, signal.SIGSTOP)
        try:
            a.query("set synchronous_commit = local", "insert into t values (2)")
            is_waiting = (
                "select count(*) from pg_stat_activity where wait_event = 'SyncRep' and datname = 'my shop'"
            )
            a.wait_for(lambda _: a.query(is_waiting) == "1")
        finally:
            os.kill(receiver, signal.SIGCONT)
        a.wait_for(lambda _: run_as_postgres(*count_rows) == "2")
