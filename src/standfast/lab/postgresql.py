"""Gives the nodes of a lab Debian's PostgreSQL, ready for `standfast service adopt postgresql --replicas`.

The programs are the host's. The configuration, data and logs are private to each node.
"""

import os
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from standfast.errors import StandfastError
from standfast.lab.cluster import Lab, Node, fetch_pairing_code
from standfast.lab.isolation import find_namespace_problem
from standfast.lab.layout import POSTGRESQL_DIRECTORIES

COMMAND_S_MAX = 300.0

_CREATE_SERVER = """
chown postgres: "$@"
pg_createcluster {version} main --locale C.UTF-8 --start -- --no-sync --wal-segsize=1
"""
_ALLOW_CLIENTS = """
echo "host all postgres samenet trust" >>/etc/postgresql/{version}/main/pg_hba.conf
pg_ctlcluster {version} main reload
"""


def find_version() -> int:
    """Return the newest major version that the host has installed. Raises StandfastError."""
    programs = Path("/usr/lib/postgresql").glob("[0-9][0-9]/bin/postgres")
    if (version := max((int(path.parts[-3]) for path in programs), default=0)) < 15:
        raise StandfastError(
            "PostgreSQL 15 or later is not installed; run as root: apt-get install postgresql",
            code="lab-not-started",
        )
    return version


def require_host_support(*, isolated: bool) -> None:
    """Raise StandfastError unless the host can run the servers."""
    find_version()
    if os.geteuid() != 0:
        raise StandfastError("--postgres requires root, to switch users; use sudo", code="lab-not-started")
    if problem := find_namespace_problem() if isolated else "--no-namespaces was given":
        raise StandfastError(
            f"--postgres needs namespaces, which are not available ({problem})", code="lab-not-started"
        )


def create_servers(lab: Lab) -> None:
    """Start a new server on each node, as Debian's package does, and pair the first node with the others.

    The first node's server trusts the lab's clients. Raises StandfastError.
    """
    layout, version = lab.layout(), find_version()
    if not layout.isolated:  # the scripts would change the host's own server
        raise StandfastError(f"--postgres needs namespaces ({layout.fallback})", code="lab-not-started")
    first, *others = (lab.node(machine.name) for machine in layout.machines)
    directories = [f"/{name}" for name in POSTGRESQL_DIRECTORIES]

    def prepare_node(node: Node) -> None:
        script = _CREATE_SERVER + (_ALLOW_CLIENTS if node is first else "")
        _run(node, "sh", "-ec", script.format(version=version), "sh", *directories)

    with ThreadPoolExecutor() as pool:
        list(pool.map(prepare_node, (first, *others)))
    for node in others:
        relay = (sys.executable, "-m", "standfast.console.nodes.relay")
        _run(first, *relay, "pair", node.name, text=fetch_pairing_code(node))


def build_adopt_command(lab: Lab) -> tuple[str, ...]:
    """Return the command that replicates the first node's server to all other nodes."""
    replicas = ",".join(machine.name for machine in lab.layout().machines[1:]) or "NODE"
    address = lab.network.service_address
    return ("standfast", "service", "adopt", "postgresql", "--replicas", replicas, "--address", address)


def _run(node: Node, *words: str, text: str | None = None) -> None:
    try:
        done = node.run(words, text=text, timeout_s=COMMAND_S_MAX)
        problem = (done.stderr.strip() or f"exit status {done.returncode}") if done.returncode else ""
    except subprocess.TimeoutExpired:
        problem = f"timed out after {COMMAND_S_MAX:.0f} s"
    if problem:
        raise StandfastError(f"{node.name}: cannot set up PostgreSQL: {problem}", code="lab-not-started")
