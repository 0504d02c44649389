"""The version of the package. hatchling runs this (pyproject.toml).

The reasons: docs/dev/decisions/version-numbers.md.
"""

import subprocess
from pathlib import Path

VERSION = "0.4.90"
DEVELOPMENT = ".90"  # the ending of VERSION between two releases
ROOT = Path(__file__).parent


def version() -> str:
    """Return VERSION. A development build from a Git checkout appends the number of its commits."""
    if (
        not VERSION.endswith(DEVELOPMENT) or not (ROOT / ".git").exists()
    ):  # a copy may be in another repository
        return VERSION
    command = ("git", "-C", str(ROOT), "rev-list", "--count", "HEAD")
    try:
        commits = subprocess.run(command, capture_output=True, check=True, text=True).stdout.strip()
    except OSError, subprocess.SubprocessError:  # Git is missing, or another user owns the checkout
        return VERSION
    return f"{VERSION}.{commits}"
