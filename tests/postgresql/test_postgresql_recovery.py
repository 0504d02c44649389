"""The node steps of a restore and an upgrade, beside a running primary and on ordinary disk layouts."""

import shlex
import shutil
import subprocess
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest
from msgspec import structs
from tests.contract.agents.postgresql_archive import (
    BackRestArchive,
    PlainArchive,
    await_archived,
    write_segments,
)
from tests.contract.agents.postgresql_copies import (
    BINDIR,
    MARKS,
    Copy,
    create_recent_template,  # noqa: F401 - a fixture
    create_template,  # noqa: F401 - a fixture
    open_copies,
    run_as_postgres,
)
from tests.postgresql.test_postgresql_layouts import describe_layout, mount_data_and_link_wal, mount_wal
from tests.support.postgresql_versions import provide_new_bindir  # noqa: F401 - a fixture

from standfast.agents.postgresql.sql import AGENT_ROLE
from standfast.errors import RefusedError
from standfast.steps.replacement_step import run_step
from standfast.wire.paths import PREFIX_VARIABLE
from standfast.wire.replica_agent import ReplicaState
from standfast.wire.steps.replacements import TABLESPACE_STAGE, DataAction, DataFacts, Recovery, ReplaceData

pytestmark = MARKS

TOKEN = "0f"


class Primary:
    """A copy with an archive, to which the test sends the steps of an operation."""

    def __init__(self, copy: Copy, archive: PlainArchive) -> None:
        self.copy, self.archive, self.base = copy, archive, archive.root / "base"

    def run(self, action: DataAction, **fields: object) -> DataFacts:
        parameters = {name: value for name, value in self.copy.parameters.items() if name != "password"}
        defaults = {"token": TOKEN, "identity": self.copy.order.identity, "timeline": 2}
        step = ReplaceData(action=action, parameters=parameters, **(defaults | fields))
        with pytest.MonkeyPatch.context() as patch:
            patch.setenv(PREFIX_VARIABLE, str(self.copy.folder))
            while not (facts := run_step(step).data).is_done:
                pass
        return facts

    def recover(self, target: tuple[str, str] | None = None, **fields: str) -> str:
        defaults = {"command": f"cp -a {self.base}/. %p", "restore_command": self.archive.restore_command}
        recovery = Recovery(target=target, timeline=2, **(defaults | fields))
        return self.run(DataAction.RECOVER, recovery=recovery).identity

    def install(self, identity: str, **fields: object) -> None:
        self.copy.call("stop")
        self.run(DataAction.INSTALL, identity=identity, **fields)
        self.copy.order = structs.replace(self.copy.order, identity=identity)
        self.copy.give_order()
        self.copy.call("start")
        self.copy.promote()

    def change_paths(self, paths: dict[str, str]) -> None:
        copy = self.copy
        copy.call("stop")
        copy.parameters |= paths
        copy.data = Path(copy.parameters["directory"])
        copy.work = copy.data.with_name(f"{copy.data.name}.standfast")

    def back_up(self, *options: str) -> None:
        login = ("-h", self.copy.folder, "-p15432")
        run_as_postgres(f"{BINDIR}/pg_basebackup", "-cfast", "--no-sync", *login, *options, "-D", self.base)

    def create_tablespace(self, name: str) -> Path:
        run_as_postgres("mkdir", location := self.copy.folder / name)
        self.copy.query(f"create tablespace {name} location '{location}'")
        return location

    def read_rows(self) -> str:
        return self.copy.query("select string_agg(n::text, ' ' order by n) from t")


@contextmanager
def open_primary(
    template: Path, arrange: Callable[[Copy], None] = lambda _: None, kind: type[PlainArchive] = PlainArchive
) -> Iterator[Primary]:
    archive = kind()

    def prepare(copy: Copy) -> None:
        archive.prepare(copy)
        arrange(copy)

    with open_copies(template, 1, prepare=prepare) as (copy,):
        copy.reach(ReplicaState.PRIMARY)
        yield Primary(copy, archive)


def set_absolute_socket(copy: Copy) -> None:
    """pg_upgrade cannot use a relative socket directory."""
    copy.write_include("socket.conf", f"unix_socket_directories = '{copy.folder}'\n")


def read_files(directory: Path) -> dict[Path, bytes]:
    return {path: path.read_bytes() for path in directory.glob("PG_*/*/*")}


@pytest.mark.parametrize("arrange", [mount_wal, mount_data_and_link_wal])
def test_restore_and_revert_keep_the_volumes(template: Path, arrange: Callable[[Copy], None]) -> None:
    with open_primary(template, arrange) as primary:
        copy, old = primary.copy, primary.copy.order.identity
        layout = describe_layout(copy)
        primary.back_up("-Xnone")
        copy.query(
            "insert into t values (1)", "select pg_create_restore_point('one')", "insert into t values (2)"
        )
        run_as_postgres("sh", "-c", f"cd {copy.data} && mkdir tls && touch tls/server.key && ln -s tls keys")
        primary.install(new := primary.recover(("name", "one")))
        assert (primary.read_rows(), describe_layout(copy)) == ("1", layout)
        assert (copy.data / "keys/server.key").exists()
        await_archived(copy, primary.archive, write_segments(copy, 3))

        primary.install(f"{old}/1f", token="1f", source_identity=old, old_token=TOKEN, timeline=4)
        assert (primary.read_rows(), describe_layout(copy)) == ("1 2", layout)
        primary.run(DataAction.CONFIRM, replaced=(old, new))
        assert not [*copy.folder.rglob("replaced-*")]
        await_archived(copy, primary.archive, write_segments(copy, 4))
        assert primary.archive.recover_rows() == "1 2 4"


def test_recovery_never_writes_to_a_live_tablespace(template: Path) -> None:
    with open_primary(template) as primary:
        copy, base = primary.copy, primary.base
        kept, dropped = map(primary.create_tablespace, ("kept", "dropped"))
        oids = copy.query("select oid from pg_tablespace where oid > 9999 order by oid").split()
        copy.query("alter table t set tablespace kept", "insert into t values (1)")
        primary.back_up("-Ft", "-Xnone")
        copy.query(
            "drop tablespace dropped", "insert into t values (2)", "select pg_create_restore_point('two')"
        )
        later = primary.create_tablespace("later")
        copy.query("create table u tablespace later as select 1 n", "select pg_create_restore_point('u')")
        copy.query("insert into t values (3)", "insert into u values (2)", "checkpoint")
        before = read_files(kept) | read_files(later)

        command = f"tar xf {base}/base.tar -C %p"
        with pytest.raises(RefusedError, match=f"{oids[0]} into {kept}/{TABLESPACE_STAGE}"):
            primary.recover(("name", "two"), command=f"{command} # %t")
        for oid, location in zip(oids, (kept, dropped), strict=True):
            command += (
                f" && mkdir -p {(part := location / TABLESPACE_STAGE)} && tar xf {base}/{oid}.tar -C {part}"
            )
        with pytest.raises(RefusedError, match="a tablespace was created after the backup"):
            primary.recover(("name", "u"), command=command)
        assert not [*copy.folder.rglob("replacement")]
        identity = primary.recover(("name", "two"), command=command)
        assert read_files(kept) | read_files(later) == before

        primary.install(identity)
        assert primary.read_rows() == "1 2"
        assert [path.readlink() for path in copy.data.glob("pg_tblspc/*")] == [kept]


def test_backup_from_before_the_adoption_needs_no_login_of_the_administrator(template: Path) -> None:
    with open_primary(template) as primary:
        copy = primary.copy
        copy.query(f"drop role {AGENT_ROLE}")
        primary.back_up()
        copy.query("select pg_create_restore_point('early')")
        (copy.config / "pg_hba.conf").write_text("local all all scram-sha-256\n")
        primary.install(primary.recover(("name", "early")))
        copy.reach(ReplicaState.PRIMARY)
        login = (f"-U{AGENT_ROLE}", "-dpostgres")
        assert run_as_postgres(*copy.build_psql("select current_user"), *login) == AGENT_ROLE


def test_recovery_that_misses_its_target_is_refused(template: Path) -> None:
    with open_primary(template) as primary:
        early = primary.copy.query("select clock_timestamp()")
        primary.copy.query("insert into t values (1)")
        primary.back_up()
        write_segments(primary.copy, 2)
        with pytest.raises(RefusedError, match="the target is before the end of the backup"):
            primary.recover(("time", early))
        with pytest.raises(RefusedError, match="the primary has archived later WAL"):
            primary.recover(restore_command="cp /misspelled/%f %p")
        primary.run(DataAction.CANCEL)
        with pytest.raises(RefusedError, match="has canceled"):  # for a command that is still waiting
            primary.recover()


def test_replayed_wal_is_deleted_and_the_disk_is_not_filled(template: Path) -> None:
    with open_primary(template) as primary:
        copy, fetch = primary.copy, primary.archive.restore_command
        primary.back_up("-Xnone")
        write_segments(copy, *range(12))
        # The command delivers nothing while more than eight segments are in pg_wal.
        wait = "until [ $(ls pg_wal | grep -c '^[0-9A-F]*$') -le 8 ]; do sleep 0.05; done"
        primary.install(primary.recover(restore_command=f"timeout 20 sh -c {shlex.quote(wait)} && {fetch}"))
        assert primary.read_rows() == " ".join(map(str, range(12)))

        fill = "fallocate -l $(($(df -B1 --output=avail . | tail -1) - 20000000)) filler; sleep 60"
        with pytest.raises(RefusedError, match="would fill the disk"):
            primary.run(
                DataAction.RECOVER,
                token="2f",
                recovery=Recovery(command=f"cp -a {primary.base}/. %p", restore_command=fill),
            )
        assert not [*copy.folder.rglob("filler")]


def test_confirmation_spares_the_database_that_a_reseed_has_moved_aside(template: Path) -> None:
    with open_primary(template) as primary:
        work, identity = primary.copy.work, primary.copy.order.identity
        for name, token in (("discarded-own", "aa"), ("discarded-foreign", "bb")):
            run_as_postgres("cp", "-a", template, work / name)
            (work / name / "standfast_declaration").write_text(token)
        facts = primary.run(DataAction.INSPECT, replaced=(f"{identity}/aa",))
        assert [one.path for one in facts.kept] == [str(work / "discarded-own")]
        primary.run(DataAction.CONFIRM, replaced=(f"{identity}/aa",))
        assert [path.name for path in work.glob("*discarded-*")] == ["discarded-foreign"]


@pytest.mark.parametrize("is_in_place", [True, False], ids=["mount-point", "directory-of-root"])
def test_upgrade_keeps_the_volumes_and_archives_only_new_wal(
    template: Path, new_bindir: Path, is_in_place: bool
) -> None:
    if Path(BINDIR) == new_bindir:
        pytest.skip("there is no later version")

    def arrange(copy: Copy) -> None:
        set_absolute_socket(copy)
        if is_in_place:
            mount_data_and_link_wal(copy)

    with open_primary(template, arrange) as primary:
        copy, old, paths = primary.copy, primary.copy.order.identity, {"bindir": str(new_bindir)}
        if not is_in_place:
            paths["directory"] = str(copy.folder / "new/data")
            subprocess.run(["install", "-d", "-o", "postgres", paths["directory"]], check=True)
        location, layout = primary.create_tablespace("s"), describe_layout(copy)
        copy.query("alter table t set tablespace s", "insert into t values (1)")
        assert primary.run(DataAction.INSPECT_UPGRADE, other_paths=paths).has_own_volumes == is_in_place
        await_archived(copy, primary.archive, set())
        with pytest.raises(RefusedError, match="omit --clone"):  # tmpfs has no reflinks
            primary.run(DataAction.CHECK_UPGRADE, other_paths=paths, clones_files=True)
        primary.run(DataAction.CHECK_UPGRADE, other_paths=paths)
        copy.call("stop")
        identity = primary.run(DataAction.UPGRADE, other_paths=paths, jobs=2).identity
        primary.run(DataAction.MIGRATE_SETTINGS, other_paths=paths)
        archived, old_paths = primary.archive.list_names(), {name: copy.parameters[name] for name in paths}
        primary.change_paths(paths)
        primary.install(identity)
        assert (primary.read_rows(), describe_layout(copy)) == ("1", layout)
        await_archived(copy, primary.archive, write_segments(copy, 2))
        assert not [name for name in primary.archive.list_names() - archived if name.startswith("00000001")]

        assert len([*location.rglob("PG_*")]) == 2
        primary.run(DataAction.CONFIRM, other_paths=old_paths, replaced=(old,))
        assert len([*location.rglob("PG_*")]) == 1
        assert [path.parent.parent for path in copy.folder.rglob("pg_control")] == [copy.data]


@pytest.mark.parametrize(
    ("kind", "name"), [(BackRestArchive, "new"), (BackRestArchive, "data"), (PlainArchive, "new")]
)
def test_backup_tool_alone_recovers_the_writes_after_a_reverted_upgrade(
    template: Path, new_bindir: Path, kind: type[PlainArchive], name: str
) -> None:
    if Path(BINDIR) == new_bindir:
        pytest.skip("needs a later version")
    with open_primary(template, set_absolute_socket, kind) as primary:
        copy, old, before = primary.copy, primary.copy.order.identity, dict(primary.copy.parameters)
        paths = {"bindir": str(new_bindir), "directory": str(copy.folder / name)}
        primary.archive.take_backup(copy)
        await_archived(copy, primary.archive, write_segments(copy, 1))
        primary.run(DataAction.CHECK_UPGRADE, other_paths=paths)
        copy.call("stop")
        identity = primary.run(DataAction.UPGRADE, other_paths=paths).identity
        primary.run(DataAction.MIGRATE_SETTINGS, other_paths=paths)
        primary.change_paths(paths)
        primary.install(identity)
        write_segments(copy, 2)

        primary.change_paths(before)
        primary.install(
            f"{old}/1f", token="1f", source_identity=old, old_token=TOKEN, timeline=4, other_paths=paths
        )
        await_archived(copy, primary.archive, write_segments(copy, 3))
        assert primary.archive.recover_rows() == "1 3"
        assert [one.timeline for one in primary.run(DataAction.INSPECT).discarded] == [0]


def test_cloned_upgrade_leaves_the_old_data_usable(template: Path, new_bindir: Path) -> None:
    if Path(BINDIR) == new_bindir or not shutil.which("mkfs.xfs"):
        pytest.skip("needs a later version, and mkfs.xfs")

    def mount_xfs(copy: Copy) -> None:
        set_absolute_socket(copy)
        script = """truncate -s 400M image; mkfs.xfs -q image; mv data unmounted; mkdir data
            mount -o loop image data; cp -a unmounted/. data"""
        subprocess.run(["sh", "-ec", script], cwd=copy.folder, check=True)

    with open_primary(template, mount_xfs) as primary:
        copy, old, before = primary.copy, primary.copy.order.identity, dict(primary.copy.parameters)
        paths = {"bindir": str(new_bindir)}
        await_archived(copy, primary.archive, write_segments(copy, 1))
        primary.run(DataAction.CHECK_UPGRADE, other_paths=paths, clones_files=True)
        copy.call("stop")
        identity = primary.run(DataAction.UPGRADE, other_paths=paths, clones_files=True).identity
        assert "Cloning user relation files" in (copy.work / "replacement.log").read_text()
        primary.change_paths(paths)
        primary.install(identity)
        copy.query("update t set n = 2", "checkpoint")
        assert primary.read_rows() == "2"

        primary.change_paths(before)
        primary.install(
            f"{old}/1f", token="1f", source_identity=old, old_token=TOKEN, timeline=4, other_paths=paths
        )
        assert primary.read_rows() == "1"


def test_prepared_upgrade_is_deleted_only_in_a_later_term(template: Path, new_bindir: Path) -> None:
    if Path(BINDIR) == new_bindir:
        pytest.skip("there is no later version")
    with open_primary(template, set_absolute_socket) as primary:
        copy, location = primary.copy, primary.create_tablespace("s")
        paths = {"bindir": str(new_bindir), "directory": str(copy.folder / "new")}
        copy.query("alter table t set tablespace s", "insert into t values (1)")
        await_archived(copy, primary.archive, set())
        primary.run(DataAction.CHECK_UPGRADE, other_paths=paths)
        copy.call("stop")
        primary.run(DataAction.UPGRADE, other_paths=paths, term=0)
        copy.give_order()
        copy.call("start")
        copy.promote()
        copy.reach(ReplicaState.PRIMARY)
        assert len([*location.glob("PG_*")]) == 2

        copy.give_order(is_primary=True, term=1)
        copy.wait_for(lambda _: not (copy.folder / "new.standfast/replacement").exists())
        assert (len([*location.glob("PG_*")]), primary.read_rows()) == (1, "1")


def test_backup_succeeds_before_the_agent_has_retried_a_repaired_archive(template: Path) -> None:
    with open_primary(template, kind=BackRestArchive) as primary:  # without a stanza, archiving fails
        copy = primary.copy
        (segment,) = write_segments(copy, 1)
        copy.call("demote")
        assert (copy.data / "pg_wal" / segment).is_symlink()
        copy.promote()
        copy.wait_for(lambda _: not any(map(Path.is_symlink, copy.data.glob("pg_wal/*"))))
        primary.archive.take_backup(copy)
        await_archived(copy, primary.archive, {segment, *write_segments(copy, 2)})
        assert primary.archive.recover_rows() == "1 2"


def test_primary_reports_only_unlogged_tables_with_rows(template: Path) -> None:
    with open_copies(template) as (a, b):
        a.query("create unlogged table cache (n serial primary key, note text)")
        b.follow(a)
        assert not a.wait_for(lambda report: report.links).has_unlogged_data
        a.query("insert into cache default values")
        (a.work / "unlogged").unlink()  # as if the interval had passed
        a.wait_for(lambda report: report.unlogged_tables == "postgres.public.cache")


def test_summarizer_crosses_earlier_timelines_after_a_restart_and_a_restore(recent_template: Path) -> None:
    with open_primary(
        recent_template, lambda copy: copy.write_include("a.conf", "summarize_wal = on\n")
    ) as primary:
        copy = primary.copy
        primary.archive.take_backup(copy)
        for row in (1, 2, 3):
            write_segments(copy, row)
            copy.call("demote")
            copy.promote()
        await_archived(copy, primary.archive, write_segments(copy, 4))
        names = primary.archive.list_names()
        assert not [name for name in names if f"{name}.partial" in names]
        recovery = Recovery(
            command=f"cp -a {primary.base}/. %p", restore_command=primary.archive.restore_command, timeline=5
        )
        primary.install(primary.run(DataAction.RECOVER, recovery=recovery, timeline=5).identity, timeline=5)
        assert primary.read_rows() == "1 2 3 4"
