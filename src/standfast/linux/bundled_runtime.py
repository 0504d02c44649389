"""Recognizes the Python that the packages contain, which `./run` also uses. It has its own OpenSSL."""

import sys
from pathlib import Path

MARKER = "lib/libssl.sf.3"  # below the interpreter's prefix; packages/runtime.py gives it this name


def is_runtime_bundled() -> bool:
    """Return whether this process runs on that Python, rather than on one that the administrator has installed."""
    return Path(sys.base_prefix, MARKER).exists()
