"""The copier with real rsync, inotify and TLS. The test gives the orders that a cluster would."""

import asyncio
import io
import os
import shutil
import sqlite3
import subprocess
import sys
from contextlib import asynccontextmanager, closing, suppress
from functools import wraps
from pathlib import Path

import pytest

from standfast.agents.contract import Exit
from standfast.agents.storage import directory as directory_agent
from standfast.node.directories.channel import Channel, Commit, Hello, connect, create_tls_context
from standfast.node.directories.confinement import CopyError
from standfast.node.directories.directory_worker import DirectoryWorker
from standfast.node.directories.local_copy import FAILURES
from standfast.node.directories.sqlite_files import DatabaseBusyError, write_snapshot
from standfast.node.directories.versions import Identity
from standfast.wire.directories import (
    IDENTITY_FILE,
    CopierAction,
    CopierCall,
    CopyPhase,
    DirectoryOrder,
    locate_copier_socket,
    locate_copy_state,
    locate_serving_file,
)
from standfast.wire.paths import PREFIX_VARIABLE

pytestmark = pytest.mark.skipif(
    os.geteuid() != 0 or not shutil.which("rsync"), reason="needs root for a mount namespace, and rsync"
)
WAIT_S = 90


class ObservedChannel(Channel):
    """Runs a node's `before_commit` actions when rsync has ended, and the pass has not."""

    def __init__(self, reader, writer, node):
        super().__init__(reader, writer)
        self.node = node

    async def receive(self):
        message = await super().receive()
        while isinstance(message, Commit) and self.node.before_commit:
            self.node.before_commit.pop()()
        return message


class Node:
    def __init__(self, site, name):
        self.site, self.name = site, name
        self.prefix, self.top = str(site.root / name), site.root / name / "data"
        self.top.mkdir(parents=True)
        Path(locate_copier_socket(self.prefix)).parent.mkdir(parents=True)
        self.worker = self.task = None
        self.before_commit = []
        self.order = DirectoryOrder(path=str(self.top))

    def boot(self):
        blank = Identity(cluster="test", node=self.name, path=str(self.top))
        self.worker = DirectoryWorker(self.prefix, blank, self.site.connect, self.follow_status)
        self.task = self.site.tasks.create_task(self.worker.run())

    async def lose_power(self):
        self.task.cancel()
        await asyncio.wait([self.task])
        self.worker, self.order = None, DirectoryOrder(path=str(self.top))
        Path(locate_serving_file(self.prefix, str(self.top))).unlink(missing_ok=True)

    def follow_status(self):
        if status := self.status:
            may_serve = status.phase is CopyPhase.CLAIMING and self.order.source == self.name
            fields = {name: getattr(self.order, name) for name in ("path", "source", "term", "peers")}
            order = DirectoryOrder(
                **fields,
                followers=self.order.peers,
                may_serve=may_serve,
                is_recorded=True,
                revision=status.revision,
            )
            if order != self.order:
                self.order = order
                self.worker.set_order(order)

    @property
    def status(self):
        return self.worker and self.worker.build_status()

    async def call(self, action, set_aside=""):
        if action is CopierAction.STOP:
            Path(locate_serving_file(self.prefix, str(self.top))).unlink()
        return await self.worker.answer(
            CopierCall(action=action, path=str(self.top), set_aside=set_aside, limit_s=WAIT_S)
        )

    def read_files(self, top=None):
        top = top or self.top
        found = {}
        for parent, directories, files in top.walk():
            for path in (
                parent / name for name in (*directories, *files) if not name.startswith(IDENTITY_FILE)
            ):
                with suppress(OSError):
                    content = path.readlink() if path.is_symlink() else path.is_dir() or path.read_bytes()
                    found[str(path.relative_to(top))] = content
        return found

    def read_set_aside(self):
        shelf = Path(locate_copy_state(self.prefix, str(self.top)), "set-aside")
        found = (self.read_files(batch).items() for batch in shelf.glob("*"))
        return {name: content for items in found for name, content in items if content is not True}


class Site:
    def __init__(self, root, tasks):
        self.root, self.tasks, self.term, self.ports = root, tasks, 0, {}
        self.key = root / "key"
        self.key.write_bytes(os.urandom(128))
        self.a, self.b, self.c = self.nodes = [Node(self, name) for name in "abc"]

    async def connect(self, name):
        context = create_tls_context(lambda: str(self.key), is_server=False)
        return await connect(name, ["127.0.0.1"], self.ports[name], context)

    def give_orders(self, source, nodes):
        for node in nodes:
            peers = tuple(other.name for other in nodes if other is not node)
            node.order = DirectoryOrder(path=str(node.top), source=source.name, term=self.term, peers=peers)
            node.worker.set_order(node.order)

    async def serve(self, source, *others):
        self.term += 1
        for node in (source, *others):
            if node.worker is None:
                node.boot()
        self.give_orders(source, (source, *others))
        await source.call(CopierAction.START)

    async def settle(self, source, *others):
        """Wait until the source vouches that the others have everything from before this call."""
        now_ms = asyncio.get_running_loop().time() * 1000

        def is_synced():
            synced = {link.node: link.synced_ms or 0 for link in source.status.links}
            return all(synced.get(node.name, 0) > now_ms for node in others)

        await until(is_synced, lambda: source.status)


async def until(condition, describe):
    for _ in range(WAIT_S * 20):
        if condition():
            return
        await asyncio.sleep(0.05)
    pytest.fail(f"timed out: {describe()}")


@asynccontextmanager
async def open_site(root):
    async with asyncio.TaskGroup() as tasks:
        site = Site(root, tasks)
        for node in site.nodes:

            async def serve(reader, writer, node=node):
                with closing(writer), suppress(*FAILURES):
                    channel = ObservedChannel(reader, writer, node)
                    message = await channel.receive()
                    if node.worker:
                        accept = (
                            node.worker.accept if isinstance(message, Hello) else node.worker.accept_restore
                        )
                        await accept(channel, message)

            context = create_tls_context(lambda: str(root / "key"), is_server=True)
            server = await asyncio.start_server(serve, "127.0.0.1", 0, ssl=context)
            site.ports[node.name] = server.sockets[0].getsockname()[1]
        yield site
        for node in site.nodes:
            if node.worker:
                await node.lose_power()


def on_site(test):
    async def run(root):
        async with open_site(root) as site:
            await test(site, *site.nodes[: test.__code__.co_argcount - 1])

    @wraps(test)
    def run_test(tmp_path):
        asyncio.run(run(tmp_path))

    del run_test.__wrapped__
    return run_test


@on_site
async def test_any_name_and_attribute_is_copied_and_a_planned_move_sets_nothing_aside(site, a, b, c):
    names = ["#hash", ";semi", "-dash", "new\nline", "*[x]?\\", " ", os.fsdecode(b"\xff\xfe"), "n" * 255]
    (a.top / "first").write_text("first")
    await site.serve(a, b, c)
    await site.settle(a, b, c)
    for name in names:
        (a.top / name).mkdir()
        (a.top / name / name).write_text(ascii(name))
    with (a.top / "sparse").open("wb") as file:
        file.truncate(10**7)
    (a.top / "link").symlink_to("/etc/passwd")
    (a.top / "hard").hardlink_to(a.top / "first")
    os.chown(a.top / "first", 1, 1)
    (a.top / "first").chmod(0o2640)
    os.setxattr(a.top / "first", "user.kind", b"upload")
    await site.settle(a, b, c)
    with (a.top / "hard").open("a") as file:  # still open at the stop
        file.write(" and last")
        file.flush()
        assert not (await a.call(CopierAction.STOP)).warning
    assert b.read_files() == c.read_files() == a.read_files()
    copied, original = (b.top / "first").stat(), (a.top / "first").stat()
    assert (copied.st_uid, copied.st_mode, copied.st_mtime_ns) == (1, original.st_mode, original.st_mtime_ns)
    assert (copied.st_nlink, os.getxattr(b.top / "first", "user.kind")) == (2, b"upload")
    assert (b.top / "sparse").stat().st_blocks < 100

    await site.serve(b, a, c)
    (b.top / "first").write_text("replaced at once")
    shutil.rmtree(b.top / "#hash")
    await site.settle(b, a, c)
    assert a.read_files() == c.read_files() == b.read_files()
    assert (a.read_set_aside(), c.read_set_aside(), b.status.missing_since_s) == ({}, {}, 0)


@on_site
async def test_returning_node_destroys_nothing_and_keeps_only_what_it_never_sent(site, a, b):
    """lsyncd/lsyncd#460 and #407: a returning node overwrites or deletes newer files."""
    for name in ("deleted later", "replaced later", "conflict"):
        (a.top / name).write_text("sent")
    await site.serve(a, b)
    await site.settle(a, b)
    await a.lose_power()
    (a.top / "conflict").write_text("only on a")
    (a.top / "new").mkdir()
    (a.top / "new/unsent").write_text("only on a")
    await site.serve(b)
    (b.top / "deleted later").unlink()
    for name in ("replaced later", "conflict", "newer"):
        (b.top / name).write_text("from b")
    served = b.read_files()

    a.boot()
    site.give_orders(b, (a, b))
    await site.settle(b, a)
    assert a.read_files() == b.read_files() == served
    assert a.read_set_aside() == {"conflict": b"only on a", "new/unsent": b"only on a"}
    assert b.status.missing_since_s

    (batch,) = a.status.set_aside
    answer = await a.call(CopierAction.RESTORE, batch.id)
    restored = {"new": True, "new/unsent": b"only on a", f"conflict.{batch.id}": b"only on a"}
    assert (answer.names, b.read_files()) == ((f"conflict.{batch.id}",), served | restored)
    assert (a.read_set_aside(), a.status.set_aside) == ({}, ())


@on_site
async def test_file_that_only_the_third_copy_has_received_is_set_aside(site, a, b, c):
    await site.serve(a, b, c)
    await site.settle(a, b, c)
    await b.lose_power()
    (a.top / "late").write_text("late")
    await site.settle(a, c)
    await a.lose_power()
    await site.serve(b, c)
    await site.settle(b, c)
    assert (c.read_files(), c.read_set_aside()) == ({}, {"late": b"late"})


@on_site
async def test_redis_snapshot_on_a_new_standby_is_set_aside_only_if_it_has_a_key(site, a, b):
    header = (
        b"REDIS0010\xfa\x09redis-ver\x067.0.15\xfa\x0aredis-bits\xc0@\xfa\x05ctime\xc2\x8a\xff\x0ak"
        b"\xfa\x08used-mem\xc2\xd8\x1d\x0e\x00\xfa\x08aof-base\xc0\x00"
    )
    filled = header + b"\xfe\x00\xfb\x01\x00\x00\x01k\x01v\xffchecksum"
    (a.top / "dump.rdb").write_bytes(filled)
    (b.top / "dump.rdb").write_bytes(header + b"\xffchecksum")
    (b.top / "other.rdb").write_bytes(filled)
    await site.serve(a, b)
    await site.settle(a, b)
    assert b.read_set_aside() == {"other.rdb": filled}


@on_site
async def test_database_whose_name_leaves_no_room_for_a_journal_is_copied(site, a, b):
    await site.serve(a, b)
    await site.settle(a, b)
    (a.top / ("d" * 253)).write_bytes(b"SQLite format 3\0".ljust(4096, b"\0"))
    await site.settle(a, b)
    assert b.read_files() == a.read_files() != {}


def copy_locked_database(tmp_path, monkeypatch, mode):
    """Take a snapshot in the middle of a transaction."""
    statements = (
        f"PRAGMA locking_mode = EXCLUSIVE; PRAGMA journal_mode = {mode}; PRAGMA cache_size = 1; CREATE TABLE t (n); "
        "INSERT INTO t VALUES (1); BEGIN; INSERT INTO t VALUES (zeroblob(1000000))"
    )
    script = "import sqlite3, sys; (d := sqlite3.connect('app.db')).executescript(sys.argv[1]); print(); sys.stdin.read()"
    monkeypatch.chdir(tmp_path)
    command = (sys.executable, "-uc", script, statements)
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as program:
        program.stdout.readline()
        write_snapshot(b"app.db", tmp_path / "copy")


def test_locked_database_without_a_journal_is_not_copied(tmp_path, monkeypatch):
    with pytest.raises(DatabaseBusyError):
        copy_locked_database(tmp_path, monkeypatch, "MEMORY")


@pytest.mark.parametrize("mode", ["WAL", "DELETE"])
def test_locked_database_is_copied_with_its_committed_rows(tmp_path, monkeypatch, mode):
    copy_locked_database(tmp_path, monkeypatch, mode)
    assert [file.name for file in tmp_path.glob("copy*")] == ["copy"]
    with closing(sqlite3.connect("copy")) as copy:
        assert copy.execute("SELECT * FROM t, pragma_integrity_check").fetchall() == [(1, "ok")]


async def check_deployment(site, a, b, *, is_backup):
    (a.top / "old").write_text("old")
    await site.serve(a, b)
    await site.settle(a, b)
    (release := a.top.with_name("release")).mkdir()
    (release / "new").write_text("new")
    if is_backup:
        shutil.copy(b.top / IDENTITY_FILE, release)
    await (await asyncio.create_subprocess_exec("rsync", "-a", "--delete", f"{release}/", a.top)).wait()
    await site.settle(a, b)
    assert (b.read_files(), b.read_set_aside(), a.status.is_intact) == (
        {"new": b"new"},
        {"old": b"old"},
        True,
    )


@on_site
async def test_deployment_that_deletes_the_identity_is_copied(site, a, b):
    await check_deployment(site, a, b, is_backup=False)


@on_site
async def test_restored_backup_with_another_nodes_identity_is_copied(site, a, b):
    await check_deployment(site, a, b, is_backup=True)


@on_site
async def test_first_pass_that_deletes_a_file_needs_no_second_one(site, a, b):
    (b.top / "earlier").touch()
    b.before_commit.append(lambda: asyncio.get_running_loop().call_soon(b.before_commit.append, list))
    await site.serve(a, b)
    await until(lambda: any(link.synced_ms for link in a.status.links), lambda: a.status)
    assert (b.read_files(), b.before_commit) == ({}, [list])


@on_site
async def test_owner_with_a_path_that_is_too_long_serves_after_a_restart_and_names_it(site, a, b):
    await site.serve(a, b)
    await a.lose_power()
    script = f"for n in $(seq 22); do mkdir {'p' * 200}; cd {'p' * 200}; done"
    await (await asyncio.create_subprocess_exec("bash", "-ec", script, cwd=a.top)).wait()
    await site.serve(a, b)
    await until(lambda: "ppp is too long" in a.status.problem, lambda: a.status)
    assert (a.status.is_intact, a.status.phase) == (True, CopyPhase.SERVING)


@on_site
async def test_owner_with_a_full_disk_sends_after_a_restart(site, a, b):
    await asyncio.to_thread(subprocess.check_call, ("mount", "-t", "tmpfs", "-o", "size=64k", "none", a.top))
    try:
        await site.serve(a, b)
        await a.lose_power()
        with suppress(OSError):
            (a.top / "filler").write_bytes(b"x" * 100_000)
        await site.serve(a, b)
        await site.settle(a, b)
        assert b.read_files() == a.read_files() != {}
    finally:
        await asyncio.to_thread(subprocess.check_call, ("umount", "--lazy", a.top))


@on_site
async def test_standby_is_repaired_and_its_own_files_are_set_aside(site, a, b):
    """lsyncd/lsyncd#142, a file deleted on the target, and #660, directories left behind."""
    for name in ("one", "two", "three", "tree/deep/file"):
        (a.top / name).parent.mkdir(parents=True, exist_ok=True)
        (a.top / name).write_text(name)
    (b.top / "earlier").write_text("was here before")
    await site.serve(a, b)
    await site.settle(a, b)
    (b.top / "one").unlink()
    (b.top / "two").write_text("edited on b")
    (a.top / "tree").rename(a.top / "moved")
    (a.top / "tree").write_text("now a file")
    await site.settle(a, b)
    assert b.read_files() == a.read_files()
    (a.top / "moved/deep/more").write_text("in the moved tree")
    await site.settle(a, b)
    assert b.read_files() == a.read_files()
    shutil.rmtree(a.top / "moved")
    await site.settle(a, b)
    assert b.read_files() == a.read_files()
    assert b.read_set_aside() == {"earlier": b"was here before", "two": b"edited on b"}


def change_standby(top):
    (top / "edited").write_text("from b")
    (top / "tree/edited").write_text("from b")
    (top / "editor.tmp").write_text("from b")
    (top / "editor.tmp").rename(top / "renamed")
    (top / "added").write_text("from b")
    (top / "deleted").unlink()


async def check_changes_during_a_pass(site, a, b):
    await site.settle(a, b)
    assert not b.before_commit
    await site.settle(a, b)
    repaired = b.read_files() == a.read_files()
    for name in ("edited", "tree/edited", "renamed", "added"):
        (a.top / name).write_text("later")
    await site.settle(a, b)
    assert b.read_set_aside() == dict.fromkeys(("edited", "tree/edited", "renamed", "added"), b"from b")
    assert repaired


def write_originals(top):
    (top / "tree").mkdir()
    for name in ("edited", "tree/edited", "renamed", "deleted"):
        (top / name).write_text("from a")


@on_site
async def test_files_changed_on_a_standby_during_a_full_pass_are_set_aside(site, a, b):
    write_originals(a.top)
    os.utime(a.top / "renamed", (0, 0))
    b.before_commit.append(lambda: change_standby(b.top))
    await site.serve(a, b)
    await check_changes_during_a_pass(site, a, b)


@on_site
async def test_files_changed_on_a_standby_during_their_own_pass_are_set_aside(site, a, b):
    await site.serve(a, b)
    await site.settle(a, b)
    write_originals(a.top)
    b.before_commit.append(lambda: change_standby(b.top))
    await check_changes_during_a_pass(site, a, b)


@on_site
async def test_file_that_grows_during_its_passes_is_not_set_aside(site, a, b):
    await site.serve(a, b)
    for _ in range(400):
        with (a.top / "log").open("a") as log:
            log.write("line\n")
        await asyncio.sleep(0.005)
    await site.settle(a, b)
    assert (b.read_files(), b.read_set_aside()) == (a.read_files(), {})


@on_site
async def test_copy_that_was_down_catches_up_without_setting_anything_aside(site, a, b):
    """lsyncd/lsyncd#58: a target that was down."""
    for name in ("deleted", "replaced"):
        (a.top / name).write_text("old")
    await site.serve(a, b)
    await site.settle(a, b)
    await b.lose_power()
    (a.top / "deleted").unlink()
    (a.top / "replaced").write_text("new")
    b.boot()
    site.give_orders(a, (a, b))
    await site.settle(a, b)
    assert (b.read_files(), b.read_set_aside()) == ({"replaced": b"new"}, {})


@on_site
async def test_source_without_its_identity_sends_nothing_and_old_term_is_refused(site, a, b):
    (a.top / "kept").write_text("kept")
    await site.serve(a, b)
    await site.settle(a, b)
    a.top.rename(a.top.with_name("unmounted"))
    a.top.mkdir()
    await until(lambda: "is missing" in a.status.problem, lambda: a.status)
    assert (a.status.is_intact, b.read_files()) == (False, {"kept": b"kept"})
    (a.top / IDENTITY_FILE).write_bytes((b.top / IDENTITY_FILE).read_bytes())
    output, environment = io.StringIO(), {"OCF_RESKEY_path": str(a.top), PREFIX_VARIABLE: a.prefix}
    assert directory_agent.main("status", environment, output) == Exit.GENERIC
    assert "is not this node's" in output.getvalue()
    (a.top / IDENTITY_FILE).unlink()

    await site.serve(b)
    a.top.rmdir()
    a.top.with_name("unmounted").rename(a.top)
    (a.top / "kept").write_text("from the deposed owner")
    await until(lambda: any("does not take a" in link.problem for link in a.status.links), lambda: a.status)
    assert b.read_files() == {"kept": b"kept"}


@on_site
async def test_link_on_the_standby_leads_no_write_outside(site, a, b):
    outside = site.root / "outside"
    outside.mkdir()
    (outside / "victim").write_text("untouched")
    (a.top / "place").symlink_to(outside)
    await site.serve(a, b)
    await site.settle(a, b)
    (a.top / "place").unlink()
    (a.top / "place").mkdir()
    (a.top / "place/victim").write_text("inside")
    await site.settle(a, b)
    assert b.read_files() == a.read_files()
    shutil.rmtree(a.top / "place")
    (a.top / "place").symlink_to(outside)
    await site.settle(a, b)
    assert (b.read_files(), a.read_files(outside)) == ({"place": outside}, {"victim": b"untouched"})


@on_site
async def test_sqlite_arrives_without_its_journal_and_returns_without_a_stale_one(site, a, b):
    def insert_and_crash(node, count):
        script = (
            "import os, sqlite3, sys; db = sqlite3.connect(sys.argv[1], autocommit=True); "
            "db.executescript('PRAGMA journal_mode=WAL; CREATE TABLE IF NOT EXISTS t (x);' "
            f"+ 'INSERT INTO t VALUES (randomblob(3000));' * {count}); os._exit(0)"
        )
        subprocess.run(["python3", "-IS", "-c", script, node.top / "app.db"], check=True)

    def count_rows(node):
        with closing(sqlite3.connect(f"file:{node.top}/app.db?immutable=1", uri=True)) as database:
            assert database.execute("PRAGMA integrity_check").fetchall() == [("ok",)]
            return database.execute("SELECT count(*) FROM t").fetchone()[0]

    with closing(sqlite3.connect(a.top / "upload.sqlite")) as upload:
        upload.execute("CREATE TABLE u (x)")
    (a.top / "corrupt").write_bytes(b"SQLite format 3\0".ljust(1024, b"x"))
    insert_and_crash(a, 5)
    await site.serve(a, b)
    await site.settle(a, b)
    insert_and_crash(a, 5)
    await a.call(CopierAction.STOP)
    assert (count_rows(b), sorted(b.read_files())) == (10, ["app.db", "corrupt", "upload.sqlite"])
    assert b.read_files()["upload.sqlite"] == a.read_files()["upload.sqlite"]

    await site.serve(b, a)
    insert_and_crash(b, 7)
    await site.settle(b, a)
    assert (count_rows(a), sorted(a.read_files())) == (17, ["app.db", "corrupt", "upload.sqlite"])
    assert a.read_set_aside() == {}


@on_site
async def test_emptied_standby_is_unusable_and_wipes_nothing_if_forced(site, a, b, c):
    for name in "xyz":
        (a.top / name).write_text(name)
    await site.serve(a, b, c)
    await site.settle(a, b, c)
    await a.lose_power()
    await b.lose_power()
    for name in "xyz":
        (b.top / name).unlink()
    b.boot()
    await until(lambda: b.status, lambda: "no status")
    assert not b.status.is_intact
    await site.serve(b, c)
    await site.settle(b, c)
    assert c.read_set_aside() == {"x": b"x", "y": b"y", "z": b"z"}


@on_site
async def test_database_server_and_other_key_are_refused(site, a):
    (a.top / "main").mkdir()
    (a.top / "main/PG_VERSION").write_text("18")
    with pytest.raises(CopyError, match="data of PostgreSQL"):
        await site.serve(a)
    assert sorted(path.name for path in a.top.iterdir()) == ["main"]

    site.key = site.root / "other key"
    site.key.write_bytes(os.urandom(128))
    with pytest.raises(CopyError, match="cannot be reached"):
        await site.connect("a")
