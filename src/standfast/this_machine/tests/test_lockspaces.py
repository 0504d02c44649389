"""The storage report, from a copy of the kernel's sysfs files and the output of dlm_tool."""

import pytest
from msgspec.structs import replace

from standfast.conf.model import Cluster, ClusterNode
from standfast.conf.storage.dlm_model import Dlm, SharedMount
from standfast.linux.mount_table import parse_mounts
from standfast.this_machine.dlm_state import DlmFiles
from standfast.this_machine.lockspaces import LockspaceCollector

CLUSTER = Cluster(
    name="c", config_version=1, nodes=tuple(ClusterNode(name=f"n{n}", nodeid=n) for n in (1, 2))
)
SYSFS = {
    **{f"kernel/dlm/{name}/id": "1" for name in ("data", "lvm_global", "lvm_my-vg")},
    "fs/gfs2/c:data/id": "253:0",
    "block/dm-0/dev": "253:0",
    "block/dm-0/dm/name": "my--vg-data",
    "block/dm-0/dm/uuid": "LVM-x",
    "block/dm-0/slaves/sda": "",
}
STEADY = "dlm lockspaces\nname          data\nid            0x1\nmembers       1 2 \n"
WAITING = STEADY + "new status    wait {}\nnew members   1 \n"


def collect(directory, listing, flag="none", cluster=CLUSTER):
    for name, text in {**SYSFS, f"fs/gfs2/c:data/{flag}": "1"}.items():
        (directory / name).parent.mkdir(parents=True, exist_ok=True)
        (directory / name).write_text(f"{text}\n")
    table = "".join(f"9 1 253:0 / {point} rw - gfs2 {directory}/disk rw\n" for point in ("/srv", "/bind"))
    return list(LockspaceCollector(directory).list_items(cluster, listing, parse_mounts(table)))


@pytest.mark.parametrize(
    ("listing", "flag", "summary"),
    [
        (STEADY, "none", "is ok"),
        (WAITING.format("fencing"), "lock_module/block", "is blocked: it waits for the fencing of n2"),
        (WAITING.format("quorum"), "none", "is blocked: it waits for quorum"),
        (STEADY, "lock_module/block", "is blocked: it waits for lock and journal recovery"),
        (STEADY, "freeze", "is blocked: it is frozen"),
        ("", "withdraw", "has failed: it has withdrawn"),
        ("", "none", "cannot be checked: dlm_controld"),
    ],
)
def test_mount_reports_what_it_waits_for(tmp_path, listing, flag, summary):
    assert collect(tmp_path, listing, flag)[-1].summary.startswith(f"GFS2 file system /srv {summary}")


@pytest.mark.parametrize(
    ("points", "inactive"), [(("/srv", "/bind", "/absent"), ["/absent"]), (("/link-to-srv", "/bind"), [])]
)
def test_configured_mount_that_is_absent_is_inactive(tmp_path, points, inactive):
    dlm = Dlm(mounts=tuple(SharedMount(device="/dev/x", mountpoint=point) for point in points))
    items = collect(tmp_path, STEADY, cluster=replace(CLUSTER, dlm=dlm))
    assert [item.name for item in items if item.condition == "inactive"] == inactive


def test_mount_that_the_cluster_has_not_unmounted_has_failed(tmp_path):
    files = DlmFiles(str(tmp_path))
    files.mounts.mkdir(parents=True)
    files.locate_mount_record("/lost").symlink_to("/lost")
    dlm = Dlm(mounts=(SharedMount("/dev/x", "/lost"), SharedMount("/dev/y", "/stopped")))
    items = LockspaceCollector(tmp_path, files).list_items(replace(CLUSTER, dlm=dlm), "", ())
    assert [item.condition for item in items] == ["failed", "inactive"]


def test_layers_refer_to_each_other(tmp_path):
    _, _, _, group, mount = collect(tmp_path, STEADY)
    assert (group.name, group.lockspace, group.devices) == ("my-vg", "lvm_my-vg", ("/dev/sda",))
    assert (mount.volume_group, mount.lockspace) == ("my-vg", "data")


def test_only_lasting_waits_and_fencing_are_reported(tmp_path):
    ok, joining, fencing = (
        collect(tmp_path, text)[0]
        for text in (STEADY, WAITING.format("messages 0"), WAITING.format("fencing"))
    )
    collector = LockspaceCollector(tmp_path)
    timeline = {0: joining, 1: ok, 2: joining, 12: joining, 13: ok, 14: fencing}
    shown = [one for now_s, item in timeline.items() for one in collector.hide_routine_waits([item], now_s)]
    assert shown == [joining, ok, ok, joining, ok, fencing]
