"""Answers a request for the logs that a service has on this node."""

import asyncio
from collections.abc import Callable, Sequence

from msgspec import json

from standfast.cluster.participant import Participant
from standfast.conf.model import Cluster
from standfast.decoding import UnreadableError, from_json
from standfast.node.control.collector_process import run_collector
from standfast.node.services.readiness_inputs import ServiceNeeds
from standfast.wire.control.service_logs import (
    LOG_READER,
    LOGS_BYTES_MAX,
    READ_S_MAX,
    GetLogs,
    LogRequest,
    NodeLogs,
)

READERS_MAX = 4


class LogResponder:
    """Runs the log reader for the resources of a configured service."""

    def __init__(
        self,
        get_participant: Callable[[], Participant],
        collect_needs: Callable[[Cluster], ServiceNeeds],
        environment: Sequence[tuple[str, str]],
    ) -> None:
        self._get_participant = get_participant
        self._collect_needs = collect_needs
        self._environment = environment
        self._readers = asyncio.Semaphore(READERS_MAX)

    async def read_logs(self, call: GetLogs) -> NodeLogs:
        """Return the logs, or why they cannot be read. Quorum is not needed."""
        if self._readers.locked():
            return NodeLogs(error="it is busy reading other logs; repeat the command")
        async with self._readers:
            session = self._get_participant().session
            needs = await asyncio.to_thread(self._collect_needs, (session.state or session).config)
            if (service := needs.services.get(call.service)) is None:
                return NodeLogs(error="the service is not configured; see: standfast service list")
            request = json.encode(LogRequest(call.service, service.resources, call.lines))
            text, error = await run_collector((LOG_READER,), self._environment, READ_S_MAX, request)
        try:
            return from_json(text.encode(), NodeLogs, bytes_max=4 * LOGS_BYTES_MAX)
        except UnreadableError as unreadable:
            return NodeLogs(error=f"{error or unreadable}; on that node, run: standfast doctor")
