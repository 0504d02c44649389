"""Builds a two-node cluster on this machine and demonstrates failover and fencing.

Every command shown is executed, and its output is real.
"""

import argparse
import os
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Sequence
from pathlib import Path
from types import FrameType

from standfast.devtools.demos.demo_failover import run_failover_demo
from standfast.devtools.demos.demo_output import (
    Narrator,
)
from standfast.devtools.demos.demo_postgresql import run_postgresql_demo
from standfast.devtools.demos.demo_rhcs import RhcsDemo
from standfast.devtools.demos.saved_logs import save_logs_on_failure
from standfast.devtools.emulated.diskless_demo import run_diskless_demo
from standfast.devtools.emulated.storage_demo import run_storage_demo
from standfast.errors import StandfastError
from standfast.lab.cluster import Lab, LabOptions
from standfast.lab.isolation import reexec_as_namespace_root
from standfast.lab.postgresql import require_host_support


def main(argv: Sequence[str]) -> int:
    """Run the demonstration; return 0 if every step succeeded."""
    parser = argparse.ArgumentParser(prog="./run demo", description=__doc__, allow_abbrev=False)
    parser.add_argument("--no-namespaces", action="store_true", help="use loopback addresses only")
    parser.add_argument(
        "--engine",
        choices=("local", "corosync"),
        default="local",
        help="the embedded engine, or corosync 3 as root",
    )
    subject = parser.add_mutually_exclusive_group()
    subject.add_argument(
        "--rhcs", action="store_true", help="a longer tour with the commands of Red Hat Cluster Suite"
    )
    subject.add_argument(
        "--postgres",
        action="store_true",
        help="replicated PostgreSQL through a switchover and a failover; takes about a minute",
    )
    subject.add_argument(
        "--storage",
        action="store_true",
        help="GFS2 through a power loss, on emulated machines; takes a few minutes",
    )
    subject.add_argument(
        "--machines",
        action="store_true",
        help="on emulated machines without disks, which boot from the network; some minutes long",
    )
    options = parser.parse_args(argv)
    narrator = Narrator()
    signal.signal(signal.SIGTERM, _interrupt)
    began = time.monotonic()
    try:
        if (options.machines or options.storage or options.postgres) and os.geteuid() != 0:
            reexec_as_namespace_root()
        if options.postgres:
            require_host_support(isolated=not options.no_namespaces)
        with tempfile.TemporaryDirectory(prefix="standfast-demo-") as directory:
            if options.machines:
                run_diskless_demo(narrator, Path(directory) / "lab")
            elif options.storage:
                run_storage_demo(narrator, Path(directory))
            elif options.postgres:
                run_postgresql_demo(narrator, Path(directory) / "lab", corosync=options.engine == "corosync")
            else:
                wanted = LabOptions(
                    directory=Path(directory) / "lab",
                    nodes=2,
                    isolated=not options.no_namespaces,
                    start_daemons=False,
                    corosync=options.engine == "corosync",
                )
                with Lab.up(wanted, narrator.progress) as lab, save_logs_on_failure(wanted.directory):
                    if options.rhcs:
                        RhcsDemo(narrator, lab).run_steps()
                    else:
                        run_failover_demo(narrator, lab)
            narrator.print_heading("Clean up")
            narrator.print_note("Removed all processes, namespaces and files of the demo.")
    except KeyboardInterrupt:
        print("\ndemo: interrupted; the cluster has been removed", file=sys.stderr)
        return 130
    except (StandfastError, OSError, subprocess.SubprocessError) as failure:
        for line in (failure, *getattr(failure, "__notes__", ())):
            print(f"demo: {line}", file=sys.stderr)
        return 1
    narrator.print_note(f"The demo took {time.monotonic() - began:.1f} s.")
    return 0


def _interrupt(_signal: int, _frame: FrameType | None) -> None:
    raise KeyboardInterrupt


if __name__ == "__main__":
    os.environ.setdefault("PYTHONUNBUFFERED", "1")
    sys.exit(main(sys.argv[1:]))
