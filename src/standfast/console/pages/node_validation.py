"""Validates an edited cluster.conf on the nodes, which alone know their addresses and installed programs."""

from asyncio import gather

from msgspec.structs import replace

from standfast.cli.config.check import FindingJsonRow
from standfast.conf.findings import Finding, SourcePosition, warning
from standfast.console.config.review import MISSING_PROGRAM
from standfast.console.pages.node_queries import run_json_query
from standfast.console.pages.page_rendering import get_requested_cluster
from standfast.console.web.request_context import RequestContext

_CHECK = ("standfast", "check", "--json", "-")
_CHECK_WITH_PROGRAMS = ("standfast", "check", "--json", "--programs", "-")


async def check_on_node(visit: RequestContext, text: str) -> list[Finding]:
    """Return one node's findings, all as warnings."""
    findings = await _run_check(visit, _CHECK_WITH_PROGRAMS, text)
    if findings is None:  # earlier releases have no --programs
        findings = await _run_check(visit, _CHECK, text)
    return findings or []


async def find_missing_programs(visit: RequestContext, text: str) -> dict[Finding, list[str]]:
    """Return a warning for each program that a reachable node lacks, and the nodes that lack it."""
    nodes = [one.name for one in get_requested_cluster(visit).nodes if one.daemon is not None]
    answers = await gather(*(_run_check(visit, _CHECK_WITH_PROGRAMS, text, node) for node in nodes))
    missing: dict[Finding, list[str]] = {}
    for node, findings in zip(nodes, answers, strict=True):
        for finding in findings or ():
            if finding.code == MISSING_PROGRAM:
                missing.setdefault(finding, []).append(node)
    return {
        replace(finding, text=finding.text.removesuffix("this node") + ", ".join(names)): names
        for finding, names in missing.items()
    }


async def _run_check(
    visit: RequestContext, command: tuple[str, ...], text: str, node: str = ""
) -> list[Finding] | None:
    rows, _ = await run_json_query(visit, command, tuple[FindingJsonRow, ...], node=node, stdin=text)
    if rows is None:
        return None
    return [warning(SourcePosition(row.line, row.column), row.code, row.text) for row in rows]
