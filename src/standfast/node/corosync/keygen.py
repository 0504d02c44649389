"""standfast cluster keygen: creates the cluster key. All nodes share the key, and anyone who has it can join the cluster.

Source: corosync-keygen(8).
"""

import sys
from contextlib import suppress
from pathlib import Path

from standfast.command_line.declaration import Argument, Command, Invocation
from standfast.command_line.dispatch import run_program
from standfast.conf.messaging import KEYFILE_DEFAULT
from standfast.conf.model import Cluster
from standfast.errors import StandfastError
from standfast.node.corosync.corosync_process import get_key_path, make_key, read_cluster
from standfast.node.corosync.running_corosync import find_corosync_process, read_corosync_identity
from standfast.this_machine.node_settings import find_node_name
from standfast.wire.paths import PREFIX_VARIABLE, paths_under

PROGRAM = "standfast cluster keygen"


@Command(
    PROGRAM,
    Argument("[<file>]", f"The key file (default: as in cluster.conf, or {KEYFILE_DEFAULT})", convert=Path),
)
def main(args: Invocation) -> int:
    """Create the key and explain how to distribute it. Raises StandfastError."""
    prefix = args.environ.get(PREFIX_VARIABLE, "")
    cluster = _try_load_cluster_conf(Path(paths_under(prefix).cluster_conf))
    path = args.file or (Path(prefix + KEYFILE_DEFAULT) if cluster is None else get_key_path(cluster))
    try:
        make_key(path)
    except OSError as failure:
        args.print_error(f"{path}: {failure.strerror or failure}; free disk space, or run as root")
        return 1
    args.out.write(render_key_instructions(path.absolute(), cluster, find_node_name(args.environ)))
    if (
        not prefix
        and cluster is not None
        and path.absolute() == get_key_path(cluster)
        and _is_cluster_running(cluster)
    ):
        args.out.write(
            "corosync still uses the old key. Restart no node until every node has the new key and you have run,\n"
            "on one node: corosync-cfgtool -R\n"
        )
    return 0


def _is_cluster_running(cluster: Cluster) -> bool:
    with suppress(OSError, StandfastError):
        if running := find_corosync_process():
            with running:
                return read_corosync_identity(running).cluster == cluster.name
    return False


def render_key_instructions(path: Path, cluster: Cluster | None, hostname: str) -> str:
    """Return the instructions for copying a new key to every other node."""
    own = {hostname.lower(), hostname.lower().partition(".")[0]}
    names = [] if cluster is None else [node.name for node in cluster.nodes]
    others = [name for name in names if own.isdisjoint({name.lower(), name.lower().partition(".")[0]})]
    lines = [f"scp -p {path} root@{name}:{path}" for name in others or ["NODE"]]
    return (
        f"{path}: created a new key, readable only by root. Anyone who has it can join the cluster and read "
        "its traffic.\nIt must be the same on every node. Copy it:\n"
        + "".join(f"   {line}\n" for line in lines)
    )


def _try_load_cluster_conf(path: Path) -> Cluster | None:
    """Return this node's configuration, or None if cluster.conf is missing or invalid."""
    try:
        return read_cluster(path)
    except StandfastError:
        return None


if __name__ == "__main__":
    sys.exit(run_program(PROGRAM))
