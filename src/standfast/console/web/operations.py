"""Audited operations that both the pages and the REST API offer. Some docstrings are OpenAPI summaries."""

from standfast.console.accounts.tokens import Token
from standfast.console.http_errors import ForbiddenError, RequestError
from standfast.console.permissions import Grants, describe_grants
from standfast.console.web.request_context import RequestContext


async def add_user(
    visit: RequestContext, name: str, password: str, grants: Grants, *, is_system_user: bool
) -> None:
    """Create a user; raises RequestError."""
    visit.audit_action = f"add the user {name} (permissions: {describe_grants(grants)})"
    if is_system_user and password:
        raise RequestError(f"{name} is a system user; leave the password empty", code="user-password")
    sealed = "" if is_system_user else await visit.console.logins.hash_new_password(password)
    visit.console.users.add(name, sealed, grants, is_system_user=is_system_user)


async def remove_user(visit: RequestContext) -> None:
    """Remove a user."""
    name = visit.path_params["user"]
    visit.audit_action = f"remove the user {name}"
    visit.console.users.remove(name)
    visit.console.drafts.discard_matching(account=name)


def set_permissions(visit: RequestContext, grants: Grants) -> None:
    """Replace the permissions of the user in the path; raises RequestError."""
    name = visit.path_params["user"]
    before = visit.console.users.get(name).grants
    visit.audit_action = (
        f"change the permissions of {name}: {describe_grants(grants)} (before: {describe_grants(before)})"
    )
    visit.console.users.set_permissions(name, grants)


async def reset_two_factor(visit: RequestContext) -> None:
    """Turn off a user's two-factor authentication, for example after the loss of their device."""
    name = visit.path_params["user"]
    visit.audit_action = f"reset two-factor authentication of {name}"
    visit.console.users.reset_two_factor(name)


def create_token(visit: RequestContext, name: str, days: int, grants: Grants | None) -> tuple[str, Token]:
    """Create an API token and return its secret and its record; raises RequestError."""
    permissions = "unlimited" if grants is None else describe_grants(grants)
    visit.audit_action = f"create the token {name} (permissions: {permissions})"
    if visit.visitor.token:
        raise ForbiddenError("a token cannot create tokens; sign in instead", code="token-by-token")
    return visit.console.tokens.create(visit.account, name, days, grants)


async def remove_token(visit: RequestContext) -> None:
    """Revoke one of your API tokens."""
    key = visit.path_params["token"]
    names = {token.id: token.name for token in visit.console.tokens.list_for_account(visit.account)}
    visit.audit_action = f"revoke the token {names.get(key, key)}"
    visit.console.tokens.remove(visit.account, key)


async def remove_hook(visit: RequestContext) -> None:
    """Remove a webhook."""
    key = visit.path_params["hook"]
    visit.audit_action = f"remove the webhook {key}"
    visit.console.hooks.remove(key)


async def disable_email(visit: RequestContext) -> None:
    """Disable email notifications."""
    visit.audit_action = "disable email notifications"
    visit.console.mail.save_settings(None)


def parse_audit_cursor(visit: RequestContext) -> int:
    """Return the entry number in `?before=`, or 0; raises RequestError."""
    text = visit.request.query_params.get("before", "0")
    if not text.isascii() or not text.isdecimal() or len(text) > 15:
        raise RequestError(f'"before" must be an entry number, not "{text}"', code="before")
    return int(text)
