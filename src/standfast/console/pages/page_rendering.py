"""Renders pages with the shared template context, either once or as a stream of live updates."""

import asyncio
from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import suppress
from functools import cache, partial
from time import thread_time

from msgspec import json
from starlette.responses import Response

from standfast.console.cluster_picture import ClusterPicture
from standfast.console.http_errors import NodeError, RequestError
from standfast.console.pages.editor.config_view import get_config_view
from standfast.console.pages.template_functions import TEMPLATE_GLOBALS
from standfast.console.permissions import AccessRequirement
from standfast.console.web.endpoint import RequestHandler
from standfast.console.web.events import build_event_stream
from standfast.console.web.request_context import RequestContext
from standfast.wire.management.ricci import Right

WHOLE = "base.html"
FOLLOWED = "base.html, and followed"  # the full page, with live updates
PART = "live_update.html"  # for a page that is open already: what is in its <main>


PageRenderer = Callable[[RequestContext, str], Response]
"""Renders a page from the current state in the given layout."""
PAUSE_S = 0.05  # minimum interval between updates
SHARE_MAX = 0.1  # CPU share that one open page may use
QUERY_WAIT_S = 2.0  # the result of a slower query arrives as a live update
BEAT_S = 2.0  # heartbeat interval; without heartbeats the page turns grey


def make_full_page_handler(page: PageRenderer) -> RequestHandler:
    """Return a request handler that renders the page with the full layout."""

    async def answer(visit: RequestContext) -> Response:
        response = page(visit, FOLLOWED)  # schedules the node queries that the page needs
        if await visit.console.queries.fetch_now(visit.cluster, QUERY_WAIT_S):
            response = page(visit, FOLLOWED)
        return response

    return answer


def render_page(
    visit: RequestContext, template: str, *, layout: str = WHOLE, here: str = "clusters", **values: object
) -> Response:
    """Return a page."""
    return visit.page(
        template,
        200,
        **TEMPLATE_GLOBALS,
        **values,
        layout=WHOLE if layout == FOLLOWED else layout,
        is_live=layout == FOLLOWED,
        is_part=layout == PART,
        here=here,
        now_ms=visit.console.clock_ms(),
        may_administer=visit.has_permission(AccessRequirement.ADMINISTRATOR),
        may_add=visit.has_permission(AccessRequirement.ADD),
        rights=visit.grants.get_cluster_rights(visit.cluster),
        load_config=cache(partial(get_config_view, visit)),
        rights_on=visit.grants.get_cluster_rights,
    )


def render_cluster_tab(visit: RequestContext, template: str, tab: str, **values: object) -> Response:
    """Return a page of the cluster that the request is about; `tab` is the one that it belongs to."""
    return render_page(
        visit,
        template,
        layout=WHOLE,
        here="clusters",
        cluster=get_requested_cluster(visit),
        tab=tab,
        **values,
    )


def list_visible_clusters(visit: RequestContext) -> Sequence[ClusterPicture]:
    """Return the clusters that this user may see."""
    return [
        cluster
        for cluster in visit.console.list_cluster_statuses()
        if visit.has_permission(Right.VIEW, cluster.id)
    ]


def get_requested_cluster(visit: RequestContext) -> ClusterPicture:
    """Return the cluster that the request is about; raises NotFoundError."""
    return visit.console.clusters.get_status(visit.cluster)


def make_live_update_handler(page: PageRenderer, need: AccessRequirement | Right) -> RequestHandler:
    """Return the request handler that streams live updates for a page."""

    async def answer(visit: RequestContext) -> Response:
        with suppress(NodeError):
            page(visit, PART)  # where there is no such page, it is refused here
        return build_event_stream(_stream_page_updates(visit, page, need))

    return answer


async def _stream_page_updates(
    visit: RequestContext, page: PageRenderer, need: AccessRequirement | Right
) -> AsyncIterator[bytes]:
    shown = b""
    with visit.console.changes.listen() as listener:
        while visit.account:
            began_s = thread_time()  # CPU time, so that a stall does not count as work
            try:
                visit.require_permission(need)
                content = bytes(page(visit, PART).body)
            except NodeError:  # for example during a membership change; keep the page
                content = shown
            except RequestError:  # the page is gone or forbidden; the reload shows the error
                break
            pause_s = max(PAUSE_S, (thread_time() - began_s) / SHARE_MAX)
            if content != shown:
                shown = content
                yield _encode_event("page", content)
            yield _encode_event("beat", json.encode(_collect_last_report_times(visit)))
            await asyncio.sleep(pause_s)
            await listener.wait(BEAT_S)
            visit.reauthenticate()
    yield _encode_event("gone", b"")


def _collect_last_report_times(visit: RequestContext) -> dict[str, object]:
    """Return when each cluster and node last reported."""
    heard: dict[str, int] = {}
    for cluster in list_visible_clusters(visit):
        heard[cluster.id] = cluster.seen_ms
        heard.update({f"{cluster.id} {node.name}": node.heard_ms for node in cluster.nodes})
    return {"now": visit.console.clock_ms(), "heard": heard}


def _encode_event(name: str, data: bytes) -> bytes:
    """Return a server-sent event."""
    lines = b"".join(b"data: %s\n" % line for line in data.splitlines() or [b""])
    return b"event: %s\n%s\n" % (name.encode(), lines)
