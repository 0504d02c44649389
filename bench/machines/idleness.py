"""Refuses to measure on a busy machine, where every step that needs the CPU takes longer. Source: proc(5)."""

import os
import time
from pathlib import Path

SAMPLE_S = 1.0
SAMPLES_MAX = 10  # the end of the previous measurement may still be at work
BUSY_CORES_MAX = 0.25
OVERRIDE = "STANDFAST_BENCH_BUSY"


def _read_busy_s() -> float:
    user, nice, system, _idle, _wait, *others = map(int, Path("/proc/stat").read_text().split()[1:9])
    return (user + nice + system + sum(others)) / os.sysconf("SC_CLK_TCK")


def require_idle_machine() -> None:
    """Exit unless other programs leave the processors idle. Call it while nothing of the benchmark runs."""
    is_forced, cores = os.environ.get(OVERRIDE) == "1", 0.0
    for _ in range(1 if is_forced else SAMPLES_MAX):
        before_s = _read_busy_s()
        time.sleep(SAMPLE_S)
        if (cores := (_read_busy_s() - before_s) / SAMPLE_S) <= BUSY_CORES_MAX:
            return
    text = f"other programs use {cores:.1f} cores, so the figures would be wrong"
    if not is_forced:
        raise SystemExit(f"bench: {text}; stop them, or set {OVERRIDE}=1 to try the benchmark anyway")
    print(f"NOT A VALID MEASUREMENT: {text}", flush=True)


if __name__ == "__main__":
    require_idle_machine()
