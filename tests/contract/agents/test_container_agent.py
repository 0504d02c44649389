"""podman with real containers, in a view of files where it has images, containers and state of its own.

Docker has the same agent, and a stand-in in test_guest_agents.py.
"""

import json
import os
import signal
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest
from tests.contract.agents.fork_server import ForkServer, fork_server
from tests.contract.agents.standing import Bench
from tests.support.podman_host import HOST, IMAGE, USR
from tests.support.waiting import eventually

from standfast.linux.process_table import read_start_time
from standfast.wire.paths import paths_under

pytestmark = pytest.mark.skipif(os.geteuid() != 0, reason="only root can mount")

OWN = (
    "unshare",
    "--mount",
    "--propagation",
    "private",
    "sh",
    "-ec",
    'mount -t tmpfs none /run; exec "$0" "$@"',
)
POLITE = "/bin/sh -c 'trap \"echo bye >/srv/last; exit\" TERM; while :; do sleep 1000 & wait; done'"


@pytest.fixture(name="apart", scope="module")
def _apart(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ForkServer]:
    with fork_server((*OWN, *HOST, str(tmp_path_factory.mktemp("podman")))) as server:
        yield server


@pytest.fixture(name="bench")
def _bench(tmp_path: Path, apart: ForkServer) -> Iterator[Bench]:
    bench = Bench(tmp_path, apart)
    yield bench
    bench.agent("podman", "stop", name="web", shutdown_wait="0")


def web(bench: Bench, **more: str) -> dict[str, str]:
    """The parameters of a container that says good-bye in the bench's folder when it is told to end."""
    options = f"{USR} --volume {bench.folder}:/srv"
    return {"name": "web", "image": IMAGE, "run_opts": options, "run_cmd": POLITE, **more}


def noted(bench: Bench) -> Path:
    """The file that names the container's process."""
    return Path(paths_under(str(bench.folder)).get_resource_pid_file("podman:web"))


def kill(bench: Bench, *, watcher: bool = False) -> None:
    """Kill the container's first process, and before it the one that would tell Podman."""
    pid = int(noted(bench).read_text().split()[0])
    parent = int(Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[1])
    for each in (parent, pid) if watcher else (pid,):
        os.kill(each, signal.SIGKILL)
    assert eventually(lambda: read_start_time(pid) is None)


def test_container_is_recreated_checked_and_removed(bench: Bench) -> None:
    given = web(bench, monitor_cmd="/bin/test -d /srv")
    assert bench.agent("podman", "status", **given) == (7, "podman:web: container web is not running\n")
    assert bench.agent("podman", "stop", **given) == (0, "")
    assert bench.agent("podman", "start", **given) == (0, "container web is running\n")
    assert bench.agent("podman", "start", **given) == (0, "container web is running\n")
    assert bench.agent("podman", "status", 10, **given) == (0, "")
    status, text = bench.agent("podman", "status", 10, **given | {"monitor_cmd": "/bin/test -f /srv"})
    assert (status, text) == (1, 'podman:web: "podman exec web /bin/test ..." failed: exit 1\n')
    assert bench.agent("podman", "stop", **given) == (0, "")
    assert ((bench.folder / "last").read_text(), noted(bench).exists()) == ("bye\n", False)


@pytest.mark.parametrize("watcher", [False, True], ids=["alone", "with its watcher"])
def test_container_that_is_killed_does_not_run_and_is_started_again(bench: Bench, watcher: bool) -> None:
    given = web(bench)
    bench.agent("podman", "start", **given)
    kill(bench, watcher=watcher)
    assert bench.agent("podman", "status", **given)[0] == 7
    assert bench.agent("podman", "start", **given)[0] == 0
    assert bench.agent("podman", "status", **given) == (0, "")


def test_nobody_but_the_cluster_starts_a_container_again(bench: Bench) -> None:
    given = web(bench)
    given["run_opts"] += " --restart=always --rm"
    assert bench.agent("podman", "start", **given)[0] == 0
    words = bench.command("podman", "container", "inspect", "web")
    found = json.loads(subprocess.run(words, check=True, capture_output=True, timeout=60).stdout)[0]
    assert found["HostConfig"]["RestartPolicy"]["Name"] in {"", "no"}
    kill(bench)
    ended = "podman:web: container web is not running; it exited with status 137\n"
    assert eventually(lambda: bench.agent("podman", "status", **given) == (7, ended))


def test_container_that_podman_has_lost_from_sight_is_ended(bench: Bench) -> None:
    given = web(bench)
    bench.agent("podman", "start", **given)
    pid = int(noted(bench).read_text().split()[0])
    # An empty store: what there is after a change of storage.conf.
    elsewhere = 'sed -i \'s|^graphroot.*|graphroot = "/run/other"|; s|^runroot.*|runroot = "/run/some"|\''
    subprocess.run(
        bench.command(
            "sh", "-ec", f"cp -r /etc/containers /run/kept; {elsewhere} /etc/containers/storage.conf"
        ),
        check=True,
        timeout=60,
    )
    try:
        assert bench.agent("podman", "stop", **given) == (0, "")
        assert not Path(f"/proc/{pid}/exe").exists()
    finally:
        subprocess.run(bench.command("cp", "-rT", "/run/kept", "/etc/containers"), check=True, timeout=60)


def test_container_that_ends_at_once_has_not_started(bench: Bench) -> None:
    patient = bench.programs / "podman"  # "at once" is before the agent looks, however busy the machine is
    patient.write_text(
        '#!/bin/sh\n/usr/bin/podman "$@" || exit\n[ "$1" != run ] || /usr/bin/podman wait web >/dev/null\n'
    )
    patient.chmod(0o755)
    status, text = bench.agent("podman", "start", **web(bench, run_cmd="/bin/sh -c 'exit 3'"))
    assert (status, text.endswith("; see: podman logs web\n")) == (1, True)


def test_image_that_is_missing_is_named(bench: Bench) -> None:
    status, text = bench.agent("podman", "start", **web(bench, image="other:1"))
    assert status == 1
    assert text.startswith('podman:web: image "other:1" is not on this node and cannot be pulled: ')
    assert text.endswith("; run on every node: podman pull other:1\n")


def test_name_that_only_the_storage_has_is_freed(bench: Bench) -> None:
    script = f"""cd "$(podman info --format '{{{{.Store.GraphRoot}}}}')"; podman create --name web {IMAGE} true
        rm -f libpod/bolt_state.db db.sql; ! podman container exists web"""
    subprocess.run(bench.command("sh", "-ec", script), check=True, timeout=60)
    assert bench.agent("podman", "start", **web(bench)) == (0, "container web is running\n")
