"""Exports the list of services as CSV."""

import csv
import io
from collections.abc import Iterable

from starlette.responses import Response

from standfast.console.http_errors import NodeError
from standfast.console.pages.cached_queries import get_config_outline
from standfast.console.pages.page_rendering import get_requested_cluster
from standfast.console.pages.service_table import (
    filter_services,
    list_service_entries,
    read_service_filter,
    read_sort_order,
    sort_services,
)
from standfast.console.web.request_context import RequestContext

CONFIG_WAIT_S = 20.0
_FORMULA_SIGNS = tuple("=+-@\uff1d\uff0b\uff0d\uff20")  # spreadsheets also accept the full-width forms


async def export_services(visit: RequestContext) -> Response:
    """Send all services that match the filter as a CSV file, in the order of the list."""
    cluster, query = get_requested_cluster(visit), visit.request.query_params
    get_config_outline(visit, cluster)  # schedules the query
    await visit.console.queries.fetch_now(cluster.id, CONFIG_WAIT_S)
    outline = get_config_outline(visit, cluster)
    if outline.value is None:
        reason = outline.error or "the configuration is still loading"
        raise NodeError(
            f"{cluster.name}: cannot export the services ({reason}); try again", code="services-untold"
        )
    entries = filter_services(
        cluster, list_service_entries(cluster, outline.value), read_service_filter(query)
    )
    rows = [
        (
            entry.service.label,
            entry.badge.word,
            " ".join(entry.nodes),
            " ".join(entry.config.addresses),
            entry.config.domain,
        )
        for entry in sort_services(entries, read_sort_order(query.get("sort", "")))
    ]
    return Response(
        render_csv([("Service", "State", "Nodes", "Addresses", "Failover domain"), *rows]),
        media_type="text/csv",
        headers={"content-disposition": 'attachment; filename="services.csv"'},
    )


def render_csv(rows: Iterable[Iterable[str]]) -> str:
    """Return rows as CSV. A cell that a spreadsheet would evaluate as a formula gets an apostrophe in front."""
    text = io.StringIO()
    csv.writer(text, quoting=csv.QUOTE_ALL).writerows(map(_escape_formulas, row) for row in rows)
    return text.getvalue()


def _escape_formulas(cell: str) -> str:
    # In many locales a spreadsheet splits at semicolons, so the text after each one can start a cell too.
    parts = " ".join(cell.split()).split(";")
    return ";".join(f"'{part}" if part.lstrip(' "').startswith(_FORMULA_SIGNS) else part for part in parts)
