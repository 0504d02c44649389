"""Three nodes on corosync without a fence device, with a database, pgBackRest and the torture test's client.

The client writes through the virtual IP and to every server that is writable, including a replaced primary.
"""

import re
import shlex
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from pathlib import Path

from tests.contract.agents.postgresql_copies import BINDIR
from tests.corosync.storm_lab import need_corosync
from tests.postgresql.test_postgresql_restore import AS_POSTGRES
from tests.processes.agents.ocf_cluster import WAIT_S_MAX, OcfCluster
from tests.support.lab_logs import report_lab_logs
from tests.support.postgresql_versions import find_pgbackrest
from tests.support.waiting import eventually
from tests.torture.judge import Violation
from tests.torture.nodes import LabNodes
from tests.torture.postgresql.trial import CLIENT
from tests.torture.postgresql.workload import ADDRESS

from standfast.lab.client_protocol import DaemonAction
from standfast.lab.cluster import Lab, LabOptions, fetch_pairing_code, wait_until_ready
from standfast.lab.layout import CORE
from standfast.wire.control.replicas import ReplicaStatus

NODES = ("vapp1", "vapp2", "vapp3")
DATA = "/var/lib/postgresql/data"
ADOPT = "standfast service adopt postgresql --health-port 8008 --yes"
CONFIG = """<cluster name="db" config_version="1"><totem token="3000"/><clusternodes>
<clusternode name="vapp1" nodeid="1"/><clusternode name="vapp2" nodeid="2"/><clusternode name="vapp3" nodeid="3"/>
</clusternodes><rm/></cluster>
"""


class UnfencedLab(OcfCluster):
    def __init__(self, lab: Lab, directory: Path) -> None:
        super().__init__(lab, directory, NODES)
        self.machines = LabNodes(lab, NODES)
        self.address = ADDRESS  # at which the client finds the primary
        self.boot_scripts: dict[str, str] = {}  # by node; each runs before the daemon starts
        self.share = directory / "share"
        self.tool = f"{find_pgbackrest(BINDIR)} --config={self.share}/pgbackrest.conf --stanza=db"
        self._acknowledged: list[tuple[str, int]] = []  # host and row
        self._journal_offset = 0

    def log(self, text: str) -> None:
        print(time.strftime("%T"), text, flush=True)

    def wait_for[T](self, check: Callable[[], T], what: str) -> T:
        try:
            return eventually(check, what=what, within_s=WAIT_S_MAX)
        except AssertionError as error:
            error.add_note("\n".join((self.describe(), *(str(self.read_replicas(node)) for node in NODES))))
            raise

    def start(self, *nodes: str) -> None:
        """Power on these nodes if they are off, and start their daemons."""
        for node in nodes:
            if not self.machines.switch_power(node, "status"):
                self.lab.power_on(node)
            self.run(node, self.boot_scripts.get(node, ""))
            self.lab.operate_daemon(node, DaemonAction.START)

    def create_database(self, *settings: str, has_archive: bool = False) -> None:
        """Form the cluster, and start a server outside it on the first node."""
        first = NODES[0]
        self.start(*NODES)
        for node in NODES:
            self.run(node, f"install -d -o postgres /run/postgresql /var/{{lib,log}}/postgresql {self.share}")
        settings += (
            "listen_addresses = '*'",
            "unix_socket_directories = '/run/postgresql'",
            "shared_buffers = 8MB",
            "wal_level = logical",
            "wal_keep_size = 16MB",
            "min_wal_size = 2MB",
            "logging_collector = on",
            "log_directory = '/var/log/postgresql'",
            "log_filename = 'server.log'",
        )
        if has_archive:
            (self.share / "pgbackrest.conf").write_text(
                f"[global]\nrepo1-path={self.share}/repo\nlock-path=/run/postgresql\nlog-level-file=off\n"
                f"compress-type=none\nstart-fast=y\nrepo1-bundle=y\n[db]\npg1-path={DATA}\npg1-socket-path=/run/postgresql\n"
            )
            settings += (
                "archive_mode = on",
                "archive_timeout = 5s",  # so that a replaced primary archives too
                f"archive_command = '{self.tool} archive-push %p'",
                f"restore_command = '{self.tool} archive-get %f %p'",
            )
        self.run(
            first,
            f"{AS_POSTGRES} {BINDIR}/initdb -N -A trust --no-locale --wal-segsize=1 {DATA}",
            f"echo 'host all,replication postgres all trust' >>{DATA}/pg_hba.conf",
            f"printf '%s\\n' {shlex.join(settings)} >>{DATA}/postgresql.conf",
            f"setsid {AS_POSTGRES} {BINDIR}/pg_ctl start -D {DATA} -l /var/log/postgresql/server.log",
        )
        self.query(first, "create table numbers (n int)")
        if has_archive:
            self.run(first, f"{AS_POSTGRES} {self.tool} stanza-create", f"{AS_POSTGRES} {self.tool} backup")
        for node in NODES[1:]:
            relay = (sys.executable, "-m", "standfast.console.nodes.relay", "pair", node)
            self.lab.node(first).run(relay, text=fetch_pairing_code(self.lab.node(node)), check=True)
        assert not wait_until_ready(self.lab, WAIT_S_MAX)

    def adopt_database(
        self, options: str = f"--replicas vapp2,vapp3 --address {ADDRESS} --requires quorum"
    ) -> None:
        """Put the server under the cluster, and start the client."""
        self.log(self.run(NODES[0], f"{ADOPT} {options} 2>&1"))
        client = f"{sys.executable} -IS {CLIENT} {self.share}/journal {self.address} {' '.join(NODES)}"
        self.run(CORE, f"touch {self.share}/journal", f"setsid {client} >/dev/null 2>&1 </dev/null &")

    def query(self, host: str, statement: str) -> str | None:
        psql = f"PGCONNECT_TIMEOUT=10 {BINDIR}/psql -XAtq -U postgres -h {host}"
        return self.try_run(CORE, f"{psql} -c {shlex.quote(statement)}")

    def is_called_primary(self, node: str) -> bool:
        """Return whether a load balancer would send writes to the node."""
        return self.try_run(CORE, f"curl -fsm 10 --noproxy '*' http://{node}:8008/primary") is not None

    def read_replicas(self, node: str) -> ReplicaStatus | None:
        status = self.machines.read_status(node)
        return status.replicas[0] if status and status.replicas else None

    def read_acknowledgements(self) -> Sequence[tuple[str, int]]:
        """Return the host and the row of every commit that the client has seen succeed."""
        with (self.share / "journal").open("rb") as journal:
            journal.seek(self._journal_offset)
            lines = journal.read().rpartition(b"\n")[0]
        self._journal_offset += len(lines)
        found = re.findall(r" acknowledged (\S+) (\d+)", lines.decode())
        self._acknowledged += [(host, int(row)) for host, row in found]
        return tuple(self._acknowledged)

    def await_writes(self, *hosts: str, count: int = 3) -> str:
        """Wait until these hosts have acknowledged `count` further rows, and return the one that did so last."""
        known = len(self.read_acknowledgements())

        def list_writers() -> list[str]:
            return [host for host, _ in self.read_acknowledgements()[known:] if host in hosts][count - 1 :]

        return self.wait_for(list_writers, f"a write to {' or '.join(hosts)}")[-1]

    def list_missing_rows(self, host: str, due: Sequence[tuple[str, int]]) -> list[tuple[str, int]]:
        rows = self.wait_for(lambda: self.query(host, "select n from numbers"), f"an answer from {host}")
        present = set(map(int, rows.split()))
        return [(writer, row) for writer, row in due if row not in present]

    def check_rows(self, primary: str) -> None:
        """Raise Violation unless the primary has every row that any server has acknowledged."""
        if missing := self.list_missing_rows(primary, self.read_acknowledgements()):
            raise Violation(
                f"acknowledged rows missing: {primary} lacks {len(missing)}, such as {missing[:5]}"
            )

    def await_recovery(self) -> str:
        """Wait until every copy has all rows and a failover is safe, and return the primary. Raises Violation."""

        def find_primary(node: str) -> str | None:
            replicas = self.read_replicas(node)
            if replicas is None or replicas.failover != "safe":
                return None
            is_ready = all(
                copy.is_primary or (copy.is_synchronous and copy.is_eligible) for copy in replicas.copies
            )
            return replicas.primary if is_ready else None

        def find_common_primary() -> str | None:
            primaries = set(map(find_primary, NODES))
            return primaries.pop() if len(primaries) == 1 else None

        primary = self.wait_for(find_common_primary, "the recovery")
        self.await_writes(self.address)
        due = self.read_acknowledgements()
        self.check_rows(primary)
        for copy in self.read_replicas(primary).copies:
            self.wait_for(
                lambda node=copy.node: not self.list_missing_rows(node, due), f"the replay on {copy.node}"
            )
        return primary

    def check_backup(self, primary: str) -> None:
        """Check that pgBackRest alone, with its default target, recovers every row that is acknowledged now."""
        due, root = self.read_acknowledgements(), self.share / "recovered"
        segment = self.query(primary, "select pg_walfile_name(pg_switch_wal())")
        self.wait_for(
            lambda: any(self.share.glob(f"repo/archive/*/*/*/{segment}-*")), f"the archiving of {segment}"
        )
        options = f"-k {root} --listen_addresses= --hot_standby=off --logging_collector=off"
        self.run(
            CORE,
            f"install -d -o postgres /run/postgresql {root}",
            f"{AS_POSTGRES} {self.tool} --pg1-path={root}/data --archive-mode=off restore",
            f"setsid {AS_POSTGRES} {BINDIR}/pg_ctl -D {root}/data start -l {root}/log -o '{options}' || cat {root}/log",
        )
        assert not self.list_missing_rows(str(root), due), (root / "log").read_text()
        self.log(f"pgBackRest has recovered all {len(due)} rows")


def locate_data_disk(directory: Path, node: str) -> Path:
    """Return where the host has mounted the file system of a node's /var/lib/postgresql."""
    return directory / f"disk-{node}"


def _mount_data_disk(disk: Path, stack: ExitStack) -> str:
    """Create and mount a file system that can be frozen, and return the boot script that puts it into place."""
    disk.mkdir()
    image = disk.with_suffix(".img")
    subprocess.run(["mkfs.ext4", "-q", image, "600M"], check=True)
    subprocess.run(["mount", "-o", "loop", image, disk], check=True)
    stack.callback(subprocess.run, ["umount", "--lazy", disk], check=True)
    home = Path(DATA).parent
    return f"mkdir -p {home}; [ {home} -ef {disk} ] || mount --bind {disk} {home}"


@contextmanager
def open_unfenced_lab(*, has_data_disks: bool = False, is_in_memory: bool = True) -> Iterator[UnfencedLab]:
    """Boot the nodes without their daemons."""
    need_corosync()
    with tempfile.TemporaryDirectory(prefix="sf-pg-", dir="/tmp") as name, ExitStack() as stack:
        directory = Path(name)
        directory.chmod(0o755)
        if is_in_memory:
            subprocess.run(["mount", "-t", "tmpfs", "-o", "mode=755", "tmpfs", directory], check=True)
            stack.callback(subprocess.run, ["umount", "--lazy", directory], check=True)
        boot_scripts = {
            node: _mount_data_disk(locate_data_disk(directory, node), stack)
            for node in NODES
            if has_data_disks
        }
        (config := directory / "cluster.conf").write_text(CONFIG)
        options = LabOptions(
            directory=directory / "lab", config=config, corosync=True, postgresql=True, start_daemons=False
        )
        with Lab.up(options) as lab, report_lab_logs(options.directory):
            site = UnfencedLab(lab, directory)
            site.boot_scripts = boot_scripts
            yield site
