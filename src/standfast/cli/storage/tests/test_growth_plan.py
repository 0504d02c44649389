"""What `standfast storage grow` accepts, and the sizes that it plans."""

import pytest
from hypothesis import given
from hypothesis import strategies as st
from msgspec.structs import replace

from standfast.cli.storage.growth_plan import (
    apply_disk_sizes,
    choose_growing_node,
    compute_new_size,
    explain_missing_space,
    may_be_active_on_several_nodes,
    parse_new_size,
)
from standfast.errors import RefusedError
from standfast.wire.storage_inspection import DiskSize, StorageLayers, VolumeFacts

MIB = 1 << 20
DISK = DiskSize("/dev/mapper/db", "mpath-1", 128 * MIB, 125 * MIB)
VOLUME = VolumeFacts(name="data/db", extent_size=4 * MIB, free=24 * MIB)
LAYERS = StorageLayers(device="/dev/mapper/data-db", size=100 * MIB, disks=(DISK,), volume=VOLUME)
PLAIN, THIN = replace(LAYERS, volume=None), replace(LAYERS, volume=replace(VOLUME, is_thin=True))


def plan_mib(layers, disks_mib, requested_mib):
    seen = {f"n{n}": (replace(DISK, size=mib * MIB),) for n, mib in enumerate(disks_mib, 1)}
    return compute_new_size(apply_disk_sizes(layers, {**seen, "without": ()}), requested_mib * MIB) / MIB


@pytest.mark.parametrize(
    ("layers", "disk", "requested", "planned"),
    [
        (LAYERS, 128, 0, 124),
        (LAYERS, 256, 0, 252),
        (LAYERS, 256, 201, 204),
        (PLAIN, 256, 0, 256),
        (THIN, 128, 900, 900),
    ],
)
def test_new_size_counts_the_growth_of_the_disk(layers, disk, requested, planned):
    assert plan_mib(layers, (disk, disk), requested) == planned


def test_only_a_mirror_is_told_to_resize_drbd():
    mirror = replace(LAYERS, disks=(replace(DISK, path="/dev/drbd0"),))
    assert ["drbdadm resize" in explain_missing_space(one) for one in (mirror, LAYERS)] == [True, False]


def test_size_that_was_rounded_up_can_be_requested_again():
    assert plan_mib(LAYERS, (128,), 99) == 100


@pytest.mark.parametrize(
    ("layers", "disks", "requested", "message"),
    [
        (LAYERS, (256, 256), 96, "cannot shrink to 96.0 MiB"),
        (LAYERS, (128, 128), 125, "at most 124.0 MiB"),
        (LAYERS, (256, 128), 0, "256.0 MiB on n1, 128.0 MiB on n2"),
        (LAYERS, (120, 120), 0, "has shrunk from 128.0 MiB"),
        (replace(LAYERS, disks=(replace(DISK, size=120 * MIB),)), (120, 120), 0, "has shrunk from 125.0 MiB"),
        (PLAIN, (256, 256), 200, "not a logical volume"),
        (THIN, (128, 128), 0, "thin volume"),
    ],
)
def test_impossible_size_is_refused(layers, disks, requested, message):
    with pytest.raises(RefusedError, match=message):
        plan_mib(layers, disks, requested)


def test_node_with_the_mount_makes_the_changes():
    assert choose_growing_node("/dev/x", {"a": PLAIN, "b": replace(PLAIN, file_system="xfs")}) == "b"


def test_volume_is_refreshed_wherever_it_may_be_active():
    assert may_be_active_on_several_nodes(dict.fromkeys("ab", LAYERS))
    assert may_be_active_on_several_nodes({"a": replace(LAYERS, file_system="gfs2")})
    assert may_be_active_on_several_nodes({"a": replace(LAYERS, volume=replace(VOLUME, is_shared=True))})
    assert not may_be_active_on_several_nodes({"a": replace(LAYERS, file_system="ext4")})


def test_local_file_systems_with_one_name_are_refused():
    with pytest.raises(RefusedError, match="not the same disk on a, b"):
        choose_growing_node("/var", dict.fromkeys("ab", replace(PLAIN, file_system="ext4")))


@given(st.integers(1, 900))
def test_units_are_binary(count):
    assert (
        parse_new_size(f"{count}.5g")
        == parse_new_size(f"{count * 1024 + 512}MiB")
        == (count * 1024 + 512) * MIB
    )


@pytest.mark.parametrize("text", ["", "20", "0G", "+1G", "-1G", "1e3M", "20GX", "9999999T"])
def test_ambiguous_size_is_refused(text):
    with pytest.raises(ValueError, match="such as 20G"):
        parse_new_size(text)
