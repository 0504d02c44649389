"""Measure a directory resource beside lsyncd and plain rsync: latency, the first copy, the last pass and idle cost.

Two copiers run in network namespaces, under this program's orders, so no cluster round is included. The peers use an
rsync daemon over the same link, without encryption. Needs root and rsync; lsyncd is skipped if it is not installed.
"""

import argparse
import os
import shutil
import subprocess
import sys
import threading
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory

from msgspec import json

from standfast.linux.copier_client import call_copier
from standfast.linux.programs import run_program
from standfast.linux.waiting import pause, wait_until
from standfast.wire.directories import CopierAction, CopierCall, CopyPhase, CopyStatus, DirectoryOrder, Orders
from standfast.wire.paths import PREFIX_VARIABLE

PATH = "/srv/files"  # in each node's own mount namespace
ADDRESSES = {"a": "10.78.0.1", "b": "10.78.0.2"}
WAIT_S = 3600.0
IDLE_S = 60.0
INTERVAL_S = 0.3  # between two new files


class Node:
    """A copier with its own network and /srv. Node a is the source."""

    def __init__(self, root: Path, name: str, stack: ExitStack) -> None:
        self.name, self.root, self.top = name, root, root / name / "srv/files"
        self.status = CopyStatus(path=PATH)
        self.top.mkdir(parents=True)
        script = 'mount --bind "$1" /srv && exec "$2" -m standfast.node.directories'
        self.process = subprocess.Popen(
            ("unshare", "--net", "--mount", "sh", "-c", script, "sh", self.top.parent, sys.executable),
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            env={**os.environ, PREFIX_VARIABLE: str(root / name)},
        )
        stack.callback(self.process.wait)
        stack.callback(self.process.kill)
        self.within = ("nsenter", "-t", str(self.process.pid), "-n")
        _await(lambda: Path(f"/proc/{self.process.pid}/comm").read_text().startswith("standfast"))

    def follow(self) -> None:
        """Answer each status with the order that a cluster would give."""
        assert self.process.stdin is not None
        assert self.process.stdout is not None
        peers = tuple(ADDRESSES.keys() - {self.name})
        while True:
            order = DirectoryOrder(
                path=PATH,
                source="a",
                term=1,
                peers=peers,
                followers=peers,
                may_serve=self.status.phase is CopyPhase.CLAIMING,
                is_recorded=True,
                revision=self.status.revision,
            )
            addresses: dict[str, tuple[str, ...]] = {node: (address,) for node, address in ADDRESSES.items()}
            key = str(self.root / "key")
            orders = Orders(
                cluster="bench",
                node=self.name,
                key_file=key,
                port=5415,
                addresses=addresses,
                directories=(order,),
            )
            self.process.stdin.write(json.encode(orders) + b"\n")
            self.process.stdin.flush()
            if not (line := self.process.stdout.readline()):
                return
            self.status = next(iter(json.decode(line, type=list[CopyStatus])), self.status)

    def call(self, action: CopierAction) -> None:
        """Start or stop the resource."""
        call = CopierCall(action=action, path=PATH, limit_s=WAIT_S)
        answer = call_copier(str(self.root / self.name), call, WAIT_S)
        assert (answer.error, answer.warning) == ("", ""), answer

    def read_cpu_s(self) -> float:
        """Return the CPU time of the copier and its finished children."""
        fields = Path(f"/proc/{self.process.pid}/stat").read_text().rpartition(")")[2].split()
        return sum(map(int, fields[11:15])) / os.sysconf("SC_CLK_TCK")


def main() -> None:
    """Print one line for each figure."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--files", type=int, default=100_000, help="of 4 kB each")
    parser.add_argument("--samples", type=int, default=100, help="new files of 1 MB for each latency")
    args = parser.parse_args()
    if os.geteuid() != 0 or shutil.which("rsync") is None:
        print("skipped: needs root and rsync")
        return
    with TemporaryDirectory(dir="/var/tmp") as name, ExitStack() as stack:
        root = Path(name)
        (root / "key").write_bytes(os.urandom(128))
        source, target = (Node(root, node, stack) for node in ADDRESSES)
        _connect(source, target)
        for number in range(args.files):
            file = source.top / str(number // 100) / str(number)
            file.parent.mkdir(exist_ok=True)
            file.write_bytes(os.urandom(4096))
        os.sync()
        _measure_peers(source, target, args.samples, stack)
        _measure_copier(source, target, args.samples)


def _connect(source: Node, target: Node) -> None:
    _run(
        *source.within,
        "ip",
        "link",
        "add",
        "eth0",
        "type",
        "veth",
        "peer",
        "eth0",
        "netns",
        str(target.process.pid),
    )
    for node in (source, target):
        _run(*node.within, "ip", "address", "add", f"{ADDRESSES[node.name]}/24", "dev", "eth0")
        _run(*node.within, "ip", "link", "set", "eth0", "up")


def _measure_peers(source: Node, target: Node, samples: int, stack: ExitStack) -> None:
    copy, config = source.root / "peer", source.root / "rsyncd.conf"
    copy.mkdir()
    config.write_text(f"reverse lookup = no\n[peer]\npath = {copy}\nread only = no\nuid = 0\ngid = 0\n")
    server = subprocess.Popen(
        (*target.within, "rsync", "--daemon", "--no-detach", f"--config={config}"), stdin=subprocess.DEVNULL
    )
    stack.callback(server.terminate)
    url = f"rsync://{ADDRESSES['b']}/peer/"
    _await(lambda: run_program((*source.within, "rsync", url), timeout_s=WAIT_S).returncode == 0)
    took_s = _time(lambda: _run(*source.within, "rsync", "-aHAXS", f"{source.top}/", url)) + _time(os.sync)
    print(f"first copy, rsync and sync: {took_s:.1f} s")
    for delay_s in (15, 0) if shutil.which("lsyncd") else ():
        words = (
            "lsyncd",
            "-nodaemon",
            "-log",
            "scarce",
            "-delay",
            str(delay_s),
            "-rsync",
            str(source.top),
            url,
        )
        with subprocess.Popen((*source.within, *words), stdout=subprocess.DEVNULL) as lsyncd:
            _measure_latency(source.top, copy, 1)  # its startup pass
            print(
                f"new file, lsyncd with delay {delay_s}: {_measure_latency(source.top, copy, samples):.2f} s"
            )
            lsyncd.terminate()


def _measure_copier(source: Node, target: Node, samples: int) -> None:
    for node in (source, target):
        threading.Thread(target=node.follow, daemon=True).start()
    _await(lambda: source.status.size)

    def copy_all() -> None:
        source.call(CopierAction.START)
        _await(lambda: any(link.synced_ms for link in source.status.links))

    print(f"first copy: {_time(copy_all):.1f} s")
    print(f"new file: {_measure_latency(source.top, target.top, samples):.2f} s")
    before_s = source.read_cpu_s()
    pause(IDLE_S)
    peak = Path(f"/proc/{source.process.pid}/status").read_text().partition("VmHWM:")[2].split()[0]
    print(
        f"idle: {(source.read_cpu_s() - before_s) / IDLE_S:.2%} of a core; peak memory {int(peak) // 1024} MB"
    )
    (source.top / "last").write_bytes(os.urandom(10**6))
    print(f"last pass with one new file: {_time(lambda: source.call(CopierAction.STOP)):.2f} s")


def _measure_latency(source: Path, target: Path, samples: int) -> float:
    """Return the 99th percentile of the time until a new file has arrived. The files are removed afterwards."""
    names = [f"new-{time.time_ns()}-{number}" for number in range(samples)]
    with ThreadPoolExecutor(samples) as waiters:
        arrivals = []
        for name in names:
            (source / name).write_bytes(os.urandom(10**6))
            arrivals.append(waiters.submit(_time, partial(_await, (target / name).exists)))
            pause(INTERVAL_S)
        times_s = [arrival.result() for arrival in arrivals]
    for name in names:
        (source / name).unlink()
    return sorted(times_s)[(99 * samples - 1) // 100]


def _time(call: Callable[[], object]) -> float:
    started = time.monotonic()
    call()
    return time.monotonic() - started


def _await(condition: Callable[[], object]) -> None:
    assert wait_until(condition, WAIT_S, 0.02)


def _run(*words: str) -> None:
    result = run_program(words, timeout_s=WAIT_S)
    assert result.returncode == 0, result.stderr


if __name__ == "__main__":
    main()
