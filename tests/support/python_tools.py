"""Installs the emulators that only slow tests need, outside the virtual environment."""

import os
import shutil
import subprocess
import sys
from pathlib import Path

from standfast.devtools.emulated.kernel_package import get_cache_directory


def install_from_pypi(package: str, version: str, python: str, *others: str) -> Path:
    """Return a directory in the cache with a package and `others` for this interpreter, and fill it if necessary."""
    name = f"{package}-{version}-{Path(python).resolve().name}"
    cached = get_cache_directory(os.environ) / name
    if not cached.exists():
        new = cached.with_name(f"{name}.{os.getpid()}")
        pip = (sys.executable, "-m", "pip", "--python", python, "install", "--quiet", "--no-compile")
        try:
            subprocess.run((*pip, f"--target={new}", f"{package}=={version}", *others), check=True)
            new.rename(cached)
        finally:
            shutil.rmtree(new, ignore_errors=True)
    return cached
