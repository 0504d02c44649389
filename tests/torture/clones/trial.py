"""A cluster with clones and constraints under torture, and the end of its rounds."""

import time
from collections.abc import Collection

from tests.torture.causes import Causes
from tests.torture.clones.judge import CloneJudge, list_differences, list_nodes
from tests.torture.clones.policy import LICENSED, PRIMARY, UPLINK, Policy, list_affected, list_changed
from tests.torture.judge import Event, Violation
from tests.torture.recovery import NODE_RETRY_S
from tests.torture.trial import RECOVERY_TIMEOUT_S, Trial

from standfast.conf.instances import get_configured_name
from standfast.wire.control.protocol import Status

QUIET_OBSERVATIONS = 3


class CloneTrial(Trial):
    def __init__(self, **arguments) -> None:
        super().__init__(**arguments)
        self.judge = CloneJudge(self.expected.services)
        self.lacking: set[tuple[str, str]] = set()  # attribute and node
        self.unconfirmed: set[str] = set()  # nodes whose LICENSED has not been acknowledged
        self.may_be_disabled: set[str] = set()
        self.may_fail: set[str] = set()  # by on_fail="block" or a failed stop

    def check_interruption(self, event: Event) -> None:
        causes, policies = self.causes, self.judge.policies
        service = PRIMARY if event.kind == "begin-demote" else event.server
        if event.kind.startswith(("crash", "failed-")):
            causes.services.add(service)
            causes.blocking |= {event.node} if (event.kind, service) == ("failed-stop", "db") else set()
        elif event.kind in ("begin-stop", "begin-demote") and (service, event.node) in self.judge.up:
            causes.check_interruption(service, event.node, list_interruptible(causes, policies))

    def allow_lasting_warnings(self) -> None:
        self.causes.allow_warnings(("healthcheck",), list_nodes(UPLINK, self.lacking))

    def write_license(self, asked: str, node: str) -> None:
        self.unconfirmed.add(node)
        command = (
            f"standfast node attribute set {LICENSED} {(LICENSED, node) not in self.lacking:d} --node {node}"
        )
        self.start_command(LICENSED, asked, command, lambda: self.unconfirmed.discard(node))


def list_interruptible(causes: Causes, policies: Collection[Policy]) -> set[str]:
    """Return the services that may stop even on a node without a fault."""
    origins = {*map(get_service, causes.services), *list_changed(policies)}
    if causes.lost or causes.vacated:  # what does not run on every node may have to move
        rules = (pair for one in policies for pair in one.services.items())
        origins |= {name for name, its in rules if its.limit < len(causes.nodes) or name == PRIMARY}
    return origins | list_affected(origins, policies)


def await_recovery(trial: CloneTrial) -> None:
    """End the faults and wait for the right instances, first with the disables and drains, then without."""
    trial.log("end all faults")
    trial.workload.clear_faults()
    trial.nodes.restore_links()
    _await_convergence(trial, releases=False)
    version = _await_convergence(trial, releases=True)
    trial.expected.confirm_state(version, trial.boot_ids)
    judge = trial.judge
    judge.policies = list(trial.expected.versions.values())
    judge.is_calm, judge.lacking = True, set(trial.lacking)
    for names in (judge.exempt, trial.may_fail):
        names.clear()
    trial.log(f"recovered: {' '.join(map('@'.join, sorted(judge.up)))}")


def _await_convergence(trial: CloneTrial, *, releases: bool) -> int:
    """Return the active version once nothing differs or changes any more; raises Violation."""
    deadline = time.monotonic() + RECOVERY_TIMEOUT_S
    retry_at = time.monotonic() + (0 if trial.judge.last_writes else NODE_RETRY_S)
    quiet, problems = 0, []
    while True:
        if time.monotonic() >= retry_at:
            for node in trial.names:
                trial.start_node(node)
            if problems:
                trial.log(f"waiting: {'; '.join(problems)}")
            retry_at = time.monotonic() + NODE_RETRY_S
        trial.watch(1)
        version = trial.expected.find_active_version(trial.list_running())
        problems = _list_problems(trial, version, releases=releases)
        quiet = 0 if problems else quiet + 1
        if quiet == QUIET_OBSERVATIONS:
            return version
        if problems and time.monotonic() > deadline:
            raise Violation(f"no recovery within {RECOVERY_TIMEOUT_S} s: {'; '.join(problems)}")


def _list_problems(trial: CloneTrial, version: int | None, *, releases: bool) -> list[str]:
    for node in trial.names:
        status = trial.nodes.read_status(node)
        if not (status and status.services and all(one.online and not one.victim for one in status.nodes)):
            return [f"{node} does not see all nodes as members"]
    if not trial.pending:
        trial.stopped.clear()
    for name, boot in trial.boot_ids.items():
        trial.judge.note_boot(name, boot.strip())
    _attend_cluster(trial, node, status, releases=releases)
    if version != status.config_version:
        return [f"the marker server of version {status.config_version} does not run"]
    policy, barred = _apply_decisions(trial, trial.expected.versions[version], status)
    return [
        *list_differences(trial.judge, policy, trial.names, barred),
        *(f"no answer to {command.text}" for command in trial.pending.values()),
        *(f"{one.name} is not active" for one in status.nodes if not one.manager),
        *(
            f"{one.name} is {one.state} ({one.because})"
            for one in status.services
            if one.state not in ("started", "stopped", "disabled")
        ),
    ]


def _attend_cluster(trial: CloneTrial, node: str, status: Status, *, releases: bool) -> None:
    """Do what the manual leaves to the operator. With `releases`, also undo disables and drains."""
    for subject in sorted(trial.unconfirmed):
        trial.write_license(node, subject)
    for one in status.services:
        name = get_service(one.name)
        if one.frozen:
            trial.start_command(name, node, f"clusvcadm -U {get_configured_name(one.name)}")
        elif one.state == "failed" and name in trial.may_fail:
            trial.may_be_disabled.add(name)
            trial.start_command(name, node, f"clusvcadm -d {one.name}")
        elif one.state == "disabled" and name in trial.may_be_disabled and releases:
            trial.start_command(name, node, f"clusvcadm -e {one.name}")
    for one in status.nodes:
        if one.drained and releases:
            trial.start_command("drain", node, f"standfast node unstandby {one.name} --yes")


def _apply_decisions(
    trial: CloneTrial, policy: Policy, status: Status
) -> tuple[Policy, set[tuple[str, str]]]:
    """Return the policy without its disabled primaries, and the instances that must not run."""
    services = dict(policy.services)
    barred = {
        (name, node.name)
        for name, rules in services.items()
        for node in status.nodes
        if node.drained or (rules.attribute, node.name) in trial.lacking
    }
    for one in status.services:
        name, node = get_service(one.name), one.name.partition("@")[2]
        if one.state != "disabled" or name not in trial.may_be_disabled or name not in services:
            continue
        if name == PRIMARY:
            services[name] = services[name]._replace(limit=services[name].limit - 1)
        else:
            barred |= {(name, other) for other in trial.names if node in ("", other)}
    return policy._replace(services=services), barred


def get_service(instance: str) -> str:
    """Return the policy's name for a service, copy or primary."""
    return PRIMARY if instance.startswith("primary") else instance.rpartition(":")[2].partition("@")[0]
