"""Provides a PostgreSQL that is newer than the distribution's, and a pgBackRest that supports it.

Each is installed in the cache on first use: PostgreSQL from conda-forge, and pgBackRest from a later Debian release.
A version that conda-forge lacks comes from Debian's experimental suite.

Source: the py-rattler documentation; ld.so(8); the pgBackRest release notes.
"""

import fcntl
import os
import re
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Callable
from pathlib import Path

import pytest
from tests.support.distribution import POSTGRESQL_VERSION

from standfast.boot.image.apt import prepare_apt_state

NEW_VERSION = 18
EXPERIMENTAL_VERSION = 19
CACHE = Path("/var/cache/standfast-postgresql")
PGBACKREST_CODENAME = "trixie"
PGBACKREST_MINOR_MIN = {15: 41, 16: 47, 17: 54, 18: 55}  # of release 2, by PostgreSQL version

# This runs in a process of its own, because the library's threads would outlive the installation.
_INSTALL_FROM_CONDA_FORGE = """
import asyncio, pathlib, sys, rattler

async def install(package, prefix, scratch):
    gateway = rattler.Gateway(cache_dir=pathlib.Path(scratch, "index"))
    system = rattler.VirtualPackage.detect()
    records = await rattler.solve(["conda-forge"], [package], gateway, virtual_packages=system)
    await rattler.install(records, prefix, pathlib.Path(scratch, "packages"), show_progress=False)

asyncio.run(install(*sys.argv[1:]))
"""


def find_new_bindir() -> Path:
    """Return the programs in POSTGRESQL_NEW_BINDIR, or the newest installed ones, or those in the cache."""
    if chosen := os.environ.get("POSTGRESQL_NEW_BINDIR"):
        return Path(chosen)
    installed = Path("/usr/lib/postgresql").glob("[0-9][0-9]/bin/pg_upgrade")
    if newer := [path.parent for path in installed if int(path.parts[-3]) > POSTGRESQL_VERSION]:
        return max(newer)
    return _fill_cache(str(NEW_VERSION), _install_postgresql) / "bin"


def find_experimental_bindir() -> Path:
    """Return the programs of EXPERIMENTAL_VERSION in the cache."""
    prefix = _fill_cache(str(EXPERIMENTAL_VERSION), _install_experimental_postgresql)
    return prefix / f"usr/lib/postgresql/{EXPERIMENTAL_VERSION}/bin"


def find_pgbackrest(bindir: str) -> str:
    """Return the installed pgBackRest if it supports this PostgreSQL, or else the one in the cache."""
    if not (program := shutil.which("pgbackrest")):
        pytest.skip("needs the package pgbackrest")
    minor = int(subprocess.check_output([program, "version"], text=True).split(".")[1])
    if minor >= PGBACKREST_MINOR_MIN.get(read_major_version(bindir), 0):
        return program
    return str(_fill_cache(f"pgbackrest-{PGBACKREST_CODENAME}", _install_pgbackrest) / "pgbackrest")


def read_major_version(bindir: str) -> int:
    return int(re.findall("[0-9]+", subprocess.check_output([f"{bindir}/postgres", "-V"], text=True))[0])


def _fill_cache(name: str, install: Callable[[Path, Path], None]) -> Path:
    """Return a directory of the cache. Unless it is complete, call `install` with it and a scratch directory."""
    prefix = CACHE / name
    marker = (
        prefix / "complete"
    )  # the programs contain their path, so the directory cannot be renamed instead
    if marker.exists():
        return prefix
    if os.geteuid() != 0:
        pytest.skip(f"needs root to install {prefix}")
    CACHE.mkdir(mode=0o755, parents=True, exist_ok=True)
    with (CACHE / "lock").open("w") as lock, tempfile.TemporaryDirectory(dir=CACHE) as scratch:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not marker.exists():
            shutil.rmtree(prefix, ignore_errors=True)
            install(prefix, Path(scratch))
            marker.touch()
    return prefix


def _install_postgresql(prefix: Path, scratch: Path) -> None:
    command = (
        sys.executable,
        "-c",
        _INSTALL_FROM_CONDA_FORGE,
        f"postgresql {NEW_VERSION}.*",
        prefix,
        scratch,
    )
    subprocess.run(command, check=True, umask=0o022)


def _install_experimental_postgresql(prefix: Path, scratch: Path) -> None:
    """Unpack the programs with all their libraries, and link them to those."""
    apt = prepare_apt_state(scratch)
    for file in map(Path, apt.source_files):
        text = file.read_text()
        suites = (re.sub(rf"(?<=\s){apt.codename}\b", suite, text) for suite in ("sid", "experimental"))
        file.write_text("\n\n".join(suites))
    environment = {**os.environ, "APT_CONFIG": f"{scratch}/apt.conf"}
    # The update fails for the sources of updates, which these suites do not have.
    subprocess.run(
        ("apt-get", "--quiet=2", "update"), check=False, env=environment, stderr=subprocess.DEVNULL
    )
    names = (f"postgresql-{EXPERIMENTAL_VERSION}", f"postgresql-client-{EXPERIMENTAL_VERSION}", "libpq5")
    packages = [f"{name}/experimental" for name in names]
    words = ("apt-cache", "depends", "--recurse", "--important", *packages)
    needed = re.findall(r"(?m)^(?:lib|zlib)\S+", subprocess.check_output(words, env=environment, text=True))
    packages += (name for name in needed if name not in names and not re.search("perl|python", name))
    subprocess.run(("apt-get", "--quiet=2", "download", *packages), check=True, cwd=scratch, env=environment)
    for package in scratch.glob("*.deb"):
        subprocess.run(("dpkg-deb", "--extract", package, prefix), check=True, umask=0o022)
    (loader,) = prefix.glob("usr/lib/*-linux-*/ld-linux*.so.*")
    for program in prefix.glob("usr/lib/postgresql/*/bin/*"):
        if program.read_bytes().startswith(b"\x7fELF"):
            subprocess.run(("patchelf", "--set-interpreter", loader, program), check=True)
            subprocess.run(("patchelf", "--force-rpath", "--set-rpath", loader.parent, program), check=True)


def _install_pgbackrest(prefix: Path, scratch: Path) -> None:
    """Unpack the program with its release's C library. The installed pgBackRest provides the other libraries."""
    apt = prepare_apt_state(scratch)
    for file in map(Path, apt.source_files):
        file.write_text(re.sub(rf"(?<=\s){apt.codename}\b", PGBACKREST_CODENAME, file.read_text()))
    environment = {**os.environ, "APT_CONFIG": f"{scratch}/apt.conf"}
    for words in (("update", "--error-on=any"), ("download", "pgbackrest", "libc6")):
        subprocess.run(("apt-get", "--quiet=2", *words), check=True, cwd=scratch, env=environment)
    for package in scratch.glob("*.deb"):
        subprocess.run(("dpkg-deb", "--extract", package, prefix), check=True, umask=0o022)
    (loader,) = prefix.glob("usr/lib/*-linux-*/ld-linux*.so.*")
    # pgBackRest starts its workers by its own name, which must therefore be the script's.
    (prefix / "pgbackrest").write_text(
        f'#!/bin/sh\nexec {loader} --library-path {loader.parent} --argv0 "$0" {prefix}/usr/bin/pgbackrest "$@"\n'
    )
    (prefix / "pgbackrest").chmod(0o755)


@pytest.fixture(name="new_bindir", scope="session")
def provide_new_bindir() -> Path:
    """The programs of a major version after the distribution's."""
    return find_new_bindir()


if __name__ == "__main__":
    new_bindir = find_new_bindir()
    print(new_bindir, find_experimental_bindir(), find_pgbackrest(str(new_bindir)), sep="\n")
