"""The machines on which a sample is made, and on which the checkout later starts from it."""

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from msgspec.structs import replace
from tests.corosync.machines import Machine, short_folder
from tests.support.lab_logs import report_lab_logs

from standfast.lab import starting
from standfast.lab.cluster import Lab, LabOptions, build_lab_layout

NODES = ("vapp1", "vapp2", "vapp3")
POWER_SOCKET = "/etc/init.d/power.sock"  # a link to the lab's, so that cluster.conf has no temporary path
SCRIPT = """#!/bin/sh
marker=/run/$(basename "$0").running
case "$1" in
start) touch "$marker" ;;
stop) rm -f "$marker" ;;
status) test -e "$marker" ;;
esac
"""


@contextmanager
def open_sample_lab(nodes: int = len(NODES)) -> Iterator[tuple[Machine, ...]]:
    """Yield machines with their own PostgreSQL directories and the services' scripts. Nothing runs on them yet."""
    with short_folder() as folder:
        options = LabOptions(
            directory=folder, nodes=nodes, corosync=True, start_daemons=False, postgresql=True
        )
        layout = replace(build_lab_layout(options), agents=False)
        with Lab(folder, starting.start(layout, lambda _text: None)) as lab, report_lab_logs(folder):
            machines = tuple(Machine(lab, name) for name in NODES[:nodes])
            for machine in machines:
                (machine.root / Path(POWER_SOCKET).relative_to("/")).symlink_to(lab.place.power_socket)
                for service in ("web", "mail", "batch", "db"):
                    script = machine.root / "etc/init.d" / service
                    script.write_text(SCRIPT)
                    script.chmod(0o755)
            yield machines
