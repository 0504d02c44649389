"""Faults that make a database without a fence device fail over.

Each is a context manager for the primary and the two secondaries. The failover happens within the block, and the fault
ends with it.
"""

import signal
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager

from tests.postgresql.unfenced_lab import NODES, UnfencedLab, locate_data_disk

from standfast.lab.client_protocol import DaemonAction
from standfast.lab.layout import CORE

CLUSTER_TRAFFIC = "udp dport 5405"
REPLICATION_TRAFFIC = "tcp sport 5432"  # as it reaches a secondary


@contextmanager
def drop_packets(site: UnfencedLab, node: str, match: str, *hooks: str) -> Iterator[None]:
    for hook in hooks:
        chain = f"chain {hook} {{ type filter hook {hook} priority 0; {match} drop; }}"
        site.run(node, f"echo 'table inet fault {{ {chain}; }}' | nft -f -")
    yield
    site.run(node, "nft delete table inet fault")


@contextmanager
def suspend_process(site: UnfencedLab, node: str, title: str) -> Iterator[None]:
    """Stop a process of the node's server. A node sees only its own processes."""
    pid = site.run(node, f"pgrep -f '^postgres: {title}'")
    site.run(node, f"kill -STOP {pid}")
    yield
    site.try_run(node, f"kill -CONT {pid}")  # the agent may have ended it


def await_loss(site: UnfencedLab, lost: str, survivor: str) -> None:
    def is_lost() -> bool:
        status = site.machines.read_status(survivor)
        return bool(status) and any(node.name == lost and not node.online for node in status.nodes)

    site.wait_for(is_lost, f"the loss of {lost}")


def await_stop(site: UnfencedLab, primary: str) -> None:
    site.wait_for(lambda: site.query(primary, "select pg_is_in_recovery()") != "f", "the old primary's stop")
    assert not site.is_called_primary(primary)
    site.await_writes(site.address)


@contextmanager
def cut_power(site: UnfencedLab, primary: str, *_: str) -> Iterator[None]:
    site.lab.kill(primary)
    yield
    site.await_writes(site.address)
    site.start(primary)


@contextmanager
def isolate_primary(site: UnfencedLab, primary: str, *secondaries: str) -> Iterator[None]:
    for node in secondaries:
        site.lab.cut(primary, node)
    yield
    await_stop(site, primary)
    site.lab.heal()


@contextmanager
def cut_cluster_traffic(site: UnfencedLab, primary: str, *_: str) -> Iterator[None]:
    with drop_packets(site, primary, CLUSTER_TRAFFIC, "input", "output"):
        yield
        await_stop(site, primary)


@contextmanager
def cut_incoming_traffic(site: UnfencedLab, primary: str, *_: str) -> Iterator[None]:
    with drop_packets(site, primary, CLUSTER_TRAFFIC, "input"):
        yield


@contextmanager
def cut_outgoing_traffic(site: UnfencedLab, primary: str, one: str, other: str) -> Iterator[None]:
    sender = f"ether saddr {site.run(primary, 'ip -br link show eth0').split()[2]}"
    with drop_packets(site, one, sender, "input"), drop_packets(site, other, sender, "input"):
        yield


@contextmanager
def cut_replication_first(site: UnfencedLab, primary: str, behind: str, _other: str) -> Iterator[None]:
    """One secondary misses acknowledged rows before the primary fails, unnoticed by the cluster."""
    with drop_packets(site, behind, REPLICATION_TRAFFIC, "input"):
        site.await_writes(primary, count=10)
        site.lab.kill(primary)
    yield
    site.start(primary)


@contextmanager
def pause_machine(site: UnfencedLab, primary: str, *secondaries: str) -> Iterator[None]:
    """The machine resumes after the promotion. Its links are cut meanwhile, since its kernel would still answer."""
    site.lab.freeze(primary)
    for node in (CORE, *secondaries):
        site.lab.cut(primary, node)
    yield
    site.await_writes(site.address)
    site.lab.heal()
    site.lab.thaw(primary)


@contextmanager
def kill_daemon(site: UnfencedLab, primary: str, *_: str) -> Iterator[None]:
    site.lab.operate_daemon(primary, DaemonAction.KILL)
    yield
    site.wait_for(lambda: not site.is_called_primary(primary), "a failed health check")
    site.wait_for(lambda: site.query(primary, "select 1") is None, "the shutdown of the replaced primary")
    site.start(primary)


@contextmanager
def hang_processes(site: UnfencedLab, primary: str, *_: str) -> Iterator[None]:
    """The kernel keeps answering ARP and accepting connections."""
    site.lab.freeze(primary)
    yield
    site.lab.thaw(primary)


@contextmanager
def hang_data_disk(site: UnfencedLab, primary: str, *_: str) -> Iterator[None]:
    """Every write to the disk blocks, and its process cannot be killed. The lab needs `has_data_disks`."""
    disk = locate_data_disk(site.directory, primary)
    subprocess.run(["fsfreeze", "--freeze", disk], check=True)
    try:
        yield
    finally:
        subprocess.run(["fsfreeze", "--unfreeze", disk], check=True)


@contextmanager
def abandon_server(site: UnfencedLab, primary: str, *_: str) -> Iterator[None]:
    """The node leaves the cluster and its daemon hangs, so the server stays writable and reachable."""
    site.machines.kill_daemon(primary, signal.SIGSTOP)
    with drop_packets(site, primary, CLUSTER_TRAFFIC, "input", "output"):
        yield
        assert site.query(primary, "select pg_is_in_recovery()") == "f"
    site.machines.kill_daemon(primary, signal.SIGCONT)


@contextmanager
def stall_secondary(site: UnfencedLab, primary: str, stalled: str, other: str) -> Iterator[None]:
    """A secondary cannot act on a reload, and its WAL receiver resumes after the other one's promotion."""
    with ExitStack() as startup, ExitStack() as receiver:
        startup.enter_context(suspend_process(site, stalled, "startup"))
        receiver.enter_context(suspend_process(site, stalled, "walreceiver"))
        site.await_writes(primary)
        with abandon_server(site, primary):
            site.wait_for(lambda: site.query(other, "select pg_is_in_recovery()") == "f", "the promotion")
            known = len(site.read_acknowledgements())
            receiver.close()
            site.wait_for(
                lambda: (
                    site.read_acknowledgements()[known + 5 :]
                    or site.query(stalled, "select count(*) from pg_stat_wal_receiver") == "0"
                ),
                "a confirmation, or the receiver's exit",
            )
            site.check_rows(other)
            startup.close()
            yield


@contextmanager
def reboot_secondary(site: UnfencedLab, primary: str, rebooted: str, other: str) -> Iterator[None]:
    """A secondary reboots during the election, while the old primary would still accept its connection."""
    with abandon_server(site, primary):
        await_loss(site, primary, other)
        site.lab.kill(rebooted)
        site.start(rebooted)
        yield


@contextmanager
def start_without_primary(site: UnfencedLab, primary: str, *secondaries: str) -> Iterator[None]:
    for operate in (site.lab.freeze, site.lab.kill):
        for node in NODES:
            operate(node)
    site.start(*secondaries)
    yield
    site.await_writes(site.address)
    site.start(primary)


FAULTS = (
    cut_power,
    isolate_primary,
    cut_cluster_traffic,
    cut_incoming_traffic,
    cut_outgoing_traffic,
    cut_replication_first,
    pause_machine,
    kill_daemon,
    stall_secondary,
    reboot_secondary,
    start_without_primary,
)
HALF_DEAD_FAULTS = (hang_processes, hang_data_disk, kill_daemon)
