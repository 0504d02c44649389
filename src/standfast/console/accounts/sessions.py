"""Browser sessions, and the one-time logins that are issued on the console's host."""

import hashlib
import secrets
from collections.abc import Callable
from contextlib import suppress

from msgspec.structs import replace

from standfast.console.accounts.account import Account, OneTimeLogin, PendingLogin, Session
from standfast.console.permissions import EVERYTHING
from standfast.console.store.database import Database, StoreError
from standfast.console.store.records import Records

FIRST_ACCOUNT = "admin"
ONE_TIME_MS = 60 * 60 * 1000
PENDING_MS = 5 * 60 * 1000  # time to enter an authentication code
IDLE_MS_MAX = 60 * 60 * 1000  # idle timeout of a session
SESSION_MS_MAX = 12 * 60 * 60 * 1000
_NOTED_MS = 60 * 1000  # resolution of the stored last-use time


class Sessions:
    """The sessions and one-time logins in the database. Of each code only a digest is kept there."""

    def __init__(self, database: Database, clock_ms: Callable[[], int]) -> None:
        """Store sessions in `database`. `clock_ms` returns the Unix time in milliseconds."""
        self._accounts = Records(database, Account)
        self._sessions = Records(database, Session)
        self._one_time = Records(database, OneTimeLogin)
        self._pending = Records(database, PendingLogin)
        self._clock_ms = clock_ms

    def issue_login_code(self, account: str = FIRST_ACCOUNT) -> str:
        """Return the code of a new one-time login; the first account is made when it is missing."""
        if account == FIRST_ACCOUNT and self._accounts.get(account) is None:
            self._accounts.put(account, Account(name=account, grants=EVERYTHING, made_ms=self._clock_ms()))
        code = secrets.token_urlsafe(18)
        until_ms = self._clock_ms() + ONE_TIME_MS
        self._one_time.put(hash_secret(code), OneTimeLogin(account=account, until_ms=until_ms))
        return code

    def find_login_code(self, code: str) -> str | None:
        """Return the account of a one-time login, or None if the code is unknown or expired."""
        login = self._one_time.get(hash_secret(code))
        return login.account if login and self._clock_ms() < login.until_ms else None

    def redeem_login_code(self, code: str) -> str | None:
        """Consume a one-time login and return its account, or None if the code is unknown or expired."""
        account = self.find_login_code(code)
        return account if self._one_time.remove(hash_secret(code)) else None

    def begin_pending_login(self, account: str) -> str:
        """Record that an account's password was correct; return the key that the second step must present."""
        self._delete_expired()
        key = secrets.token_urlsafe(32)
        self._pending.put(
            hash_secret(key), PendingLogin(account=account, until_ms=self._clock_ms() + PENDING_MS)
        )
        return key

    def find_pending_login(self, key: str) -> str | None:
        """Return the account of a pending login, or None if the key is unknown or expired."""
        login = self._pending.get(hash_secret(key))
        return login.account if login and self._clock_ms() < login.until_ms else None

    def end_pending_login(self, key: str) -> None:
        """Invalidate a pending login."""
        self._pending.remove(hash_secret(key))

    def create_session(self, account: str, host: str) -> tuple[str, Session]:
        """Begin a session; return its code, which goes to the browser only, and the session."""
        self._delete_expired()
        code, now_ms = secrets.token_urlsafe(32), self._clock_ms()
        session = Session(
            account=account,
            forgery_token=secrets.token_urlsafe(24),
            host=host,
            began_ms=now_ms,
            used_ms=now_ms,
        )
        self._sessions.put(hash_secret(code), session)
        return code, session

    def find(self, code: str, *, is_used: bool = True) -> Session | None:
        """Return the session with this code, or None if it has expired. With `is_used`, record the activity."""
        session, now_ms = self._sessions.get(hash_secret(code)), self._clock_ms()
        if session is None or _is_expired(session, now_ms):
            return None
        if is_used and now_ms - session.used_ms > _NOTED_MS:
            session = replace(session, used_ms=now_ms)
            with suppress(StoreError):  # read-only access must work with a full disk
                self._sessions.put(hash_secret(code), session)
        return session

    def delete_session(self, code: str) -> None:
        """End a session."""
        self._sessions.remove(hash_secret(code))

    def delete_account_sessions(self, account: str, but: str = "") -> None:
        """End an account's sessions and unfinished logins, except the session with the code `but`."""
        for records in (self._sessions, self._one_time, self._pending):
            for key, record in records.all().items():
                if record.account == account and key != hash_secret(but):
                    records.remove(key)

    def _delete_expired(self) -> None:
        now_ms = self._clock_ms()
        for key, session in self._sessions.all().items():
            if _is_expired(session, now_ms):
                self._sessions.remove(key)
        for key, login in self._pending.all().items():
            if now_ms >= login.until_ms:
                self._pending.remove(key)


def _is_expired(session: Session, now_ms: int) -> bool:
    return now_ms - session.began_ms > SESSION_MS_MAX or now_ms - session.used_ms > IDLE_MS_MAX


def hash_secret(code: str) -> str:
    """Return the key for a code that is too long to be guessed; a salt would add nothing."""
    return hashlib.sha256(code.encode(errors="replace")).hexdigest()
