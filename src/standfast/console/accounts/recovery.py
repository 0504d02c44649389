"""Account recovery from the command line of the console's host. The console may be running."""

from collections.abc import Callable

from standfast.console.accounts.account import Account
from standfast.console.accounts.sessions import FIRST_ACCOUNT, Sessions
from standfast.console.accounts.two_factor import TwoFactor
from standfast.console.data_directory import DataDirectory
from standfast.console.store.audit import AuditLog
from standfast.console.store.database import Database
from standfast.console.store.records import Records
from standfast.errors import StandfastError


def issue_login_url(directory: DataDirectory, account: str, clock_ms: Callable[[], int]) -> str:
    """Return a new one-time login URL; raises StandfastError."""
    address = directory.read_address()
    database = Database(directory.database)
    if account != FIRST_ACCOUNT:
        _require_account(database, account)
    return f"{address}/login?code={Sessions(database, clock_ms).issue_login_code(account)}"


def reset_two_factor(directory: DataDirectory, account: str, clock_ms: Callable[[], int]) -> bool:
    """Turn off an account's two-factor authentication; return whether it was on. Raises StandfastError."""
    directory.read_address()
    database = Database(directory.database)
    _require_account(database, account)
    if not TwoFactor(database, clock_ms).disable(account):
        return False
    Sessions(database, clock_ms).delete_account_sessions(account)
    AuditLog(database).note_host_command(f"reset two-factor authentication of {account}", clock_ms())
    return True


def _require_account(database: Database, account: str) -> None:
    if Records(database, Account).get(account) is None:
        raise StandfastError(
            f'user "{account}" does not exist; create it in the console', code="console-user"
        )
