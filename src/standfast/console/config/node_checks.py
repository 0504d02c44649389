"""Validates an edited cluster.conf on the nodes, which alone know their addresses and installed programs."""

from asyncio import gather
from collections.abc import Sequence

from msgspec import Struct
from msgspec.structs import replace

from standfast.cli.config.check import FindingJsonRow
from standfast.conf.checks.findings import Finding, SourcePosition, warning
from standfast.console.config.review import MISSING_PROGRAM
from standfast.console.http_errors import RequestError
from standfast.console.work.commands import CommandRunner, Requester
from standfast.decoding import UnreadableError, from_json

ANSWER_S = 15.0
_BYTES_MAX = 16 * 1024 * 1024
_CHECK = ("standfast", "check", "--json", "-")
_CHECK_WITH_PROGRAMS = ("standfast", "check", "--json", "--programs", "-")


class NodeChecker(Struct, frozen=True):
    """Runs the validator on the nodes of one cluster for a user. A node that does not answer has no findings."""

    commands: CommandRunner
    cluster: str
    asker: Requester

    async def list_findings(self, text: str) -> list[Finding]:
        """Return one node's findings, all as warnings."""
        findings = await self._run_check(_CHECK_WITH_PROGRAMS, text)
        if findings is None:  # earlier releases have no --programs
            findings = await self._run_check(_CHECK, text)
        return findings or []

    async def find_missing_programs(self, nodes: Sequence[str], text: str) -> dict[Finding, list[str]]:
        """Return a warning for each program that one of the nodes lacks, and the nodes that lack it."""
        answers = await gather(*(self._run_check(_CHECK_WITH_PROGRAMS, text, node) for node in nodes))
        missing: dict[Finding, list[str]] = {}
        for node, findings in zip(nodes, answers, strict=True):
            for finding in findings or ():
                if finding.code == MISSING_PROGRAM:
                    missing.setdefault(finding, []).append(node)
        return {
            replace(finding, text=finding.text.removesuffix("this node") + ", ".join(names)): names
            for finding, names in missing.items()
        }

    async def _run_check(self, command: tuple[str, ...], text: str, node: str = "") -> list[Finding] | None:
        try:
            out, _, _ = await self.commands.run(
                self.cluster, command, self.asker, within_s=ANSWER_S, node=node, stdin=text
            )
            rows = from_json(out, tuple[FindingJsonRow, ...], bytes_max=_BYTES_MAX)
        except (RequestError, UnreadableError):
            return None
        return [warning(SourcePosition(row.line, row.column), row.code, row.text) for row in rows]
