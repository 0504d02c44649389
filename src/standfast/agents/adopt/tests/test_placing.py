"""How data come to go with their service, on machines whose disks the tests cannot have."""

import pytest

from standfast.agents.adopt.adoption import AdoptError, render_element_xml
from standfast.agents.adopt.data_disks import BackingVolume, StoragePlan, plan_storage
from standfast.agents.adopt.machine_facts import split_mapper_name
from standfast.linux.mount_table import Mount, parse_mounts

TABLE = parse_mounts("""\
1 0 253:0 / / rw - ext4 /dev/mapper/system-root rw
2 1 253:1 / /var rw - ext4 /dev/mapper/system-var rw
3 1 253:2 / /home rw - ext4 /dev/mapper/system-home rw
4 1 253:3 / /srv/san rw - xfs /dev/mapper/san-db rw
5 2 253:3 /pages /var/www rw - xfs /dev/mapper/san-db rw
6 1 147:0 / /srv/copy rw - ext4 /dev/drbd0 rw
7 1 0:50 / /srv/nas rw - nfs4 nas:/export/shop rw
8 2 8:17 / /var/lib/db/wal rw - ext4 /dev/sdb1 rw
""")


def volume_of(mount: Mount) -> BackingVolume:
    if mount.source.startswith("/dev/mapper/"):
        group, volume = split_mapper_name(mount.source.removeprefix("/dev/mapper/"))
        return BackingVolume(device=f"/dev/{group}/{volume}", group=group)
    if mount.source == "/dev/drbd0":
        return BackingVolume(
            device="/dev/drbd/by-res/r0/0", drbd="r0", options="noauto,noatime,x-systemd.automount"
        )
    return BackingVolume(device="UUID=1" if mount.source.startswith("/dev/") else "")


def placed(*data: str) -> StoragePlan:
    return plan_storage("db", data, TABLE, volume_of, is_made=False)


def written(*data: str) -> list[str]:
    return "".join(map(render_element_xml, placed(*data).elements)).splitlines()


@pytest.mark.parametrize("folder", ["/opt/db", "/var/lib/mysql", "/home/db"])
def test_data_on_a_disk_of_the_machine_or_in_its_volume_group_are_copied(folder: str) -> None:
    assert written(folder, f"{folder}/below") == [
        '<fs name="db" device="LABEL=db" mountpoint="/srv/db" fstype="ext4"/>',
        f'<bind-mount name="db-2" source="/srv/db{folder}" mountpoint="{folder}"/>',
    ]


def test_part_of_a_volume_comes_with_the_whole_and_its_group() -> None:
    assert written("/var/www/shop") == [
        '<lvm name="db-san" vg_name="san"/>',
        '<fs name="db" mountpoint="/srv/san" fstype="xfs" device="/dev/san/db"/>',
        '<bind-mount name="db-2" source="/srv/san/pages" mountpoint="/var/www"/>',
    ]
    assert placed("/var/www/shop").steps[0].commands == ("umount /var/www /srv/san",)


def test_disks_of_drbd_and_nfs_are_kept() -> None:
    assert written("/srv/copy/db", "/srv/nas") == [
        '<drbd name="db-r0" resource="r0"/>',
        '<fs name="db" mountpoint="/srv/copy" fstype="ext4" device="/dev/drbd/by-res/r0/0" options="noatime"/>',
        '<netfs name="db-2" mountpoint="/srv/nas" fstype="nfs4" host="nas" export="/export/shop" options="hard"/>',
    ]


def test_disk_within_a_directory_that_is_copied_is_mounted_after_it() -> None:
    assert written("/var/lib/db")[1:] == [
        '<bind-mount name="db-3" source="/srv/db/var/lib/db" mountpoint="/var/lib/db">',
        '  <fs name="db-2" mountpoint="/var/lib/db/wal" fstype="ext4" device="UUID=1"/>',
        "</bind-mount>",
    ]


def test_new_disk_does_not_hide_what_is_to_be_copied() -> None:
    assert 'mountpoint="/mnt/db"' in written("/srv/db/tables")[0]


@pytest.mark.parametrize("folder", ["/", "/var/lib", "/etc"])
def test_directory_that_the_machine_needs_is_refused(folder: str) -> None:
    with pytest.raises(AdoptError, match="which the system needs"):
        placed(folder)


def test_hyphens_in_names_of_lvm_are_kept() -> None:
    assert split_mapper_name("my--san-db--1") == ("my-san", "db-1")
