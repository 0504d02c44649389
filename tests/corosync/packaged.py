"""Standfast as people install it on booted machines: with the commands that the pages give, typed as they stand there."""

import base64
import re
import subprocess
import sys
import sysconfig
from collections.abc import Sequence
from pathlib import Path

from tests.corosync.booted import KEY, ROOT, BootedMachine
from tests.manual.pages import read_example
from tests.support.releases import COMMITS, extract_release

LIBRARIES = "/var/lib/libraries"
TYPED_S_MAX = 400.0  # pip compiles a whole package, beside everything else that the suite does
OFFLINE = {
    # There is no package index: what Standfast needs comes from our own environment, and Debian's packages are there.
    "/etc/pip.conf": "[global]\nno-index = true\nno-build-isolation = false\n",  # false: it does not isolate
    "/etc/apt/apt.conf.d/99offline": 'APT::Get::Upgrade "false";\n',
    f"/opt/standfast/lib/python{sys.version_info.major}.{sys.version_info.minor}/site-packages/ours.pth": LIBRARIES,
}

WORKER = "#!/bin/sh\necho started >>/var/log/worker.starts\nexec sleep infinity\n"
APT = "/etc/apt/apt.conf.d/99offline"
YES = 'APT::Get::Assume-Yes "true";\nAPT::Install-Recommends "false";\n'
WITH_MANUALS = (
    "path-include /usr/share/man/*\npath-include /usr/share/doc/*\n"  # images of containers leave them out
)

SCP = """#!/bin/sh
# scp -p FILE... root@NODE:FOLDER; nothing listens for it on these machines, so the test carries the files over.
for word; do case $word in /*) echo "$word" ;; esac; done | tar -cPf /root/sent.tar -T -
"""


def released_source(folder: Path) -> Path:
    """Create a directory with the source of the oldest release."""
    return extract_release(min(COMMITS), folder)


def prepare_machine(machine: BootedMachine, packages: dict[str, Path]) -> None:
    """Set up a machine as Debian does, with packages in these directories."""
    machine.install_system()
    machine.put(APT, YES + OFFLINE[APT])
    machine.put("/etc/dpkg/dpkg.cfg.d/zz-manuals", WITH_MANUALS)
    machine.put("/root/worker", WORKER, 0o755)
    for folder, package in packages.items():
        machine.put(f"{folder}/{package.name}", package.read_bytes())


def type_in(machine: BootedMachine, block: str, folder: str = str(ROOT)) -> str:
    """Run a block of commands in a folder of the machine, as root does; each has to succeed."""
    return machine.must("bash", "-ec", f"cd {folder}\n{block}", timeout_s=TYPED_S_MAX)


def check_new_service(creator: BootedMachine, runner: BootedMachine) -> None:
    """Create a service on one node, run it on another, and delete it there."""
    address = "10.77.0.151"
    create = f"standfast service create extra requires=quorum --wait --resource ip address={address}/24"
    type_in(creator, f"{create}\nclusvcadm -d extra\nclusvcadm -e extra -m {runner.name}", "/root")
    assert address in runner.must("ip", "address")
    type_in(runner, "standfast service delete extra --yes --wait", "/root")
    assert address not in runner.must("ip", "address")


def install(machines: Sequence[BootedMachine], checkout: str = str(ROOT)) -> None:
    """Install the package from a checkout, as docs/start/installation.md says.

    They are typed on the first machine, and the others get what came of it: pip would do half a minute's work on each.
    """
    ours = [
        str(path) for path in Path(sysconfig.get_path("purelib")).iterdir() if not path.name.startswith("pip")
    ]
    for machine in machines:
        machine.must(
            "mkdir", "-p", LIBRARIES, "/etc/cluster"
        )  # the last line of those steps; the host may have none
        for path, text in OFFLINE.items():
            machine.write(path, text)
        machine.must("ln", "-s", "-t", LIBRARIES, *ours)
        machine.must("ln", "-sf", "-t", "/usr/local/bin", str(Path(sys.executable).resolve()))  # python3.15
    first, *others = machines
    type_in(first, read_example("install-with-pip"), checkout)
    for other in others:
        subprocess.run(("cp", "-a", first.seen("/opt/standfast"), other.seen("/opt")), check=True)


def install_units(machine: BootedMachine) -> None:
    """Bring the units to where systemd looks, as docs/start/installation.md says."""
    type_in(machine, read_example("install-units"))


def configure(machine: BootedMachine, conf: str) -> None:
    """Write cluster.conf and the key."""
    machine.write("/etc/cluster/cluster.conf", conf)
    machine.write("/etc/cluster/authkey", KEY, 0o600)


def carry(sender: BootedMachine, receiver: BootedMachine) -> None:
    sent = base64.b64decode(sender.must("base64", "/root/sent.tar"))
    receiver.write("/root/sent.tar", sent)
    receiver.must("tar", "-xPpf", "/root/sent.tar")


def warned(block: str) -> str:
    """The check ends with 1 where there is a warning, as there is of a person who has to fence."""
    return re.sub(r"(?m)^standfast (config )?check", r"\g<0> || [ $? = 1 ]", block)
