"""Pulls the images that a node's containers lack, so that a failover need not wait for a registry."""

import asyncio
import math
import time
from collections.abc import Callable

from msgspec.structs import replace

from standfast.node.daemon.health.readiness_process import CheckerRunner
from standfast.node.services.readiness_inputs import add_findings
from standfast.wire.readiness import (
    CheckRequest,
    FindingKind,
    ReadinessFinding,
    ServiceResult,
    ServiceToCheck,
)

PULL_S_MAX = 3600.0  # for the images of one service
RETRY_S = 300.0  # between the attempts for one service, since registries limit the rate of pulls


class ImagePuller:
    """Runs the readiness checker with the permission to pull, for one service at a time."""

    def __init__(
        self, checker: CheckerRunner, tasks: asyncio.TaskGroup, on_end: Callable[[str], None]
    ) -> None:
        """`on_end` receives the name of a service whose readiness result is outdated."""
        self._checker = checker
        self._tasks = tasks
        self._on_end = on_end
        self._turn = asyncio.Lock()
        self._retry_at_s: dict[ServiceToCheck, float] = {}
        self._failures: dict[ServiceToCheck, ReadinessFinding] = {}

    def handle_result(
        self, request: CheckRequest, service: ServiceToCheck, result: ServiceResult
    ) -> ServiceResult:
        """Begin a pull if the result of `request` has a missing image. Return it with the last pull's failure."""
        key = ServiceToCheck(name=service.name, resources=service.resources)
        if not any(finding.kind == FindingKind.MISSING_IMAGE for finding in result.findings):
            self._retry_at_s.pop(key, None)
            self._failures.pop(key, None)
            return result
        if time.monotonic() >= self._retry_at_s.get(key, 0):
            self._retry_at_s[key] = math.inf
            self._tasks.create_task(self._pull(key, replace(request, services=(service,))))
        return add_findings(result, filter(None, (self._failures.get(key),)))

    async def _pull(self, key: ServiceToCheck, request: CheckRequest) -> None:
        request = replace(
            request, pulls_images=True, service_timeout_s=PULL_S_MAX, batch_timeout_s=PULL_S_MAX
        )
        async with self._turn:
            result = (await self._checker.run(request)).get(key.name)
        self._retry_at_s[key] = time.monotonic() + RETRY_S
        self._failures.pop(key, None)
        if result is not None and result.obstacle is not None:
            self._failures[key] = result.obstacle
        self._on_end(key.name)
