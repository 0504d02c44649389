"""A round in which one node is impaired while an operator works on the other two."""

import time
from collections.abc import Iterator
from contextlib import AbstractContextManager, contextmanager
from pathlib import Path
from random import Random

from tests.torture.hosts import faults
from tests.torture.hosts.trial import ROAMER, HostTrial
from tests.torture.operations import inject_fault

from standfast.lab.client_protocol import DaemonAction, DiskState

FAULTS = {  # and the checks of which one must name the node
    "stalled-disk": ("disk-failure",),
    "no-fork": ("agents",),
    "large-packets": ("network", "network-path"),
    "full-disk": ("disk-failure", "disk-space"),
    "killed-monitor": (),
    "no-descriptors": ("agents",),
    "wrong-clock": ("clock",),
    "slow-disk": ("disk-slow", "disk-failure"),
    "damaged-file": ("damaged-file",),
    "blocked-stderr": (),
    "packet-loss": ("network", "network-path"),
    "read-only-disk": ("disk-failure",),
    "no-threads": (),
    "failed-disk": ("disk-failure",),
}
SEED_STRIDE = 5  # the default number of rounds, so that consecutive seeds continue the list
FAULT_S_MIN = 20  # longer than the token timeout and the interval of the monitors
REPORT_S = 60
ANSWER_S = 8  # then the operator goes on
PROGRESS_S = 60
YEAR_S = 365 * 86400


def run_round(trial: HostTrial, seed: int, number: int) -> None:
    rng = Random(f"{seed}/{number}")
    names = trial.parts or list(FAULTS)
    fault = names[(seed * SEED_STRIDE + number - 1) % len(names)]
    impaired, *healthy = rng.sample(trial.names, len(trial.names))
    trial.log(f"impair {impaired}: {fault}")
    with _impair_node(trial, rng, fault, trial.get_host(impaired)):
        end_s = time.monotonic() + FAULT_S_MIN
        trial.watch(rng.choice((0, 2, 8)))
        for operation in rng.sample(("update", "update", "restart", "move", "crash"), 4):
            _apply_operation(trial, rng, operation, healthy)
        if FAULTS[fault]:
            trial.await_absence(
                "not reported", lambda: _find_omission(trial, fault, impaired, healthy), REPORT_S
            )
            trial.counts["statement"] += 1
        trial.watch(end_s - time.monotonic())
        trial.log("end the fault")
    trial.await_recovery()


def _impair_node(trial: HostTrial, rng: Random, fault: str, host: faults.Host) -> AbstractContextManager:
    return {
        "stalled-disk": faults.break_disk(host),
        "slow-disk": faults.break_disk(host, DiskState.SLOW),
        "full-disk": faults.fill_disk(host),
        "read-only-disk": faults.make_disk_read_only(host),
        "failed-disk": _fail_disk(trial, host),
        "blocked-stderr": faults.block_stderr(host),
        "no-fork": faults.forbid_new_tasks(host),
        "no-threads": faults.forbid_new_tasks(host._replace(is_daemon=lambda line: "impairable" in line)),
        "no-descriptors": faults.exhaust_descriptors(host, limit=4),
        "killed-monitor": _kill_monitor(trial, host),
        "packet-loss": faults.drop_packets(host, f"numgen random mod 100 < {rng.choice((5, 15))}"),
        "large-packets": faults.drop_packets(host, f"meta length > {rng.choice((1000, 1400))}"),
        "wrong-clock": faults.shift_clock(host, rng.choice((-YEAR_S, -3600, 3600, YEAR_S))),
        "damaged-file": _damage_file(trial, rng, host),
    }[fault]


@contextmanager
def _fail_disk(trial: HostTrial, host: faults.Host) -> Iterator[None]:
    """Fail all I/O. The file system then stays unusable until the node is reset."""
    with faults.break_disk(host, DiskState.FAILED):
        yield
    trial.judge.protected.remove(host.name)
    trial.switch_power(host.name, "reboot")


@contextmanager
def _kill_monitor(trial: HostTrial, host: faults.Host) -> Iterator[None]:
    inject_fault(trial, f"script-{host.name}", "killed-monitor")
    yield
    pending = trial.workload.directory / "faults"
    trial.await_absence("no recovery", lambda: "no monitor has run" if any(pending.iterdir()) else "")


@contextmanager
def _damage_file(trial: HostTrial, rng: Random, host: faults.Host) -> Iterator[None]:
    """Stop the node, flip a bit in one of its state files or truncate it, and start the node again."""
    trial.judge.protected.remove(host.name)
    host.run_shell("standfast node stop --yes")
    init = host.find_processes(lambda line: "machine_init" in line)[0]
    file = Path(f"/proc/{init}/root{host.state_dir}", rng.choice(("store.json", "store.json", "epoch")))
    content = bytearray(file.read_bytes())
    position = rng.randrange(1, len(content) // 2)
    content[position] ^= 1
    file.write_bytes(rng.choice((content, content[:position])))
    trial.log(f"damage {file.name} at byte {position}")
    host.lab.operate_daemon(host.name, DaemonAction.START)
    yield
    host.run_shell(f"rm {host.state_dir}/*.damaged")


def _apply_operation(trial: HostTrial, rng: Random, operation: str, healthy: list[str]) -> None:
    """Work on a healthy node. A restart, move or recovery that involves only healthy nodes must complete."""
    node, last = rng.choice(healthy), trial.judge.last_writes[ROAMER]
    target = rng.choice([one for one in trial.names if one != last.node])
    if operation == "update":
        trial.update_services(node, trial.expected.services, "a new version server")
    elif ROAMER in trial.pending or not _is_roamer_started(trial, node):
        return
    elif operation == "crash":
        inject_fault(trial, ROAMER, "crash")
    else:
        words = f"move {ROAMER} {target}" if operation == "move" else f"restart {ROAMER}"
        trial.start_command(ROAMER, node, f"standfast service {words} --yes")
    trial.counts["operation"] += 1

    def find_delay() -> str:
        is_new = trial.judge.last_writes[ROAMER].instance != last.instance
        return "" if is_new else f"{ROAMER} has not started again after its {operation} on {last.node}"

    if operation != "update" and last.node in healthy and (operation != "move" or target in healthy):
        trial.await_absence("held up", find_delay, PROGRESS_S)
    trial.watch(ANSWER_S, until=lambda: not trial.pending)


def _is_roamer_started(trial: HostTrial, node: str) -> bool:
    status, owner = trial.nodes.read_status(node), trial.list_running().get(ROAMER)
    rows = (status and status.services) or ()
    return (f"service:{ROAMER}", "started", owner) in ((one.name, one.state, one.owner) for one in rows)


def _find_omission(trial: HostTrial, fault: str, impaired: str, healthy: list[str]) -> str:
    for node in healthy:
        status = trial.nodes.read_status(node)
        warnings = status.health if status else ()
        lines = [one.line for one in warnings if one.check in FAULTS[fault] and impaired in one.line]
        if not lines:
            return f"{node} does not report {fault} on {impaired}, but {[one.line for one in warnings]}"
    trial.log(f"reported: {lines[0]}")
    return ""
