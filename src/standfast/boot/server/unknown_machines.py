"""Finds unlisted machines that sent a DHCP request, by reading dnsmasq's log."""

import re
from collections.abc import Iterable
from pathlib import Path

from standfast.boot.dhcp_probe import PROBE_MAC
from standfast.boot.served.units import DNSMASQ
from standfast.boot.site.paths import BootPaths
from standfast.boot.site.settings import Site
from standfast.linux.files import read_file_tail
from standfast.linux.programs import run_program
from standfast.linux.systemd import RUNTIME_UNIT_DIR

LINES_MAX = 5000  # log lines to scan
LOG_BYTES_MAX = 512 * 1024
_REFUSED = re.compile(
    r"DHCPDISCOVER\(\S+\) (?:\S+ )?((?:[0-9a-f]{2}:){5}[0-9a-f]{2}) (?:no address available|ignored)"
)


def list_unknown_macs(paths: BootPaths, site: Site) -> tuple[str, ...]:
    """Return the MAC addresses of unlisted machines, the most recent request first. Raises OSError."""
    return parse_unknown_macs(_read_dnsmasq_log(paths), site)


def parse_unknown_macs(lines: Iterable[str], site: Site) -> tuple[str, ...]:
    """Return the MAC addresses that dnsmasq's log shows as ignored and that are still not listed."""
    known = {mac for node in site.nodes for mac in node.macs} | {PROBE_MAC}
    found = [match[1] for line in lines if (match := _REFUSED.search(line))]
    return tuple(mac for mac in dict.fromkeys(reversed(found)) if mac not in known)


def _read_dnsmasq_log(paths: BootPaths) -> list[str]:
    if RUNTIME_UNIT_DIR.is_dir():
        words = (
            "journalctl",
            "--quiet",
            "--no-pager",
            "--output=cat",
            f"--lines={LINES_MAX}",
            f"--unit={DNSMASQ}",
        )
        return run_program(words, timeout_s=None).stdout.splitlines()
    file = Path(paths.run_dir, f"{DNSMASQ}.log")
    return read_file_tail(file, LOG_BYTES_MAX).decode(errors="replace").splitlines() if file.exists() else []
