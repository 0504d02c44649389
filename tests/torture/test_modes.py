"""Consecutive seeds cover the combinations of the chosen modes."""

import pytest
from tests.torture.workload import FENCINGS, WORKLOADS, Variant

from standfast.lab.layout import DISKS_MAX


@pytest.mark.parametrize("first", [0, 1003])
def test_impaired_node_meets_each_workload_on_two_nodes_and_on_three(first: int) -> None:
    modes = ("hosts", "clones", "postgresql", "commands")
    variants = [Variant.from_seed(seed, *modes) for seed in range(first, first + 6)]
    assert len({(one.nodes, one.clones, one.commands, bool(one.replication)) for one in variants}) == 6
    assert all(one.hosts and not one.systemd for one in variants)


def test_each_lab_disk_has_one_use() -> None:
    for seed in range(100):
        variant = Variant.from_seed(seed, "hosts", *WORKLOADS, *FENCINGS)
        numbers = [*variant.disks, *variant.own_disks.values()]
        assert numbers == list(range(1, DISKS_MAX + 1))[: len(numbers)]
        assert not (variant.commands and variant.disks)


def test_clusters_with_leases_survive_the_loss_of_a_node() -> None:
    variants = [Variant.from_seed(seed, "watchdogs") for seed in range(4)]
    assert [len(variant.nodes) for variant in variants] == [3, 3, 3, 5]
    assert all(variant.watchdogs and not variant.systemd for variant in variants)


@pytest.mark.parametrize(("modes", "expected"), [("site", (2, True)), ("site watchdogs", (3, False))])
def test_ordinary_site_has_two_nodes_with_bmcs_or_three_with_watchdogs(
    modes: str, expected: tuple[int, bool]
) -> None:
    variants = [Variant.from_seed(seed, *modes.split()) for seed in range(8)]
    assert {(len(variant.nodes), variant.has_bmcs) for variant in variants} == {expected}
    assert not any(variant.systemd or variant.storage_fencing for variant in variants)
