"""Pages for login and logout, users and permissions, the current user's password and tokens, and the audit log."""

from collections.abc import Mapping

from starlette.responses import Response

from standfast.console.http_errors import ConflictError, ForbiddenError, RequestError
from standfast.console.pages.page_rendering import list_visible_clusters, render_page
from standfast.console.pages.template_functions import quote_path_segment
from standfast.console.permissions import Grants
from standfast.console.store.audit import PAGE
from standfast.console.web import operations
from standfast.console.web.request_context import RequestContext, get_cookie_name, set_session_cookie
from standfast.wire.ricci import Right

RIGHTS = {  # labels
    Right.VIEW: "view",
    Right.SERVICE_CMD: "services",
    Right.NODE_CMD: "nodes and fencing",
    Right.CONFIG: "configuration",
    Right.MEMBERSHIP: "add and remove nodes",
    Right.REMOVE: "remove from console",
}


async def show_users(visit: RequestContext) -> Response:
    """All users, and a form for another one."""
    return render_page(
        visit,
        "users.html",
        here="users",
        users=visit.console.users.all(),
        words=RIGHTS,
        names=_map_cluster_names(visit),
    )


async def add_user(visit: RequestContext) -> Response:
    """Create a user without permissions and redirect to the page that grants them."""
    fields = await visit.read_form()
    name, password, is_system_user = fields.get("name", ""), fields.get("password", ""), "system" in fields
    await operations.add_user(visit, name, password, Grants(), is_system_user=is_system_user)
    return visit.redirect(f"/users/{quote_path_segment(name)}")


async def show_user(visit: RequestContext) -> Response:
    """Show a user and their permissions."""
    account = visit.console.users.get(visit.path_params["user"])
    return render_page(
        visit, "user.html", here="users", user=account, words=RIGHTS, names=_map_cluster_names(visit)
    )


async def set_permissions(visit: RequestContext) -> Response:
    """Replace a user's permissions with those selected in the form."""
    name, fields = visit.path_params["user"], await visit.read_form()
    visit.audit_action = f"change the permissions of {name}"
    visit.console.users.set_permissions(name, read_form_grants(fields, _map_cluster_names(visit)))
    return visit.redirect("/users")


async def reset_password(visit: RequestContext) -> Response:
    """Give a user another password."""
    name, fields = visit.path_params["user"], await visit.read_form()
    visit.audit_action = f"change the password of {name}"
    visit.console.users.set_password(
        name, await visit.console.logins.hash_new_password(fields.get("password", ""))
    )
    return visit.redirect("/users")


async def show_account(visit: RequestContext) -> Response:
    """One's own password and tokens."""
    return _render_account_page(visit)


async def set_password(visit: RequestContext) -> Response:
    """Change one's own password."""
    fields, console = await visit.read_form(), visit.console
    visit.audit_action = "change own password"
    sealed = await console.logins.hash_new_password(fields.get("new", ""))
    if console.users.get(visit.account).password:
        await console.logins.authenticate_by_password(visit.account, fields.get("old", ""), visit.host)
    console.users.set_password(
        visit.account, sealed, visit.request.cookies.get(get_cookie_name(visit.console), "")
    )
    return visit.redirect("/account")


async def add_token(visit: RequestContext) -> Response:
    """Make a token, and show it this once."""
    fields = await visit.read_form()
    name, days = fields.get("name", ""), fields.get("days", "")
    visit.audit_action = f"create the token {name}"
    if visit.visitor.token:
        raise ForbiddenError("a token cannot create tokens; sign in instead", code="token-by-token")
    if not days.isascii() or not days.isdecimal() or len(days) > 6:
        raise RequestError(f'"{days}" is not a valid number of days', code="token-days")
    if any(
        token.name == name for token in visit.console.tokens.list_for_account(visit.account)
    ):  # as after a page reload
        raise ConflictError(
            f'a token named "{name}" already exists; remove it, or choose another name', code="token-name"
        )
    secret, token = visit.console.tokens.create(
        visit.account, name, int(days), _read_token_grants(visit, fields)
    )
    return _render_account_page(visit, secret, token.name)


def _read_token_grants(visit: RequestContext, fields: Mapping[str, str]) -> Grants | None:
    """Return the permissions selected in the token form; None for all permissions of the account."""
    if "unlimited" in fields:
        return None
    grants = read_form_grants(fields, _map_cluster_names(visit))
    if grants == Grants():
        raise RequestError(
            "the token would have no permissions; select at least one", code="token-permissions"
        )
    return grants


async def show_audit_log(visit: RequestContext) -> Response:
    """Show the audit log, newest first."""
    lines = visit.console.audit.list_entries(None, operations.parse_audit_cursor(visit))
    return render_page(
        visit,
        "audit.html",
        here="audit",
        lines=lines,
        has_more=len(lines) == PAGE,
        names=_map_cluster_names(visit),
    )


def read_form_grants(fields: Mapping[str, str], clusters: Mapping[str, str]) -> Grants:
    """Return the permissions selected in a form with the fields "administrator", "add" and "RIGHT CLUSTER"."""
    return Grants(
        administrator="administrator" in fields,
        add="add" in fields,
        clusters={
            cluster: rights
            for cluster in clusters
            if (rights := frozenset(right for right in Right if f"{right} {cluster}" in fields))
        },
    )


def _render_account_page(visit: RequestContext, secret: str = "", made: str = "") -> Response:
    return render_page(
        visit,
        "account.html",
        here="account",
        user=visit.console.users.get(visit.account),
        tokens=visit.console.tokens.list_for_account(visit.account),
        secret=secret,
        made=made,
        words=RIGHTS,
        names=_map_cluster_names(visit),
    )


def _map_cluster_names(visit: RequestContext) -> dict[str, str]:
    return {cluster.id: cluster.name for cluster in list_visible_clusters(visit)}


async def login(visit: RequestContext) -> Response:
    """Sign in with the fields `user` and `password`, or `code` of a one-time login; then go to the page `next`."""
    fields = await visit.read_form()
    if code := fields.get("code"):
        account = visit.console.logins.authenticate_by_code(code, visit.host)
    else:
        visit.audit_action = f"sign in as {fields.get('user', '')}"
        account = await visit.console.logins.authenticate_by_password(
            fields.get("user", ""), fields.get("password", ""), visit.host
        )
    visit.audit_action = f"sign in as {account}"
    code, _ = visit.console.sessions.create_session(account, visit.host)
    answer = visit.redirect(_sanitize_redirect_path(fields.get("next", "/")))
    set_session_cookie(answer, visit.console, code)
    return answer


async def logout(visit: RequestContext) -> Response:
    """End the session."""
    visit.console.sessions.delete_session(visit.request.cookies.get(get_cookie_name(visit.console), ""))
    answer = visit.redirect("/login")
    set_session_cookie(answer, visit.console, "")
    return answer


def _sanitize_redirect_path(path: str) -> str:
    """Return `path` if it is local to the console, or else the home page, to prevent open redirects."""
    return path if path.startswith("/") and not path.startswith(("//", "/\\")) and path.isprintable() else "/"
