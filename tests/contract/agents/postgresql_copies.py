"""Real PostgreSQL servers on loopback addresses, run by the postgresql-replica agent. The test gives the orders.

POSTGRESQL_BINDIR selects the programs. POSTGRESQL_LAYOUT selects the place of the configuration: `redhat`, inside the
data directory, or `debian`, outside it.
"""

import os
import shutil
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from functools import partial
from pathlib import Path

import pytest
from msgspec import json, structs
from tests.contract.agents.fork_server import ForkServer, fork_server
from tests.contract.agents.standing import Bench
from tests.support.distribution import POSTGRESQL_BINDIR
from tests.support.postgresql_versions import find_new_bindir, read_major_version
from tests.support.waiting import WaitTimeoutError, eventually

from standfast.agents.contract import build_helper_environment
from standfast.agents.postgresql.observer_socket import ObserverClient
from standfast.agents.servers.server_process import find_main_pid
from standfast.resources.agent_call import AgentOperation, has_succeeded
from standfast.wire.replica_agent import (
    ORDER_VARIABLE,
    REPORT_PREFIX,
    ReplicaOrder,
    ReplicaReport,
    ReplicaState,
)

BINDIR = os.environ.get("POSTGRESQL_BINDIR", POSTGRESQL_BINDIR)
LAYOUT = os.environ.get("POSTGRESQL_LAYOUT", "redhat")
PASSWORD = "it's:a\\pass\"word$1"
WAIT_S_MAX = float(os.environ.get("OCF_WAIT_S", "240"))
MARKS = [pytest.mark.timeout(900), pytest.mark.skipif(os.geteuid() != 0, reason="only root can switch users")]


def run_as_postgres(*words: object) -> str:
    """Run a program as the database's user and return its output."""
    return subprocess.check_output(
        list(map(str, words)), user="postgres", group="postgres", cwd="/", text=True
    ).strip()


def run_initdb(data: Path, bindir: str = BINDIR) -> None:
    """Create a database with small WAL segments."""
    run_as_postgres(
        f"{bindir}/initdb",
        "--no-sync",
        "--no-locale",
        "--auth-local=peer",
        "--auth-host=reject",
        "--wal-segsize=1",
        data,
    )
    with (data / "postgresql.conf").open("a") as file:
        file.write("unix_socket_directories = '..'\nshared_buffers = 8MB\nautovacuum = off\n")
        file.write("include_dir = 'conf.d'\n")
    run_as_postgres("mkdir", data / "conf.d")


class Copy(Bench):
    """One node."""

    def __init__(
        self, directory: Path, server: ForkServer, node: str, nodes: tuple[str, ...], bindir: str
    ) -> None:
        directory.mkdir()
        shutil.chown(directory, "postgres")
        super().__init__(directory, server)
        self.node, self.data, self.given_s = node, directory / "data", 120
        self.order = ReplicaOrder(node=node, nodes=nodes)
        self.bindir = bindir
        self.parameters = {
            "directory": str(self.data),
            "password": PASSWORD,
            "listen_addresses": node,
            "bindir": bindir,
            "port": "15432",
        }
        self.variables: dict[str, str] = {}  # added to the agent's environment
        self.states: set[ReplicaState] = set()  # reported since the last order
        self.config, self.work = self.data, directory / "data.standfast"
        self.volume, self.shared_path = directory.parent / "volumes" / node, directory.parent / "volume"

    def replace_server(self, server: ForkServer) -> ForkServer:
        """Run the agent through another fork server, and return the previous one."""
        previous, self._server = self._server, server
        return previous

    def move_config_outside(self) -> None:
        """Change to Debian's layout. The copies share one machine, so their paths are local settings."""
        self.config = self.folder / "etc"
        self.parameters["config_file"] = str(self.config / "postgresql.conf")
        run_as_postgres("mkdir", "-p", self.config / "conf.d")
        for path in (*self.data.glob("pg_*.conf"), *self.data.glob("postgresql.conf")):
            path.rename(self.config / path.name)
        paths = (f"{kind}_file = '{self.config}/pg_{kind}.conf'\n" for kind in ("hba", "ident"))
        self.write_include("paths.local.conf", "".join(paths))

    def write_include(self, name: str, text: str) -> None:
        (self.config / "conf.d" / name).write_text(text)
        shutil.chown(self.config / "conf.d" / name, "postgres")

    def wrap_program(self, name: str, script: str) -> None:
        """Replace a program with a shell script, in which `$real` is the real one."""
        bindir = self.folder / "programs"
        bindir.mkdir()
        for program in Path(self.bindir).iterdir():
            if program.name != name:
                (bindir / program.name).symlink_to(program)
        (bindir / name).write_text(f"#!/bin/sh\nreal={self.bindir}/{name}\n{script}\n")
        (bindir / name).chmod(0o755)
        self.parameters["bindir"] = str(bindir)

    def environment(self, kind: str, level: int = 0, /, **parameters: str) -> dict[str, str]:
        return (
            super().environment(kind, level, **parameters)
            | self.variables
            | {ORDER_VARIABLE: json.encode(self.order).decode()}
        )

    def call(self, action: str, expected: int = 0) -> str:
        status, text = self.agent("postgresql-replica", action, 10, **self.parameters)
        assert status == expected, text
        if action == "status":
            assert has_succeeded(AgentOperation.STATUS, status, started=True, kind="postgresql-replica") == (
                status in {0, 8}
            )
        assert PASSWORD not in text
        return text

    def give_order(self, **fields: object) -> None:
        old = self.order
        self.order = ReplicaOrder(
            node=old.node, nodes=old.nodes, identity=old.identity, revision=old.revision + 1, **fields
        )
        self.states = set()

    def wait_for(self, check: Callable[[ReplicaReport], object]) -> ReplicaReport:
        """Call `replicate` until its report passes the check."""
        deadline = time.monotonic() + WAIT_S_MAX
        while True:
            report = json.decode(self.call("replicate").rpartition(REPORT_PREFIX)[2], type=ReplicaReport)
            self.states.add(report.state)
            if check(report):
                return report
            if time.monotonic() >= deadline:
                raise WaitTimeoutError(report)
            time.sleep(0.2)

    def reach(self, state: ReplicaState) -> ReplicaReport:
        return self.wait_for(lambda report: report.state is state)

    def detach(self) -> ReplicaReport:
        self.give_order()
        return self.reach(ReplicaState.STANDBY)

    def follow(self, primary: Copy, discard: str = "") -> ReplicaReport:
        self.give_order(source=primary.node, may_rebuild=True, discard=discard)
        return self.reach(ReplicaState.STREAMING)

    def promote(self) -> None:
        self.detach()
        self.give_order(is_primary=True)
        self.call("promote")

    def synchronize(self, *standbys: Copy) -> None:
        self.give_order(is_primary=True, wait_for=tuple(one.node for one in standbys), wait_count=1)
        self.wait_for(lambda report: report.has_passed_barrier)

    def build_psql(self, *statements: str) -> list[str]:
        return [
            f"{self.bindir}/psql",
            "-XAtq",
            "-h",
            str(self.folder),
            "-p15432",
            *(f"-c{one}" for one in statements),
        ]

    def query(self, *statements: str) -> str:
        return run_as_postgres(*self.build_psql(*statements))

    def run_as_node(self, *words: object) -> None:
        """Run a program as the database's user, with this node's view of the volumes."""
        enter = ("nsenter", f"--mount=/proc/{self._server.process.pid}/ns/mnt", "runuser", "-upostgres", "--")
        subprocess.run([*enter, *map(str, words)], check=True)

    def await_rows(self, rows: str) -> None:

        def has_rows(_report: object) -> bool:
            try:
                return self.query("select string_agg(n::text, ' ' order by n) from t") == rows
            except subprocess.CalledProcessError:  # the agent may be restarting the server
                return False

        self.wait_for(has_rows)

    def find_pid(self, backend_type: str) -> int:
        return int(self.query(f"select pid from pg_stat_activity where backend_type = '{backend_type}'"))

    def find_observer(self) -> int | None:
        env = self.environment("postgresql-replica", **self.parameters)
        return find_main_pid(build_helper_environment(env, "health"))

    def await_observer(self) -> ObserverClient:
        client = partial(ObserverClient, self.environment("postgresql-replica", **self.parameters))
        assert eventually(lambda: client().fetch_findings(()), within_s=WAIT_S_MAX)
        return client()

    def crash(self) -> None:
        run_as_postgres(f"{self.bindir}/pg_ctl", "stop", "-m", "immediate", "-D", self.data)
        self.call("stop")


@pytest.fixture(name="template", scope="session")
def create_template() -> Iterator[Path]:
    """A data directory for tests to copy."""
    with open_template(BINDIR) as template:
        yield template


@pytest.fixture(name="recent_template", scope="session")
def create_recent_template() -> Iterator[Path]:
    """A data directory of PostgreSQL 17 or later, even if the other tests use an earlier version."""
    bindir = BINDIR if read_major_version(BINDIR) >= 17 else str(find_new_bindir())
    if read_major_version(bindir) < 17:
        pytest.skip("set POSTGRESQL_NEW_BINDIR to PostgreSQL 17 or later")
    with open_template(bindir) as template:
        yield template


@contextmanager
def open_template(bindir: str) -> Iterator[Path]:
    """Yield a new data directory. The link `bin` beside it leads to the programs that can run it."""
    with tempfile.TemporaryDirectory(prefix="sf-pg-", dir="/tmp") as directory:
        shutil.chown(directory, "postgres")
        Path(directory, "bin").symlink_to(bindir)
        run_initdb(Path(directory, "data"), bindir)
        yield Path(directory, "data")


@contextmanager
def open_copies(
    template: Path,
    count: int = 2,
    layout: str = LAYOUT,
    *,
    prepare: Callable[[Copy], None] | None = None,
    has_volumes: bool = False,
) -> Iterator[list[Copy]]:
    """Yield a primary with an empty table `t`, and started copies that have no data yet.

    `prepare` sees each copy before its start. With `has_volumes`, each copy finds its own `volume` at `shared_path`.
    """
    assert layout in {"debian", "redhat"}
    nodes = tuple(
        f"127.{1 + (os.getpid() >> 8) % 250}.{os.getpid() % 256}.{number + 1}" for number in range(count)
    )
    with ExitStack() as stack:
        directory = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="sf-pg-", dir="/tmp")))
        # A seed calls fsync a thousand times, which takes a minute on a busy disk.
        subprocess.run(["mount", "-t", "tmpfs", "-o", "size=2G,mode=755", "tmpfs", directory], check=True)
        stack.callback(subprocess.run, ["umount", "--lazy", directory], check=True)
        if has_volumes:
            subprocess.run(["mount", "--make-shared", directory], check=True)
            servers = [stack.enter_context(fork_server(_mount_volume(directory, node))) for node in nodes]
        else:
            servers = [stack.enter_context(fork_server())] * count
        for server in servers:
            server.daemon.settimeout(WAIT_S_MAX)
        bindir = str(template.with_name("bin").readlink())
        copies = [
            Copy(directory / node, server, node, nodes, bindir)
            for node, server in zip(nodes, servers, strict=True)
        ]
        first = copies[0]
        run_as_postgres("cp", "-a", template, first.data)
        stack.callback(_print_logs, directory)
        if layout == "redhat":
            first.write_include("log.conf", "logging_collector = on\n")
        for copy in copies:
            if layout != "redhat":
                copy.move_config_outside()
            if prepare:
                prepare(copy)
            stack.callback(copy.call, "stop")
            copy.call("start")
        identity = first.detach().identity
        for copy in copies:
            copy.order = structs.replace(copy.order, identity=identity)
        first.promote()
        first.query("create table t (n int)")
        yield copies


def _mount_volume(directory: Path, node: str) -> tuple[str, ...]:
    """Return the prefix of a command that sees a file system of this node's own at a path that all nodes use."""
    own, shared = directory / "volumes" / node, directory / "volume"
    own.mkdir(parents=True)
    shared.mkdir(exist_ok=True)
    subprocess.run(["mount", "-t", "tmpfs", "-o", "mode=700", "tmpfs", own], check=True)
    shutil.chown(own, "postgres")
    script = f'mount --bind {own} {shared} && exec "$@"'
    return ("unshare", "--mount", "--propagation=slave", "sh", "-c", script, "sh")


def _print_logs(directory: Path) -> None:
    for log in sorted((*directory.glob("*/run/standfast/output/*"), *directory.glob("*/data/log/*"))):
        lines = [line for line in log.read_text().splitlines() if "waiting for WAL" not in line]
        print(log, *lines[-25:], sep="\n")
