"""The replicated state notices every change that the owner of a service would act on."""

from random import Random

import pytest
from msgspec.structs import replace

from standfast.conf.model import Cluster, ResourceElement, ResourceManager, Service
from standfast.devtools.simulation.config.structural_edits import apply_random_service_edits
from standfast.resources.builtin import BUILTIN_AGENTS
from standfast.resources.delta import Delta, compare_trees
from standfast.resources.tree import build_trees
from standfast.services.state.definition_changes import compare_definitions

SETTINGS = {
    "script": {"file": ("/a", "/b"), "__independent_subtree": ("0", "1")},
    "fs": {"options": ("ro", "rw"), "force_unmount": ("0", "1"), "fstype": ("ext4", "xfs")},
    "service": {"max_restarts": ("1", "2"), "nfslock": ("0", "1"), "recovery": ("restart", "relocate")},
}


def make_resource(rng, name):
    if rng.random() < 0.5:
        return ResourceElement(type="script", attributes=(("name", name), ("file", f"/{name}")))
    return ResourceElement(
        type="fs", attributes=(("name", name), ("device", f"/dev/{name}"), ("mountpoint", f"/{name}"))
    )


def vary(rng, element):
    """Change a few attributes in the tree, and sometimes the order of siblings."""
    values = dict(element.attributes)
    values |= {
        key: rng.choice(choices)
        for key, choices in SETTINGS.get(element.type, {}).items()
        if rng.random() < 0.05
    }
    children = [vary(rng, child) for child in element.children]
    if rng.random() < 0.1:
        rng.shuffle(children)
    return replace(element, attributes=tuple(values.items()), children=tuple(children))


def build_config(rng, elements):
    services = tuple(Service(name=f"service:{one.get('name')}", element=one) for one in elements)
    defaults = [ResourceElement(type="fs", attributes=(("options", "noatime"),))] * (rng.random() < 0.1)
    rm = ResourceManager(services=services, resource_defaults=tuple(defaults))
    return Cluster(name="c", config_version=1, nodes=(), rm=rm)


def build_roots(config):
    trees = build_trees(config.rm, BUILTIN_AGENTS).trees
    return {
        service.name: tree.root for service, tree in zip(config.rm.services, trees, strict=True) if tree.root
    }


@pytest.mark.parametrize("seed", range(5))
def test_every_difference_between_resource_trees_is_a_redefinition(seed):
    rng, stops = Random(seed), 0
    elements = tuple(
        ResourceElement(type="service", attributes=(("name", name),), children=(make_resource(rng, name),))
        for name in "abc"
    )
    new = build_config(rng, elements)
    for version in range(100):
        edited = apply_random_service_edits(
            elements, rng, str(version), lambda name: make_resource(rng, name)
        )
        elements = tuple(vary(rng, one) for one in edited.services)
        old, new = new, build_config(rng, elements)
        changes = compare_definitions(old, new)
        before, after = build_roots(old), build_roots(new)
        deltas = {name: compare_trees(before[name], after[name]) for name in before.keys() & after.keys()}
        # The owner does not need the policy attributes of the service itself.
        acted_on = {
            n for n, delta in deltas.items() if delta not in (Delta(), Delta(reconfig=(after[n].key,)))
        }
        assert acted_on <= changes.redefined
        assert [
            name for name, delta in deltas.items() if delta.stop and not changes.may_interrupt(name)
        ] == []
        stops += sum(bool(delta.stop) for delta in deltas.values())
    assert stops > 10
