"""Pages for users and permissions, and for the current user's password and tokens."""

from collections.abc import Mapping

from starlette.responses import Response

from standfast.console.http_errors import ConflictError, RequestError
from standfast.console.pages.page_rendering import WHOLE, list_visible_clusters, render_page
from standfast.console.pages.template_functions import quote_path_segment
from standfast.console.permissions import ROLES, Grants, find_role
from standfast.console.web import operations
from standfast.console.web.request_context import RequestContext
from standfast.wire.management.ricci import Right

RIGHTS = {  # labels
    Right.VIEW: "view",
    Right.SERVICE_CMD: "services",
    Right.NODE_CMD: "nodes and fencing",
    Right.CONFIG: "configuration",
    Right.MEMBERSHIP: "add and remove nodes",
    Right.REMOVE: "remove from console",
}


async def show_users(visit: RequestContext) -> Response:
    """List the users, with a form to add one."""
    return _render_with_roles(visit, "users.html", "users", users=visit.console.users.all())


async def add_user(visit: RequestContext) -> Response:
    """Add a user with one role on all current clusters, and show their permissions."""
    fields = await visit.read_form()
    name, password, role = fields.get("name", ""), fields.get("password", ""), fields.get("role", "")
    rights = ROLES.get(role, ROLES["none"]).rights
    grants = Grants(
        administrator=role == "administrator",
        clusters=dict.fromkeys(_map_cluster_names(visit), rights) if rights else {},
    )
    await operations.add_user(visit, name, password, grants, is_system_user="system" in fields)
    return visit.redirect(f"/users/{quote_path_segment(name)}")


async def show_user(visit: RequestContext) -> Response:
    """Show a user with their permissions and tokens."""
    user = visit.console.users.get(visit.path_params["user"])
    tokens = visit.console.tokens.list_for_account(user.name)
    return _render_with_roles(visit, "user.html", "users", user=user, tokens=tokens)


async def remove_user_token(visit: RequestContext) -> Response:
    """Revoke one of a user's API tokens."""
    await operations.remove_user_token(visit)
    return visit.redirect(f"/users/{quote_path_segment(visit.path_params['user'])}")


async def set_permissions(visit: RequestContext) -> Response:
    """Replace a user's permissions with those selected in the form."""
    operations.set_permissions(visit, read_form_grants(await visit.read_form(), _map_cluster_names(visit)))
    return visit.redirect("/users")


async def reset_password(visit: RequestContext) -> Response:
    """Give a user another password."""
    await operations.reset_password(visit, (await visit.read_form()).get("password", ""))
    return visit.redirect(f"/users/{quote_path_segment(visit.path_params['user'])}?password=changed")


async def show_account(visit: RequestContext) -> Response:
    """One's own password and tokens."""
    return _render_account_page(visit)


async def set_password(visit: RequestContext) -> Response:
    """Change one's own password."""
    fields = await visit.read_form()
    await operations.change_own_password(visit, fields.get("old", ""), fields.get("new", ""))
    return visit.redirect("/account?password=changed")


async def add_token(visit: RequestContext) -> Response:
    """Create an API token, and show its secret once."""
    fields = await visit.read_form()
    name, days = fields.get("name", ""), fields.get("days", "")
    visit.audit_action = f"create the token {name}"
    if not days.isascii() or not days.isdecimal() or len(days) > 6:
        raise RequestError(f'"{days}" is not a valid number of days', code="token-days")
    grants = None if "unlimited" in fields else read_form_grants(fields, _map_cluster_names(visit))
    if grants == Grants():
        raise RequestError(
            "the token would have no permissions; select at least one", code="token-permissions"
        )
    # Reloading the result page submits the form again. The API allows equal names, so that a script can rotate a token.
    if any(token.name == name for token in visit.console.tokens.list_for_account(visit.account)):
        raise ConflictError(
            f'a token named "{name}" already exists; remove it, or choose another name', code="token-name"
        )
    secret, token = operations.create_token(visit, name, int(days), grants)
    return _render_account_page(visit, secret, token.name)


def read_form_grants(fields: Mapping[str, str], clusters: Mapping[str, str]) -> Grants:
    """Return the permissions selected in a form with the fields "administrator", "add" and "role CLUSTER".

    If that is not a preset role, the fields "RIGHT CLUSTER" select single permissions.
    """

    def read_rights(cluster: str) -> frozenset[Right]:
        role = ROLES.get(fields.get(f"role {cluster}", ""))
        return role.rights if role else frozenset(right for right in Right if f"{right} {cluster}" in fields)

    return Grants(
        administrator="administrator" in fields,
        add="add" in fields,
        clusters={cluster: rights for cluster in clusters if (rights := read_rights(cluster))},
    )


def _render_with_roles(visit: RequestContext, template: str, here: str, **values: object) -> Response:
    return render_page(
        visit,
        template,
        layout=WHOLE,
        here=here,
        has_new_password=visit.request.query_params.get("password") == "changed",
        words=RIGHTS,
        roles=ROLES,
        find_role=find_role,
        names=_map_cluster_names(visit),
        has_totp=visit.console.two_factor.is_enabled,
        **values,
    )


def _render_account_page(visit: RequestContext, secret: str = "", made: str = "") -> Response:
    user, tokens = (
        visit.console.users.get(visit.account),
        visit.console.tokens.list_for_account(visit.account),
    )
    return _render_with_roles(
        visit, "account.html", "account", user=user, tokens=tokens, secret=secret, made=made
    )


def _map_cluster_names(visit: RequestContext) -> dict[str, str]:
    return {cluster.id: cluster.name for cluster in list_visible_clusters(visit)}
