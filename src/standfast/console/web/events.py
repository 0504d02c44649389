"""Server-sent event streams for console changes and task progress.

Source: HTML Living Standard, "Server-sent events".
"""

import asyncio
from collections.abc import AsyncIterator

from msgspec import json
from starlette.responses import Response, StreamingResponse

from standfast.console.http_errors import RequestError
from standfast.console.web.request_context import RequestContext
from standfast.console.work.task import OutputChunk, Task
from standfast.wire.management.ricci import Right

GATHER_S = 0.2  # changes within this time are sent together
PAUSE_S = 5.0  # interval for keepalives and permission checks


async def stream_cluster_events(visit: RequestContext) -> Response:
    """Stream which clusters and tasks have changed, and when each cluster last reported."""
    return build_event_stream(_iter_change_events(visit))


async def stream_task_events(visit: RequestContext) -> Response:
    """Stream a task's output and state until it finishes."""
    since = visit.request.query_params.get("since") or visit.request.headers.get("last-event-id", "0")
    if not since.isascii() or not since.isdecimal() or len(since) > 9:
        raise RequestError(f'"since" must be a number of output chunks, not "{since}"', code="since")
    return build_event_stream(_iter_task_events(visit, visit.get_requested_task(), int(since)))


def build_event_stream(events: AsyncIterator[bytes]) -> Response:
    """Return an unbuffered response that streams server-sent events."""
    headers = {"cache-control": "no-store", "x-accel-buffering": "no"}
    return StreamingResponse(events, media_type="text/event-stream", headers=headers)


async def _iter_change_events(visit: RequestContext) -> AsyncIterator[bytes]:
    console = visit.console
    with console.changes.listen() as listener:
        yield b"retry: 2000\n\n"
        while visit.account:
            clusters = [key for key in console.clusters.ids() if visit.has_permission(Right.VIEW, key)]
            yield _encode_event("heard", {key: console.clusters.get_status(key).seen_ms for key in clusters})
            changes = await listener.wait(PAUSE_S)
            for change in changes:
                kind, _, key = change.partition(" ")
                if kind == "cluster" and visit.has_permission(Right.VIEW, key):
                    yield _encode_event("cluster", {"id": key})
                elif kind == "task" and visit.can_view_task(console.tasks.get(key)):
                    yield _encode_event("task", console.tasks.get(key))
            if changes:
                await asyncio.sleep(GATHER_S)
            visit.reauthenticate()


async def _iter_task_events(visit: RequestContext, task: Task, since: int) -> AsyncIterator[bytes]:
    async for found in visit.console.tasks.follow(task.id, since, PAUSE_S):
        visit.reauthenticate()
        if not visit.account or not visit.can_view_task(task):
            return
        match found:
            case None:
                yield b": still at work\n\n"
            case OutputChunk():
                if visit.can_read_task_output(task):
                    yield _encode_event("printed", found, found.place + 1)
            case Task():
                yield _encode_event("task", found)


def _encode_event(name: str, value: object, number: int | None = None) -> bytes:
    mark = b"" if number is None else b"id: %d\n" % number
    return b"event: %s\n%sdata: %s\n\n" % (name.encode(), mark, json.encode(value))
