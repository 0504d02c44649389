"""What the operator has configured and decided, in a model that shares no code with the product."""

from collections.abc import Collection, Mapping
from pathlib import Path
from random import Random
from typing import NamedTuple

from tests.torture.clones.policy import LICENSED, PRIMARY, CloneWorkload, Policy, Rules, render_service
from tests.torture.workload import Variant

ADDRESS = "192.0.2.10"  # of `vip`, whose agent only records its calls
RENAMED = "-renamed"  # the suffix of a service that no longer has the name of its server
DISABLED, FROZEN, DRAINED, BANNED = "disabled", "frozen", "drained", "banned"
UNLICENSED = "unlicensed"  # a node lacks the attribute that `app` requires
UNSTARTABLE = 1000  # the edition with which every start fails
EXTRA = "extra"  # the optional second resource of `report`, whose actions are not recorded


class Decision(NamedTuple):
    """A permanent decision about a service, a node, or a service on a node."""

    kind: str
    service: str = ""
    node: str = ""


class Configuration(NamedTuple):
    """The content of cluster.conf. Services are identified by their servers, which keep their names."""

    policy: Policy
    members: tuple[str, ...]
    renamed: frozenset[str] = frozenset()
    required: Mapping[str, Collection[str]] = {}  # the only nodes on which a service may run
    preferring: frozenset[str] = frozenset()  # the services that may fail back
    has_extra: bool = False
    has_domain: bool = False  # the named failover domain exists

    def get_name(self, service: str) -> str:
        """Return the name by which commands know the service."""
        if service == PRIMARY:
            return f"primary:{self.get_name('db')}"
        return service + RENAMED * (service in self.renamed)

    def replace_rules(self, service: str, **changes: object) -> Configuration:
        """Return the configuration with changed rules for a service, which is added if it is missing."""
        rules = self.policy.services.get(service, Rules())._replace(**changes)
        return self._replace(policy=self.policy._replace(services=self.policy.services | {service: rules}))

    def remove_service(self, service: str) -> Configuration:
        return self._replace(
            policy=self.policy._replace(
                services={name: one for name, one in self.policy.services.items() if name != service}
            ),
            renamed=self.renamed - {service},
            required={name: nodes for name, nodes in self.required.items() if name != service},
        )


def create_policy(rng: Random, nodes: int) -> Policy:
    """Return a database with a virtual IP, a colocated pair, and services that compete for nodes and capacity."""
    recovery = f'recovery="{rng.choice(("restart", "relocate"))}"'
    address = f'ocf.heartbeat.IPaddr2 ip="{ADDRESS}"'
    services = {
        "db": Rules(nodes, clone="", options=recovery),
        PRIMARY: Rules(after="db", local=True),
        "vip": Rules(after=PRIMARY, local=True, colocate=PRIMARY, agent=address),
        "app": Rules(demand=1, attribute=LICENSED, options=recovery),
        "sidecar": Rules(colocate="app"),
        "report": Rules(separate="app", options=f'on_fail="{rng.choice(("block", "fence"))}"'),
        "web": Rules(nodes, clone="", demand=1),
        "batch": Rules(demand=2, options='priority="-1"'),
    }
    return Policy(2, services)


class CommandWorkload(CloneWorkload):
    def __init__(self, directory: Path, variant: Variant) -> None:
        super().__init__(directory, variant)
        (directory / "static-scores").touch()

    def create_services(self, rng: Random) -> Policy:
        return create_policy(rng, len(self.variant.nodes))

    def render_node_settings(self, services: Policy) -> str:
        return f'{super().render_node_settings(services)}<attribute name="master-db" value="1"/>'

    def render_marker(self, version: int) -> str:
        return ""

    def render_services(self, services: Policy) -> str:
        names = (name for name in services.services if name != PRIMARY)
        return "\n".join(render_service(name, services, self.directory) for name in names)
