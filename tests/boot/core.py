"""A boot server in namespaces of its own, with the paths that it has on a real machine, and a cable to one client."""

import os
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from functools import cache
from pathlib import Path
from subprocess import CompletedProcess

from tests.support.lab_logs import report_log_files

from standfast.boot.loader_programs import obtain_boot_loaders
from standfast.boot.site.settings import Site

PROGRAM = str(Path(sys.prefix) / "bin" / "standfast")
OWN = ("/var/log/journal", "/etc/cluster", "/etc/exports.d", "/var/lib/standfast", "/run/standfast", "/srv")
NETWORK = "10.1.4.0/24"

_BEGIN = f"""
set -e
mount --make-rprivate /
for folder in {" ".join(OWN)}; do mkdir -p $folder; mount -t tmpfs none $folder; done
[ ! -e /root/.bashrc ] || mount --bind /dev/null /root/.bashrc # each SSH command would run it
ip link set lo up
echo ready
read -r _
"""
"""What `init` writes elsewhere is told to it: `--tftp` and its like."""


class Core:
    """The boot server's machine; `client` is another one at the end of its cable."""

    def __init__(self, pid: int, client: int) -> None:
        self._pid = pid
        self._client = client

    def run(self, *words: str, given: str = "") -> CompletedProcess[str]:
        """Run a command on the boot server."""
        return _enter(self._pid, words, given)

    def start(self, *words: str) -> subprocess.Popen[bytes]:
        """Start a program there, which the caller ends; it writes what goes wrong to the test's own output."""
        return subprocess.Popen((*_into(self._pid), *words), env=_ENVIRONMENT, stdin=subprocess.DEVNULL)

    def boot(self, *words: str) -> CompletedProcess[str]:
        """Run `standfast boot ...` there."""
        return self.run(PROGRAM, "boot", *words)

    def must(self, *words: str) -> str:
        """Run `standfast boot ...`, which has to succeed, and return what it prints."""
        done = self.boot(*words)
        assert done.returncode == 0, done.stdout + done.stderr
        return done.stdout

    def read(self, path: str) -> bytes:
        """Return a file of the boot server."""
        return Path(f"/proc/{self._pid}/root{path}").read_bytes()

    def path(self, path: str) -> Path:
        """Return where a file of the boot server is to be found from here."""
        return Path(f"/proc/{self._pid}/root{path}")

    def from_client(self, *words: str, given: str = "") -> CompletedProcess[str]:
        """Run a command on the client."""
        return _enter(self._client, words, given)


def reason_against() -> str:
    """Why there can be no such machine here, "" where there can."""
    return "" if os.geteuid() == 0 else "only root can make a boot server's namespaces"


@contextmanager
def boot_server() -> Iterator[Core]:
    """A machine that can become a boot server, until the block ends; then all that it started is gone."""
    with _machine() as core, _machine() as client:
        cable = ("link", "add", "eth0", "type", "veth", "peer", "name", "eth0", "netns", str(client))
        for pid, words in (
            (core, cable),
            (core, ("address", "add", "10.1.4.1/24", "dev", "eth0")),
            (core, ("link", "set", "eth0", "up")),
            (client, ("address", "add", "10.1.4.99/24", "dev", "eth0")),
            (client, ("link", "set", "eth0", "up")),
        ):
            subprocess.run(("nsenter", "--target", str(pid), "--net", "ip", *words), check=True)
        for pid in (core, client):
            for path, data in loaders().items():
                file = Path(f"/proc/{pid}/root{path}")
                file.parent.mkdir(parents=True, exist_ok=True)
                file.write_bytes(data)
        server = Core(core, client)
        with report_log_files(server.path("/run/standfast/boot"), "*.log"):
            yield server


@cache
def loaders() -> dict[str, bytes]:
    """The boot loaders, fetched by this machine: those in namespaces reach no package index."""
    site = Site(
        network=NETWORK, address="10.1.4.1", interface="eth0", domain="x", tftp="/srv/tftp", www="/srv/www"
    )
    return obtain_boot_loaders(site)


@contextmanager
def _machine() -> Iterator[int]:
    """Yield the first process of new namespaces, as this machine counts."""
    words = (
        "setpriv",
        "--pdeathsig",
        "KILL",
        "unshare",
        "--mount",
        "--net",
        "--pid",
        "--fork",
        "--kill-child",
    )
    process = subprocess.Popen(
        (*words, "--mount-proc", "bash", "-c", _BEGIN),
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        text=True,
    )
    try:
        assert process.stdout is not None
        assert process.stdout.readline() == "ready\n"
        children = Path(f"/proc/{process.pid}/task/{process.pid}/children").read_text().split()
        yield int(children[0])
    finally:
        process.kill()
        process.communicate()


_ENVIRONMENT = {
    "PATH": "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin",
    "HOME": "/root",
    "LANG": "C.UTF-8",
}


def _into(pid: int) -> tuple[str, ...]:
    return ("nsenter", "--target", str(pid), "--mount", "--net", "--pid", "--root", "--wd=/")


def _enter(pid: int, words: tuple[str, ...], given: str = "") -> CompletedProcess[str]:
    return subprocess.run(
        (*_into(pid), *words),
        input=given,
        env=_ENVIRONMENT,
        capture_output=True,
        check=False,
        text=True,
        timeout=100,
    )
