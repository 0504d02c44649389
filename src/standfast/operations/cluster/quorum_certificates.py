"""Obtains a cluster's TLS certificate from a quorum server, which needs ssh and corosync-qnetd but not Standfast.

The private key is generated here and never reaches the server. Source: corosync-qdevice(8), corosync-qnetd-certutil(8).
"""

import os
import subprocess
import tempfile
from base64 import b64decode, b64encode
from pathlib import Path

from standfast.decoding import collapse_to_line
from standfast.errors import StandfastError
from standfast.linux.programs import run_program
from standfast.operations.cluster.shell_transport import ShellTransport
from standfast.wire.steps.node_steps import CERTIFICATE_FILES

_DATABASE = "/etc/corosync/qnetd/nssdb"
_START = f"""
command -v corosync-qnetd-certutil || {{ echo "install the package corosync-qnetd there" >&2; exit 1; }}
[ -e {_DATABASE}/qnetd-cacert.crt ] || corosync-qnetd-certutil -i
corosync-qnetd-tool -s || systemctl enable --now corosync-qnetd
"""
_SIGN = f"""
request=$(mktemp)
trap 'rm -f "$request"' EXIT
echo "$2" | base64 -d >"$request"
rm -f "{_DATABASE}/cluster-$1.crt"
corosync-qnetd-certutil -s -c "$request" -n "$1" >&2
for name in qnetd-cacert "cluster-$1"; do echo; base64 -w 0 "{_DATABASE}/$name.crt"; done
"""


def start_quorum_server(ssh: ShellTransport, host: str) -> None:
    """Create the server's certificate authority and start corosync-qnetd, as far as necessary. Raises StandfastError."""
    ssh.run_script(host, _START)


def issue_certificate(ssh: ShellTransport, host: str, cluster: str) -> dict[str, bytes]:
    """Return the files of an NSS database for corosync-qdevice. Raises StandfastError."""
    with tempfile.TemporaryDirectory(prefix="standfast-") as name:
        directory = Path(name)
        (directory / "noise").write_bytes(os.urandom(64))
        _run_certutil(directory, "-N", "--empty-password")
        _run_certutil(directory, "-R", "-s", f"CN={cluster}", "-z", "noise", "-o", "request")
        output = ssh.run_script(
            host, _SIGN, cluster, b64encode((directory / "request").read_bytes()).decode()
        )
        try:
            authority, certificate = (b64decode(word, validate=True) for word in output.split()[-2:])
        except ValueError as error:
            raise StandfastError(
                f"{host} returned no certificate; check {_DATABASE} there", code="step-failed"
            ) from error
        # corosync-qdevice looks its certificate up by this nickname.
        for nickname, trust, data in (
            ("QNet CA", "CT,c,c", authority),
            ("Cluster Cert", "u,u,u", certificate),
        ):
            (directory / "import").write_bytes(data)
            _run_certutil(directory, "-A", "-n", nickname, "-t", trust, "-i", "import")
        return {file: (directory / file).read_bytes() for file in CERTIFICATE_FILES}


def _run_certutil(directory: Path, *arguments: str) -> None:
    command = ("certutil", "-d", "sql:.", *arguments)
    try:
        run_program(command, timeout_s=None, cwd=directory).check_returncode()
    except FileNotFoundError as error:
        raise StandfastError(
            "certutil is missing; install libnss3-tools or nss-tools", code="step-failed"
        ) from error
    except subprocess.CalledProcessError as error:
        raise StandfastError(
            f"certutil failed: {collapse_to_line(error.stderr, 400)}", code="step-failed"
        ) from error
