"""A running cluster with clones and constraints, which each manager writes in its own format.

Every clone has a copy on each node. Every fifth also has a primary, on the last node, which is then lost.
"""

from dataclasses import dataclass

NODES = tuple(f"vapp{number}" for number in range(1, 17))
SITES = {name: "ab"[number % 2] for number, name in enumerate(NODES)}
SERVICES_PER_CLONE = 20


@dataclass(frozen=True)
class Constrained:
    """A service that runs on `node` and needs one CPU."""

    name: str
    node: str
    leader: str = ""  # it runs with and after this service or clone, or the clone's primary if it has one
    apart: str = ""
    site: str = ""


class Scene:
    """The clones, and the services in a placement that meets their constraints."""

    def __init__(self, clones: int) -> None:
        self.clones = [f"clone{number}" for number in range(clones)]
        self.promotable = self.clones[::5]
        self.services = [self._make_service(number) for number in range(clones * SERVICES_PER_CLONE)]
        self.cpus = len(self.services) // 8  # of each node
        self.lost = [service.name for service in self.services if service.node == NODES[-1]]

    def _make_service(self, number: int) -> Constrained:
        name, previous, node = f"idle{number}", f"idle{number - 1}", NODES[number // 4 % len(NODES)]
        if number % 100 == 0:
            return Constrained(name, NODES[-1], leader=self.promotable[number // 100])
        return (
            Constrained(name, node, site=SITES[node]),
            Constrained(name, node, leader=self.clones[number // 100 * 5 + 1 + number // 4 % 4]),
            Constrained(name, node, leader=previous),
            Constrained(name, NODES[NODES.index(node) - 1], apart=previous),
        )[number % 4]
