"""Records for user accounts, sessions and one-time logins."""

from msgspec import Struct

from standfast.console.permissions import Grants


class Account(Struct, frozen=True, kw_only=True):
    """A user account. `password` is a hash, or "" if the account has only one-time logins."""

    name: str
    grants: Grants
    password: str = ""
    is_system_user: bool = False  # authenticated through PAM
    made_ms: int = 0


class Session(Struct, frozen=True, kw_only=True):
    """A signed-in browser. Every modifying request must include the CSRF token `forgery_token`."""

    account: str
    forgery_token: str
    host: str
    began_ms: int
    used_ms: int


class OneTimeLogin(Struct, frozen=True, kw_only=True):
    """A single-use login code for an account."""

    account: str
    until_ms: int


class PendingLogin(Struct, frozen=True, kw_only=True):
    """A login whose password was correct, and which still needs an authentication code."""

    account: str
    until_ms: int
