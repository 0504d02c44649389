"""The WAL archive of replicated PostgreSQL across changes of the primary, and seeds from a backup."""

import os
import time
from pathlib import Path

import pytest
from msgspec import json
from tests.contract.agents.postgresql_archive import (
    AlwaysArchive,
    BackRestArchive,
    ModuleArchive,
    PlainArchive,
    await_archived,
    list_spool,
    skip_pauses,
    write_segments,
)
from tests.contract.agents.postgresql_copies import (
    BINDIR,
    MARKS,
    Copy,
    create_template,  # noqa: F401 - a fixture
    open_copies,
    run_as_postgres,
)
from tests.support.waiting import eventually

from standfast.agents.postgresql.archive import Takeover
from standfast.agents.postgresql.instance import TAKEOVER_FILE, ArchiveProgress
from standfast.agents.postgresql.restore_filter import RESTORE_S_MAX
from standfast.agents.postgresql.timelines import ORIGIN_COMMENT
from standfast.linux.process_table import read_start_time
from standfast.wire.replica_agent import ConditionKind, ReplicaReport, ReplicaState

pytestmark = MARKS


class RestoringArchive(PlainArchive):
    """A directory that the copies also restore from."""

    def list_settings(self) -> dict[str, str]:
        return super().list_settings() | {"restore_command": self.restore_command}


def keep_little_wal(primary: Copy, *others: str) -> None:
    """Lower the limits on WAL to 2 MB, and wait until a seed would copy them."""
    bundle = (primary.data / "standfast_config.json").read_text()
    names = ("wal_keep_size", "min_wal_size", "max_wal_size", *others)
    primary.query(*(f"alter system set {name} = 2" for name in names), "select pg_reload_conf()")
    primary.wait_for(lambda _: (primary.data / "standfast_config.json").read_text() != bundle)


def format_rows(count: int) -> str:
    return " ".join(map(str, range(1, count + 1)))


@pytest.mark.parametrize(
    "kind",
    [PlainArchive, ModuleArchive, AlwaysArchive, BackRestArchive],
)
def test_first_backup_restores_every_row_after_a_switchover_and_a_lost_primary(
    template: Path, kind: type[PlainArchive]
) -> None:
    archive = kind()
    with open_copies(template, prepare=archive.prepare) as (a, b):
        archive.take_backup(a)
        b.follow(a)
        archive.set_available(is_available=False)
        first = write_segments(a, 1, 2, 3)
        a.query("insert into t values (4)")
        a.call("demote")
        b.promote()
        a.follow(b)
        b.synchronize(a)
        second = write_segments(b, 5, 6)
        b.query("insert into t values (7)")
        b.crash()  # and never returns
        a.promote()
        assert not (first | second) & archive.list_names()

        archive.set_available(is_available=True)
        await_archived(a, archive, first | second | write_segments(a, 8))
        assert {"00000003.history", "00000004.history"} <= archive.list_names()
        assert archive.recover_rows() == format_rows(8)

        b.call("start")  # it finds most of its files in the archive
        b.follow(a)
        await_archived(b, archive, set())


@pytest.mark.parametrize("rebuild", [ReplicaState.REWINDING, ReplicaState.SEEDING])
def test_wal_that_only_the_former_primary_has_survives_its_rebuild(
    template: Path, rebuild: ReplicaState
) -> None:
    archive = PlainArchive()
    with open_copies(template, prepare=archive.prepare) as (a, b):
        archive.take_backup(a)
        b.follow(a)
        b.detach()
        archive.set_available(is_available=False)
        segments = write_segments(a, 1, 2, 3)
        a.crash()
        b.promote()
        theirs = write_segments(b, -1, -2)
        a.call("start")
        data_id = a.detach().data_id
        a.follow(b, discard=data_id if rebuild is ReplicaState.SEEDING else "")
        assert rebuild in a.states
        a.await_rows("-2 -1")
        a.wait_for(lambda _: list_spool(a, "ready") >= segments)
        assert not list_spool(a, "ready") & theirs

        past = time.time() - 100
        for status in a.data.glob("pg_wal/*/unarchived/archive_status/*"):
            os.utime(status, (past, past))
        (condition,) = a.wait_for(
            lambda report: any("denied" in one.text for one in report.conditions)
        ).conditions
        assert (condition.kind, condition.since_s) == (ConditionKind.ARCHIVE_FAILED, int(past))

        archive.set_available(is_available=True)
        await_archived(a, archive, segments)
        assert not a.reach(ReplicaState.STREAMING).conditions
        await_archived(b, archive, theirs)
        assert archive.recover_rows("recovery_target_timeline = 2") == "1 2 3"
        assert archive.recover_rows() == "-2 -1"


def test_backlog_survives_the_recycling_of_wal_on_every_copy(template: Path) -> None:
    archive = PlainArchive()
    with open_copies(template, prepare=archive.prepare) as (a, b):
        keep_little_wal(a)
        archive.take_backup(a)
        b.follow(a)
        archive.set_available(is_available=False)
        segments = write_segments(a, 1, 2, 3, 4)
        contents = {name: (a.data / "pg_wal" / name).read_bytes() for name in segments}
        past = time.time() - 100
        os.utime(a.data / f"pg_wal/archive_status/{min(segments)}.ready", (past, past))
        a.wait_for(lambda report: [one.kind for one in report.conditions] == [ConditionKind.ARCHIVE_FAILED])
        b.wait_for(lambda _: skip_pauses(b) or list_spool(b, "held") >= segments)
        a.call("demote")
        b.promote()
        a.follow(b)

        def is_recycled(_report: object) -> bool:
            b.query("select pg_logical_emit_message(false, '', '')", "select pg_switch_wal()", "checkpoint")
            a.query("checkpoint")
            (a.work / "updated").unlink(missing_ok=True)
            return not any(os.path.lexists(one.data / "pg_wal" / max(segments)) for one in (a, b))

        a.wait_for(is_recycled)
        later = write_segments(b, 5, 6, 7, 8)
        a.await_rows(format_rows(8))
        b.wait_for(lambda _: skip_pauses(b) or list_spool(b, "ready") >= segments)
        for copy in (a, b):
            (spool,) = copy.data.glob("pg_wal/*/unarchived")
            assert {name: (spool / name).read_bytes() for name in segments} == contents

        a.wait_for(lambda _: skip_pauses(a) or list_spool(a, "held") >= later)
        archive.set_available(is_available=True)
        await_archived(b, archive, segments | later)
        await_archived(a, archive, set())
        a.wait_for(lambda _: skip_pauses(a) or not list_spool(a, "held"))
        assert archive.recover_rows() == format_rows(8)


def test_demotion_lets_a_slow_command_finish_its_file(template: Path) -> None:
    archive = PlainArchive()
    with open_copies(template, 1, prepare=archive.prepare) as (a,):
        slow = f"(head -c 9 %p; sleep 0.5; tail -c +10 %p) >{archive.root}/wal/%f"
        a.query(f"alter system set archive_command = '{slow}'", "select pg_reload_conf()")
        segments = write_segments(a, *range(8))
        a.call("demote")
        assert list_spool(a, "ready") & segments
        assert {path.stat().st_size for path in archive.root.glob("wal/" + "?" * 24)} == {2**20}


@pytest.mark.parametrize("is_ahead", [False, True])
def test_timeline_of_a_test_restore_is_neither_followed_nor_reused(template: Path, *, is_ahead: bool) -> None:
    archive = RestoringArchive()
    with open_copies(template, 3, prepare=archive.prepare) as (a, b, c):
        archive.take_backup(a)
        b.follow(a)
        c.follow(a)
        await_archived(a, archive, write_segments(a, 1))
        settings = (f"{name} = '{value}'" for name, value in archive.list_settings().items())
        assert archive.recover_rows(*settings) == "1"
        foreign = (archive.root / "wal/00000003.history").read_text()
        if is_ahead:
            a.query("insert into t values (2)", "checkpoint")
            b.await_rows("1 2")
            b.query("checkpoint")
        b.call("stop")
        if is_ahead:  # an earlier release has let the server fetch it
            (b.data / "pg_wal/00000003.history").write_text(foreign)
        b.call("start")
        assert b.follow(a).history[-1].name == "2"
        a.synchronize(b)
        a.query("insert into t values (2)" if not is_ahead else "checkpoint")
        c.call("stop")
        a.crash()
        b.promote()
        assert [one.name for one in b.reach(ReplicaState.PRIMARY).history] == ["1", "2", "4"]
        await_archived(b, archive, write_segments(b, 3))
        c.call("start")
        c.follow(b)
        c.await_rows("1 2 3")
        assert not c.states & {ReplicaState.SEEDING, ReplicaState.REWINDING}
        assert (archive.root / "wal/00000003.history").read_text() == foreign
        assert archive.recover_rows() == "1 2 3"


def test_absent_copy_catches_up_from_the_archive_without_the_abandoned_wal(template: Path) -> None:
    archive = RestoringArchive()
    with open_copies(template, 3, prepare=archive.prepare) as (a, b, c):
        b.follow(a)
        c.follow(a)
        c.call("stop")
        (needed,) = write_segments(a, 1)
        a.query("insert into t values (2)")
        b.await_rows("1 2")
        b.detach()
        archive.set_available(is_available=False)
        abandoned = write_segments(a, -1, -2)
        a.crash()
        b.promote()
        archive.set_available(is_available=True)
        a.call("start")
        a.give_order()
        await_archived(a, archive, abandoned)
        keep_little_wal(b, "max_slot_wal_keep_size")
        await_archived(b, archive, write_segments(b, *range(3, 9)))
        b.query("checkpoint", "checkpoint")
        assert not (b.data / "pg_wal" / needed).exists()
        c.call("start")
        c.follow(b)
        c.await_rows(format_rows(8))
        assert not c.states & {ReplicaState.SEEDING, ReplicaState.REWINDING}


def test_held_files_outlast_a_seed_but_not_the_archive(template: Path) -> None:
    archive = PlainArchive()
    with open_copies(template, prepare=archive.prepare) as (a, b):
        b.follow(a)
        a.query("alter system set archive_command = ''", "select pg_reload_conf()")
        segments = write_segments(a, 1, 2, 3, 4)
        os.utime(a.data / f"pg_wal/archive_status/{max(segments)}.ready", (1, 1))
        assert [one.kind for one in a.reach(ReplicaState.PRIMARY).conditions] == [
            ConditionKind.ARCHIVE_BACKLOG
        ]
        b.wait_for(lambda _: skip_pauses(b) or max(segments) in list_spool(b, "held"))
        held = list_spool(b, "held")
        b.give_order(source=a.node, may_rebuild=True, discard=b.detach().data_id)
        b.reach(ReplicaState.SEEDING)
        b.detach()  # so it cannot ask the primary
        b.wait_for(lambda _: not (b.work / "unarchived").exists())
        b.follow(a)
        assert (list_spool(b, "held") >= held, list_spool(b, "ready")) == (True, set())

        b.write_include("off.local.conf", "archive_mode = off\n")
        b.wait_for(lambda _: not list_spool(b, "held") | list_spool(b, "ready"))


def test_former_primary_does_not_archive_a_timeline_whose_number_was_reused(template: Path) -> None:
    archive = PlainArchive()
    with open_copies(template, prepare=archive.prepare) as (a, b):
        archive.take_backup(a)
        b.follow(a)
        b.detach()
        archive.set_available(is_available=False)
        a.call("demote")
        a.promote()
        abandoned = write_segments(a, -1, -2, -3)
        a.crash()
        b.promote()
        b.query("insert into t values (1)")
        archive.set_available(is_available=True)
        a.call("start")
        a.follow(b)
        await_archived(a, archive, set())
        assert abandoned <= {path.name for path in a.work.glob("previous/pg_wal/*")}
        await_archived(b, archive, write_segments(b, 2, 3, 4))
        assert archive.recover_rows() == "1 2 3 4"


def test_promoted_copy_archives_no_leftover_segment(template: Path) -> None:
    """A name that the archive already has would block the server's archiver."""
    archive = PlainArchive()
    with open_copies(template, prepare=archive.prepare) as (a, b):
        b.follow(a)
        await_archived(a, archive, segments := write_segments(a, 1))
        a.query("insert into t values (0)")
        b.await_rows("0 1")
        leftover = f"{int(min(segments)[:8], 16) - 1:08X}{min(segments)[8:]}"
        run_as_postgres("cp", a.data / "pg_wal" / min(segments), b.data / "pg_wal" / leftover)
        (b.data / f"pg_wal/archive_status/{min(segments)}.done").unlink(missing_ok=True)  # as after a seed
        a.crash()
        b.promote()
        names = ("wal_keep_size", "max_slot_wal_keep_size")
        b.query(*(f"alter system set {name} = 0" for name in names), "select pg_reload_conf()")
        for row in (2, 3):
            segments = write_segments(b, row)
            b.query("checkpoint")
            await_archived(b, archive, segments)
        assert leftover not in archive.list_names()
        assert not (b.data / "pg_wal" / leftover).exists()


def test_copy_whose_promotion_failed_archives_no_incomplete_segment(template: Path) -> None:
    archive = PlainArchive()
    with open_copies(template, prepare=archive.prepare) as (a, b):
        b.follow(a)
        archive.set_available(is_available=False)
        complete = write_segments(a, 1)
        a.query("insert into t values (2)")
        b.await_rows("1 2")
        takeover = b.work / TAKEOVER_FILE
        takeover.write_bytes(json.encode(Takeover(b.detach().data_id, 2, ArchiveProgress())))
        incomplete = write_segments(a, 3, 4)
        a.call("demote")
        a.promote()
        run_as_postgres("cp", a.data / "pg_wal/00000003.history", b.data / "pg_wal")
        b.wait_for(lambda _: not takeover.exists())
        assert list_spool(b, "ready") & (complete | incomplete) == complete


def test_broken_restore_command_does_not_prevent_a_failover(template: Path) -> None:
    with open_copies(template) as (a, b):
        b.follow(a)
        pid_file = b.folder / "restoring"
        hang = f"echo $$ >{pid_file}; exec sleep 900"
        b.write_include("restore.local.conf", f"restore_command = '{hang}'\n")
        b.reach(ReplicaState.STREAMING)
        a.crash()
        assert eventually(lambda: pid_file.exists() and pid_file.read_text())
        b.give_order()
        b.wait_for(lambda _: True)
        assert eventually(
            lambda: read_start_time(int(pid_file.read_text())) is None, within_s=RESTORE_S_MAX / 3
        )

        b.write_include("restore.local.conf", "restore_command = 'no-such-program %f %p'\n")
        run_as_postgres("touch", left := b.data / "pg_wal/pgsql_tmp.99999999")
        b.promote()
        b.query("insert into t values (1)")
        assert not left.exists()


def test_copy_is_seeded_if_its_next_record_continues_in_a_hole_of_the_archive(template: Path) -> None:
    archive = RestoringArchive()
    with open_copies(template, prepare=archive.prepare) as (a, b):
        b.follow(a)
        b.call("stop")
        keep_little_wal(a, "max_slot_wal_keep_size")
        write_segments(a, 1)
        a.query("insert into t values (2)")
        missing = a.query("select pg_walfile_name(pg_logical_emit_message(true, '', repeat('x', 1048576)))")
        await_archived(a, archive, write_segments(a, *range(3, 9)))
        a.query("checkpoint", "checkpoint")
        (archive.root / "wal" / missing).unlink()
        b.call("start")
        b.give_order(source=a.node, may_rebuild=True)
        b.await_rows("1 2")

        def has_given_up(report: ReplicaReport) -> bool:
            if (b.work / "recovery").exists():
                os.utime(b.work / "recovery", (0, 0))
            return report.state is ReplicaState.SEEDING

        b.wait_for(has_given_up)
        b.reach(ReplicaState.STREAMING)


def test_seed_from_an_older_timeline_with_pgbackrest_and_a_tablespace(template: Path) -> None:
    archive = BackRestArchive()
    with open_copies(template, prepare=archive.prepare, has_volumes=True) as (a, b):
        a.query(f"create tablespace s location '{a.shared_path}'", "alter table t set tablespace s")
        for command in ("stanza-create", "backup"):
            a.run_as_node(*archive.build_command(a), command)
        keep_little_wal(a)
        write_segments(a, 1)
        a.call("demote")
        a.promote()
        await_archived(a, archive, write_segments(a, 2, 3, 4, 5))
        b.wrap_program("pg_basebackup", "exit 1")
        b.parameters["seed_command"] = " ".join(archive.build_command(b)) + " restore --pg1-path=%p %t"
        b.parameters["wal_directory"] = str(b.folder / "wal")
        for _ in range(2):  # the second time, the tablespace's location is in use
            b.follow(a, discard=b.wait_for(lambda _: True).data_id)
            b.await_rows(format_rows(5))
        assert (b.data / "pg_wal").readlink() == b.folder / "wal"
        assert [path.readlink() for path in b.data.glob("pg_tblspc/*")] == [b.shared_path]


def test_seed_falls_back_to_pg_basebackup_with_the_rate_limit(template: Path) -> None:
    with open_copies(template) as (a, b):
        calls = b.folder / "calls"
        b.wrap_program("pg_basebackup", f'echo "$@" >>{calls}; exec $real "$@"')
        b.parameters |= {
            "seed_rate": "900M",
            "seed_command": "sleep 900 & touch %p/half; echo no such backup; false",
        }
        b.follow(a)
        wait = f"until test -e {b.folder}/continue; do sleep 0.1; done"
        b.parameters["seed_command"] = (
            f"exec >/dev/null 2>&1; {BINDIR}/initdb --no-sync --wal-segsize=1 %p; {wait}"
        )
        b.give_order(source=a.node, may_rebuild=True, discard=b.detach().data_id)
        b.wait_for(lambda report: report.progress)
        (b.folder / "continue").touch()
        b.reach(ReplicaState.STREAMING)
        assert calls.read_text().count("--max-rate=900M") == 2
        log = "".join(path.read_text() for path in b.folder.glob("run/standfast/output/*rebuild*"))
        assert "no such backup" in log
        assert "another database" in log


class GuardedAlwaysArchive(PlainArchive):
    """A directory to which the standbys archive too, with a command that refuses every duplicate."""

    def list_settings(self) -> dict[str, str]:
        return super().list_settings() | {"archive_mode": "always"}


def test_history_file_that_is_pending_during_the_next_promotion_is_recognized_in_the_archive(
    template: Path,
) -> None:
    archive, name = GuardedAlwaysArchive(), "00000003.history"
    with open_copies(template, prepare=archive.prepare) as (a, b):
        b.follow(a)
        a.call("demote")
        b.detach()  # or it may archive the new history file before the primary does
        a.promote()
        a.wait_for(lambda _: name in archive.list_names())
        b.follow(a)
        b.wait_for(lambda _: (b.data / f"pg_wal/archive_status/{name}.ready").exists())
        a.call("demote")
        b.promote()
        assert (b.data / "pg_wal" / name).read_text() == (archive.root / "wal" / name).read_text()
        with (b.data / "pg_wal" / name).open("a") as file:  # as if the agent had died during the promotion
            file.write(f"{ORIGIN_COMMENT}0f\n")
        b.call("demote")
        assert name in list_spool(b, "ready")
        b.give_order()
        b.wait_for(lambda _: skip_pauses(b) or name not in list_spool(b, "ready"))
