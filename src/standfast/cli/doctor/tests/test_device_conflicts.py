"""`standfast doctor` finds other programs that use the cluster's devices."""

from pathlib import Path

import pytest

from standfast.cli.doctor.device_conflicts import check_device_conflicts
from standfast.conf.build import build_services
from standfast.conf.syntax.parse import parse

TARGET = "iqn.2005-03.com.example:data"
EXPORT = f'<iscsi-export name="e" device="/dev/sdc" target="{TARGET}"/>'
SAVED = f'{{"storage_objects": [], "targets": [{{"fabric": "iscsi", "wwn": "{TARGET}", "tpgs": []}}]}}'


def write_file(path: Path, text: str = "") -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(text)


def check(root: Path, resources: str, *enabled_units: str) -> list[str]:
    for unit in enabled_units:
        write_file(root / "etc/systemd/system/multi-user.target.wants" / unit)
    text = f'<cluster name="c"><rm><service name="s">{resources}</service></rm></cluster>'
    cluster = build_services(parse("f", text.encode()).root)
    return [f"{one.what}; {one.cure}" for one in check_device_conflicts(cluster, root)]


def add_holder(root: Path, uuid: str) -> None:
    """Put a device-mapper device on /dev/sdb, which has a partition and is the iSCSI import `data`."""
    disk = root / "sys/devices/block/sdb"
    write_file(disk / "holders/dm-0/dm/uuid", f"{uuid}\n")
    write_file(disk / "holders/dm-0/dm/name", "mpatha\n")
    write_file(disk / "sdb1/partition", "1\n")
    for name, target in {
        "sys/class/block/sdb": disk,
        "sys/class/block/sdb1": disk / "sdb1",
        "dev/disk/iscsi/data": "../../sdb",
    }.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).symlink_to(target)


def test_import_that_multipathd_has_claimed_gets_its_blacklist_entry(tmp_path: Path) -> None:
    add_holder(tmp_path, "mpath-36001405abc")
    (line,) = check(tmp_path, '<iscsi-import name="data"/><fs name="f" device="/dev/disk/iscsi/data"/>')
    assert line.startswith("multipathd has claimed /dev/disk/iscsi/data")
    assert 'wwid "36001405abc"' in line


@pytest.mark.parametrize("device", ["/dev/sdb", "/dev/sdb1"])
def test_single_path_of_a_multipath_disk_gets_the_name_of_the_map(tmp_path: Path, device: str) -> None:
    add_holder(tmp_path, "mpath-36001405abc")
    (line,) = check(tmp_path, f'<fs name="f" device="{device}"/>')
    assert "with /dev/mapper/mpatha" in line


def test_other_holders_and_missing_devices_are_no_conflict(tmp_path: Path) -> None:
    add_holder(tmp_path, "LVM-abc")
    assert check(tmp_path, f'<iscsi-import name="data"/>{EXPORT}<fs device="/dev/{"x" * 300}"/>') == []


@pytest.mark.parametrize(
    ("directory", "unit", "saved", "count"),
    [
        ("target", "target.service", SAVED, 1),
        ("rtslib-fb-target", "rtslib-fb-targetctl.service", SAVED, 1),
        ("target", "other.service", SAVED, 0),
        ("target", "target.service", SAVED.replace(":data", ":other"), 0),
        ("target", "target.service", "{", 0),
    ],
)
def test_export_that_targetcli_restores_at_boot_is_reported(
    tmp_path: Path, directory: str, unit: str, saved: str, count: int
) -> None:
    write_file(tmp_path / "etc" / directory / "saveconfig.json", saved)
    assert [line.endswith(f"disable {unit}") for line in check(tmp_path, EXPORT, unit)] == [True] * count


@pytest.mark.parametrize(
    ("resource", "count"),
    [
        ('<drbd-replica resource="r0"/>', 1),
        ('<ocf.linbit.drbd drbd_resource="r0"/>', 1),
        ('<drbd-replica resource="r1"/>', 0),
        ('<drbd resource="r0"/>', 0),
    ],
)
def test_drbd_unit_conflicts_unless_the_agent_relies_on_it(tmp_path: Path, resource: str, count: int) -> None:
    assert len(check(tmp_path, resource, "drbd@r0.target")) == count
