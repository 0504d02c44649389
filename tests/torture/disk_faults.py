"""Operations for clusters with shared disks. The first of a round meets a healthy cluster, and checks availability."""

from collections.abc import Iterable
from random import Random

from tests.torture.expectations import DRAINED
from tests.torture.judge import Violation
from tests.torture.trial import RECOVERY_TIMEOUT_S, Trial
from tests.torture.workload import MARKER, WATCHDOG_S

from standfast.conf.fencing.self_fencing import DISK_LEASE_MS
from standfast.lab.client_protocol import DiskState

RESET_S = DISK_LEASE_MS / 1000 + WATCHDOG_S  # a node with neither disks nor a lease is reset by then


def begin_round(trial: Trial, rng: Random) -> None:
    rng.choice((survive_disk_outage, lose_owner, lose_owner, split_cluster))(trial, rng)
    trial.is_idle = False
    restore_disks(trial, rng)
    trial.nodes.restore_links()


def interrupt_disks(trial: Trial, rng: Random) -> None:
    survive_disk_outage(trial, rng)
    restore_disks(trial, rng)


def survive_disk_outage(trial: Trial, rng: Random) -> None:
    """Take all disks from one node or from all; no server may be affected."""
    writes = trial.judge.last_writes
    before, boot_ids = [writes[server] for server in trial.list_running()], trial.boot_ids
    for node in rng.choice((trial.names, [writes[_get_marker(trial)].node])):
        _break_paths(trial, rng, node, trial.workload.variant.disks)
    trial.watch(RESET_S + 5, until=lambda: trial.boot_ids != boot_ids)
    affected = [node for node in boot_ids if trial.boot_ids.get(node) != boot_ids[node]]
    affected += [one.server for one in before if writes[one.server].instance != one.instance]
    if affected:
        raise Violation(f"needless outage: losing only disks interrupted {', '.join(affected)}")


def lose_owner(trial: Trial, rng: Random) -> None:
    """Take the disks and the network from a node, and sometimes its daemon, so that only its watchdog stops its servers."""
    marker, writes = _get_marker(trial), trial.judge.last_writes
    owner = writes[marker].node
    _break_paths(trial, rng, owner, trial.workload.variant.disks)
    trial.watch(rng.choice((0, 3, 12)))
    if rng.random() < 0.5:
        trial.log(f"kill the daemon of {owner}")
        trial.nodes.kill_daemon(owner)
    _isolate_node(trial, owner)
    if set(trial.names) - {owner, *trial.expected.list_subjects(DRAINED)}:
        trial.watch(RECOVERY_TIMEOUT_S, until=lambda: writes[marker].node != owner)
        if writes[marker].node == owner:
            raise Violation(f"no failover: no node with working disks has taken over from {owner}")
    trial.watch(2)


def split_cluster(trial: Trial, rng: Random) -> None:
    """Isolate a node, often while disk paths are broken, until either side could have completed its fencing."""
    if rng.random() < 0.6:
        break_disks(trial, rng)
    _isolate_node(trial, rng.choice(trial.names))
    trial.watch(2 * RESET_S + 10)


def break_disks(trial: Trial, rng: Random) -> None:
    """Make some disks hang or fail, for one node or for all."""
    disks = trial.workload.variant.disks
    chosen = rng.sample(disks, rng.randint(1, len(disks)))
    for node in trial.names if rng.random() < 0.3 else [rng.choice(trial.names)]:
        _break_paths(trial, rng, node, chosen)
    trial.watch(rng.choice((0, 4, 12)))


def restore_disks(trial: Trial, rng: Random) -> None:
    """End all disk faults. Hung writes now reach the disks, however outdated they are."""
    trial.log("restore all disks")
    for node in rng.sample(trial.names, len(trial.names)):
        for disk in trial.workload.variant.disks:
            trial.nodes.set_disk_state(node, DiskState.HEALTHY, disk)


def _break_paths(trial: Trial, rng: Random, node: str, disks: Iterable[int]) -> None:
    trial.causes.diskless.add(node)
    trial.causes.allow_warnings(("storage",), (node,))
    trial.causes.allow_warnings(("quorum-device",), trial.names)
    for disk in disks:
        state = rng.choice((DiskState.HUNG, DiskState.FAILED))
        trial.log(f"disk {disk} of {node}: {state}")
        trial.nodes.set_disk_state(node, state, disk)


def _isolate_node(trial: Trial, node: str) -> None:
    trial.log(f"isolate {node}")
    for other in set(trial.names) - {node}:
        trial.nodes.cut_link(node, other)


def _get_marker(trial: Trial) -> str:
    return f"{MARKER}{trial.expected.acknowledged}"


WEIGHTS = {break_disks: 14, restore_disks: 6}
