"""Two-factor authentication with time-based one-time passwords (TOTP).

Source: RFC 6238.
"""

import re
import secrets
from base64 import b32decode, b32encode
from collections.abc import Callable

from cryptography.hazmat.primitives.hashes import SHA1
from cryptography.hazmat.primitives.twofactor import InvalidToken
from cryptography.hazmat.primitives.twofactor.totp import TOTP
from msgspec import Struct
from msgspec.structs import replace

from standfast.console.http_errors import ConflictError, RequestError, SignedOutError, TooManyRequestsError
from standfast.console.store.database import Database
from standfast.console.store.records import Records

STEP_S = 30
DIGITS = 6
FREE_ATTEMPTS = 5  # failures allowed without a delay
FIRST_WAIT_MS = 30_000
WAIT_MS_MAX = 60 * 60_000
_SECRET = re.compile(r"[A-Z2-7]{32}")  # 160 bits in Base32


class TotpEnrolment(Struct, frozen=True, kw_only=True):
    """An account's secret. Codes up to the time step `used_step` are spent; `failures` are consecutive."""

    secret: str
    used_step: int
    failures: int = 0
    failed_ms: int = 0


class TwoFactor:
    """The second factors of all accounts."""

    def __init__(self, database: Database, clock_ms: Callable[[], int]) -> None:
        """Store the secrets in `database`."""
        self._records = Records(database, TotpEnrolment)
        self._clock_ms = clock_ms

    def is_enabled(self, account: str) -> bool:
        """Whether the account needs a code to sign in."""
        return self._records.get(account) is not None

    def enable(self, account: str, secret: str, code: str) -> None:
        """Store a secret if `code` proves that the user's app has it; raises RequestError."""
        if self.is_enabled(account):
            raise ConflictError(
                "two-factor authentication is already on; turn it off first", code="totp-enabled"
            )
        step = self._find_step(secret, code, after=-1) if _SECRET.fullmatch(secret) else None
        if step is None:
            raise RequestError(
                "incorrect authentication code; enter the current one, and check the device's clock",
                code="totp-code",
            )
        self._records.put(account, TotpEnrolment(secret=secret, used_step=step))

    def disable(self, account: str) -> bool:
        """Delete an account's secret; return whether it had one."""
        return self._records.remove(account)

    def verify(self, account: str, code: str) -> None:
        """Accept a code once; raises SignedOutError, TooManyRequestsError.

        Failures are counted per account and stored, so neither another address nor a restart allows more guesses.
        """
        enrolment, now_ms = self._records.get(account), self._clock_ms()
        if enrolment is None:
            return
        if enrolment.failures >= FREE_ATTEMPTS:
            delay_ms = min(WAIT_MS_MAX, FIRST_WAIT_MS << min(enrolment.failures - FREE_ATTEMPTS, 10))
            if (wait_ms := enrolment.failed_ms + delay_ms - now_ms) > 0:
                raise TooManyRequestsError(
                    f"too many incorrect authentication codes; try again in {wait_ms // 1000 + 1} s",
                    code="too-many-passwords",
                    retry_s=wait_ms // 1000 + 1,
                )
        step = self._find_step(enrolment.secret, code, after=enrolment.used_step)
        if step is None:
            self._records.put(account, replace(enrolment, failures=enrolment.failures + 1, failed_ms=now_ms))
            raise SignedOutError(
                "incorrect or already used authentication code; wait for the next one", code="totp-code"
            )
        self._records.put(account, TotpEnrolment(secret=enrolment.secret, used_step=step))

    def _find_step(self, secret: str, code: str, *, after: int) -> int | None:
        """Return the unused time step that has this code. The clocks may differ by one step."""
        generator, now = _create_generator(secret), self._clock_ms() // 1000 // STEP_S
        for step in range(max(now - 1, after + 1), now + 2):
            try:
                generator.verify("".join(code.split()).encode(errors="replace"), step * STEP_S)
            except InvalidToken:
                continue
            return step
        return None


def generate_secret() -> str:
    """Return a new secret in Base32, as authenticator apps accept it."""
    return b32encode(secrets.token_bytes(20)).decode()


def build_enrolment_uri(secret: str, label: str) -> str:
    """Return the otpauth: URI that an authenticator app scans."""
    return _create_generator(secret).get_provisioning_uri(label, "Standfast")


def _create_generator(secret: str) -> TOTP:
    return TOTP(b32decode(secret), DIGITS, SHA1(), STEP_S)  # many apps support only SHA-1
