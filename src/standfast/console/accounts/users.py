"""User management: administrators create, change and remove console accounts."""

from collections.abc import Callable

from msgspec import Struct
from msgspec.structs import replace

from standfast.console.accounts.account import Account
from standfast.console.accounts.sessions import Sessions
from standfast.console.accounts.tokens import Tokens
from standfast.console.accounts.two_factor import TwoFactor
from standfast.console.http_errors import ConflictError, NotFoundError, RequestError
from standfast.console.permissions import Grants, add_implied_rights, remove_cluster_grants
from standfast.console.store.records import Records

NAME_CHARS_MAX = 64


class Users(Struct, eq=False):
    """All users."""

    _accounts: Records[Account]
    _sessions: Sessions
    _tokens: Tokens
    _two_factor: TwoFactor
    _clock_ms: Callable[[], int]

    def all(self) -> tuple[Account, ...]:
        """Return all accounts, sorted by name."""
        return tuple(self._accounts.all().values())

    def get(self, name: str) -> Account:
        """Return the named account; raises NotFoundError."""
        account = self._accounts.get(name)
        if account is None:
            raise NotFoundError(f'user "{name}" does not exist', code="user-unknown")
        return account

    def add(self, name: str, sealed: str, grants: Grants, *, is_system_user: bool) -> None:
        """Create a user with the password hash `sealed` ("" for a system user); raises RequestError, ConflictError."""
        if not name or len(name) > NAME_CHARS_MAX or not name.isprintable() or name != name.strip():
            raise RequestError(f'invalid user name "{name}"; use 1 to 64 characters', code="user-name")
        if name in {".", ".."}:  # browsers remove these from a URL
            raise RequestError(f'invalid user name "{name}"; choose another name', code="user-name")
        if self._accounts.get(name) is not None:
            raise ConflictError(f'user "{name}" already exists; choose another name', code="user-exists")
        account = Account(
            name=name,
            grants=add_implied_rights(grants),
            password=sealed,
            is_system_user=is_system_user,
            made_ms=self._clock_ms(),
        )
        self._accounts.put(name, account)

    def set_permissions(self, name: str, grants: Grants) -> None:
        """Replace a user's permissions; raises NotFoundError, ConflictError."""
        account = self.get(name)
        if not grants.administrator:
            self._protect_last_administrator(account)
        self._accounts.put(name, replace(account, grants=add_implied_rights(grants)))

    def grant_cluster(self, name: str, cluster: str) -> None:
        """Grant a user all permissions on a cluster that the user has added."""
        account = self.get(name)
        if not account.grants.administrator:
            clusters = {
                **account.grants.clusters,
                cluster: Grants(administrator=True).get_cluster_rights(cluster),
            }
            self._accounts.put(name, replace(account, grants=replace(account.grants, clusters=clusters)))

    def forget_cluster(self, cluster: str) -> None:
        """Revoke all permissions on a cluster, because a different cluster may later get its id."""
        for account in self.all():
            if cluster in account.grants.clusters:
                self._accounts.put(
                    account.name, replace(account, grants=remove_cluster_grants(account.grants, cluster))
                )
        self._tokens.forget_cluster(cluster)

    def set_password(self, name: str, sealed: str, session: str = "") -> None:
        """Give a user a new password, and end all sessions but the one with this code; raises RequestError."""
        account = self.get(name)
        if account.is_system_user:
            raise RequestError(
                f"{name} is a system user; change the password in the operating system", code="user-password"
            )
        self._accounts.put(name, replace(account, password=sealed))
        self._sessions.delete_account_sessions(name, but=session)

    def reset_two_factor(self, name: str) -> None:
        """Turn off a user's two-factor authentication and end their sessions; raises NotFoundError."""
        if self._two_factor.disable(self.get(name).name):
            self._sessions.delete_account_sessions(name)

    def remove(self, name: str) -> None:
        """Remove a user with all sessions and tokens; raises NotFoundError, ConflictError."""
        self._protect_last_administrator(self.get(name))
        self._accounts.remove(name)
        self._sessions.delete_account_sessions(name)
        self._tokens.remove_all(name)
        self._two_factor.disable(name)

    def _protect_last_administrator(self, account: Account) -> None:
        others = (other for other in self.all() if other.name != account.name)
        if account.grants.administrator and not any(other.grants.administrator for other in others):
            raise ConflictError(
                f"{account.name} is the only administrator; create another administrator first",
                code="user-last-administrator",
            )
