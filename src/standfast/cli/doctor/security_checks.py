"""Reports FIPS mode and the daemon's SELinux domain, on machines that use them."""

from collections.abc import Iterator
from pathlib import Path

from standfast.cli.doctor.findings import Finding, Grade
from standfast.linux.security_modes import ROOT, is_fips_enabled, read_selinux_domain, read_selinux_mode
from standfast.wire.management.pairing import has_scrypt

SYSTEMD_DOMAIN = "init_t"  # a service stays in it if its program is not labeled as a program


def check_security_modes(daemon_pid: int | None, root: Path = ROOT) -> Iterator[Finding]:
    """Yield a finding for each mode that is enabled. `daemon_pid` is None if the daemon does not answer."""
    if is_fips_enabled(root) and has_scrypt():  # an OpenSSL in FIPS mode refuses scrypt
        yield Finding(
            Grade.WARNING,
            "FIPS mode",
            "enabled, but Standfast's Python does not use the system's FIPS module",
            "install Standfast with pip on a Python 3.15 that uses the system's OpenSSL; "
            'see "FIPS mode" in docs/operate/security.md',
        )
    elif is_fips_enabled(root):
        yield Finding(Grade.OK, "FIPS mode", "enabled; docs/operate/security.md lists its limits")
    if not (mode := read_selinux_mode(root)):
        return
    domain = "" if daemon_pid is None else read_selinux_domain(daemon_pid, root)
    if domain != SYSTEMD_DOMAIN:
        yield Finding(Grade.OK, "SELinux", f"{mode}; the daemon runs as {domain}" if domain else mode)
        return
    yield Finding(
        Grade.ERROR if mode == "enforcing" else Grade.WARNING,
        "SELinux",
        f"{mode}; the daemon runs as {domain}, which may not use corosync",
        "run: restorecon -Ri /usr/libexec/standfast /opt/standfast && standfast node restart-daemon",
    )
