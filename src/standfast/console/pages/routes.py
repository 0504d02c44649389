"""The routes of the console's pages."""

from collections.abc import Awaitable, Callable
from functools import wraps

from starlette.responses import Response

from standfast.console.pages import (
    alert_pages,
    audit_pages,
    boot_server_pages,
    cluster_pages,
    constraint_pages,
    download_pages,
    membership_pages,
    node_query_pages,
    service_export,
)
from standfast.console.pages.accounts import account_pages, login_pages, two_factor_pages
from standfast.console.pages.actions import action_pages
from standfast.console.pages.editor import editor_routes, guided_pages
from standfast.console.pages.fencing import fence_setup_pages, fencing_pages
from standfast.console.pages.page_rendering import (
    make_full_page_handler,
    make_live_update_handler,
)
from standfast.console.permissions import AccessRequirement
from standfast.console.web import operations
from standfast.console.web.endpoint import Endpoint, RequestHandler
from standfast.console.web.request_context import RequestContext
from standfast.wire.management.ricci import Right

ONE = "/clusters/{cluster}"
_ADMIN = AccessRequirement.ADMINISTRATOR
_ADD = AccessRequirement.ADD


def _make_redirecting_handler(
    operation: Callable[[RequestContext], Awaitable[None]], path: str
) -> RequestHandler:
    @wraps(operation)  # the docstring is the default text in the audit log
    async def answer(visit: RequestContext) -> Response:
        await operation(visit)
        return visit.redirect(path)

    return answer


_FOLLOWED = (  # pages with live updates
    ("/", AccessRequirement.ACCOUNT, cluster_pages.show_dashboard),
    (ONE, Right.VIEW, cluster_pages.show_overview),
    (f"{ONE}/services", Right.VIEW, cluster_pages.show_services),
    (f"{ONE}/services/{{service}}", Right.VIEW, cluster_pages.show_service),
    (f"{ONE}/readiness", Right.VIEW, cluster_pages.show_readiness),
    (f"{ONE}/nodes", Right.VIEW, cluster_pages.show_nodes),
    (f"{ONE}/nodes/{{node}}", Right.VIEW, cluster_pages.show_node),
    (f"{ONE}/constraints", Right.VIEW, constraint_pages.show_constraints),
    (f"{ONE}/fencing", Right.VIEW, fencing_pages.show_fencing),
    (f"{ONE}/storage", Right.VIEW, cluster_pages.show_storage),
    ("/boot-servers/{server}", _ADD, boot_server_pages.show_boot_server),
)


_CLUSTER = (
    Endpoint("GET", "/clusters/add", _ADD, membership_pages.show_add_cluster_form),
    Endpoint("POST", "/clusters/add", _ADD, membership_pages.add_existing_cluster),
    Endpoint("GET", "/clusters/found", _ADD, membership_pages.show_create_cluster_form),
    Endpoint("POST", "/clusters/found", _ADD, membership_pages.create_cluster),
    Endpoint("GET", f"{ONE}/join", Right.MEMBERSHIP, membership_pages.show_add_node_form),
    Endpoint("POST", f"{ONE}/join", Right.MEMBERSHIP, membership_pages.join_node),
    Endpoint("GET", f"{ONE}/start-all", Right.NODE_CMD, membership_pages.confirm_start_or_stop),
    Endpoint("POST", f"{ONE}/start-all", Right.NODE_CMD, membership_pages.start_or_stop_cluster),
    Endpoint("GET", f"{ONE}/stop-all", Right.NODE_CMD, membership_pages.confirm_start_or_stop),
    Endpoint("POST", f"{ONE}/stop-all", Right.NODE_CMD, membership_pages.start_or_stop_cluster),
    Endpoint("GET", f"{ONE}/services.csv", Right.VIEW, service_export.export_services),
    Endpoint("GET", f"{ONE}/downloads", Right.CONFIG, download_pages.show_downloads),
    Endpoint("POST", f"{ONE}/downloads/bundle", Right.CONFIG, download_pages.download_bundle),
    Endpoint("POST", f"{ONE}/downloads/backup", _ADMIN, download_pages.download_backup),
    Endpoint("GET", f"{ONE}/several", Right.VIEW, action_pages.show_bulk_confirmation),
    Endpoint("POST", f"{ONE}/several", Right.VIEW, action_pages.start_bulk_action),
    Endpoint("GET", f"{ONE}/forget", Right.REMOVE, membership_pages.confirm_unregister_cluster),
    Endpoint("POST", f"{ONE}/forget", Right.REMOVE, membership_pages.unregister_cluster),
    Endpoint("GET", f"{ONE}/end", Right.REMOVE, membership_pages.confirm_destroy_cluster),
    Endpoint("POST", f"{ONE}/end", Right.REMOVE, membership_pages.destroy_cluster),
    Endpoint("GET", f"{ONE}/nodes/{{node}}/remove", Right.MEMBERSHIP, membership_pages.confirm_remove_node),
    Endpoint("POST", f"{ONE}/nodes/{{node}}/remove", Right.MEMBERSHIP, membership_pages.remove_node),
    Endpoint("GET", f"{ONE}/services/{{service}}/why", Right.VIEW, node_query_pages.explain_placement),
    Endpoint("GET", f"{ONE}/services/{{service}}/resources", Right.VIEW, node_query_pages.show_resources),
    Endpoint("GET", f"{ONE}/services/{{service}}/history", Right.VIEW, node_query_pages.show_service_history),
    Endpoint(
        "GET", f"{ONE}/services/{{service}}/output", Right.SERVICE_CMD, node_query_pages.show_agent_output
    ),
    Endpoint(
        "GET", f"{ONE}/services/{{service}}/logs", Right.SERVICE_CMD, node_query_pages.show_service_logs
    ),
    Endpoint("GET", f"{ONE}/nodes/{{node}}/forecast", Right.VIEW, node_query_pages.show_forecast),
    Endpoint("GET", f"{ONE}/nodes/{{node}}/doctor", Right.VIEW, node_query_pages.show_diagnostics),
    Endpoint("GET", f"{ONE}/nodes/{{node}}/boots", Right.VIEW, node_query_pages.show_boot_status),
    Endpoint("GET", f"{ONE}/nodes/{{node}}/fenced", Right.VIEW, node_query_pages.explain_fencing),
    Endpoint("GET", f"{ONE}/story", Right.VIEW, node_query_pages.show_timeline),
    Endpoint(
        "GET",
        f"/live{ONE}/story",
        Right.VIEW,
        make_live_update_handler(node_query_pages.show_timeline_header, Right.VIEW),
    ),
    Endpoint("GET", f"{ONE}/do/{{action}}", Right.VIEW, action_pages.show_confirmation),
    Endpoint("POST", f"{ONE}/do/{{action}}", Right.VIEW, action_pages.start_action),
)

_BOOT_SERVERS = (
    Endpoint("GET", "/boot-servers/add", _ADD, boot_server_pages.show_add_form),
    Endpoint("POST", "/boot-servers/add", _ADD, boot_server_pages.add_boot_server),
    Endpoint("GET", "/boot-servers/{server}/forget", _ADD, boot_server_pages.confirm_unregister),
    Endpoint("POST", "/boot-servers/{server}/forget", _ADD, boot_server_pages.unregister_boot_server),
)

_ALERTS = (
    Endpoint("GET", "/alerts", _ADMIN, alert_pages.show_alert_settings),
    Endpoint("POST", "/alerts/mail", _ADMIN, alert_pages.save_email_settings),
    Endpoint(
        "POST", "/alerts/mail/end", _ADMIN, _make_redirecting_handler(operations.disable_email, "/alerts")
    ),
    Endpoint("POST", "/alerts/hooks", _ADMIN, alert_pages.add_hook),
    Endpoint("POST", "/alerts/hooks/{hook}/test", _ADMIN, alert_pages.test_hook),
    Endpoint("GET", "/alerts/hooks/{hook}/remove", _ADMIN, alert_pages.confirm_hook_removal),
    Endpoint(
        "POST",
        "/alerts/hooks/{hook}/remove",
        _ADMIN,
        _make_redirecting_handler(operations.remove_hook, "/alerts"),
    ),
)

_PEOPLE = (
    Endpoint("GET", "/login", AccessRequirement.NOTHING, login_pages.show_login_form),
    Endpoint("POST", "/login", AccessRequirement.NOTHING, login_pages.sign_in),
    Endpoint("POST", "/logout", AccessRequirement.ACCOUNT, login_pages.sign_out),
    Endpoint("GET", "/help", AccessRequirement.ACCOUNT, cluster_pages.show_help),
    Endpoint("GET", "/tasks", AccessRequirement.ACCOUNT, audit_pages.redirect_to_audit_log),
    Endpoint("GET", "/tasks/{task}", AccessRequirement.ACCOUNT, action_pages.show_task),
    Endpoint("POST", "/tasks/{task}/cancel", AccessRequirement.ACCOUNT, action_pages.cancel_task),
    Endpoint("GET", "/account", AccessRequirement.CREDENTIALS, account_pages.show_account),
    Endpoint("POST", "/account/password", AccessRequirement.CREDENTIALS, account_pages.set_password),
    Endpoint("POST", "/account/tokens", AccessRequirement.CREDENTIALS, account_pages.add_token),
    Endpoint(
        "POST",
        "/account/tokens/{token}/remove",
        AccessRequirement.CREDENTIALS,
        _make_redirecting_handler(operations.remove_token, "/account"),
    ),
    Endpoint("GET", "/account/totp", AccessRequirement.CREDENTIALS, two_factor_pages.show_enrolment),
    Endpoint("POST", "/account/totp", AccessRequirement.CREDENTIALS, two_factor_pages.enable_two_factor),
    Endpoint(
        "POST", "/account/totp/disable", AccessRequirement.CREDENTIALS, two_factor_pages.disable_two_factor
    ),
    Endpoint(
        "POST",
        "/users/{user}/totp/reset",
        _ADMIN,
        _make_redirecting_handler(operations.reset_two_factor, "/users"),
    ),
    Endpoint("GET", "/users", _ADMIN, account_pages.show_users),
    Endpoint("POST", "/users", _ADMIN, account_pages.add_user),
    Endpoint("GET", "/users/{user}", _ADMIN, account_pages.show_user),
    Endpoint("POST", "/users/{user}/grants", _ADMIN, account_pages.set_permissions),
    Endpoint("POST", "/users/{user}/tokens/{token}/remove", _ADMIN, account_pages.remove_user_token),
    Endpoint("POST", "/users/{user}/password", _ADMIN, account_pages.reset_password),
    Endpoint(
        "POST", "/users/{user}/remove", _ADMIN, _make_redirecting_handler(operations.remove_user, "/users")
    ),
    Endpoint("GET", "/audit", AccessRequirement.ACCOUNT, audit_pages.show_audit_log),
)

ENDPOINTS = (
    *guided_pages.ENDPOINTS,
    *fence_setup_pages.ENDPOINTS,
    *editor_routes.ENDPOINTS,
    *_CLUSTER,  # first, so that "add" is not matched as a cluster id
    *_BOOT_SERVERS,  # likewise
    *(Endpoint("GET", path, need, make_full_page_handler(page)) for path, need, page in _FOLLOWED),
    *(
        Endpoint("GET", f"/live{path}", need, make_live_update_handler(page, need))
        for path, need, page in _FOLLOWED
    ),
    *_PEOPLE,
    *_ALERTS,
)
