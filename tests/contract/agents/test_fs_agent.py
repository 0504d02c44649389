"""fs and bind-mount with real file systems on loop devices, each test in a view of files that vanishes with it."""

import os
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import NamedTuple

import pytest
from tests.contract.agents.fork_server import ForkServer, fork_server
from tests.processes.agents.disks import MAKERS, disk

from standfast.linux.block_device import is_in_use
from standfast.wire.agent_calls import (
    DEADLINE_VARIABLE,
    FULL_DISK,
    PRECAUTION_VARIABLE,
    SPARED_VARIABLE,
    RunAgent,
)

pytestmark = pytest.mark.skipif(os.geteuid() != 0, reason="only root can mount")

HOST_PID_NAMESPACE = 0xEFFFFFFC  # the fixed inode number of the initial one
NODE = os.uname().nodename


class View:
    """A view of files of its own, with a server of agents in it."""

    def __init__(self, server: ForkServer, folder: Path) -> None:
        """`folder` has what the agents note."""
        self._server = server
        self._folder = folder
        self.given_s = 10.0  # how long the daemon lets an agent run
        self.variables: dict[str, str] = {}  # that the daemon adds to the environment

    def command(self, *words: str) -> list[str]:
        """The words that run a command in this view."""
        return ["nsenter", "--target", str(self._server.process.pid), "--mount", *words]

    def agent(
        self, name: str, operation: str, level: int = 0, /, **parameters: str
    ) -> tuple[int | None, str]:
        """Run one of our agents in this view; returns its exit code and what it said."""
        environment = {f"OCF_RESKEY_{key}": value for key, value in parameters.items()}
        environment |= {
            "OCF_CHECK_LEVEL": str(level),
            "OCF_RESOURCE_INSTANCE": f"{name}:{parameters.get('name', 'one')}",
            "PATH": os.environ["PATH"],
            "STANDFAST_PREFIX": str(self._folder),
            DEADLINE_VARIABLE: str(time.monotonic() + self.given_s),
            **self.variables,
        }
        run = RunAgent(id=1, agent=name, operation=operation, environment=tuple(environment.items()))
        _, exited, text = self._server.run(run)
        return exited.status, text


class Site(NamedTuple):
    """A view, a device with a file system, and where that is to be mounted."""

    view: View
    device: str
    point: Path

    def inside(self, name: str) -> str:
        """Return what a file there says."""
        words = self.view.command("cat", f"{self.point}/{name}")
        return subprocess.run(words, check=True, capture_output=True, text=True, timeout=60).stdout

    @contextmanager
    def user(self, does: str = "echo there; exec sleep 1000") -> Iterator[int]:
        """Let a process work there, and yield its number."""
        words = self.view.command("sh", "-c", f"cd {self.point}; {does}")
        with subprocess.Popen(words, stdout=subprocess.PIPE, text=True) as process:
            try:
                assert process.stdout
                assert process.stdout.readline() == "there\n"
                yield process.pid
            finally:
                process.kill()

    def fs(self, operation: str, level: int = 0, /, **more: str) -> tuple[int | None, str]:
        """Run the fs agent."""
        given = {"device": self.device, "mountpoint": str(self.point), **more}
        return self.view.agent("fs", operation, level, **given)


@pytest.fixture(name="view")
def _view(tmp_path: Path) -> Iterator[View]:
    with fork_server(["unshare", "--mount", "--propagation", "private"]) as server:
        server.run(
            RunAgent(id=1, agent="service", operation="start")
        )  # until it answers, its view may be the machine's
        yield View(server, tmp_path)


@pytest.fixture(name="site")
def _site(tmp_path: Path, view: View) -> Iterator[Site]:
    with disk(tmp_path, "data", "ext4") as device:
        site = Site(view, device, tmp_path / "new/folder")
        yield site
        site.fs("stop", force_unmount="1")


@pytest.mark.parametrize("kind", MAKERS)
def test_file_system_is_mounted_checked_and_unmounted(tmp_path: Path, view: View, kind: str) -> None:
    with disk(tmp_path, "data", kind) as device:
        site = Site(view, device, tmp_path / "data")
        assert site.fs("status")[0] == 7
        assert site.fs("start", fstype=kind) == (0, f"{device} mounted on {site.point}\n")
        assert site.fs("start") == (0, "")
        assert site.fs("status", 20) == (0, "")
        assert site.fs("stop") == (0, f"{site.point} unmounted\n")
        assert site.fs("stop") == (0, "")


@pytest.mark.parametrize("place", [0, 1, 2])
def test_btrfs_on_two_disks_is_known_by_either_and_by_its_uuid(
    tmp_path: Path, view: View, place: int
) -> None:
    with disk(tmp_path, "one", "btrfs") as one, disk(tmp_path, "two", "btrfs") as two:
        subprocess.run([*MAKERS["btrfs"], one, two], check=True, capture_output=True, timeout=60)
        site = Site(view, (one, two, f"UUID={read_uuid(one)}")[place], tmp_path / "data")
        assert site.fs("start")[0] == 0
        assert site.fs("status") == (0, "")
        assert site.fs("stop")[0] == 0


def test_busy_file_system_is_unmounted_unless_force_unmount_is_off(site: Site) -> None:
    site.fs("start")
    with site.user() as pid:
        status, text = site.fs("stop", force_unmount="0")
        assert status == 150
        assert text.count(f"waiting for sleep (process {pid}) to exit") == 1
        assert f"it is used by sleep (process {pid})" in text
        assert site.fs("stop")[0] == 0
    assert site.fs("status")[0] == 7


SAVES = "trap 'sleep 6; echo all >saved; exit' TERM; echo there; while :; do sleep 0.1; done"
COMES_AGAIN = "echo there; cd /; for n in 1 2 3 4 5 6 7 8; do (cd - >/dev/null; exec sleep 1000); done"


def test_users_of_a_file_system_get_the_stop_timeout_to_exit(site: Site) -> None:
    site.view.given_s = 60
    site.fs("start")
    with site.user(SAVES):
        assert site.fs("stop", force_unmount="1")[0] == 0
    site.fs("start")
    assert (site.inside("saved")) == "all\n"


def test_file_system_waits_without_force_for_a_program_that_ends_by_itself(site: Site) -> None:
    site.view.given_s = 60
    site.fs("start")
    with site.user("echo there; exec sleep 4"):
        assert site.fs("stop", force_unmount="0")[0] == 0


def test_file_system_that_is_used_again_and_again_is_unmounted_by_force(site: Site) -> None:
    site.view.given_s = 60
    site.fs("start")
    with site.user(COMES_AGAIN):
        assert site.fs("stop", force_unmount="1")[0] == 0


def test_nobody_uses_a_file_system_that_somebody_else_has_just_unmounted(site: Site) -> None:
    site.fs("start")
    look = (
        "import subprocess; from standfast.agents.storage.unmounting import find_mount_at, find_blocking_processes\n"
        f"seen = find_mount_at({str(site.point)!r}); subprocess.run(['umount', seen.point], check=True)\n"
        "print(find_blocking_processes(seen))"
    )
    words = site.view.command(sys.executable, "-c", look)
    assert subprocess.run(words, check=True, capture_output=True, timeout=60).stdout == b"()\n"


def test_device_that_is_mounted_elsewhere_is_not_mounted_again(site: Site) -> None:
    site.fs("start")
    status, text = site.fs("start", mountpoint=f"{site.point}2")
    assert status == 1
    assert text.endswith(
        f"{site.device} is still mounted on {site.point} of {NODE}; unmount it there with: umount {site.point}\n"
    )


def test_device_that_stays_mounted_elsewhere_is_not_let_go(site: Site) -> None:
    site.fs("start")
    with subprocess.Popen(
        site.view.command("unshare", "--mount", "sh", "-c", "echo there; read end"),
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        text=True,
    ) as container:
        assert container.stdout
        assert container.stdout.readline() == "there\n"
        status, text = site.fs("stop", force_unmount="0")
        container.communicate("end\n")
        assert (status, f"or unmount it with: nsenter -m -t {container.pid} umount " in text) == (
            150,
            True,
        )
    site.fs("start")
    assert site.fs("stop", force_unmount="0")[0] == 0


@pytest.mark.parametrize("again", [("{device}",), ("--bind", "{point}")])
def test_device_that_is_mounted_twice_is_let_go_when_it_is_mounted_nowhere(
    site: Site, again: tuple[str, ...]
) -> None:
    other = site.point.parent / "other"
    site.fs("start")
    other.mkdir()
    words = [word.format(device=site.device, point=site.point) for word in again]
    subprocess.run(site.view.command("mount", *words, str(other)), check=True)
    told = f"{site.device} is still mounted on {other} of {NODE}; unmount it there with: umount {other}\n"
    for _ in range(2):
        status, text = site.fs("stop", force_unmount="0")
        assert (status, text.endswith(told)) == (150, True)
    assert site.fs("start")[0] == 1
    assert site.fs("stop", force_unmount="0")[0] == 150
    assert site.fs("stop") == (0, f"{other} unmounted\n")


@pytest.mark.parametrize(("directory", "survives"), [("/", True), (".", False)])
def test_forced_stop_unmounts_in_a_container_and_terminates_only_users(
    site: Site, directory: str, survives: bool
) -> None:
    site.fs("start")
    script = f"mount -m -t tmpfs none nested; cd {directory}; echo there; exec sleep 1000"
    with site.user(f"exec unshare --mount sh -ec '{script}'") as pid:
        status, text = site.fs("stop")
        assert (status, is_in_use(site.device), Path(f"/proc/{pid}/exe").exists()) == (0, False, survives), (
            text
        )


def read_uuid(device: str) -> str:
    return subprocess.check_output(["blkid", "-p", "-o", "value", "-s", "UUID", device], text=True).strip()


@pytest.mark.parametrize("form", ["UUID={}", "LABEL={:.8}", "/dev/disk/by-uuid/{}"])
def test_snapshot_prevents_a_start_but_does_not_disturb_a_running_resource(
    tmp_path: Path, site: Site, form: str
) -> None:
    uuid = read_uuid(site.device)
    name = form.format(uuid)
    with disk(tmp_path, "snapshot", "ext4") as snapshot:
        for device in (site.device, snapshot):
            subprocess.run([*MAKERS["ext4"], "-U", uuid, "-L", uuid[:8], device], check=True)
        status, text = site.fs("start", device=name)
        assert (status, site.device in text, snapshot in text) == (1, True, True), text
        for device in (site.device, snapshot):
            site.fs("start", device=device)
            assert [site.fs(action, device=name)[0] for action in ("status", "start", "stop")] == [0, 0, 0]
            for mode, expected in (("ro", 0), ("rw", 150)):
                subprocess.run(site.view.command("mount", "-o", mode, device, "/mnt"), check=True)
                assert site.fs("stop", device=name)[0] == expected
                subprocess.run(site.view.command("umount", "/mnt"), check=True)
        subprocess.run(["wipefs", "-qa", snapshot], check=True)
        assert site.fs("start", device=name) == (0, f"{site.device} mounted on {site.point}\n")


def test_nested_mount_is_named_and_unmounted_first_by_force(site: Site) -> None:
    site.fs("start")
    for name in ("below", "below/deeper"):
        words = site.view.command("mount", "-m", "-t", "tmpfs", "another", f"{site.point}/{name}")
        subprocess.run(words, check=True)
    status, text = site.fs("stop", force_unmount="0")
    assert (status, text.endswith(f"first: umount {site.point}/below/deeper\n")) == (150, True)
    assert site.fs("stop")[0] == 0


def test_user_of_a_nested_mount_is_terminated_only_by_an_explicit_force_unmount(site: Site) -> None:
    site.view.given_s = 3
    site.fs("start")
    subprocess.run(
        site.view.command("mount", "-m", "-t", "tmpfs", "another", f"{site.point}/below"), check=True
    )
    with site.user("cd below; echo there; exec sleep 1000") as pid:
        assert (site.fs("stop")[0], Path(f"/proc/{pid}/exe").exists()) == (150, True)
        assert site.fs("stop", force_unmount="1")[0] == 0


def test_mount_that_the_file_system_hides_is_left_alone(site: Site) -> None:
    subprocess.run(site.view.command("mount", "-m", "-t", "tmpfs", "own", f"{site.point}/hidden"), check=True)
    with site.user("cd hidden; echo there; exec sleep 1000") as pid:
        site.fs("start")
        assert (site.fs("stop")[0], Path(f"/proc/{pid}/exe").exists()) == (0, True)


@pytest.mark.parametrize("variable", [PRECAUTION_VARIABLE, SPARED_VARIABLE])
def test_default_spares_users_of_a_manual_mount_and_a_program_that_may_not_be_killed(
    site: Site, variable: str
) -> None:
    site.view.given_s, site.view.variables = 3, {variable: "1"}
    subprocess.run(site.view.command("mount", "-m", site.device, str(site.point)), check=True)
    with site.user() as pid:
        assert (site.fs("stop")[0], Path(f"/proc/{pid}/exe").exists()) == (150, True)


def test_device_whose_name_is_gone_is_still_known(site: Site) -> None:
    name, other = site.point.parent / "disk", site.point.parent / "other"
    other.mkdir(parents=True)
    name.symlink_to(site.device)
    assert site.fs("start", device=str(name))[0] == 0
    subprocess.run(site.view.command("mount", site.device, str(other)), check=True)
    name.unlink()
    for _ in range(2):
        assert site.fs("stop", force_unmount="0", device=str(name))[0] == 150
    subprocess.run(site.view.command("umount", str(other)), check=True)
    assert site.fs("stop", force_unmount="0", device=str(name)) == (0, "")


def test_device_that_was_unmounted_lazily_is_let_go_when_nobody_uses_it(site: Site) -> None:
    site.fs("start")
    with site.user() as pid:
        subprocess.run(site.view.command("umount", "--lazy", str(site.point)), check=True)
        status, text = site.fs("stop", force_unmount="0")
        if Path("/proc/self/ns/pid").stat().st_ino != HOST_PID_NAMESPACE:  # as under ./run fresh
            assert status == 0  # in a container, the holder could be another node on the same kernel
            return
        assert (status, f"is still in use on {NODE} by sleep (process {pid})" in text) == (150, True)
        assert site.fs("start")[0] == 1
        assert site.fs("stop")[0] == 0


def test_file_system_of_somebody_else_is_left_alone(site: Site) -> None:
    site.point.mkdir(parents=True)
    subprocess.run(site.view.command("mount", "-t", "tmpfs", "another", str(site.point)), check=True)
    assert site.fs("start")[0] == 1
    status, text = site.fs("stop", force_unmount="1")
    assert (status, f"another on {site.point} is left alone" in text) == (0, True)
    subprocess.run(site.view.command("umount", str(site.point)), check=True)


def test_file_system_that_became_read_only_has_failed(site: Site) -> None:
    site.fs("start")
    subprocess.run(site.view.command("mount", "-o", "remount,ro", str(site.point)), check=True)
    assert site.fs("status")[0] == 1
    assert site.fs("status", options="ro")[0] == 0


def test_full_file_system_is_reported_and_has_not_failed(site: Site) -> None:
    site.fs("start")
    fill = f"head -c 1G /dev/zero >{site.point}/data; test -s {site.point}/data"
    subprocess.run(site.view.command("sh", "-c", fill), check=True, stderr=subprocess.DEVNULL, timeout=60)
    status, text = site.fs("status", 20)
    assert (status, text.startswith("warning: fs:one: "), f"{site.point} is " in text) == (0, True, True)
    assert text.splitlines()[-1] == FULL_DISK


def test_checked_file_system_is_mounted(site: Site) -> None:
    status, text = site.fs("start", force_fsck="1", fstype="ext4")
    assert status == 0
    assert text.startswith(f"{site.device} checked: ")


@pytest.mark.parametrize(
    ("parameters", "status"),
    [
        ({"device": "/nonexistent"}, 5),
        ({"device": "/dev/null"}, 2),
        ({"device": "UUID=there-is-none"}, 5),
        ({"fstype": "iso9660"}, 2),
        ({"mountpoint": "srv"}, 2),
    ],
)
def test_unmountable_device_is_refused(site: Site, parameters: dict[str, str], status: int) -> None:
    assert site.fs("start", **parameters)[0] == status


def test_directory_appears_at_another_place(tmp_path: Path, view: View) -> None:
    (tmp_path / "source").mkdir()
    (tmp_path / "source/page").write_text("hello")
    places = {"source": str(tmp_path / "source"), "mountpoint": str(tmp_path / "www")}
    assert view.agent("bind-mount", "status", **places)[0] == 7
    assert view.agent("bind-mount", "start", **places)[0] == 0
    page = view.command("cat", str(tmp_path / "www/page"))
    assert subprocess.run(page, capture_output=True, check=True).stdout == b"hello"
    assert view.agent("bind-mount", "recover", **places)[0] == 0
    assert view.agent("bind-mount", "status", **places)[0] == 0
    assert view.agent("bind-mount", "stop", **places)[0] == 0
    assert view.agent("bind-mount", "stop", **places)[0] == 0
    assert view.agent("bind-mount", "status", **places)[0] == 7


def test_users_of_a_bound_directory_are_ended_and_no_others(tmp_path: Path) -> None:
    places = {"source": str(tmp_path / "source"), "mountpoint": str(tmp_path / "www")}
    (tmp_path / "source").mkdir()
    # On the defect that this guards against, everything ends that its agent can see.
    alone = [
        "unshare",
        "--mount",
        "--propagation",
        "private",
        "--pid",
        "--fork",
        "--kill-child",
        "--mount-proc",
    ]
    with fork_server(alone) as server:
        view = View(server, tmp_path)
        view.agent("bind-mount", "start", **places)
        inside, outside = (
            {"name": folder, "command": "/bin/sleep 1000", "directory": str(tmp_path / folder)}
            for folder in ("www", "source")
        )
        assert view.agent("process", "start", **inside)[0] == 0
        assert view.agent("process", "start", **outside)[0] == 0
        assert view.agent("bind-mount", "stop", force_unmount="0", **places)[0] == 1
        assert view.agent("bind-mount", "stop", **places)[0] == 0
        assert view.agent("process", "status", **inside)[0] == 7
        assert view.agent("process", "status", **outside)[0] == 0


@pytest.mark.long
def test_label_is_found_through_udev_if_the_scan_hangs(tmp_path: Path, site: Site) -> None:
    script = f"""mount -t tmpfs none /run; mkdir -p /run/udev/data; touch /run/udev/control
        echo E:ID_FS_LABEL_ENC=known >/run/udev/data/b$(stat -c %Hr:%Lr {site.device})
        cd {tmp_path}; printf '#!/bin/sh\\ntest -b "$7" || exec sleep 60; echo $7' >blkid
        chmod +x blkid; mount --bind blkid /sbin/blkid"""
    subprocess.run(site.view.command("sh", "-ec", script), check=True)
    site.view.given_s = 60
    assert site.fs("start", device="LABEL=known") == (0, f"{site.device} mounted on {site.point}\n")
