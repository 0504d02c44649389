"""A brute-force model of docs/operate/placement.md, and a generator of small clusters. It imports no product code."""

from dataclasses import dataclass, field
from itertools import combinations

NODES = (1, 2, 3, 4)
TESTS = {
    'equals="1"': lambda value: value == 1,
    'not_equals="1"': lambda value: value != 1,
    'min="2"': lambda value: value in (2, 10),
    'max="2"': lambda value: value in (1, 2),
    'defined="1"': lambda value: value is not None,
    'defined="0"': lambda value: value is None,
}
RANKINGS = {'rank="highest"': (10, 2, 1, None), 'rank="lowest"': (1, 2, 10, None)}
ROLES = {
    "any": 'service="db"',
    "primary": 'service="db" role="primary"',
    "secondary": 'service="db" role="secondary"',
}


@dataclass
class Spec:
    """A service. A rule is (element, target or test); a target is an earlier service or a role of the clone db."""

    priority: int
    cpu: int
    domain: tuple[int, ...]  # ordered and restricted
    required: list = field(default_factory=list)
    preferred: list = field(default_factory=list)

    def list_targets(self, *elements):
        return [target for element, target in self.required if element in elements]


class Twin:
    """A random configuration. The test keeps the fields below `specs` equal to the real cluster's state."""

    def __init__(self, rng):
        self.capacity = {n: rng.randint(2, 6) for n in NODES}
        self.specs = {}
        self.values, self.online, self.disabled = {}, [], set()
        self.placed, self.roles = {}, {}
        for name in rng.sample("pqrstu", rng.randint(3, 6)):
            spec = Spec(
                rng.choice((0, 0, 1, 2)), rng.randrange(4), tuple(rng.sample(NODES, rng.choice((0, 0, 2, 3))))
            )
            targets = [*self.specs, rng.choice(list(ROLES))]
            for target in rng.sample(targets, min(len(targets), rng.randrange(3))):
                rules = spec.required if rng.random() < 0.7 else spec.preferred
                rules.append((rng.choice(("colocate", "separate")), target))
            if rng.random() < 0.3:
                spec.required.append(("require", rng.choice(list(TESTS))))
            if rng.random() < 0.4:
                spec.preferred.insert(rng.randrange(2), ("prefer", rng.choice([*TESTS, *RANKINGS])))
            self.specs[name] = spec

    def render(self):
        """Return the content of <rm>, and that of each node."""
        domains, services = "", '<clone copies="all" primaries="1"><service name="db" priority="-1"/></clone>'
        for name, spec in self.specs.items():
            content = f'<demand cpu="{spec.cpu}"/>'
            for rules, required in ((spec.required, 1), (spec.preferred, 0)):
                for element, what in rules:
                    target = ROLES.get(what, f'service="{what}"') + f' required="{required}"'
                    content += (
                        f'<{element} attribute="x" {what}/>' if "=" in what else f"<{element} {target}/>"
                    )
            members = "".join(
                f'<failoverdomainnode name="node{n}" priority="{p}"/>' for p, n in enumerate(spec.domain, 1)
            )
            domains += (
                members
                and f'<failoverdomain name="{name}" ordered="1" restricted="1">{members}</failoverdomain>'
            )
            domain = members and f'domain="{name}"'
            services += f'<service name="{name}" priority="{spec.priority}" {domain}>{content}</service>'
        return f"<failoverdomains>{domains}</failoverdomains>{services}", [
            f'<capacity cpu="{self.capacity[n]}"/>' for n in NODES
        ]

    def get_priority(self, name):
        needing = [
            other for other, spec in self.specs.items() if name in spec.list_targets("colocate", "separate")
        ]
        return min([self.specs[name].priority, *map(self.get_priority, needing)])

    def find_nodes(self, target, placed):
        return self.roles[target] if target in ROLES else {placed[target]} if target in placed else set()

    def can_share(self, names, node):
        """Return True if these services together respect the node's capacity and their separations."""
        fits = sum(self.specs[name].cpu for name in names) <= self.capacity[node]
        return fits and not any(
            other in names for name in names for other in self.specs[name].list_targets("separate")
        )

    def suits(self, name, node):
        """Return True if the node is in the service's domain and has the attributes that it requires."""
        spec = self.specs[name]
        tests = spec.list_targets("require")
        return node in (spec.domain or NODES) and all(TESTS[test](self.values.get(node)) for test in tests)

    def would_move(self, leader, follower, node, placed):
        """Return True if a leader whose node does not suit the follower could move to this node for it."""
        if any(self.suits(follower, n) for n in self.find_nodes(leader, placed)):
            return False
        if leader in ROLES:
            return leader == "primary" and node in self.roles["any"]
        targets = self.specs[leader].list_targets("colocate")
        is_free = all(t in ("any", "secondary") and node in self.roles[t] for t in targets)
        return is_free and self.suits(leader, node)

    def is_allowed(self, name, node, placed, undecided=()):
        spec = self.specs[name]
        return (
            self.suits(name, node)
            and all(
                t in undecided or node in self.find_nodes(t, placed) for t in spec.list_targets("colocate")
            )
            and not any(node in self.find_nodes(t, placed) for t in spec.list_targets("separate"))
        )

    def count_evictions(self, name, node, placed, group):
        """Try every set of services that could give way. Return the size of the smallest that makes room, or None."""
        here = {other for other, n in placed.items() if n == node}
        yielding = [
            other
            for other in here - group
            if name in self.specs[other].list_targets("separate")
            or self.get_priority(other) > self.get_priority(name)
        ]
        for size in range(len(yielding) + 1):
            for gone in combinations(yielding, size):
                rest = here.difference(gone)
                cpu = sum(self.specs[other].cpu for other in (name, *rest))
                is_apart = not any(name in self.specs[other].list_targets("separate") for other in rest)
                if is_apart and (cpu <= self.capacity[node] or not self.specs[name].cpu):
                    return size
        return None

    def list_in_order(self):
        """Return the services in placement order."""
        done = []

        def list_earlier(name):
            targets = [
                t for _, t in self.specs[name].required + self.specs[name].preferred if t in self.specs
            ]
            return [t for t in targets if self.get_priority(t) == self.get_priority(name)]

        def get_key(name):
            follows = self.specs[name].list_targets("colocate")
            last = max(map(done.index, list_earlier(name)), default=-1) if follows else -1
            return self.get_priority(name), -last, name

        while ready := [
            name for name in self.specs if name not in done and set(list_earlier(name)) <= set(done)
        ]:
            done.append(min(ready, key=get_key))
        return done

    def rank_nodes(self, name):
        """Return the eligible nodes for the service and its followers, best first."""
        group = [name]
        for other in self.list_in_order():
            if other not in self.disabled and set(group) & set(self.specs[other].list_targets("colocate")):
                group.append(other)
        return tuple(
            key[-1] for key in sorted(filter(None, (self._try_node(group, node) for node in self.online)))
        )

    def _try_node(self, group, node):
        leader, spec = group[0], self.specs[group[0]]
        placed = {name: n for name, n in self.placed.items() if name not in group}
        undecided = [t for t in (*self.specs, *ROLES) if t not in group and not self.find_nodes(t, placed)]
        evictions = []
        for name in group:
            count = self.count_evictions(name, node, placed, set(group))
            others = set(self.specs[name].list_targets("colocate")) - set(group)
            coming = [*undecided, *(t for t in others if self.would_move(t, name, node, placed))]
            if count is not None and self.is_allowed(name, node, placed, () if name == leader else coming):
                placed[name] = node
                evictions.append(count)
            elif name == leader:
                return None
        load = sum(n == node for name, n in self.placed.items() if name != leader)
        load += (node in self.roles["any"]) + (node in self.roles["primary"])
        wishes = [self._rank_preference(*rule, node) for rule in spec.preferred]
        return -len(evictions), any(evictions), (spec.domain or (node,)).index(node), wishes, load, node

    def _rank_preference(self, element, what, node):
        if element != "prefer":
            return (node in self.find_nodes(what, self.placed)) == (element == "separate")
        value = self.values.get(node)
        return RANKINGS[what].index(value) if what in RANKINGS else not TESTS[what](value)
