"""Runs a prober on the lab's client machine and collects its results."""

import os
import threading
import time
from collections.abc import Callable
from typing import Self

from standfast.errors import StandfastError
from standfast.lab.cluster import Lab
from standfast.lab.probe_results import Probe, decode_probe
from standfast.linux.programs import build_module_command

PROBES_MAX = 1_000_000  # the oldest probes are dropped first
_END_S_MAX = 10.0


class ProberSession:
    """Probes the service from `core` every few milliseconds, until closed."""

    def __init__(
        self, lab: Lab, address: str | None = None, port: int | None = None, *, every_ms: float = 5.0
    ) -> None:
        """`address` and `port` default to the lab's example service."""
        network = lab.network
        self._news = threading.Condition()
        self._probes: list[Probe] = []
        stop_in, self._stop = os.pipe()
        told, tell = os.pipe()
        command = build_module_command(
            "standfast.lab.prober",
            address or network.service_address,
            str(port or network.web_port),
            f"--every-ms={every_ms}",
        )
        try:
            self._remote = lab.core.start(command, stdin=stop_in, stdout=tell, stderr=2)
        except BaseException:
            os.close(self._stop)
            os.close(told)
            raise
        finally:
            os.close(stop_in)
            os.close(tell)
        self._thread = threading.Thread(target=self._read, args=(told,), daemon=True)
        self._thread.start()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_exception: object) -> None:
        self.close()

    def close(self) -> None:
        """Stop the prober. Its results remain available."""
        if self._stop >= 0:
            os.close(self._stop)
            self._stop = -1
            self._thread.join(_END_S_MAX)
            self._remote.close()

    def probes(self, since_ms: float = 0.0) -> tuple[Probe, ...]:
        """Return the probes sent at or after the monotonic time `since_ms`, in order of completion."""
        with self._news:
            return tuple(probe for probe in self._probes if probe.sent_ms >= since_ms)

    def wait_for_success(self, node: str | None = None, *, since_ms: float = 0.0, within_s: float) -> Probe:
        """Return the first successful probe since `since_ms`, from `node` if given. Raises StandfastError on
        timeout.
        """
        return self._wait(
            lambda probe: probe.node is not None and node in (None, probe.node),
            since_ms,
            within_s,
            f"no response{f' from {node}' if node else ''}",
        )

    def wait_for_failure(self, *, since_ms: float = 0.0, within_s: float) -> Probe:
        """Return the first failed probe since `since_ms`. Raises StandfastError on timeout."""
        return self._wait(lambda probe: probe.answer is None, since_ms, within_s, "no request failed")

    def _wait(
        self, matches: Callable[[Probe], bool], since_ms: float, within_s: float, failure: str
    ) -> Probe:
        give_up = time.monotonic() + within_s
        with self._news:
            while (found := next(filter(matches, self.probes(since_ms)), None)) is None:
                left = give_up - time.monotonic()
                if left <= 0 or not self._thread.is_alive():
                    raise StandfastError(f"{failure} within {within_s:g} s", code="lab-no-answer")
                self._news.wait(min(left, 1.0))
        return found

    def _read(self, told: int) -> None:
        with os.fdopen(told, "rb") as lines:
            for line in lines:
                with self._news:
                    self._probes.append(decode_probe(line))
                    del self._probes[:-PROBES_MAX]
                    self._news.notify_all()
