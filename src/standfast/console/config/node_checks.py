"""Validates an edited cluster.conf on the nodes, which alone know their addresses and installed programs."""

from asyncio import gather
from collections.abc import Sequence

from msgspec import Struct
from msgspec.structs import replace

from standfast.cli.config.check import FindingJsonRow
from standfast.conf.checks.findings import Finding, Level, SourcePosition
from standfast.console.config.review import MISSING_PROGRAM
from standfast.console.http_errors import NodeError, RequestError
from standfast.console.work.commands import CommandRunner, Requester
from standfast.decoding import UnreadableError, from_json

ANSWER_S = 15.0
_BYTES_MAX = 16 * 1024 * 1024
_CHECK = ("standfast", "config", "check", "--json", "--programs", "-")


class NodeChecker(Struct, frozen=True):
    """Runs the validator on the nodes of one cluster for a user."""

    commands: CommandRunner
    cluster: str
    asker: Requester

    async def list_findings(self, text: str) -> list[Finding]:
        """Return one node's findings, all as warnings, or none if it does not answer."""
        return await self._run_check(text) or []

    async def find_missing_programs(self, nodes: Sequence[str], text: str) -> dict[Finding, list[str]]:
        """Return a warning for each program that one of the nodes lacks, and the nodes that lack it."""
        answers = await gather(*(self._run_check(text, node) for node in nodes))
        missing: dict[Finding, list[str]] = {}
        for node, findings in zip(nodes, answers, strict=True):
            for finding in findings or ():
                if finding.code == MISSING_PROGRAM:
                    missing.setdefault(finding, []).append(node)
        return {
            replace(finding, text=f"{', '.join(names)}: {finding.text}"): names
            for finding, names in missing.items()
        }

    async def validate(self, text: str, within_s: float) -> list[Finding]:
        """Return the errors and warnings that one node would report when it activates the file. Raises RequestError."""
        return await self._fetch_findings(_CHECK, text, "", within_s)

    async def _run_check(self, text: str, node: str = "") -> list[Finding] | None:
        try:
            findings = await self._fetch_findings(_CHECK, text, node, ANSWER_S)
        except RequestError:
            return None
        return [replace(finding, level=Level.WARNING) for finding in findings]

    async def _fetch_findings(
        self, command: tuple[str, ...], text: str, node: str, within_s: float
    ) -> list[Finding]:
        out, err, _ = await self.commands.run(
            self.cluster, command, self.asker, within_s=within_s, node=node, stdin=text
        )
        try:
            rows = from_json(out, tuple[FindingJsonRow, ...], bytes_max=_BYTES_MAX)
        except UnreadableError as failure:
            raise NodeError(
                f"the node could not validate the file: {err.strip() or failure}", code="node-unreadable"
            ) from failure
        return [
            Finding(
                Level.WARNING if row.level == Level.WARNING else Level.ERROR,
                SourcePosition(row.line, row.column),
                row.code,
                row.text,
            )
            for row in rows
        ]
