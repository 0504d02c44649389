"""Runs many seeds in parallel processes and yields the results as they complete."""

import gc
import signal
from collections.abc import Generator
from concurrent.futures import FIRST_COMPLETED, Future, ProcessPoolExecutor, wait

from standfast.devtools.simulation.run import Result, ScenarioFamily, run_seed

CHUNK = 10  # seeds per worker task; an interrupt waits for these


def run_seeds(
    first: int, count: int, jobs: int, kind: ScenarioFamily = ScenarioFamily.ANY
) -> Generator[Result]:
    """Run `count` seeds from `first` in `jobs` processes. Raises BrokenProcessPool if a worker is killed."""
    if jobs == 1:
        yield from (_run_seed_with_deferred_gc(seed, kind) for seed in range(first, first + count))
        return
    chunks = iter(
        range(start, min(start + CHUNK, first + count)) for start in range(first, first + count, CHUNK)
    )
    with ProcessPoolExecutor(jobs, initializer=_ignore_interrupts) as executor:
        waiting: set[Future[list[Result]]] = set()
        try:
            for chunk in chunks:
                waiting.add(executor.submit(_run_chunk, chunk, kind))
                if len(waiting) >= 2 * jobs:
                    done, waiting = wait(waiting, return_when=FIRST_COMPLETED)
                    for future in done:
                        yield from future.result()
            while waiting:
                done, waiting = wait(waiting, return_when=FIRST_COMPLETED)
                for future in done:
                    yield from future.result()
        finally:
            executor.shutdown(wait=True, cancel_futures=True)


def _run_chunk(seeds: range, kind: ScenarioFamily) -> list[Result]:
    return [_run_seed_with_deferred_gc(seed, kind) for seed in seeds]


def _run_seed_with_deferred_gc(seed: int, kind: ScenarioFamily) -> Result:
    """Run a seed and collect garbage only at the end, since nearly all objects live until then."""
    gc.disable()
    try:
        return run_seed(seed, kind)
    finally:
        gc.collect(0)
        gc.enable()


def _ignore_interrupts() -> None:
    """Ignore SIGINT in a worker; the parent process handles it."""
    signal.signal(signal.SIGINT, signal.SIG_IGN)
