"""Publishes packages as signed apt and dnf repositories: plain files, in one directory for each format.

Source: apt-ftparchive(1), sources.list(5) on flat repositories, createrepo_c(8), rpmsign(8).
"""

import os
import shutil
import subprocess
from pathlib import Path

from packages.targets import Form, Target

KEY_FILE = "standfast.asc"


def find_signing_keys(name: str) -> list[str]:
    """Return the fingerprints of the secret keys in GnuPG's keyring that match a name and can sign today."""
    command = ("gpg", "--with-colons", "--list-secret-keys", "--", name)
    listing = subprocess.run(command, capture_output=True, check=False, errors="replace").stdout
    records = [line.split(":") for line in listing.splitlines()]
    return [records[n + 1][9] for n, fields in enumerate(records) if fields[0] == "sec" and "S" in fields[11]]


def publish_package(package: Path, target: Target, repository: Path, fingerprint: str) -> None:
    """Add a package to its format's directory. Earlier packages stay available, for a downgrade."""
    directory = repository / target.form
    directory.mkdir(parents=True, exist_ok=True)
    (repository / KEY_FILE).write_bytes(_run(directory, "gpg", "--armor", "--export", fingerprint))
    sign = ("gpg", "--armor", "--digest-algo", "SHA256", "--local-user", fingerprint)
    if target.form is Form.DEB:
        shutil.copy(package, directory)
        (directory / "Packages").write_bytes(_run(directory, "apt-ftparchive", "packages", "."))
        origin = "APT::FTPArchive::Release::Origin=Standfast"
        release = _run(directory, "apt-ftparchive", "--option", origin, "release", ".")
        (directory / "InRelease").write_bytes(_run(directory, *sign, "--clearsign", data=release))
    else:
        macros = ("--define", f"_gpg_name {fingerprint}", "--define", f"__gpg {shutil.which('gpg')}")
        _run(directory, "rpmsign", "--addsign", *macros, str(package))
        shutil.copy(package, directory)
        _run(directory, "createrepo_c", "--quiet", ".")
        _run(directory, *sign, "--yes", "--detach-sign", "repodata/repomd.xml")


def _run(directory: Path, *command: str, data: bytes | None = None) -> bytes:
    # gpg asks for a passphrase on the terminal of its standard input, which is a pipe here.
    terminal = next(({"GPG_TTY": os.ttyname(stream)} for stream in (0, 2) if os.isatty(stream)), {})
    env = {**terminal, **os.environ}
    return subprocess.run(
        command, cwd=directory, env=env, input=data, stdout=subprocess.PIPE, check=True
    ).stdout
