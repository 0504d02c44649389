"""Two independent clusters on corosync in one lab, each with two fenced nodes, and a client that writes to both."""

import shlex
import subprocess
import sys
import tempfile
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from itertools import pairwise
from pathlib import Path

from tests.corosync.storm_lab import need_corosync
from tests.postgresql.test_postgresql_adoption import BINDIR
from tests.processes.agents.ocf_cluster import OcfCluster
from tests.support.daemon_calls import status_at
from tests.support.lab_logs import report_lab_logs
from tests.torture.postgresql.trial import CLIENT

from standfast.lab import postgresql
from standfast.lab.client_protocol import DaemonAction
from standfast.lab.cluster import Lab, LabOptions, fetch_pairing_code
from standfast.lab.layout import CORE
from standfast.wire.control.protocol import Status
from standfast.wire.control.replicas import ReplicaStatus

WEST, EAST = ("vapp1", "vapp2"), ("vapp3", "vapp4")
ADDRESSES = {WEST: "10.1.4.150", EAST: "10.1.4.151"}
PROMOTE = "standfast replica promote postgresql --site --yes"

Nodes = tuple[str, ...]

_WRITER = """
import runpy, sys, threading
client = runpy.run_path(sys.argv[1])["Client"](sys.argv[2], [])
for address in sys.argv[3:]:
    threading.Thread(target=client.write_rows, args=(address,)).start()
threading.Event().wait()
"""


def build_follow_command(upstream: Nodes) -> str:
    return f"standfast replica follow postgresql --upstream {','.join(upstream)} --yes"


class TwoSites(OcfCluster):
    def __init__(self, lab: Lab, directory: Path) -> None:
        super().__init__(lab, directory, (*WEST, *EAST))
        self.journal = directory / "journal"

    def tell(self, node: str, command: str) -> str:
        """Run a command that must succeed, and print its output."""
        output = self.run(node, f"{command} 2>&1")
        print(f"{node}# {command}\n{output}", flush=True)
        return output

    def refuse(self, node: str, command: str) -> str:
        """Return the output of a command that must fail without changing cluster.conf."""
        before = self.lab.place.cluster_conf(node).read_text()
        output = self.tell(node, f"! {command}")
        assert self.lab.place.cluster_conf(node).read_text() == before
        return output

    def query(self, host: str, statement: str) -> str | None:
        psql = f"PGCONNECT_TIMEOUT=10 {BINDIR}/psql -XAtq -U postgres -h {host}"
        return self.try_run(CORE, f"{psql} -c {shlex.quote(statement)}")

    def read_status(self, node: str) -> Status | None:
        return status_at(self.lab.place.control_socket(node))

    def await_replicas(self, node: str, check: Callable[[ReplicaStatus], object], what: str) -> ReplicaStatus:
        def find() -> ReplicaStatus | None:
            status = self.read_status(node)
            return next(filter(check, status.replicas if status else ()), None)

        try:
            return self.wait_for(find, what)
        except AssertionError as error:
            error.add_note(self.try_run(node, "standfast replica status") or "")
            raise

    def await_steady_state(self, active: Nodes, standby: Nodes) -> str:
        """Wait until all four copies replicate and have every acknowledged row, and return the primary's node."""
        primary = self.await_replicas(
            active[0],
            lambda clone: clone.failover == "safe" and any(copy.is_eligible for copy in clone.copies),
            "a safe failover",
        ).primary
        self.await_replicas(
            standby[0],
            lambda clone: all(
                c.is_ready_follower and c.report.upstream.host == primary for c in clone.copies
            ),
            "the standby cluster",
        )
        self.await_write(active)
        due = {row for _, _, row in self.read_acknowledgements()}
        assert not self.list_missing_rows(primary, due)
        for node in self.nodes:
            self.wait_for(lambda node=node: not self.list_missing_rows(node, due), f"the replay on {node}")
        return primary

    def start_client(self) -> None:
        self.query(WEST[0], "create table numbers (n int)")
        self.journal.touch()
        words = (sys.executable, "-IS", "-c", _WRITER, str(CLIENT), str(self.journal), *ADDRESSES.values())
        self.run(CORE, f"setsid {shlex.join(words)} >/dev/null 2>&1 </dev/null &")

    def read_acknowledgements(self) -> list[tuple[float, str, int]]:
        """Return the time, the address and the row of every commit that the client has seen succeed."""
        lines = map(str.split, self.journal.read_text().split("\n")[:-1])
        return sorted((float(time_s), address, int(row)) for time_s, _, address, row in lines)

    def list_switch_gaps(self) -> list[float]:
        """Return the seconds between each two consecutive writes that different sites have acknowledged."""
        return [new[0] - old[0] for old, new in pairwise(self.read_acknowledgements()) if old[1] != new[1]]

    def await_write(self, site: Nodes) -> None:
        known = len(self.read_acknowledgements())
        self.wait_for(
            lambda: any(address == ADDRESSES[site] for _, address, _ in self.read_acknowledgements()[known:]),
            f"a write to {ADDRESSES[site]}",
        )

    def list_missing_rows(self, host: str, due: set[int]) -> set[int]:
        return due - set(map(int, (self.query(host, "select n from numbers") or "").split()))

    def boot(self, *nodes: str) -> None:
        for node in nodes:
            self.lab.power_on(node)
            self.lab.operate_daemon(node, DaemonAction.START)

    def await_fencing(self, node: str, witness: str) -> None:
        def is_fenced() -> bool:
            status = self.read_status(witness)
            return bool(status) and not any(
                row.victim or row.online for row in status.nodes if row.name == node
            )

        self.wait_for(is_fenced, f"the fencing of {node}")

    def adopt_first_site(self) -> None:
        """Replicate the server of the first node, and give the second site its password."""
        adopt = f"standfast service adopt postgresql --replicas {WEST[1]} --address {ADDRESSES[WEST]} --yes"
        self.tell(WEST[0], adopt)
        password = (
            self.lab.place.cluster_conf(WEST[0]).read_text().partition(' password="')[2].partition('"')[0]
        )
        (self.directory / "password").write_text(f"{password}\n")

    def build_create_command(self, password_file: str = "password") -> str:
        return (
            f"standfast replica create postgresql --replicas {EAST[1]} --address {ADDRESSES[EAST]} "
            f"--upstream {','.join(WEST)} --password-file {self.directory / password_file} --yes"
        )


def _build_config(name: str, nodes: Nodes, power: Path) -> str:
    members = "".join(
        f'<clusternode name="{node}" nodeid="{node[-1]}"><fence><method name="power">'
        f'<device name="power" port="{node}" action="off"/></method></fence></clusternode>'
        for node in nodes
    )
    return f"""<cluster name="{name}" config_version="1"><clusternodes>{members}</clusternodes>
<cman two_node="1" expected_votes="1"/><totem token="5000"/><fence_daemon post_join_delay="120"/>
<fencedevices><fencedevice name="power" agent="fence_lab" ipaddr="{power}"/></fencedevices><rm/></cluster>
"""


@contextmanager
def open_two_sites() -> Iterator[TwoSites]:
    """Yield both clusters without services. Each node has the server that Debian's package creates."""
    need_corosync()
    with tempfile.TemporaryDirectory(prefix="sf-pg-", dir="/tmp") as name, ExitStack() as stack:
        directory = Path(name)
        subprocess.run(["mount", "-t", "tmpfs", "-o", "mode=755", "tmpfs", directory], check=True)
        stack.callback(subprocess.run, ["umount", "--lazy", directory], check=True)
        options = LabOptions(
            directory=directory / "lab", nodes=4, corosync=True, postgresql=True, start_daemons=False
        )
        with Lab.up(options) as lab, report_lab_logs(options.directory):
            sites = TwoSites(lab, directory)
            postgresql.create_servers(lab)
            relay = (sys.executable, "-m", "standfast.console.nodes.relay", "pair", EAST[1])
            lab.node(EAST[0]).run(relay, text=fetch_pairing_code(lab.node(EAST[1])), check=True)
            for cluster, nodes in (("west", WEST), ("east", EAST)):
                for node in nodes:
                    lab.place.cluster_conf(node).write_text(
                        _build_config(cluster, nodes, lab.place.power_socket)
                    )
                    lab.operate_daemon(node, DaemonAction.START)
            for node in sites.nodes:
                sites.wait_for(
                    lambda node=node: (
                        (status := sites.read_status(node)) and all(n.manager for n in status.nodes)
                    ),
                    f"the cluster of {node}",
                )
            yield sites
