"""The earlier releases, taken from the git history. The checkout mixes with the last one, and reads the files of all."""

import os
import subprocess
import warnings
from pathlib import Path

from standfast.cluster.state import PROTOCOL_VERSION

ROOT = Path(__file__).parents[2]
COMMITS = {
    1: "24afcb7",
    2: "2de0d760",
    3: "580965e1",
    4: "82c592e2",
    5: "6f614d24",
    6: "77500635",
    7: "c8a6a001",
}
"""The commit of each release, by the protocol version that it speaks. Tests identify a release by that version."""

CURRENT = PROTOCOL_VERSION
PREVIOUS = max(COMMITS)


def has_history() -> bool:
    """Whether the history contains all releases. In a shallow clone, this warns, or fails with CI=true."""
    words = ("git", "-C", str(ROOT), "cat-file", "-e", COMMITS[1])
    if subprocess.run(words, capture_output=True, check=False).returncode == 0:
        return True
    assert os.environ.get("CI") != "true", f"release {COMMITS[1]} is missing; run: git fetch --unshallow"
    warnings.warn(
        f"the history of this checkout does not reach {COMMITS[1]}: HEAD replaces the earlier releases, so mixed "
        "clusters are not tested; run git fetch --unshallow",
        stacklevel=2,
    )
    return False


def extract_release(protocol: int, directory: Path, *paths: str) -> Path:
    """Create a directory with the source of a release, or only some paths of it. Uses HEAD in a shallow clone."""
    directory.mkdir()
    words = ("git", "-C", str(ROOT), "archive", COMMITS[protocol] if has_history() else "HEAD", *paths)
    archive = subprocess.run(words, capture_output=True, check=True)
    subprocess.run(("tar", "--extract", "--directory", str(directory)), input=archive.stdout, check=True)
    return directory
