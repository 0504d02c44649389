"""Password verification: salted scrypt hashes (PBKDF2 in FIPS mode) for console accounts, and PAM for system users.

Source: pam_start(3), pam.d(5).
"""

import hashlib
import hmac
import secrets

import pam

from standfast.wire.management.pairing import has_scrypt

LENGTH_MIN = 10
LENGTH_MAX = 1024  # bytes; nobody types more

_N, _R, _P = 2**15, 8, 1  # 32 MiB and some 60 ms for each guess
_MEMORY_BYTES = 64 * 1024 * 1024
_PBKDF2_ITERATIONS = 600_000
SERVICE = "standfast-console"  # /etc/pam.d/standfast-console; without that file, /etc/pam.d/other rules


def hash_password(password: str) -> str:
    """Return a salted hash of a password."""
    method, salt = _choose_method(), secrets.token_bytes(16)
    return f"{method}${salt.hex()}${_derive_key(password, salt, method).hex()}"


def verify_password(password: str, sealed: str) -> bool:
    """Whether a password matches the hash `sealed`.

    An empty hash never matches, nor does a scrypt hash in FIPS mode, but both take as long to check.
    """
    if not sealed or (sealed.startswith("scrypt$") and not has_scrypt()):
        hash_password(password)
        return False
    method, salt, digest = sealed.rsplit("$", 2)
    return hmac.compare_digest(_derive_key(password, bytes.fromhex(salt), method), bytes.fromhex(digest))


def _choose_method() -> str:
    return f"scrypt${_N}${_R}${_P}" if has_scrypt() else f"pbkdf2-sha256${_PBKDF2_ITERATIONS}"


def _derive_key(password: str, salt: bytes, method: str) -> bytes:
    text = password.encode(errors="replace")[: LENGTH_MAX + 1]
    kind, *costs = method.split("$")
    if kind == "pbkdf2-sha256":
        # A FIPS module may refuse a short key. HMAC pads it with zeros anyway, so the result is the same.
        return hashlib.pbkdf2_hmac("sha256", text.ljust(32, b"\0"), salt, int(costs[0]))
    assert kind == "scrypt", kind
    n, r, p = map(int, costs)
    return hashlib.scrypt(text, salt=salt, n=n, r=r, p=p, maxmem=_MEMORY_BYTES, dklen=32)


def verify_system_password(name: str, password: str) -> bool:
    """Whether the password is correct and the system user may log in. A failed check is slow.

    Unless the console runs as root, it can verify only its own user's password.
    """
    if "\0" in name + password:
        return False
    return bool(pam.authenticate(name, password, service=SERVICE, resetcreds=False))
