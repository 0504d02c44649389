"""The routes of the cluster.conf editor, for clusters and for offline files."""

from starlette.responses import Response

from standfast.console.pages import constraint_pages
from standfast.console.pages.editor import (
    composer_forms,
    composer_pages,
    edit_pages,
    offline_pages,
    review_pages,
    version_pages,
)
from standfast.console.pages.editor.editing import (
    CONSTRAINTS,
    FENCING,
    OFFLINE_URL,
    SERVICES,
    SETTINGS,
    build_editor_endpoints,
    build_editor_url,
    load_draft,
)
from standfast.console.pages.fencing import fencing_pages
from standfast.console.pages.page_rendering import (
    WHOLE,
    PageRenderer,
    make_full_page_handler,
    make_live_update_handler,
)
from standfast.console.permissions import AccessRequirement
from standfast.console.web.endpoint import Endpoint, RequestHandler
from standfast.console.web.request_context import RequestContext
from standfast.wire.management.ricci import Right

_COMPOSE = "/clusters/{cluster}/compose"
_CONFIGURATION = "/clusters/{cluster}/configuration"
_RESULT = f"{_CONFIGURATION}/result/{{task}}"
_ADD = AccessRequirement.ADD


def _make_redirect(section: str) -> RequestHandler:
    """Return a handler for the address that a section had in earlier releases."""

    async def answer(visit: RequestContext) -> Response:
        return visit.redirect(build_editor_url(visit, section))

    return answer


def _make_offline_handler(page: PageRenderer) -> RequestHandler:
    """Return a handler that shows a cluster's page for the offline file."""

    async def answer(visit: RequestContext) -> Response:
        await load_draft(visit)  # fails if no file is open
        return page(visit, WHOLE)

    return answer


ENDPOINTS = (
    *build_editor_endpoints(
        ("GET", "compose/service", composer_pages.show_service),
        ("GET", "compose/settings", composer_pages.show_settings),
        ("GET", "compose/other", _make_redirect(SETTINGS)),
        ("GET", "compose/domains", _make_redirect(CONSTRAINTS)),
        ("GET", "compose/kinds", composer_pages.show_resource_types),
        ("GET", "compose/part", composer_forms.show_element_form),
        ("POST", "compose/part", composer_forms.submit_element_form),
        ("GET", "compose/remove", composer_pages.confirm_service_removal),
        ("POST", "compose/move", composer_pages.move_part),
        ("POST", "compose/remove", composer_pages.remove_part),
        ("POST", "compose/undo", composer_pages.undo),
        ("GET", "configuration/text", edit_pages.show_text_editor),
        ("POST", "configuration/text", edit_pages.change_text),
        ("GET", "configuration/discard", edit_pages.confirm_discard),
        ("POST", "configuration/discard", edit_pages.discard_draft),
    ),
    Endpoint("GET", f"{_COMPOSE}/services", Right.CONFIG, _make_redirect(SERVICES)),
    Endpoint("GET", f"{_COMPOSE}/fencing", Right.CONFIG, _make_redirect(FENCING)),
    Endpoint("POST", f"{_COMPOSE}/check", Right.NODE_CMD, fencing_pages.check_node_fencing),
    Endpoint("GET", f"{_COMPOSE}/merge", Right.CONFIG, edit_pages.show_concurrent_changes),
    Endpoint("POST", f"{_COMPOSE}/merge", Right.CONFIG, edit_pages.rebase_draft),
    Endpoint("GET", f"{_CONFIGURATION}/plan", Right.CONFIG, review_pages.show_review),
    Endpoint("POST", f"{_CONFIGURATION}/apply", Right.CONFIG, review_pages.activate_draft),
    Endpoint("GET", _RESULT, Right.CONFIG, make_full_page_handler(review_pages.show_result)),
    Endpoint(
        "GET",
        f"/live{_RESULT}",
        Right.CONFIG,
        make_live_update_handler(review_pages.show_result, Right.CONFIG),
    ),
    Endpoint("GET", _CONFIGURATION, Right.VIEW, version_pages.show_versions),
    Endpoint("GET", f"{_CONFIGURATION}/{{version}}", Right.VIEW, version_pages.show_version),
    Endpoint("GET", f"{_CONFIGURATION}/{{version}}/difference", Right.VIEW, version_pages.show_version_diff),
    Endpoint("POST", f"{_CONFIGURATION}/{{version}}/rollback", Right.CONFIG, version_pages.prepare_rollback),
    Endpoint("GET", OFFLINE_URL, _ADD, offline_pages.show_start_page),
    Endpoint("GET", f"{OFFLINE_URL}/compose/services", _ADD, composer_pages.show_offline_services),
    Endpoint(
        "GET",
        f"{OFFLINE_URL}/compose/constraints",
        _ADD,
        _make_offline_handler(constraint_pages.show_constraints),
    ),
    Endpoint(
        "GET", f"{OFFLINE_URL}/compose/fencing", _ADD, _make_offline_handler(fencing_pages.show_fencing)
    ),
    Endpoint("POST", f"{OFFLINE_URL}/open", _ADD, offline_pages.open_file),
    Endpoint("POST", f"{OFFLINE_URL}/create", _ADD, offline_pages.create_file),
    Endpoint("GET", f"{OFFLINE_URL}/configuration/plan", _ADD, offline_pages.show_validation),
    Endpoint("POST", f"{OFFLINE_URL}/download", _ADD, offline_pages.download_file),
)
