"""REST API endpoints for users, tokens and the audit log."""

from msgspec import Struct

from standfast.console.accounts.account import Account
from standfast.console.accounts.tokens import Token
from standfast.console.api.calls import EndpointRegistry
from standfast.console.http_errors import RequestError
from standfast.console.permissions import AccessRequirement, Grants
from standfast.console.store.audit import AuditLine
from standfast.console.store.records import pin_released_name
from standfast.console.web import operations
from standfast.console.web.endpoint import QueryParameter
from standfast.console.web.request_context import RequestContext
from standfast.wire.management.ricci import Right

ENDPOINTS = EndpointRegistry()
_BEFORE = QueryParameter("before", "Return only entries with a lower number, to get the next page.")


@pin_released_name("Me")
class CurrentUser(Struct, frozen=True, kw_only=True):
    """The authenticated user. Browser scripts send `forgery_token` as X-Forgery-Token with each POST."""

    account: str
    grants: Grants
    forgery_token: str


@pin_released_name("UserLine")
class UserSummary(Struct, frozen=True, kw_only=True):
    """A user's entry in the user list."""

    name: str
    is_system_user: bool
    has_password: bool
    grants: Grants
    made_ms: int
    has_totp: bool = False


class NewGrants(Grants, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """Permissions to be granted. An administrator may do everything; `clusters` is keyed by cluster id."""


class NewUser(Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """A user to create. A system user is authenticated through PAM and has no `password`."""

    name: str
    password: str = ""
    is_system_user: bool = False
    grants: NewGrants = NewGrants()


class NewPassword(Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """A password change. Leave `old` empty if the account has no password yet."""

    new: str
    old: str = ""


class NewToken(Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """An API token to create. If `grants` is null, it has all of the account's permissions."""

    name: str
    days: int = 365
    grants: NewGrants | None = None


@pin_released_name("MadeToken")
class CreatedToken(Struct, frozen=True, kw_only=True):
    """A new token. `secret` is shown now and never again; send it as `Authorization: Bearer`."""

    secret: str
    token: Token


@ENDPOINTS.route("GET", "/me", AccessRequirement.ACCOUNT)
async def _get_current_user(visit: RequestContext) -> CurrentUser:
    """Get your account and permissions."""
    return CurrentUser(account=visit.account, grants=visit.grants, forgery_token=visit.forgery_token)


@ENDPOINTS.route("GET", "/users", AccessRequirement.ADMINISTRATOR)
async def _list_users(visit: RequestContext) -> tuple[UserSummary, ...]:
    """List users."""
    return tuple(_summarize_user(visit, account) for account in visit.console.users.all())


def _summarize_user(visit: RequestContext, account: Account) -> UserSummary:
    return UserSummary(
        name=account.name,
        is_system_user=account.is_system_user,
        has_password=bool(account.password),
        grants=account.grants,
        made_ms=account.made_ms,
        has_totp=visit.console.two_factor.is_enabled(account.name),
    )


@ENDPOINTS.route("POST", "/users", AccessRequirement.ADMINISTRATOR)
async def _add_user(visit: RequestContext, user: NewUser) -> UserSummary:
    """Create a user."""
    await operations.add_user(
        visit, user.name, user.password, user.grants, is_system_user=user.is_system_user
    )
    return _summarize_user(visit, visit.console.users.get(user.name))


@ENDPOINTS.route("POST", "/password", AccessRequirement.CREDENTIALS)
async def _set_password(visit: RequestContext, password: NewPassword) -> None:
    """Change your own password."""
    await operations.change_own_password(visit, password.old, password.new)


@ENDPOINTS.route("POST", "/users/{user}/password", AccessRequirement.ADMINISTRATOR)
async def _reset_password(visit: RequestContext, password: NewPassword) -> None:
    """Reset a user's password. Their API tokens stay valid."""
    await operations.reset_password(visit, password.new)


@ENDPOINTS.route("POST", "/users/{user}/grants", AccessRequirement.ADMINISTRATOR)
async def _set_permissions(visit: RequestContext, grants: NewGrants) -> UserSummary:
    """Replace a user's permissions."""
    if not (await visit.request.body()).strip():
        raise RequestError(
            'invalid request body: it is empty; to remove all permissions, send {"clusters": {}}', code="body"
        )
    operations.set_permissions(visit, grants)
    return _summarize_user(visit, visit.console.users.get(visit.path_params["user"]))


@ENDPOINTS.route("GET", "/tokens", AccessRequirement.CREDENTIALS)
async def _list_tokens(visit: RequestContext) -> tuple[Token, ...]:
    """List your API tokens."""
    return visit.console.tokens.list_for_account(visit.account)


@ENDPOINTS.route("GET", "/users/{user}/tokens", AccessRequirement.ADMINISTRATOR)
async def _list_user_tokens(visit: RequestContext) -> tuple[Token, ...]:
    """List a user's API tokens."""
    return visit.console.tokens.list_for_account(visit.console.users.get(visit.path_params["user"]).name)


@ENDPOINTS.route("POST", "/tokens", AccessRequirement.CREDENTIALS)
async def _add_token(visit: RequestContext, new: NewToken) -> CreatedToken:
    """Create an API token."""
    secret, token = operations.create_token(visit, new.name, new.days, new.grants)
    return CreatedToken(secret=secret, token=token)


@ENDPOINTS.route("GET", "/audit", AccessRequirement.ADMINISTRATOR, _BEFORE)
async def _get_audit_log(visit: RequestContext) -> tuple[AuditLine, ...]:
    """Get the audit log, newest first."""
    return visit.console.audit.list_entries(None, operations.parse_audit_cursor(visit))


@ENDPOINTS.route("GET", "/clusters/{cluster}/audit", Right.VIEW, _BEFORE)
async def _get_cluster_audit_log(visit: RequestContext) -> tuple[AuditLine, ...]:
    """Get a cluster's audit log."""
    cluster = visit.console.clusters.get_status(visit.cluster)
    return visit.console.audit.list_entries(cluster.id, operations.parse_audit_cursor(visit))


ENDPOINTS.route("POST", "/users/{user}/totp/reset", AccessRequirement.ADMINISTRATOR)(
    operations.reset_two_factor
)
ENDPOINTS.route("POST", "/users/{user}/remove", AccessRequirement.ADMINISTRATOR)(operations.remove_user)
ENDPOINTS.route("POST", "/tokens/{token}/remove", AccessRequirement.CREDENTIALS)(operations.remove_token)
ENDPOINTS.route("POST", "/users/{user}/tokens/{token}/remove", AccessRequirement.ADMINISTRATOR)(
    operations.remove_user_token
)
