"""WAL archives for the servers of postgresql_copies.py, and the restore that proves them complete."""

import os
import shutil
import time
from functools import cached_property
from pathlib import Path

from tests.contract.agents.postgresql_copies import BINDIR, WAIT_S_MAX, Copy, run_as_postgres
from tests.support.lab_logs import report_log_files
from tests.support.postgresql_versions import find_pgbackrest
from tests.support.waiting import eventually


class PlainArchive:
    """A directory, with the commands of PostgreSQL's manual. They fail if the archive already has the file."""

    def __init__(self) -> None:
        self.root, self.bindir = Path(), BINDIR

    def prepare(self, copy: Copy) -> None:
        self.root, self.bindir = copy.folder.parent / "backups", copy.bindir
        if not self.root.exists():
            for directory in (self.root, self.root / "wal"):
                directory.mkdir()
                shutil.chown(directory, "postgres")
        if (copy.config / "postgresql.conf").exists():
            copy.write_include(
                "archive.conf", "".join(f"{k} = '{v}'\n" for k, v in self.list_settings().items())
            )

    def list_settings(self) -> dict[str, str]:
        wal = self.root / "wal"
        return {"archive_mode": "on", "archive_command": f"test ! -f {wal}/%f && cp %p {wal}/%f"}

    @property
    def restore_command(self) -> str:
        return f"cp {self.root}/wal/%f %p 2>/dev/null"

    def set_available(self, *, is_available: bool) -> None:
        (self.root / "wal").chmod(0o700 if is_available else 0o500)

    def list_names(self) -> set[str]:
        return {path.name for path in (self.root / "wal").iterdir()}

    def take_backup(self, primary: Copy) -> None:
        options = ("-cfast", "-Xnone", "--no-sync", "-h", primary.folder, "-p15432")
        run_as_postgres(f"{self.bindir}/pg_basebackup", *options, "-D", self.root / "base")

    def restore_backup(self, data: Path) -> None:
        run_as_postgres("cp", "-a", self.root / "base", data)

    def recover_rows(self, *settings: str) -> str:
        """Restore the backup, replay the archive, and return the rows of `t`."""
        data = self.root / "restored"
        shutil.rmtree(data, ignore_errors=True)
        self.restore_backup(data)
        run_as_postgres("touch", data / "recovery.signal")
        (data / "standby.signal").unlink(missing_ok=True)
        lines = (f"restore_command = '{self.restore_command}'", "listen_addresses = ''", "hot_standby = off")
        lines += (
            f"unix_socket_directories = '{data}'",
            "shared_buffers = 8MB",
            "max_connections = 100",
            *settings,
        )
        for name, text in (
            ("postgresql.conf", "\n".join(lines)),
            ("postgresql.auto.conf", ""),
            ("pg_hba.conf", "local all all peer"),
        ):
            (data / name).write_text(text)
            shutil.chown(data / name, "postgres")
        run_as_postgres(f"{self.bindir}/pg_ctl", "start", "-W", "-D", data, "-l", self.root / "restored.log")
        try:
            pid_file = data / "postmaster.pid"
            with report_log_files(self.root, "restored.log"):
                eventually(lambda: pid_file.exists() and "ready" in pid_file.read_text(), within_s=60)
            select = "select string_agg(n::text, ' ' order by n) from t"
            return run_as_postgres(f"{self.bindir}/psql", "-XAt", "-h", data, "-c", select)
        finally:
            run_as_postgres(f"{self.bindir}/pg_ctl", "stop", "-D", data)


class BackRestArchive(PlainArchive):
    """A pgBackRest repository. Each copy has its own pg1-path, and pushes asynchronously."""

    @cached_property
    def program(self) -> str:
        return find_pgbackrest(BINDIR)

    def prepare(self, copy: Copy) -> None:
        super().prepare(copy)
        options = {
            "repo1-path": self.root / "wal",
            "compress-type": "none",
            "archive-async": "y",
            "archive-timeout": 20,
            "start-fast": "y",
            "log-level-file": "off",
            **{f"{kind}-path": copy.folder / f"pgbackrest-{kind}" for kind in ("spool", "lock")},
        }
        (copy.folder / "pgbackrest.conf").write_text(
            "[global]\n"
            + "".join(f"{name}={value}\n" for name, value in options.items())
            + f"[db]\npg1-path={copy.data}\npg1-port=15432\npg1-socket-path={copy.folder}\n"
        )

    def list_settings(self) -> dict[str, str]:
        program = f"{self.program} --stanza=db --config=$(dirname $PWD)/pgbackrest.conf"
        return {
            "archive_mode": "on",
            "archive_command": f"test ! -e {self.root}/down && {program} archive-push %p",
            "restore_command": f'{program} --no-archive-async archive-get %f "%p"',
        }

    def build_command(self, copy: Copy) -> tuple[str, ...]:
        return (self.program, "--stanza=db", f"--config={copy.folder}/pgbackrest.conf")

    @property
    def restore_command(self) -> str:
        options = f"--repo1-path={self.root}/wal --pg1-path={self.root}/restored --no-config"
        return f"{self.program} --stanza=db {options} archive-get %f %p"

    def set_available(self, *, is_available: bool) -> None:
        if is_available:
            (self.root / "down").unlink()
        else:
            (self.root / "down").touch()

    def list_names(self) -> set[str]:
        return {
            path.name.partition("-")[0] for path in (self.root / "wal/archive").rglob("0*") if path.is_file()
        }

    def take_backup(self, primary: Copy) -> None:
        for command in ("stanza-create", "backup"):
            run_as_postgres(*self.build_command(primary), command)

    def restore_backup(self, data: Path) -> None:
        options = (f"--repo1-path={self.root}/wal", f"--pg1-path={data}", f"--lock-path={self.root}/lock")
        run_as_postgres(
            self.program, "--no-config", "--stanza=db", "--log-level-file=off", *options, "restore"
        )


class ModuleArchive(PlainArchive):
    """A directory that the module basic_archive writes to."""

    def list_settings(self) -> dict[str, str]:
        return {
            "archive_mode": "on",
            "archive_library": "basic_archive",
            "basic_archive.archive_directory": str(self.root / "wal"),
        }


class AlwaysArchive(PlainArchive):
    """A directory to which the standbys archive too."""

    def list_settings(self) -> dict[str, str]:
        file = self.root / "wal/%f"
        return {
            "archive_mode": "always",
            "archive_command": f"test -f {file} || {{ cp %p {file}.$$ && mv {file}.$$ {file}; }}",
        }


def write_segments(primary: Copy, *rows: int) -> set[str]:
    """Insert each row into a segment of its own, and return the names of these segments."""
    statements = (f"insert into t values ({row}); select pg_walfile_name(pg_switch_wal())" for row in rows)
    return set(primary.query(*(part for one in statements for part in one.split("; "))).split())


def skip_pauses(copy: Copy) -> None:
    """Let the agent's next call poll the primary and retry the archive, as if their intervals had passed."""
    past = time.time() - WAIT_S_MAX
    for name in ("archive-polled", "archive-error"):
        if (copy.work / name).exists():
            os.utime(copy.work / name, (past, past))


def list_spool(copy: Copy, suffix: str) -> set[str]:
    """Return the files of the agent's spool that are `ready` or `held`."""
    return {path.stem for path in copy.data.glob(f"pg_wal/*/unarchived/archive_status/*.{suffix}")}


def await_archived(copy: Copy, archive: PlainArchive, names: set[str]) -> None:
    """Drive a copy until the archive has these files, and the copy has nothing left to archive."""

    def is_done(_report: object) -> bool:
        skip_pauses(copy)
        if any(copy.data.glob("pg_wal/archive_status/*.ready")):
            copy.query("select pg_reload_conf()")  # wakes an archiver that has given up for a minute
            return False
        is_busy = list_spool(copy, "ready") or (copy.work / "unarchived").exists()
        return (
            names <= archive.list_names()
            and not is_busy
            and not (copy.work / "archive-takeover.json").exists()
        )

    copy.wait_for(is_done)
