"""Downloads a cluster's support bundle and its backup. Both are POST requests, so that the audit log records them."""

from asyncio import to_thread
from time import gmtime, strftime

from msgspec import json
from starlette.responses import Response

from standfast.cli.support.archive import BundleOutput
from standfast.console.http_errors import NodeError, RequestError
from standfast.console.nodes.connection import collect_command_output
from standfast.console.pages.page_rendering import render_cluster_tab
from standfast.console.web.request_context import RequestContext
from standfast.console.work.commands import build_command_call
from standfast.decoding import UnreadableError, collapse_to_line, from_json
from standfast.operations.cluster.backup_archive import encode_backup
from standfast.wire.management.ricci import RunCommand
from standfast.wire.steps.node_steps import STEP_COMMAND, ExportFiles, StepResult

PERIODS = {"1h": "The last hour", "24h": "The last 24 hours", "7d": "The last 7 days"}
ANSWER_S_MAX = 600.0  # covers the time limits of all parts of a bundle
OUTPUT_CHARS_MAX = 64 * 1024 * 1024  # an archive of 48 MiB, in Base64
_ERROR_CHARS_MAX = 500


async def show_downloads(visit: RequestContext) -> Response:
    """Offer the support bundle and the backup."""
    return render_cluster_tab(visit, "downloads.html", "Configuration", section="downloads", periods=PERIODS)


async def download_bundle(visit: RequestContext) -> Response:
    """Download a support bundle."""
    fields = await visit.read_form()
    if (since := fields.get("since", "24h")) not in PERIODS:
        raise RequestError(f'invalid time range "{since}"; choose one on the page', code="story-since")
    call = build_command_call(
        ("standfast", "report", "--bundle", f"--since={since}", "--json"), visit.requester
    )
    bundle = await _fetch_output(
        visit, call, BundleOutput, "standfast report --bundle", fields.get("node", "")
    )
    return _send_archive(visit, "support", bundle.archive)


async def download_backup(visit: RequestContext) -> Response:
    """Download a backup with the cluster's key and passwords."""
    asker, step = visit.requester, json.encode(ExportFiles()).decode()
    call = RunCommand(
        arguments=STEP_COMMAND, stdin=step, user=asker.account, host=asker.host, rights=asker.rights
    )
    result = await _fetch_output(visit, call, StepResult, "standfast cluster backup FILE")
    if result.files is None or not result.files.key:
        cause = result.error or "the node has no cluster key; create one with: standfast cluster keygen"
        raise NodeError(f"no backup was made: {cause}", code="step-failed")
    archive = await to_thread(encode_backup, result.files, visit.console.clock_ms() // 1000)
    return _send_archive(visit, "backup", archive)


async def _fetch_output[T](
    visit: RequestContext, call: RunCommand, kind: type[T], remedy: str, node: str = ""
) -> T:
    """Run a command, and decode its output. Raises NodeError, which names the command `remedy`."""
    connection = await visit.console.clusters.connect_to_node(visit.cluster, node)
    err = ""
    try:
        out, err, _ = await collect_command_output(connection, call, ANSWER_S_MAX, OUTPUT_CHARS_MAX)
        return from_json(out, kind, bytes_max=OUTPUT_CHARS_MAX)
    except UnreadableError as failure:
        cause = collapse_to_line(err.strip().rpartition("\n")[2], _ERROR_CHARS_MAX) or str(failure)
    raise NodeError(
        f"{connection.greeting.nodename} sent no archive ({cause}); create it there with: {remedy}",
        code="node-unreadable",
    )


def _send_archive(visit: RequestContext, kind: str, data: bytes) -> Response:
    time = strftime("%Y%m%dT%H%MZ", gmtime(visit.console.clock_ms() // 1000))
    headers = {
        "content-disposition": f'attachment; filename="{visit.cluster}-{kind}-{time}.tar.gz"',
        "cache-control": "no-store",
    }
    return Response(data, media_type="application/gzip", headers=headers)
