"""Measure failover time as a client sees it, by repeatedly killing the owner in a two-node lab.

Uses the embedded engine and, as root, corosync if installed. "overhead" excludes the fence agent and the
service start. The devices have delay="0" to disable the two-node head start.

The part `watchdog` has three nodes with corosync's default timers, simulated watchdogs and no fence device.
`STANDFAST_BENCH_PARTS=device,watchdog` selects parts.
"""

import os
import shutil
import subprocess
import sys
import tempfile
import time
from pathlib import Path
from statistics import median

from standfast.devtools.demos.demo_output import FailoverTimeline, build_failover_timeline, fetch_history
from standfast.lab.cluster import Lab, LabOptions
from standfast.lab.prober_control import ProberSession

KILLS = 10
WATCHDOG_KILLS = 5
SBIN = "/usr/local/sbin:/usr/sbin:/sbin:/usr/bin:/bin"
CONFIG = """<?xml version="1.0"?>
<cluster name="VMCluster" config_version="1">
  <clusternodes>
    <clusternode name="vapp1" votes="1" nodeid="1">
      <fence>
        <method name="single"><device name="power" port="vapp1" action="off" delay="0"/></method>
      </fence>
    </clusternode>
    <clusternode name="vapp2" votes="1" nodeid="2">
      <fence>
        <method name="single"><device name="power" port="vapp2" action="off" delay="0"/></method>
      </fence>
    </clusternode>
  </clusternodes>
  <cman expected_votes="1" two_node="1"/>
  <totem token="1000"/>
  <fencedevices>
    <fencedevice name="power" agent="fence_lab" ipaddr="{power}"/>
  </fencedevices>
  <rm>
    <service name="VirtualHTTP">
      <ip address="10.1.4.150" monitor_link="1"/>
      <script name="http" file="/etc/init.d/httpd"/>
    </service>
  </rm>
</cluster>
"""
WATCHDOG_CONFIG = """<cluster name="VMCluster" config_version="1">
  <clusternodes>
    <clusternode name="vapp1" nodeid="1"/><clusternode name="vapp2" nodeid="2"/><clusternode name="vapp3" nodeid="3"/>
  </clusternodes>
""" + CONFIG[CONFIG.index("  <rm>") :]


def main() -> int:
    """Print each kill and the medians of its parts, in milliseconds, for each engine."""
    parts = os.environ.get("STANDFAST_BENCH_PARTS", "device,watchdog").split(",")
    if "device" in parts:
        _measure("the embedded engine", corosync=False)
    if os.geteuid() == 0 and shutil.which("corosync", path=SBIN):
        if "device" in parts:
            _measure("corosync", corosync=True)
        if "watchdog" in parts:
            _measure_watchdog_fencing()
    else:
        print("corosync: skipped, requires root and the package corosync")
    return 0


def _measure(engine: str, *, corosync: bool) -> None:
    print(f"on {engine}:")
    takeovers: list[FailoverTimeline] = []
    with tempfile.TemporaryDirectory(prefix="standfast-bench-") as folder:
        config = Path(folder) / "cluster.conf"
        config.write_text(CONFIG.format(power=Path(folder) / "lab" / "power.sock"))
        wanted = LabOptions(directory=Path(folder) / "lab", config=config, corosync=corosync)
        with Lab.up(wanted) as lab, ProberSession(lab, every_ms=2.0) as probing:
            for _ in range(KILLS):
                takeovers.append(_kill_owner(lab, probing))
                print("  ".join(f"{name} {value:7.1f}" for name, value in _parts(takeovers[-1])), flush=True)
    print("median:")
    for k, (name, _) in enumerate(_parts(takeovers[0])):
        values = sorted(_parts(one)[k][1] for one in takeovers)
        print(f"  {name:24s} {values[len(values) // 2]:7.1f} ms, worst {values[-1]:7.1f} ms")


def _measure_watchdog_fencing() -> None:
    times_s = []
    with tempfile.TemporaryDirectory(prefix="standfast-bench-") as folder:
        config = Path(folder) / "cluster.conf"
        config.write_text(WATCHDOG_CONFIG)
        wanted = LabOptions(directory=Path(folder) / "lab", config=config, corosync=True, watchdogs=True)
        with Lab.up(wanted) as lab, ProberSession(lab, every_ms=20.0) as probing:
            _wait_for_member(lab, "vapp1", "vapp1", count=3)
            lab.node("vapp1").run(["standfast", "fence", "watchdog", "enable", "--yes"]).check_returncode()
            for number in range(WATCHDOG_KILLS):
                _wait_for_member(lab, "vapp1", "vapp1", count=3)
                victim = probing.wait_for_success(since_ms=time.monotonic() * 1000, within_s=40).node
                assert victim is not None
                time.sleep(3 + number / 2)  # at different ages of the lease
                began_ms = time.monotonic() * 1000
                lab.kill(victim)
                answer = probing.wait_for_success(since_ms=time.monotonic() * 1000, within_s=90)
                times_s.append((answer.done_ms - began_ms) / 1000)
                print(f"  power loss of {victim}: {times_s[-1]:.1f} s", flush=True)
                lab.power_on(victim)
    print(
        f"3 nodes with watchdogs, power loss to first response: {median(times_s):.1f} s, worst {max(times_s):.1f} s"
    )


def _parts(one: FailoverTimeline) -> tuple[tuple[str, float], ...]:
    return (
        ("lost to fencing", one.fencing_began_ms - one.lost_ms),
        ("fencing", one.fenced_ms - one.fencing_began_ms),
        ("fenced to start", one.start_began_ms - one.fenced_ms),
        ("fenced to first response", one.first_answer_ms - one.fenced_ms),
        ("lost to first response", one.first_answer_ms - one.lost_ms),
        ("overhead", one.fencing_began_ms - one.lost_ms + one.start_began_ms - one.fenced_ms),
        ("last to first response", one.first_answer_ms - one.last_answer_ms),
    )


def _kill_owner(lab: Lab, probing: ProberSession) -> FailoverTimeline:
    victim = probing.wait_for_success(since_ms=time.monotonic() * 1000, within_s=40).node
    assert victim is not None
    survivor = "vapp2" if victim == "vapp1" else "vapp1"
    _wait_for_member(lab, survivor, victim)
    after_ms, since_ms = time.time() * 1000, time.monotonic() * 1000
    lab.kill(victim)
    probing.wait_for_success(survivor, since_ms=since_ms, within_s=40)
    history = fetch_history(lab.node(survivor))
    one = build_failover_timeline(
        history, probing.probes(since_ms - 1000), victim=victim, survivor=survivor, after_ms=after_ms
    )
    lab.power_on(victim)
    return one


def _wait_for_member(lab: Lab, on: str, name: str, count: int = 2) -> None:
    give_up = time.monotonic() + 40
    while time.monotonic() < give_up:
        done = lab.node(on).run(["clustat", "-m", name])
        if done.returncode == 0 and "Online" in done.stdout:
            table = lab.node(on).run(["clustat"]).stdout
            if f" {name} " in table and table.count("rgmanager") == count:
                return
    raise subprocess.SubprocessError(f"{name} is not a member according to {on} after 40 s")


if __name__ == "__main__":
    sys.exit(main())
