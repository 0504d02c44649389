"""Random configurations with clones and constraints, in a model that shares no code with the product."""

from collections.abc import Collection
from pathlib import Path
from random import Random
from typing import NamedTuple

from tests.torture.workload import Workload

PRIMARY = "primary"  # the primary role of the clone `db`, treated as a service of its own
UPLINK, LICENSED = "uplink", "licensed"  # attributes: set by a health check, and by an operator


class Rules(NamedTuple):
    """One service. All its rules are requirements."""

    limit: int = 1
    clone: str | None = None  # further attributes of its <clone>
    after: str = ""
    local: bool = False
    colocate: str = ""
    separate: str = ""
    attribute: str = ""
    demand: int = 0
    options: str = ""
    edition: int = 0  # a parameter whose change restarts it; the agent rejects a negative one
    agent: str = "ocf.torture.Recorder"  # with its further parameters


class Policy(NamedTuple):
    capacity: int
    services: dict[str, Rules]


def create_policy(rng: Random, nodes: int) -> Policy:
    def choose_recovery() -> str:
        return f'recovery="{rng.choice(("restart", "relocate"))}"'

    services = {
        "fs": Rules(nodes, clone=f'ordered="{rng.randrange(2)}"'),
        "db": Rules(
            rng.randint(2, nodes), clone='notify="1"', after="fs", local=True, options=choose_recovery()
        ),
        PRIMARY: Rules(rng.choice((1, 1, 1, 2)), after="db", local=True),
        "vip": Rules(after=PRIMARY, local=rng.random() < 0.5, colocate=PRIMARY),
        "app": Rules(after="vip", demand=1, options=choose_recovery()),
        "sidecar": Rules(colocate="app"),
        "report": Rules(
            separate=rng.choice(("app", PRIMARY)),
            attribute=LICENSED,
            options=rng.choice(("", 'on_fail="block"')),
        ),
        "web": Rules(rng.randint(1, nodes - 1), clone="", attribute=UPLINK, demand=1),
        "batch": Rules(after="web", demand=2, options=f'priority="{rng.choice((0, 1))}"'),
    }
    return Policy(rng.choice((2, 2, 3)), services)


def edit_policy(old: Policy, rng: Random, nodes: int) -> Policy:
    """Restart some services, draw new rules for some, or remove a group. Removed services return at the next edit."""
    new = create_policy(rng, nodes)
    services = new.services | old.services
    kind = rng.choice(("restart", "restart", "rules", "rules", "remove"))
    if kind == "remove":
        gone = rng.choice(
            (("web", "batch"), ("sidecar",), ("db", PRIMARY, "vip", "app", "sidecar", "report"))
        )
        return Policy(old.capacity, {name: one for name, one in services.items() if name not in gone})
    for name in rng.sample(list(services), 2 if kind == "restart" else 5):
        edition = services[name].edition
        if kind == "rules":
            services[name] = new.services[name]._replace(edition=edition)
        elif name != PRIMARY:
            services[name] = services[name]._replace(edition=edition + 1)
    return Policy(new.capacity if kind == "rules" else old.capacity, services)


def list_affected(services: Collection[str], policies: Collection[Policy]) -> set[str]:
    """Return the services that may have to stop or move because these ones stop, start or move.

    A given service is included only if the rules lead back to it, as when its copies compete for capacity.
    """
    found: set[str] = set()
    causes = list(services)
    while causes:
        cause = causes.pop()
        for policy in policies:
            own = policy.services.get(cause, Rules())
            for name, rules in policy.services.items():
                competes = own.demand and rules.demand
                follows = cause in (rules.after, rules.colocate, rules.separate)
                if name not in found and (follows or competes or name == own.colocate):
                    found.add(name)
                    causes.append(name)
    return found


def list_changed(policies: Collection[Policy]) -> set[str]:
    """Return the services whose rules differ among the policies, or for which the capacity does."""
    return {
        name
        for one in policies
        for other in policies
        for name, rules in one.services.items()
        if rules != other.services.get(name) or (rules.demand and one.capacity != other.capacity)
    }


class CloneWorkload(Workload):
    def create_services(self, rng: Random) -> Policy:
        return create_policy(rng, len(self.variant.nodes))

    def describe_services(self, services: Policy) -> str:
        rules = {
            name: [f"{k}={v}" for k, v in one._asdict().items() if v and k != "agent"]
            for name, one in services.services.items()
        }
        return f"capacity {services.capacity}; " + "; ".join(f"{n}: {' '.join(r)}" for n, r in rules.items())

    def render_node_settings(self, services: Policy) -> str:
        return f'<capacity cpu="{services.capacity}"/><attribute name="{LICENSED}" value="1"/>'

    def render_services(self, services: Policy) -> str:
        check = f'attribute="{UPLINK}" script="{self.directory}/check-uplink" timeout="20" damping="1"'
        elements = (
            render_service(name, services, self.directory) for name in services.services if name != PRIMARY
        )
        return f"<healthchecks><healthcheck {check}/></healthchecks>\n" + "\n".join(elements)


def render_service(name: str, policy: Policy, shared: Path) -> str:
    rules = policy.services[name]
    text = f'<service name="{name}" {rules.options}>'
    for element in ("after", "colocate", "separate"):
        if target := getattr(rules, element):
            selector = 'service="db" role="primary"' if target == PRIMARY else f'service="{target}"'
            local = ' local="1"' if element == "after" and rules.local else ""
            text += f"<{element} {selector}{local}/>"
    text += f'<require attribute="{rules.attribute}" min="1"/>' if rules.attribute else ""
    text += f'<demand cpu="{rules.demand}"/>' if rules.demand else ""
    text += (
        f'<{rules.agent} __id="{name}" name="{name}" shared="{shared}" edition="{rules.edition}"/></service>'
    )
    if rules.clone is None:
        return text
    primaries = f'primaries="{policy.services[PRIMARY].limit}"' if name == "db" else ""
    return f'<clone copies="{rules.limit}" {primaries} {rules.clone}>{text}</clone>'
