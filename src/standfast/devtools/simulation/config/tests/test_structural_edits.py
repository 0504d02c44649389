"""Random structural edits keep a configuration valid, and keep the identity of every resource."""

from random import Random

from standfast.conf.model import ResourceElement
from standfast.devtools.simulation.config.structural_edits import (
    EditKind,
    Services,
    apply_random_service_edits,
)


def script(name: str) -> ResourceElement:
    return ResourceElement(type="script", attributes=(("name", name), ("file", f"/etc/{name}")))


def files(services: Services) -> list[str]:
    return sorted(file for one in services for child in one.children if (file := child.get("file")))


def test_edits_of_every_kind_neither_duplicate_nor_lose_a_resource() -> None:
    services = (ResourceElement(type="service", attributes=(("name", "a"),), children=(script("x"),)),)
    rng, seen = Random(1), set()
    for version in range(500):
        edited = apply_random_service_edits(services, rng, str(version), script)
        kinds = {edit.partition(":")[0] for edit in edited.edits}
        if not any(kind.startswith(("add", "remove")) for kind in kinds):
            assert files(edited.services) == files(services)
        services = edited.services
        names = [element.get("name") for one in services for element in (one, *one.children)]
        assert len(set(names)) == len(names)
        assert len(set(files(services))) == len(files(services))
        seen |= kinds
    assert seen == set(EditKind)
