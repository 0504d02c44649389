"""Measure two diskless nodes from power-on to quorum, with Standfast and with corosync alone.

Requires root and an idle machine. CPU emulation inflates all times; the difference is Standfast's cost.
"""

import re
import statistics
import sys
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path

from tests.support.waiting import eventually

from standfast.devtools.demos.demo_output import Narrator
from standfast.devtools.emulated.boot_site import BootSite, build_rack_hardware, create_netboot_lab

RUNS = 5
OVERLAY = "/etc/cluster/overlay/all"
NODES = ("vapp1", "vapp2")
_BOTH = re.compile(r"^\[ *([\d.]+)\].*\[QUORUM\] Members\[2\]", re.MULTILINE)
UNITS = "/etc/systemd/system"
ALONE = {
    # It is wanted as before, and starts corosync as before, but does not start itself.
    f"{UNITS}/standfastd.service.d/alone.conf": "[Unit]\nConditionPathExists=/nowhere\n",
    f"{UNITS}/corosync.service.d/zz-alone.conf": "[Service]\nExecStartPre=\n",
    f"{UNITS}/standfast-stages.service.d/alone.conf": "[Unit]\nAfter=corosync.service\n",
    "/usr/local/bin/cman_tool": """\
#!/bin/sh
until corosync-quorumtool -s | grep -q '^Quorate: *Yes'; do sleep 0.1; done
""",
}
"""What makes of a node one that has corosync alone: the stages of its boot are told as before."""


def quorate_s(site: BootSite) -> tuple[float, float]:
    """Switch both machines on; returns how soon their corosyncs are quorate together, and `cman_tool` says so on both."""
    for name in NODES:
        site.lab.switch_off(name)
    began = time.time()
    for name in NODES:
        site.lab.switch_on(name)
    site.await_boots(*NODES, since=began)
    joined = {name: site.list_boots(name)[-1].last for name in NODES}
    together = (stage.at - stage.uptime_s + together_after_s(site, name) for name, stage in joined.items())
    return max(together) - began, max(stage.at for stage in joined.values()) - began


def together_after_s(site: BootSite, name: str) -> float:
    """Return how long after its kernel's start a machine's corosync has counted both."""

    def logged() -> re.Match[str] | None:
        journal = ("journalctl", "--unit=corosync", "--output=short-monotonic")
        return _BOTH.search(site.nodes[name].run(journal, timeout_s=60).stdout)

    return float(eventually(logged)[1])


def leave_corosync_alone(site: BootSite) -> None:
    """Have the nodes boot with corosync alone, with the configuration that Standfast has written for it."""
    for path in ("/etc/corosync/corosync.conf", "/etc/corosync/authkey"):
        read = ("sh", "-c", f"test ! -e {path} || base64 {path}")
        text = site.nodes[NODES[0]].run(read, timeout_s=60).stdout
        script = f"mkdir -p {OVERLAY}/etc/corosync && base64 -d >{OVERLAY}{path}"
        site.core.run(("sh", "-c", script), text=text, check=True)
    for path, text in ALONE.items():
        site.write_server_file(f"{OVERLAY}{path}", text)
    site.run_quietly("chmod", "755", f"{OVERLAY}/usr/local/bin/cman_tool")
    site.run_quietly("standfast", "boot", "apply")


def medians_s(site: BootSite) -> Iterator[float]:
    """Boot again and again, and return the medians of `quorate_s`."""
    return map(statistics.median, zip(*(quorate_s(site) for _ in range(RUNS)), strict=True))


def main() -> int:
    """Print the medians and the differences."""
    with (
        tempfile.TemporaryDirectory(prefix="standfast-bench-") as folder,
        create_netboot_lab(Narrator(), Path(folder) / "lab", build_rack_hardware(len(NODES))) as site,
    ):
        site.become_boot_server()
        site.build_image()
        site.create_cluster_conf()
        for name in NODES:
            site.add_node(name)
        quorate_s(site)  # the first boot makes the machines known
        ours_s, daemons_s = medians_s(site)
        leave_corosync_alone(site)
        alone_s, _ = medians_s(site)
    print(f"two machines, from power-on to a quorate cluster; median of {RUNS}")
    print(f"{'corosync alone':32}{alone_s:>8.1f} s")
    print(f"{'corosync with Standfast':32}{ours_s:>8.1f} s{ours_s - alone_s:>+8.1f} s")
    print(f"{'Standfast reports quorum':32}{daemons_s:>8.1f} s{daemons_s - alone_s:>+8.1f} s")
    print(f"{'as a ratio to corosync alone':32}{daemons_s / alone_s:>8.2f}")
    return 0


if __name__ == "__main__":
    sys.exit(main())
