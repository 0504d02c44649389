"""Reads the state of FIPS mode and SELinux from the kernel."""

from pathlib import Path

ROOT = Path("/")


def is_fips_enabled(root: Path = ROOT) -> bool:
    """Return True if the kernel was booted in FIPS mode."""
    return _read_value(root / "proc/sys/crypto/fips_enabled") == "1"


def read_selinux_mode(root: Path = ROOT) -> str:
    """Return "enforcing", "permissive", or "" if SELinux is disabled."""
    return {"1": "enforcing", "0": "permissive"}.get(_read_value(root / "sys/fs/selinux/enforce"), "")


def read_selinux_domain(pid: int, root: Path = ROOT) -> str:
    """Return the type in the security context of a process, or "" if it is unknown."""
    fields = _read_value(root / f"proc/{pid}/attr/current").split(":")
    return fields[2] if len(fields) > 2 else ""


def _read_value(path: Path) -> str:
    try:
        return path.read_text(errors="replace").strip("\0\n")
    except OSError:
        return ""
