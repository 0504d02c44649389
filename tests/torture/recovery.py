"""The end of a round: all faults end, and exactly the expected servers must run again.

The daemons' status tells the operator what to do and when to wait. It never makes a round pass: only the journal does.
"""

import time
from contextlib import suppress
from subprocess import TimeoutExpired

from tests.torture.expectations import DISABLED, DRAINED, FROZEN
from tests.torture.judge import Violation
from tests.torture.trial import RECOVERY_TIMEOUT_S, Trial
from tests.torture.workload import correct_services, map_servers

from standfast.errors import StandfastError
from standfast.wire.control.protocol import Status

NODE_RETRY_S = 10


def await_recovery(trial: Trial) -> None:
    """End the faults and wait for two consecutive observations without differences; raises Violation."""
    trial.log("end all faults")
    trial.workload.clear_faults()
    trial.nodes.restore_links()
    deadline = time.monotonic() + RECOVERY_TIMEOUT_S
    retry_at = time.monotonic() + (0 if trial.judge.last_writes else NODE_RETRY_S)
    rebooted: dict[str, str] = {}
    previous = None
    trial.judge.lock_nodes.clear()
    while True:
        if time.monotonic() >= retry_at:
            _start_nodes(trial, rebooted)
            retry_at = time.monotonic() + NODE_RETRY_S
        trial.watch(1)
        running = trial.list_running()
        problems = trial.expected.list_differences(running)
        problems += [f"{node} is about to lose power" for node in trial.nodes.list_pending_cuts()]
        problems += [
            f"{server} runs on {node} although its start did not finish"
            for server, node in running.items() & trial.judge.unfinished_starts
        ]
        version = trial.expected.find_active_version(running)
        problems += _attend_cluster(trial, version)
        if trial.workload.variant.has_fence_device:  # locks require fencing
            problems += _start_lock_clients(trial)
        if not problems and running == previous:
            break
        if problems and time.monotonic() > deadline:
            raise Violation(f"no recovery within {RECOVERY_TIMEOUT_S} s: {'; '.join(problems)}")
        previous = None if problems else running
    trial.expected.confirm_state(version, trial.boot_ids)
    trial.judge.unfinished_starts.clear()
    trial.crashed.clear()
    trial.is_idle = True
    trial.log(f"recovered: {running}")


def _start_nodes(trial: Trial, rebooted: dict[str, str]) -> None:
    """Start stopped nodes. Reboot those without storage access, unless they are still booting for that reason."""
    for node in trial.names:
        is_booting = rebooted.get(node) == trial.nodes.read_boot_id(node) and not trial.nodes.find_daemon(
            node
        )
        if node in trial.judge.revoked and not is_booting:
            trial.switch_power(node, "reboot")
            rebooted[node] = trial.nodes.read_boot_id(node)
        else:
            rebooted.pop(node, None)
            trial.start_node(node)


def _start_lock_clients(trial: Trial) -> list[str]:
    """Start the lock client on each node that has not held the lock since the faults ended, and report these nodes."""
    nodes = [node for node in trial.names if node not in trial.judge.lock_nodes]
    for node in filter(trial.nodes.find_daemon, nodes):
        with suppress(OSError, StandfastError, TimeoutExpired):  # the node may be fenced meanwhile
            trial.nodes.run_command(node, str(trial.workload.directory / "lock-client"))
    return [f"{node} is not granted the lock" for node in nodes]


def _attend_cluster(trial: Trial, version: int | None) -> list[str]:
    """Do what the manual leaves to the operator, and return what is still in progress."""
    for node in trial.names:
        status = trial.nodes.read_status(node)
        if not (status and status.services and all(one.manager and not one.victim for one in status.nodes)):
            return [f"{node} does not see all nodes as members"]
    if not trial.pending:
        trial.stopped.clear()
    _release_services(trial, node, status)
    for subject in trial.expected.list_subjects(DRAINED):
        if trial.expected.get_flag(DRAINED, subject) is None:
            trial.set_flag(node, DRAINED, subject, value=False, permanent=True)
    if status.config_version >= trial.expected.acknowledged:
        services = trial.expected.versions[status.config_version]
        if correct_services(services) != services:
            trial.update_services(node, correct_services(services), "correct the mistakes")
    return [
        *(f"no answer to {command.text}" for command in trial.pending.values()),
        *([f"{node} has version {status.config_version}"] if status.config_version != version else []),
        *(
            f"{one.name} is {one.state} ({one.because})"
            for one in status.services
            if one.under_way or one.state not in ("started", "disabled")
        ),
    ]


def _release_services(trial: Trial, node: str, status: Status) -> None:
    """Unfreeze all services. Enable those whose flag is uncertain, and those that had reason to give up starting."""
    expected = trial.expected
    faulty = trial.crashed | {server for server, _ in trial.judge.unfinished_starts}
    excused = {
        service.get("name")
        for services in expected.versions.values()
        for service in services
        if faulty & map_servers((service,)).keys() or correct_services((service,)) != (service,)
    }
    for service in status.services:
        name = service.name.removeprefix("service:")
        frozen, disabled = expected.get_flag(FROZEN, name), expected.get_flag(DISABLED, name)
        gave_up = name in excused and service.state == "stopped" and not service.under_way
        if frozen or (frozen is None and service.frozen):
            trial.set_flag(node, FROZEN, name, value=False, permanent=False)
        elif (disabled is None and service.state == "disabled") or (gave_up and not disabled):
            trial.set_flag(node, DISABLED, name, value=False, permanent=False)
