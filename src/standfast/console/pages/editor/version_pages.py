"""Pages that list, show, compare and roll back the versions of cluster.conf."""

from asyncio import gather, to_thread

from msgspec import Struct
from msgspec.structs import replace
from starlette.responses import Response

from standfast.cli.config.config import StoredVersionInfo
from standfast.console.config.configurations import renumber_text
from standfast.console.config.review import compare_texts, shorten_change, split_lines
from standfast.console.http_errors import ConflictError, RequestError
from standfast.console.pages.editor.editing import (
    confirm_interrupted_activation,
    create_draft,
    get_stored_draft,
    review_url,
    save_edit,
)
from standfast.console.pages.node_queries import run_json_query, run_read_only_command
from standfast.console.pages.page_rendering import get_requested_cluster, render_cluster_tab
from standfast.console.web.request_context import RequestContext
from standfast.ledger.report import NewConfig

AUTHORS_S = 5.0  # the list is shown without the event log's authors if reading it takes longer
CLOCK_SKEW_S = 300  # between the console and a node


class _ConfigEvents(Struct, frozen=True):
    """The activations in `standfast report --json`."""

    configs: tuple[NewConfig, ...] = ()


async def show_versions(visit: RequestContext) -> Response:
    """List the versions of cluster.conf with their authors, comments and changes."""
    await confirm_interrupted_activation(visit)
    (found, error), (events, _) = await gather(
        run_json_query(visit, ("standfast", "config", "history", "--json"), tuple[StoredVersionInfo, ...]),
        run_json_query(
            visit, ("standfast", "report", "--json", "--since", "30d"), _ConfigEvents, within_s=AUTHORS_S
        ),
    )
    versions = [
        replace(version, changes=version.summary or tuple(map(shorten_change, version.changes)))
        for version in found or ()
    ]
    # Older activations belong to an earlier cluster with the same id.
    since_ms = (min((version.since_s for version in versions), default=0) - CLOCK_SKEW_S) * 1000
    activations = {
        activation.version: activation
        for activation in visit.console.activations.list_activations(visit.cluster)
        if activation.is_active and activation.at_ms >= since_ms
    }
    authors = {config.version: config.caller for config in (events.configs if events else ())}
    return render_cluster_tab(
        visit,
        "configuration.html",
        "Configuration",
        versions=versions,
        activations=activations,
        authors=authors | {version: activation.account for version, activation in activations.items()},
        error=error if found is None else "",
    )


async def show_version(visit: RequestContext) -> Response:
    """Show the text of one version, without passwords."""
    version = _get_requested_version(visit)
    text, error = await _fetch_masked_text(visit, version)
    return _render_document(
        visit, f"cluster.conf, version {version}", error, lines=split_lines(text), diff=None
    )


async def show_version_diff(visit: RequestContext) -> Response:
    """Show the differences from a version to the version `to`, which defaults to the active one."""
    version, active = _get_requested_version(visit), get_requested_cluster(visit).config_version
    other = _parse_version(visit.request.query_params.get("to", str(active)))
    (old, old_error), (new, new_error) = await gather(
        _fetch_masked_text(visit, version), _fetch_masked_text(visit, other)
    )
    error = old_error or new_error
    heading = f"Changes from version {version} to {'the active ' if other == active else ''}version {other}"
    diff = None if error else await to_thread(compare_texts, old, new)
    return _render_document(visit, heading, error, lines=(), diff=diff)


async def prepare_rollback(visit: RequestContext) -> Response:
    """Make an earlier version the user's draft, so that it is reviewed like any other change."""
    version = _get_requested_version(visit)
    visit.audit_action = f"draft of cluster.conf: rollback to version {version}"
    if get_stored_draft(visit):
        raise ConflictError(
            "you have a draft with changes that are not active; activate or discard it before you roll back",
            code="config-changed",
        )
    active, old = await create_draft(visit, None), await create_draft(visit, version)
    draft = replace(active, comment=f"Roll back to version {version}")
    save_edit(visit, draft, renumber_text(old.document, active.version), f"rollback to version {version}")
    return visit.redirect(review_url(visit))


async def _fetch_masked_text(visit: RequestContext, version: int) -> tuple[str, str]:
    said = await run_read_only_command(visit, ("standfast", "config", "show", str(version)))
    return said.output, said.error or said.errors


def _get_requested_version(visit: RequestContext) -> int:
    return _parse_version(visit.path_params["version"])


def _parse_version(text: str) -> int:
    if not text.isascii() or not text.isdecimal() or len(text) > 12:
        raise RequestError(f'"{text}" is not a version number', code="version-number")
    return int(text)


def _render_document(visit: RequestContext, heading: str, error: str, **values: object) -> Response:
    return render_cluster_tab(visit, "document.html", "Configuration", heading=heading, error=error, **values)
