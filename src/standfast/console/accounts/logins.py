"""Rate-limited authentication by password, authentication code or one-time login."""

import asyncio
from collections.abc import Callable, Mapping

from msgspec import Struct

from standfast.console.accounts import passwords
from standfast.console.accounts.account import Account
from standfast.console.accounts.sessions import Sessions
from standfast.console.accounts.two_factor import TwoFactor
from standfast.console.http_errors import RequestError, SignedOutError, TooManyRequestsError
from standfast.console.store.records import Records
from standfast.ricci.rate_limit import get_rate_limit_key

FREE_ATTEMPTS = 5  # failures allowed without a delay
WAIT_MS_MAX = 60_000
FORGOTTEN_MS = 15 * 60_000  # the failure count resets after this idle time
ADDRESSES_MAX = 10_000

_AT_ONCE = 2  # each check of a password needs a processor and 32 MiB
_SYSTEM_AT_ONCE = 8  # PAM delays for seconds after a failure


class _FailedLoginCount(Struct):
    number: int
    last_ms: int


class LoginRateLimiter:
    """Counts failed logins per address and account. After several from one address, each further one increases its delay.

    The delay follows from the sum over all accounts, so trying many accounts gains nothing. A successful login clears
    only the count of its own account.
    """

    def __init__(self) -> None:
        """Start with no recorded failures."""
        self._failures: dict[str, dict[str, _FailedLoginCount]] = {}

    def get_retry_delay_ms(self, host: str, now_ms: int) -> int:
        """Return how long this address has to wait for its next try."""
        counts = self._failures.get(get_rate_limit_key(host), {})
        number = sum(count.number for count in counts.values())
        if number < FREE_ATTEMPTS:
            return 0
        wait_ms = min(WAIT_MS_MAX, 1000 << min(number - FREE_ATTEMPTS, 10))
        return max(0, _get_last_failure_ms(counts) + wait_ms - now_ms)

    def record_failure(self, host: str, account: str, now_ms: int) -> None:
        """Count a failure. `account` is "" if the login names no existing account."""
        for address, counts in list(self._failures.items()):
            if not counts or now_ms - _get_last_failure_ms(counts) > FORGOTTEN_MS:
                del self._failures[address]
        counts = self._failures.pop(get_rate_limit_key(host), {})
        counts[account] = _FailedLoginCount(counts[account].number + 1 if account in counts else 1, now_ms)
        self._failures[get_rate_limit_key(host)] = counts  # reinserted, so that it is evicted last
        if len(self._failures) > ADDRESSES_MAX:
            del self._failures[next(iter(self._failures))]

    def reset_failures(self, host: str, account: str) -> None:
        """Forget the failures of an address on one account."""
        self._failures.get(get_rate_limit_key(host), {}).pop(account, None)


def _get_last_failure_ms(counts: Mapping[str, _FailedLoginCount]) -> int:
    return max(count.last_ms for count in counts.values())


class Authenticator:
    """Verifies login credentials."""

    def __init__(
        self,
        accounts: Records[Account],
        sessions: Sessions,
        two_factor: TwoFactor,
        clock_ms: Callable[[], int],
    ) -> None:
        """Authenticate against these accounts and one-time logins."""
        self._accounts = accounts
        self._sessions = sessions
        self._two_factor = two_factor
        self._clock_ms = clock_ms
        self._attempts = LoginRateLimiter()
        self._checks = asyncio.Semaphore(_AT_ONCE)
        self._system_checks = asyncio.Semaphore(_SYSTEM_AT_ONCE)

    def authenticate_by_code(self, code: str, host: str) -> str:
        """Use up a one-time login and return its account's name; raises SignedOutError, TooManyRequestsError."""
        self._enforce_rate_limit(host)
        account = self._sessions.redeem_login_code(code)
        if account is None or self._accounts.get(account) is None:
            self._attempts.record_failure(host, "", self._clock_ms())
            raise SignedOutError(
                "this login URL has expired or was already used; print a new one with: standfast console "
                "--login",
                code="one-time-login",
            )
        return account

    async def authenticate_by_password(self, name: str, password: str, host: str) -> str:
        """Return the account's name if this is its password; raises SignedOutError, TooManyRequestsError."""
        self._enforce_rate_limit(host)
        account = self._accounts.get(name)
        # Counted before the check, to include concurrent attempts.
        self._attempts.record_failure(host, name if account else "", self._clock_ms())
        if account is not None and account.is_system_user:
            async with self._system_checks:
                right = await asyncio.to_thread(passwords.verify_system_password, name, password)
        else:
            async with self._checks:
                right = await asyncio.to_thread(
                    passwords.verify_password, password, account.password if account else ""
                )
        if account is None or not right:
            raise SignedOutError("incorrect user name or password", code="wrong-password")
        self._attempts.reset_failures(host, name)
        return account.name

    def authenticate_by_totp(self, pending: str, code: str) -> str:
        """Complete a pending login and return its account's name; raises SignedOutError, TooManyRequestsError."""
        account = self._sessions.find_pending_login(pending)
        if account is None:
            raise SignedOutError("this login has expired; enter your password again", code="signed-out")
        self._two_factor.verify(account, code)
        self._sessions.end_pending_login(pending)
        return account

    async def hash_new_password(self, password: str) -> str:
        """Hash a new password; raises RequestError if it is too short."""
        if (
            len(password) < passwords.LENGTH_MIN
            or len(password.encode(errors="replace")) > passwords.LENGTH_MAX
        ):
            raise RequestError(
                f"the password must be at least {passwords.LENGTH_MIN} characters and "
                f"at most {passwords.LENGTH_MAX} bytes long",
                code="user-password",
            )
        async with self._checks:
            return await asyncio.to_thread(passwords.hash_password, password)

    def _enforce_rate_limit(self, host: str) -> None:
        wait_ms = self._attempts.get_retry_delay_ms(host, self._clock_ms())
        if wait_ms:
            raise TooManyRequestsError(
                f"too many failed logins from {host}; try again in {wait_ms // 1000 + 1} s",
                code="too-many-passwords",
            )
