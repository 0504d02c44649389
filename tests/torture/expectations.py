"""What the cluster has acknowledged, and which servers must or must not run as a result."""

from collections.abc import Collection, Mapping
from collections.abc import Set as AbstractSet
from dataclasses import dataclass, field
from itertools import pairwise

from tests.torture.workload import MARKER, map_servers

from standfast.devtools.simulation.config.structural_edits import Services

DISABLED, FROZEN, DRAINED = "disabled", "frozen", "drained"


@dataclass
class Decision:
    """The last command about one flag of a service or node."""

    value: bool | None = None  # None: not acknowledged, or expired, so that either outcome is correct
    permanent: bool = False
    witnesses: dict[str, str] = field(default_factory=dict)  # boot IDs of running nodes that know of it
    former_witnesses: set[str] = field(default_factory=set)  # have rebooted, left or been fenced since
    forbids_launch: bool = False  # False while a start from before the command may be in progress


class Expectations:
    def __init__(self, services: Services, version: int = 1) -> None:
        self.versions = {version: services}  # each one under which a server may be running
        self.acknowledged = version
        self.decisions: dict[tuple[str, str], Decision] = {}  # by flag and subject

    @property
    def services(self) -> Services:
        return self.versions[self.acknowledged]

    def get_flag(self, flag: str, subject: str) -> bool | None:
        return self.decisions.get((flag, subject), Decision(False)).value

    def list_subjects(self, flag: str) -> list[str]:
        """Return the services or nodes on which the flag is or may be set."""
        return [key[1] for key, one in self.decisions.items() if key[0] == flag and one.value is not False]

    def expire_decisions(self, boot_ids: Mapping[str, str]) -> None:
        """Expire temporary decisions that no running node knows, and those about services that may have been removed."""
        self._pass_on_decisions()
        for (flag, subject), decision in self.decisions.items():
            decision.former_witnesses.update(
                node for node, _ in decision.witnesses.items() - boot_ids.items()
            )
            decision.witnesses = dict(decision.witnesses.items() & boot_ids.items())
            removed = flag != DRAINED and any(
                subject not in map_servers(services).values()
                for version, services in self.versions.items()
                if version >= self.acknowledged
            )
            if (removed and decision.value) or not (decision.witnesses or decision.permanent):
                decision.value = None

    def _pass_on_decisions(self) -> None:
        """A renamed service keeps its decisions. So a new name for the servers of a flagged service may be flagged."""
        if not (self.list_subjects(DISABLED) or self.list_subjects(FROZEN)):
            return
        owners = [map_servers(self.versions[version]) for version in sorted(self.versions)]
        for before, after in pairwise(owners):
            for server, name in after.items():
                for flag in (DISABLED, FROZEN) if name not in before.values() and server in before else ():
                    if self.get_flag(flag, before[server]) is not False:
                        self.decisions.setdefault((flag, name), Decision())

    def find_prohibition(self, server: str, node: str, unreachable: AbstractSet[str] = frozenset()) -> str:
        """Name the acknowledged decision that forbids launching the server on the node, or return "".

        A node that has forgotten a temporary decision cannot learn it again from the `unreachable` nodes.
        """
        owners = {map_servers(services).get(server) for services in self.versions.values()} - {None}
        for (flag, subject), decision in self.decisions.items():
            applies = subject == node if flag == DRAINED else owners == {subject}
            has_forgotten = node in decision.former_witnesses and not decision.permanent
            witnesses = decision.witnesses.keys() - (unreachable if has_forgotten else ())
            if applies and decision.value and decision.forbids_launch and witnesses:
                return f"{subject} is {flag}"
        return ""

    def list_affected_servers(self, named: Collection[str], failed: Collection[str]) -> set[str]:
        """Return the servers of the services that were changed or `named` in a command, or have a `failed` server."""
        return {
            server
            for services in self.versions.values()
            for service in services
            if service.get("name") in named
            or not map_servers((service,)).keys().isdisjoint(failed)
            or any(service not in others for others in self.versions.values())
            for server in map_servers((service,))
        }

    def find_active_version(self, running: Mapping[str, str]) -> int | None:
        """Return the version whose marker server runs, unless it is older than the acknowledged one."""
        return next((v for v in self.versions if v >= self.acknowledged and f"{MARKER}{v}" in running), None)

    def list_differences(self, running: Mapping[str, str]) -> list[str]:
        """Compare the running servers and their nodes with what a cluster without faults must run."""
        version = self.find_active_version(running)
        if version is None:
            return [f"version {self.acknowledged} was acknowledged, but its marker server does not run"]
        servers = map_servers(self.versions[version]) | {f"{MARKER}{version}": "version"}
        found = [f"{one} runs but is not in version {version}" for one in running if one not in servers]
        for server, service in servers.items():
            node, disabled = running.get(server), self.get_flag(DISABLED, service)
            if node is None and not disabled:
                found.append(f"{server} of service {service} does not run")
            elif node and disabled:
                found.append(f"{server} runs although {service} is disabled")
            elif node and self.get_flag(DRAINED, node):
                found.append(f"{server} runs on {node}, which is drained")
        return found

    def confirm_state(self, version: int, boot_ids: Mapping[str, str]) -> None:
        """Record that all nodes were seen to follow this version and all decisions."""
        self.acknowledged = version
        self.versions = {number: one for number, one in self.versions.items() if number >= version}
        for decision in self.decisions.values():
            decision.witnesses, decision.forbids_launch = dict(boot_ids), True
            decision.former_witnesses.clear()
