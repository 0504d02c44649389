"""Recognizes the Python that the packages contain, which `./run` also uses. It has its own OpenSSL."""

import sys
from pathlib import Path

MARKER = "lib/libssl.sf.3"  # below the interpreter's prefix; packages/runtime.py gives it this name


def is_runtime_bundled(root: Path = Path("/")) -> bool:
    """Return whether this process runs on that Python, rather than on one that the administrator has installed."""
    return (root / sys.base_prefix.lstrip("/") / MARKER).exists()
