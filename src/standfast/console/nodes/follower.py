"""Subscribes to a node's reports and records why they stop arriving."""

import asyncio
from collections.abc import Callable

from msgspec import Struct
from msgspec.structs import replace

from standfast.console.http_errors import NodeError
from standfast.console.nodes.connection import AgentAddress, ClientIdentity, connect
from standfast.console.nodes.pairing import PairedNode
from standfast.console.status_source import NodeObservation
from standfast.wire.management.ricci import HEARTBEAT_S, REPORT_BYTES_MAX, NodeReport, SubscribeToReports

SILENCE_S = 4 * HEARTBEAT_S  # then the connection counts as broken
WAIT_S_MIN = 1.0  # before a node is tried again; doubled each time
WAIT_S_MAX = 30.0
PAUSE_S = 0.1  # between two reports of a node; one that sends more has to wait


NODES_MAX = 256
SERVICES_MAX = 5000
NAME_CHARS_MAX = 255


def check_report_limits(report: NodeReport, address: AgentAddress) -> None:
    """Raise NodeError for an implausibly large report, which would bloat every page."""
    if fault := _describe_exceeded_limit(report):
        raise NodeError(
            f"{address.shown}: implausible report with {fault}; check which program is listening there",
            code="node-excess",
        )


def _describe_exceeded_limit(report: NodeReport) -> str:
    """Describe the limit that a report exceeds, or return ""."""
    status = report.status
    names = [report.nodename, report.cluster]
    if status is not None:
        if len(status.nodes) > NODES_MAX:
            return f"{len(status.nodes)} nodes"
        if status.services is not None and len(status.services) > SERVICES_MAX:
            return f"{len(status.services)} services"
        names += [status.cluster, *(node.name for node in status.nodes)]
    longest = max(map(len, names))
    return f"names of {longest} characters" if longest > NAME_CHARS_MAX else ""


class NodeSubscription(Struct, eq=False):
    """The subscription to one node's reports. `fault` is the current connection error, or ""."""

    _identity: ClientIdentity
    node: PairedNode
    _clock_ms: Callable[[], int]
    _changed: Callable[[], None]  # called whenever there is something new to show
    report: NodeReport | None = None
    heard_ms: int = 0
    fault: str = "not contacted yet"
    fault_code: str = ""
    last_with_services: NodeObservation | None = None  # the latest report that listed the services

    async def run(self) -> None:
        """Follow the node for ever."""
        wait_s = WAIT_S_MIN
        while True:
            try:
                await self._receive_reports()
            except NodeError as failure:
                if self.heard_ms and not self.fault:
                    wait_s = WAIT_S_MIN
                if self.fault != str(failure):
                    self.fault, self.fault_code = str(failure), failure.code
                    self._changed()
            await asyncio.sleep(wait_s)
            wait_s = min(2 * wait_s, WAIT_S_MAX)

    async def _receive_reports(self) -> None:
        connection = await connect(
            self._identity, self.node.address, self.node.fingerprint, bytes_max=REPORT_BYTES_MAX
        )
        try:
            async for answer in connection.stream_responses(SubscribeToReports(), SILENCE_S):
                if isinstance(answer, NodeReport):
                    check_report_limits(answer, self.node.address)
                    self.record_report(answer)
                    await asyncio.sleep(PAUSE_S)
        finally:
            await connection.close()

    @property
    def observation(self) -> NodeObservation:
        """What is known of the node now."""
        return NodeObservation(
            name=self.node.name,
            report=self.report,
            heard_ms=self.heard_ms,
            fault=self.fault,
            fault_code=self.fault_code,
        )

    def record_report(self, report: NodeReport) -> None:
        """Record a report from the node."""
        is_news = bool(self.fault) or _strip_timestamps(report) != _strip_timestamps(self.report)
        self.report, self.heard_ms, self.fault, self.fault_code = report, self._clock_ms(), "", ""
        if report.status is not None and report.status.services is not None:
            self.last_with_services = self.observation
        if is_news:
            self._changed()


def _strip_timestamps(report: NodeReport | None) -> NodeReport | None:
    """Return the report without the fields that differ every time."""
    if report is None or report.status is None:
        return report and replace(report, time_ms=0, load=None)
    return replace(report, time_ms=0, load=None, status=replace(report.status, time_s=0))
