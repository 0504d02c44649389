"""Restricts the hashes of a Python process as RHEL does. It imports no part of Standfast.

Source: the spec file and 00329-fips.patch of RHEL 9's python3.12.
"""

import os
import sys
from pathlib import Path


def build_environment(directory: Path, *, fips: bool) -> dict[str, str]:
    """Write a sitecustomize module, and return the variables with which Python loads it."""
    (directory / "sitecustomize.py").write_text(
        f"{Path(__file__).read_text()}\nrestrict_hashes(fips={fips})\n"
    )
    return {"PYTHONPATH": os.fspath(directory)}


def refuse(*_arguments: object, **_options: object) -> None:
    raise ValueError("[digital envelope routines] unsupported")


def restrict_hashes(*, fips: bool) -> None:
    sys.modules.update(dict.fromkeys(("_md5", "_sha1", "_sha2", "_sha256", "_sha512", "_sha3")))
    sys.meta_path.insert(0, _OpenSslRequirement())
    if fips:
        import hashlib

        md5 = hashlib.md5
        hashlib.md5 = lambda data=b"", *, usedforsecurity=True: refuse() if usedforsecurity else md5(data)
        hashlib.blake2b = hashlib.blake2s = hashlib.scrypt = refuse
        sys.modules["_blake2"] = None


class _OpenSslRequirement:
    """Makes the import of hashlib fail without OpenSSL, also outside FIPS mode."""

    def find_spec(self, name: str, *_arguments: object) -> None:
        if name == "hashlib":
            __import__("_hashlib")
