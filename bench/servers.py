"""Measure the downtime of adopted Debian servers after their main process is killed.

Downtime runs from the kill, or the old workers' last write, to the new process's first acknowledged write.
The cluster's share ends when that process exists. Requires root; the limit assumes an idle machine.
"""

import os
import signal
import statistics
import sys
import tempfile
import time
from pathlib import Path

from tests.corosync.adopted_shop import WAIT_S, Shop, adopted_shop, main_process
from tests.corosync.booted import reason_against
from tests.corosync.debian_servers import SERVERS, Server
from tests.support.waiting import eventually

from standfast.linux.process_table import read_start_time

RUNS = 3
LIMIT_S = 0.5  # of our part
REST_S = 1.5  # before and after each kill


def here(shop: Shop, server: Server) -> int:
    """The server's main process, as this machine counts."""
    inner, space = main_process(shop.first, server), shop.first.seen("/proc/1/ns/pid").readlink()
    for folder in Path("/proc").glob("[0-9]*"):
        try:
            numbers = (folder / "status").read_text().partition("NSpid:")[2].splitlines()[0].split()
            if numbers[-1] == inner and (folder / "ns/pid").readlink() == space:
                return int(folder.name)
        except OSError:
            continue
    raise LookupError(f"{server.word} does not run")


def born_at(pid: int) -> float:
    """When a process was made, by the clock of the clients."""
    since_boot_s = int(read_start_time(pid) or 0) / os.sysconf("SC_CLK_TCK")
    return since_boot_s - time.clock_gettime(time.CLOCK_BOOTTIME) + time.monotonic()


def kill(shop: Shop, server: Server) -> tuple[float, float]:
    """Kill it once; return our part of the outage, and the whole."""
    time.sleep(REST_S)  # a server may answer before its start is over
    client, old = shop.clients[server.word], here(shop, server)
    killed_at = time.monotonic()
    os.kill(old, signal.SIGKILL)
    # Nobody looks into the machine meanwhile, which would take its processors.
    time.sleep(REST_S)
    count = len(client.times)
    eventually(lambda: len(client.times) > count, what=f"{server.word} answers", within_s=WAIT_S)
    new_at = born_at(here(shop, server))
    back_at = next(acknowledged for acknowledged in client.times if acknowledged > new_at)
    gone_at = max(killed_at, *(acknowledged for acknowledged in client.times if acknowledged <= new_at))
    return new_at - gone_at, back_at - gone_at


def measure(shop: Shop, server: Server) -> tuple[float, float]:
    """Return the medians."""
    client = shop.clients[server.word]
    client.pause_s = 0.02
    with client:
        shop.move(server.word, shop.first)
        shop.await_records(server.word)
        ours, whole = zip(*(kill(shop, server) for _ in range(RUNS)), strict=True)
    assert not shop.missing(server.word), f"{server.word} has lost records"
    return statistics.median(ours), statistics.median(whole)


def tell(shop: Shop) -> int:
    """Measure each server, and print the medians; return 1 if the limit is exceeded."""
    for server in SERVERS:
        eventually(lambda word=server.word: shop.owner(word), within_s=WAIT_S)  # type: ignore[misc]
    print(
        f"{f'killed; median of {RUNS}':22}{'outage':>9}{'cluster':>9}{'server':>9}   (cluster limit {LIMIT_S:g} s)"
    )
    worst_s = 0.0
    for server in SERVERS:
        ours_s, whole_s = measure(shop, server)
        print(f"{server.word:22}{whole_s:7.2f} s{ours_s:7.2f} s{whole_s - ours_s:7.2f} s", flush=True)
        worst_s = max(worst_s, ours_s)
    return 0 if worst_s <= LIMIT_S else 1


def main() -> int:
    """Set the servers up, and measure."""
    if reason := reason_against():
        print(f"servers are not measured: {reason}")
        return 0
    with tempfile.TemporaryDirectory() as folder, adopted_shop(Path(folder)) as shop:
        return tell(shop)


if __name__ == "__main__":
    sys.exit(main())
