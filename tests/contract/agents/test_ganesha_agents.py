"""The NFS agents with a real nfs-ganesha and real clients of it, on disks of their own; in a network of their own."""

import os
import signal
import subprocess
import sys
import time
import uuid
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest
from tests.contract.agents.fork_server import fork_server
from tests.contract.agents.standing import Bench
from tests.corosync.packaged import released_source
from tests.processes.agents import keep_file
from tests.processes.agents.disks import disk
from tests.support.waiting import eventually

from standfast.agents.nfs.ganesha_bus import BUS_VARIABLE
from standfast.linux.distribution import suggest_install
from standfast.wire.paths import paths_under

pytestmark = pytest.mark.skipif(os.geteuid() != 0, reason="only root can mount")

ONE, TWO = "10.1.4.11", "10.1.4.12"  # a client that asks at one of them comes from there, too
OWN = [
    *("unshare", "--mount", "--propagation", "private", "--net", "sh", "-c"),
    f'ip link set lo up; ip address add {ONE} dev lo; ip address add {TWO} dev lo; exec "$@"',
    "sh",
]


class Site(Bench):
    """A node with two file systems, of which the first keeps the memory of its NFS server."""

    def __init__(self, folder: Path, stack: ExitStack) -> None:
        self.agents = stack.enter_context(fork_server(OWN))
        super().__init__(folder, self.agents)
        self.disks = {
            str(folder / name): {
                "name": name,
                "mountpoint": str(folder / name),
                "device": stack.enter_context(disk(folder, name, kind)),
            }
            for name, kind in (("data", "ext4"), ("more", "xfs"))
        }
        self.points = tuple(self.disks)
        for given in self.disks.values():
            assert self.agent("fs", "start", **given)[0] == 0
        stack.callback(self.serve, "stop")

    def serve(self, operation: str, **parameters: str) -> tuple[int | None, str]:
        """Have nfsserver do something."""
        return self.agent("nfsserver", operation, server="ganesha", path=self.points[0], **parameters)

    def share(self, operation: str, target: str, path: str = "", **parameters: str) -> tuple[int | None, str]:
        """Have the nfsclient of this target do something."""
        given = {"name": target, "target": target, "server": "ganesha", "path": path or self.points[0]}
        return self.agent("nfsclient", operation, **given, **parameters)

    def as_released(self, source: Path, kind: str, operation: str, **parameters: str) -> None:
        """Have an agent of the source in this folder do something."""
        (agent,) = source.glob(f"src/standfast/agents/**/{kind}.py")
        given = self.environment(kind, server="ganesha", path=self.points[0], **parameters)
        own = {
            "PYTHONPATH": str(source / "src"),
            "PYTHONSAFEPATH": "1",
            BUS_VARIABLE: f"unix:path={self.folder}/none",  # else the server looks for the machine's
        }
        command = self.command(sys.executable, str(agent), operation)
        subprocess.run(command, env=given | own, check=True, timeout=60)

    def client(self, program: str, address: str, path: str, *words: str) -> tuple[int, str]:
        """Run a program of a client that comes from this address; returns its exit code and what it printed."""
        done = subprocess.run(
            self.command(program, *words, f"nfs://{address}{path}?version=4"),
            capture_output=True,
            text=True,
            timeout=60,
            check=False,
        )
        return done.returncode, done.stdout

    def write(self, address: str, path: str) -> int:
        """Have a client write a file with a few words; returns its exit code. libnfs 4.0 cannot write more at once."""
        source = self.folder / "source"
        source.write_text("row")
        return self.client("nfs-cp", address, path, str(source))[0]

    def files(self, address: str, path: str = "") -> list[str] | None:
        """The names that a client sees in an exported folder; None where it may not look."""
        status, text = self.client("nfs-ls", address, path or self.points[0])
        names = sorted(line.split()[-1] for line in text.splitlines())
        return None if status else [name for name in names if name not in {".clumanager", "lost+found"}]

    @property
    def pid(self) -> int:
        """The server's process, as the daemon finds it, which watches for its end."""
        note = Path(paths_under(str(self.folder)).get_resource_pid_file("nfsserver:one"))
        return int(note.read_text().split()[0])


@pytest.fixture(name="site")
def _site(tmp_path: Path) -> Iterator[Site]:
    with ExitStack() as stack:
        yield Site(tmp_path, stack)


def test_file_system_that_is_exported_no_longer_is_free_while_the_server_continues(site: Site) -> None:
    data, more = site.points
    site.serve("start")
    for path in site.points:
        assert site.share("start", "*", path, options="rw,no_root_squash") == (0, "")
        assert site.write(ONE, f"{path}/file") == 0
    assert site.share("stop", "*", more) == (0, "")
    assert site.agent("fs", "stop", **site.disks[more])[0] == 0
    assert (site.files(ONE, more), site.files(ONE, data)) == (None, ["file"])


def test_exports_ignore_outdated_uuids_in_the_blkid_cache(site: Site) -> None:
    directory = site.folder / "blkid"
    directory.mkdir()
    subprocess.run(site.command("mount", "--mkdir", "--bind", str(directory), "/run/blkid"), check=True)
    site.serve("start")
    outdated = uuid.uuid4()
    for path, given in site.disks.items():
        device = Path(given["device"])
        # libblkid trusts an entry for two seconds.
        tags = f'DEVNO="{device.stat().st_rdev:#06x}" TIME="{time.time():.6f}" UUID="{outdated}" TYPE="ext4"'
        (directory / "blkid.tab").write_text(f"<device {tags}>{device}</device>\n")
        assert site.share("start", "*", path, options="rw,no_root_squash") == (0, "")
        assert site.write(ONE, f"{path}/file") == 0


def test_one_client_continues_when_another_is_shut_out(site: Site) -> None:
    site.serve("start")
    for target in (ONE, TWO):
        assert site.share("start", target, options="rw,no_root_squash,insecure") == (0, "")
    assert site.write(TWO, f"{site.points[0]}/file") == 0
    keep = site.command(sys.executable, keep_file.__file__)
    kept = str(site.folder / "kept")
    subprocess.run([*keep, "open", TWO, f"{site.points[0]}/file", kept], check=True, timeout=60)
    assert site.share("stop", ONE) == (0, "")
    assert (site.files(ONE), site.files(TWO)) == (None, ["file"])
    read = subprocess.run([*keep, "read", TWO, kept], check=True, capture_output=True, text=True, timeout=60)
    assert read.stdout == "row"
    assert (site.share("status", ONE)[0], site.share("status", TWO)[0]) == (7, 0)


def test_options_change_in_place(site: Site) -> None:
    site.serve("start")
    site.share("start", ONE, options="ro")
    assert site.share("reconfig", ONE, options="rw,no_root_squash")[0] == 0
    assert site.write(ONE, f"{site.points[0]}/file") == 0


def test_client_that_may_only_read_does_not_write(site: Site) -> None:
    site.serve("start")
    site.share("start", ONE, options="no_root_squash")
    assert site.write(ONE, f"{site.points[0]}/file") != 0
    assert site.files(ONE) == []


def test_file_that_changed_on_the_node_is_served_whole(site: Site) -> None:
    site.serve("start")
    site.share("start", ONE)
    change = "echo old >file; chmod 644 file", "echo longer >file"
    for text, command in zip(("old\n", "longer\n"), change, strict=True):
        subprocess.run(site.command("sh", "-c", f"cd {site.points[0]}; {command}"), check=True, timeout=60)
        assert site.client("nfs-cat", ONE, f"{site.points[0]}/file") == (0, text)


def test_server_that_was_killed_starts_again_with_its_exports(site: Site) -> None:
    site.serve("start")
    site.share("start", ONE)
    os.kill(site.pid, signal.SIGKILL)
    assert eventually(lambda: site.serve("status")[0] == 7)
    assert site.share("status", ONE)[0] == 7
    assert site.serve("recover")[0] == 0
    assert site.share("status", ONE)[0] == 0
    assert site.files(ONE) == []
    assert site.serve("stop")[0] == 0
    assert site.serve("start")[0] == 0
    assert (site.share("status", ONE)[0], site.files(ONE)) == (7, None)


def test_server_that_does_not_listen_is_killed_rather_than_left_with_its_exports(site: Site) -> None:
    site.serve("start")
    site.share("start", ONE)
    os.kill(site.pid, signal.SIGSTOP)
    site.given_s = 12
    status, text = site.share("stop", ONE)
    assert (status, "which still exports" in text) == (0, True)
    assert site.serve("status")[0] == 7


def adapt_to_ganesha_6(source: Path) -> None:
    """Let the oldest release start that version without CAP_SYS_RESOURCE, and read its list of exports."""
    for module in source.glob("src/standfast/agents/ganesha*.py"):
        text = module.read_text().replace("Export {number:5d} ", " {number:5d} pseudo ")
        module.write_text(text.replace("_CORE_PARAM {{", "_CORE_PARAM {{ Allow_Set_Io_Flusher_Fail = true;"))


def test_server_that_the_oldest_release_has_started_continues_with_today_s_agents(site: Site) -> None:
    data, more = site.points
    source = released_source(site.folder / "released")
    adapt_to_ganesha_6(source)
    site.as_released(source, "nfsserver", "start")
    site.as_released(source, "nfsclient", "start", name=ONE, target=ONE)
    pid = site.pid
    assert (site.serve("status"), site.serve("start")) == ((0, ""),) * 2
    status, output = site.share("status", ONE)
    assert (status, '"state":"exported"' in output) == (0, True)
    assert site.share("start", TWO) == (0, "")
    assert site.share("start", TWO, more) == (0, "")
    assert (site.files(ONE), site.files(TWO), site.files(TWO, more)) == ([], [], [])
    refused = site.share("start", "*", "/proc/sys")
    assert (refused[0], "cannot export /proc/sys: " in refused[1]) == (1, True)
    for target, path in ((ONE, data), (TWO, more), ("*", "/proc/sys")):
        assert site.share("stop", target, path) == (0, "")
    assert site.agent("fs", "stop", **site.disks[more])[0] == 0
    assert (site.files(ONE), site.files(TWO), site.files(TWO, more)) == (None, [], None)
    assert site.pid == pid
    assert (site.serve("stop"), site.serve("status")[0]) == ((0, ""), 7)


@pytest.mark.parametrize(
    ("given", "status", "reason"),
    [
        ({"options": "rw,subtree_check"}, 2, 'does not support the option "subtree_check"'),
        ({"path": "/proc/sys"}, 1, "cannot export /proc/sys: "),
        ({"target": "nobody.invalid"}, 1, 'cannot resolve target "nobody.invalid"'),
        ({"server": "ganesh"}, 2, 'server "ganesh" is not one of: kernel ganesha'),
    ],
)
def test_export_that_cannot_be_is_refused_and_the_others_stay(
    site: Site, given: dict[str, str], status: int, reason: str
) -> None:
    site.serve("start")
    site.share("start", ONE)
    usual = {"name": "bad", "target": TWO, "path": site.points[0], "server": "ganesha"}
    refused = site.agent("nfsclient", "start", **(usual | given))
    assert (refused[0], reason in refused[1], refused[1].count("\n")) == (status, True, 1), refused
    skipped = f"nfsclient:bad cannot have started, so there is nothing to stop: {reason}\n"
    assert site.agent("nfsclient", "stop", **(usual | given)) == (0, skipped if "server" in given else "")
    assert (site.files(ONE), site.files(TWO)) == ([], None)


def test_package_that_is_missing_is_named(site: Site) -> None:
    (folder,) = Path("/usr/lib").glob("*/ganesha")
    subprocess.run(site.command("mount", "-t", "tmpfs", "none", str(folder)), check=True, timeout=60)
    site.serve("start")
    status, text = site.share("start", ONE)
    assert (status, suggest_install("nfs-ganesha nfs-ganesha-vfs", "install it with: ") in text) == (5, True)


def test_node_has_one_server_only(site: Site) -> None:
    assert site.serve("start")[0] == 0
    refused = site.serve("start", name="two")
    assert (refused[0], "a node can have only one nfsserver" in refused[1]) == (1, True)
    assert site.serve("stop", name="two") == (0, "")
    assert site.serve("status") == (0, "")


def test_server_of_the_machine_is_not_taken_for_the_resource_s(site: Site) -> None:
    site.serve("start")
    other = site.folder / "other"
    other.mkdir()
    refused = Bench(other, site.agents).agent("nfsserver", "start", server="ganesha", path=site.points[1])
    assert (refused[0], "another NFS server is running on this node" in refused[1]) == (1, True)
    assert site.serve("status") == (0, "")
