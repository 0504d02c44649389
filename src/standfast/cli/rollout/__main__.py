"""Runs this node's turn in a rollout. The daemon starts it with the node name and the boot ID.

All modules are imported before the operator's command runs, because that command may replace Standfast's files.
"""

import fcntl
import os
import sys
from contextlib import suppress
from pathlib import Path

from standfast.cli.rollout.cluster_client import ClusterClient
from standfast.cli.rollout.operator_command import open_log
from standfast.cli.rollout.turn import NodeRolloutRunner
from standfast.operations.daemon_client import make_daemon_client
from standfast.wire.paths import PREFIX_VARIABLE, paths_under


def main(name: str, boot: str) -> None:
    """Wait for any instance that an earlier daemon started, then run the remaining steps."""
    prefix = os.environ.get(PREFIX_VARIABLE, "")
    with suppress(OSError):  # reported later, when the command is run
        os.dup2(open_log(prefix), sys.stderr.fileno())
    lock = os.open(Path(paths_under(prefix).run_dir, "rollout.lock"), os.O_RDWR | os.O_CREAT, 0o600)
    fcntl.flock(lock, fcntl.LOCK_EX)
    NodeRolloutRunner(ClusterClient(make_daemon_client(os.environ)), os.environ, name, boot).run()


if __name__ == "__main__":
    main(*sys.argv[1:])
