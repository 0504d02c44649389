"""Finds a PostgreSQL that is newer than the distribution's, for tests of major upgrades and of recent features."""

import fcntl
import os
import shutil
import subprocess
from pathlib import Path

import pytest

OLD_VERSION = 15
NEW_VERSION = 18
CACHE = Path("/var/cache/standfast-postgresql")


def find_new_bindir() -> Path:
    """Return the programs in POSTGRESQL_NEW_BINDIR, or the newest installed ones, or those in the cache.

    The cache is filled from conda-forge if micromamba is installed. Otherwise the test is skipped.
    """
    if chosen := os.environ.get("POSTGRESQL_NEW_BINDIR"):
        return Path(chosen)
    installed = Path("/usr/lib/postgresql").glob("[0-9][0-9]/bin/pg_upgrade")
    if newer := [path.parent for path in installed if int(path.parts[-3]) > OLD_VERSION]:
        return max(newer)
    prefix = CACHE / str(NEW_VERSION)
    if not (prefix / "bin/pg_upgrade").exists():
        if not shutil.which("micromamba"):
            pytest.skip(
                f"needs PostgreSQL {OLD_VERSION + 1} or later; set POSTGRESQL_NEW_BINDIR, or install micromamba"
            )
        _install(prefix)
    return prefix / "bin"


def read_major_version(bindir: str) -> int:
    return int(subprocess.check_output([f"{bindir}/postgres", "-V"], text=True).split()[2].partition(".")[0])


def _install(prefix: Path) -> None:
    CACHE.mkdir(mode=0o755, parents=True, exist_ok=True)
    with (CACHE / "lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not (prefix / "bin/pg_upgrade").exists():
            options = (
                "--yes",
                "--quiet",
                f"--prefix={prefix}",
                "--override-channels",
                "--channel=conda-forge",
            )
            subprocess.run(
                ["micromamba", "create", *options, f"postgresql={NEW_VERSION}"], check=True, umask=0o022
            )


@pytest.fixture(name="new_bindir", scope="session")
def provide_new_bindir() -> Path:
    """The programs of a major version after OLD_VERSION."""
    return find_new_bindir()
