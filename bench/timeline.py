"""Measure one failover of a virtual IP and a web server, and draw it in docs/images/failover-run.svg.

Requires root. The lab is that of bench/peer.py: two nodes with corosync and the default timers.
"""

import os
import sys
import tempfile
import time
from pathlib import Path

from bench.managers.manager import site_of, start
from bench.managers.ours import Standfast
from bench.peer import away_s, owner
from bench.pictures.timeline import AFTER_S, BEFORE_S, draw_timeline

from standfast.devtools.demos.demo_output import build_failover_timeline, fetch_history
from standfast.lab.prober_control import ProberSession

PICTURE = Path(__file__).resolve().parents[1] / "docs/images/failover-run.svg"


def main() -> int:
    """Cut the power of the service's node, print the events that follow, and draw them."""
    if os.geteuid() != 0:
        print("skipped, requires root")
        return 0
    manager = Standfast()
    with (
        tempfile.TemporaryDirectory(prefix="standfast-bench-") as name,
        site_of(manager, 2, Path(name)) as site,
    ):
        start(manager, site, *site.names)
        with ProberSession(site.lab, every_ms=10) as probing:
            victim = owner(probing)
            (survivor,) = set(site.names) - {victim}
            time.sleep(BEFORE_S)
            after_ms = time.time() * 1000
            away_s(probing, lambda: site.lab.kill(victim))
            time.sleep(AFTER_S)
        history = fetch_history(site.lab.node(survivor))
    run = build_failover_timeline(
        history, probing.probes(), victim=victim, survivor=survivor, after_ms=after_ms
    )
    for at_ms, event in run.rows(victim, survivor):
        print(f"{at_ms - run.last_answer_ms:7.0f} ms  {event}")
    conditions = (
        "One run with default timers and a simulated fence device; "
        f"both nodes share {os.cpu_count()} cores, at a load of {os.getloadavg()[0]:.1f}."
    )
    PICTURE.write_text(draw_timeline(run, victim, survivor, conditions))
    return 0


if __name__ == "__main__":
    sys.exit(main())
