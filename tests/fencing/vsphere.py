"""An ESXi host with virtual machines: govmomi's simulator, built from Debian's package."""

import fcntl
import hashlib
import os
import shutil
import ssl
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from tests.fencing.sites import Device, Site, device

GOCODE = Path("/usr/share/gocode")
GOVMOMI = "github.com/vmware/govmomi"
QUICKLY = "-N -l -dwarf=false"  # how it is compiled: as it stands, for nobody's debugger
USER = "root"
SOURCE = Path(__file__).with_suffix(".go")
NEEDS = "needs the packages golang-go and golang-github-vmware-govmomi-dev"


def can_build() -> bool:
    """Whether the simulator can be built here."""
    return shutil.which("go") is not None and (GOCODE / "src" / GOVMOMI).is_dir()


def build(folder: Path) -> Path:
    """Build the simulator: half a minute's work for the first time, and two seconds' later, from Go's own cache.

    Two of us at once take turns, so that the second finds what the first has compiled.
    """
    program = folder / "vsphere"
    # With cgo, Debian's compiled standard library fits as it is; without the collector, the compiler works less.
    environment = {"GOPATH": f"{folder}:{GOCODE}", "GO111MODULE": "off", "CGO_ENABLED": "1", "GOGC": "400"}
    command = ("go", "build", f"-gcflags={GOVMOMI}/...={QUICKLY}", "-ldflags=-s -w", "-o", program, SOURCE)
    with SOURCE.open() as turn:
        fcntl.flock(turn, fcntl.LOCK_EX)
        subprocess.run(command, env=os.environ | environment, check=True)
    return program


def fingerprint(address: str, port: int) -> str:
    """Return the SHA-256 of a host's certificate."""
    certificate = ssl.get_server_certificate((address, port))
    return hashlib.sha256(ssl.PEM_cert_to_DER_cert(certificate)).hexdigest()


@contextmanager
def vsphere(
    site: Site, folder: Path, power: Path, password: str, program: Path, *, user: str = USER
) -> Iterator[Device]:
    """Run the host, whose machines are those of the power controller behind this socket."""
    folder.mkdir()
    port = site.port(443, "tcp")
    (folder / "password").write_text(password)
    command = (str(program), f"{site.address}:{port}", user, f"{folder}/password", str(power))
    with device(site, port, "tcp", command, folder, TMPDIR=str(folder)) as made:
        yield made


if __name__ == "__main__":
    print(fingerprint(sys.argv[1], int(sys.argv[2])))
