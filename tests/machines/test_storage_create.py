"""`standfast storage` with the real DLM, lvmlockd and GFS2."""

from collections.abc import Iterator

import pytest
from tests.machines.conftest import boot_storage_lab

from standfast.devtools.emulated.disk_server import DiskState
from standfast.devtools.emulated.storage_lab import Machine, StorageLab

pytestmark = pytest.mark.timeout(1800)
STORAGE = "standfast storage"
CREATE = f"{STORAGE} create --yes data /dev/disk/shared0 /srv/data"
CREATE_ON_LVM = f"{STORAGE} create --yes --lvm my-vg web /dev/disk/shared1 /srv/web"


@pytest.fixture(name="lab", scope="module")
def _lab() -> Iterator[StorageLab]:
    with boot_storage_lab(2, (256, 256, 16)) as lab:
        lab.start_cluster()
        yield lab


def run(machine: Machine, script: str) -> str:
    output = machine.shell(f"exec 2>&1; {script}", timeout_s=400)
    print(f"# {script}\n{output}", flush=True)
    return output


def remove_mounts(lab: StorageLab) -> None:
    run(lab.machines[0], "sed -i '/<mount /d' /etc/cluster/cluster.conf; ccs --sync --activate")
    for machine in lab.machines:
        machine.wait_until("! grep -q gfs2 /proc/mounts")


def test_missing_kernel_module_is_refused(lab: StorageLab) -> None:
    a, b = lab.machines
    b.shell("mount -t tmpfs none /lib/modules; mount -t tmpfs none /sys/module")
    try:
        assert "has no module dlm" in run(a, f"! {CREATE}")
    finally:
        b.shell("umount /lib/modules /sys/module")


@pytest.mark.parametrize(("create", "point"), [(CREATE, "/srv/data"), (CREATE_ON_LVM, "/srv/web")])
def test_interrupted_creation_continues_and_never_formats_twice(
    lab: StorageLab, create: str, point: str
) -> None:
    a, b = lab.machines
    assert "exclusive access" in run(a, f"! standfast lock standfast.storage -- {create}")
    assert "nothing was changed" in run(a, f"! {create.replace('--yes', '')}")
    run(
        a,
        f": >log; {create} >log 2>&1 & until grep -q '] Create GFS2' log; do kill -0 $! || break; "
        "sleep 0.1; done; cat log; kill -9 $!",
    )
    run(a, f"while pidof mkfs.gfs2; do sleep 0.1; done; {create}; echo kept >{point}/file")
    assert "is in use" in run(b, f"! {STORAGE} disable --yes {'dlm' if create == CREATE else 'lvm'}")
    remove_mounts(lab)
    run(b, f"{STORAGE} disable --yes lvm; {STORAGE} disable --yes dlm; ! pidof dlm_controld")
    assert run(b, f"{create}; cat {point}/file").endswith("kept")
    remove_mounts(lab)


def test_quorum_disk_is_enabled_and_disabled_live(lab: StorageLab) -> None:
    a, b = lab.machines
    enable = f"{STORAGE} enable --yes quorum-disk --label q"
    assert "no readable disk has the label" in run(a, f"! {enable}")
    run(a, f"echo y | mkqdisk -c /dev/disk/shared2 -l q; {enable}")
    b.wait_until("cman_tool status | grep 'Quorum device votes: 1'")
    assert "2node" in run(b, f"{STORAGE} disable --yes quorum-disk; cman_tool status")


def test_plan_names_a_missing_journal_until_it_is_added(lab: StorageLab) -> None:
    a, _ = lab.machines
    run(a, f"{CREATE}; cp /etc/cluster/cluster.conf new.conf; ccs -f new.conf --addnode 10.1.4.203")
    a.wait_until("standfast config plan new.conf | grep gfs2_jadd")
    run(a, run(a, "standfast config plan new.conf 2>/dev/null | grep -o 'gfs2_jadd.*'"))
    a.wait_until(
        "standfast config plan new.conf >plan || true; grep 'becomes version' plan; ! grep gfs2_jadd plan"
    )


def test_status_explains_a_blocked_file_system(lab: StorageLab) -> None:
    a, b = lab.machines
    run(a, f"{CREATE}; fsfreeze --freeze /srv/data")
    b.wait_until("standfast status | grep frozen")
    run(a, "fsfreeze --unfreeze /srv/data")
    b.set_disk_state(DiskState.HUNG, 0)
    assert "vapp2: the check timed out" in run(a, f"! {STORAGE} check /dev/disk/shared0")
    b.wait_until("standfast status | grep 'its disk'")
    b.set_disk_state(DiskState.HEALTHY, 0)
    run(a, "ccs --setfencedaemon post_fail_delay=40; ccs --sync --activate")
    lab.switch_off(b.name)
    a.wait_until("standfast status | grep 'fencing of vapp2'")
    run(a, "standfast status || true; touch /srv/data/recovered")
    lab.switch_on(b.name)
    b.wait_until("test -e /srv/data/recovered")
