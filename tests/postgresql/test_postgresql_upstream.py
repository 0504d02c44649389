"""The copies of a standby cluster follow real servers of another site. The tests give the orders."""

import re
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest
from msgspec.structs import replace
from tests.contract.agents.postgresql_copies import (
    MARKS,
    PASSWORD,
    Copy,
    create_template,  # noqa: F401 - a fixture
    open_copies,
    run_as_postgres,
)
from tests.support.waiting import eventually

from standfast.operations.cluster.upstream_checks import describe_missing_proof
from standfast.steps.replacement_step import run_step
from standfast.wire.replica_agent import ReplicaReport, ReplicaState, Upstream
from standfast.wire.steps.replacements import DataAction, ReplaceData
from standfast.wire.upstream_sites import HostFacts, HostRole

pytestmark = MARKS

REBUILDS = {ReplicaState.SEEDING, ReplicaState.REWINDING}
SITE_SLOTS = "select count(*) from pg_replication_slots where slot_name like 'standby%'"


@contextmanager
def open_sites(template: Path, west: int, east: int, layout: str = "redhat") -> Iterator[list[Copy]]:
    """Yield the copies of the active site, beginning with its primary, and then the empty ones of another."""

    def assign_site(copy: Copy) -> None:
        nodes = copy.order.nodes
        copy.order = replace(copy.order, nodes=nodes[:west] if copy.node in nodes[:west] else nodes[west:])

    with open_copies(template, west + east, layout, prepare=assign_site) as copies:
        yield copies


def give_upstream(copy: Copy, *hosts: Copy, **fields: object) -> None:
    copy.give_order(upstream=Upstream(hosts=tuple(host.node for host in hosts), cluster="c"), **fields)


def follow(copy: Copy, *hosts: Copy, **fields: object) -> ReplicaReport:
    give_upstream(copy, *hosts, **fields)
    return copy.wait_for(lambda report: report.state is ReplicaState.STREAMING and report.upstream)


def inspect(asker: Copy, *hosts: Copy, password: str = PASSWORD) -> tuple[HostFacts, ...]:
    step = ReplaceData(
        action=DataAction.INSPECT_SITES,
        parameters=asker.parameters | {"password": password},
        upstream=Upstream(hosts=tuple(host.node for host in hosts)),
    )
    return run_step(step).data.hosts


@pytest.mark.parametrize("layout", ["redhat", pytest.param("debian", marks=pytest.mark.system)])
def test_copy_is_rewound_after_a_failover_upstream_and_keeps_its_own_settings(
    template: Path, layout: str
) -> None:
    with open_sites(template, 2, 1, layout) as (a, b, far):
        a.query(
            "alter system set archive_command = 'west'",
            "alter system set work_mem = '5MB'",
            "select pg_reload_conf()",
        )
        a.reach(ReplicaState.PRIMARY)
        b.follow(a)
        assert follow(far, a, b).upstream.host == a.node
        assert (
            far.query("show work_mem", "select count(*) from pg_file_settings where setting = 'west'")
            == "5MB\n0"
        )
        far.query("alter system set work_mem = '6MB'")
        b.wait_for(lambda _: b.query(SITE_SLOTS) == "1")

        b.detach()
        a.query("insert into t values (-1)")
        far.await_rows("-1")
        a.crash()
        assert "no primary" in far.wait_for(lambda report: not report.upstream).problem
        b.promote()
        b.query("insert into t values (1)")
        assert follow(far, a, b).upstream.host == b.node
        assert far.states & REBUILDS == {ReplicaState.REWINDING}
        far.await_rows("1")
        assert (
            far.query("show work_mem", "select count(*) from pg_file_settings where setting = 'west'")
            == "6MB\n0"
        )


def test_planned_switch_is_proven_even_if_the_link_was_down_and_needs_no_rebuild(template: Path) -> None:
    with open_sites(template, 1, 1) as (west, east):
        follow(east, west)
        east.call("stop")
        west.query("insert into t values (1)")
        west.call("demote")
        west.detach()
        assert "may be promoted" in describe_missing_proof(inspect(east, west), inspect(east, west)[0])

        give_upstream(west, east, is_complete=True)
        west.reach(ReplicaState.STANDBY)
        east.call("start")
        assert "lacks some WAL" in describe_missing_proof(inspect(east, west), inspect(east, east)[0])
        east.wait_for(lambda _: not describe_missing_proof(inspect(east, west), inspect(east, east)[0]))
        east.promote()
        east.query("insert into t values (2)")
        follow(west, east)
        west.await_rows("1 2")
        assert not west.states & REBUILDS
        assert [facts.role for facts in inspect(east, west, east)] == [HostRole.FOLLOWING, HostRole.PRIMARY]
        west.wait_for(lambda _: west.query(SITE_SLOTS) == "0")


def test_failed_site_returns_by_a_rewind_although_it_has_promoted_a_copy(template: Path) -> None:
    with open_sites(template, 1, 1) as (west, east):
        west.query("insert into t values (1)")
        follow(east, west)
        east.await_rows("1")
        west.crash()
        east.promote()
        east.query("insert into t values (2)")
        west.call("start")
        west.promote()
        west.query("insert into t values (-1)")
        west.call("demote")
        follow(west, east)
        assert west.states & REBUILDS == {ReplicaState.REWINDING}
        west.await_rows("1 2")


def test_copy_follows_neither_an_outdated_primary_nor_another_database(template: Path) -> None:
    with open_sites(template, 1, 1) as (west, east):
        follow(east, west)
        east.promote()
        east.query("insert into t values (1)")
        east.call("demote")
        give_upstream(east, west)
        report = east.reach(ReplicaState.STANDBY)
        assert "on an earlier timeline" in report.problem

        run_as_postgres("sh", "-c", f"echo ab >{west.data}/standfast_declaration")
        east.wait_for(lambda report: "another or a restored database" in report.problem)
        east.await_rows("1")
        (west.data / "standfast_declaration").unlink()
        give_upstream(east, west, discard=report.data_id)
        east.wait_for(lambda now: now.state is ReplicaState.STREAMING and now.data_id != report.data_id)
        assert east.query("select count(*) from t") == "0"
        assert "password authentication failed" in inspect(east, west, password="another-password")[0].error


def test_plain_server_set_up_as_documented_has_a_slot_only_while_that_is_limited(template: Path) -> None:
    manual = (Path(__file__).parents[2] / "docs/reference/postgresql-details.md").read_text()
    section = manual.partition("## Other upstreams")[2]
    rule, script = re.search("`(hostssl .*?)`", section)[1], re.search("(?s)```sql(.*?)```", section)[1]
    with open_sites(template, 1, 1) as (plain, east):
        plain.call("stop")
        run_as_postgres("sh", "-c", f"rm -r {plain.data}; cp -a {template} {plain.data}")
        (plain.data / "pg_hba.conf").write_text(f"local all postgres peer\n{rule}\n")
        certificate = plain.work / "server.pem"
        plain.write_include(
            "ssl.conf", f"ssl = on\nssl_cert_file = '{certificate}'\nssl_key_file = '{certificate}'\n"
        )
        control = (f"{plain.bindir}/pg_ctl", "-D", plain.data, "-l", plain.folder / "log")
        run_as_postgres(*control, "start", "-o", f"-h {plain.node} -p 15432")
        try:
            plain.query(script.replace("at-least-16-characters", PASSWORD.replace("'", "''")))
            plain.query("create table t as select 1 as n")
            follow(east, plain)
            assert plain.query(SITE_SLOTS) == "0"
            plain.query("alter system set max_slot_wal_keep_size = '8MB'", "select pg_reload_conf()")
            east.wait_for(lambda _: plain.query(f"{SITE_SLOTS} and active") == "1")

            east.call("stop")
            assert eventually(lambda: plain.query(f"{SITE_SLOTS} and active") == "0")
            plain.query("select pg_logical_emit_message(true, 'x', repeat('x', 20000000))", "checkpoint")
            assert plain.query("select wal_status from pg_replication_slots") == "lost"
            plain.query("insert into t values (2)")
            east.call("start")
            east.await_rows("1 2")
            follow(east, plain)
        finally:
            subprocess.run([*control, "stop"], user="postgres", cwd="/", check=False)
        east.promote()
        east.query("insert into t values (3)")
