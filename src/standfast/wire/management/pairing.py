"""Mutual authentication of a console and a node: each proves that it knows the pairing code without sending it.

A proof is bound to the two certificates of the connection. A man in the middle has a different certificate and cannot
replay the proof. Deriving the code from it costs a deliberately slow computation per guess.

That computation is scrypt, which FIPS mode lacks. A node in FIPS mode prints a longer code, for which it is PBKDF2.
The code alone selects the function, so a man in the middle cannot choose it.

Pure. Source: RFC 7914 (scrypt), RFC 8018 (PBKDF2), RFC 2104 (HMAC).
"""

from hashlib import pbkdf2_hmac, scrypt, sha256
from hmac import compare_digest, digest

SYMBOLS = "0123456789ABCDEFGHJKMNPQRSTVWXYZ"  # the code alphabet, without ambiguous characters
CODE_SYMBOLS = 8  # 40 bits
FIPS_CODE_SYMBOLS = 12  # 60 bits
_ALIKE = str.maketrans("OIL", "011", " -\t\n")


def compute_fingerprint(certificate: bytes) -> str:
    """Return the SHA-256 fingerprint of a DER certificate in lowercase hex. It identifies a console or node."""
    return sha256(certificate).hexdigest()


def format_fingerprint(fingerprint: str) -> str:
    """Format a fingerprint as browsers and `openssl x509 -fingerprint -sha256` do: `3A:F0:…`."""
    return ":".join(fingerprint[n : n + 2].upper() for n in range(0, len(fingerprint), 2))


def format_pairing_code(code: str) -> str:
    """Format a pairing code for display: `K7QF-29XM`."""
    return "-".join(code[n : n + 4] for n in range(0, len(code), 4))


def normalize_pairing_code(text: str) -> str:
    """Normalize a typed pairing code, ignoring spaces and hyphens and treating O as 0. Return "" if it is invalid."""
    code = text.upper().translate(_ALIKE)
    return code if len(code) in {CODE_SYMBOLS, FIPS_CODE_SYMBOLS} and set(code) <= set(SYMBOLS) else ""


def has_scrypt() -> bool:
    """Return False if OpenSSL refuses scrypt, as it does in FIPS mode."""
    try:
        scrypt(b"password", salt=b"salt", n=2, r=1, p=1)
    except ValueError:
        return False
    return True


def can_derive_key(code: str) -> bool:
    """Return True if this machine has the function that a normalized code selects."""
    return len(code) == FIPS_CODE_SYMBOLS or has_scrypt()


def derive_shared_key(code: str, node: str) -> bytes:
    """Derive the shared key from the pairing code. `node` is the node's fingerprint as the console sees it.

    It takes 50 ms and 16 MB. Raises ValueError unless `can_derive_key(code)`.
    """
    if len(code) == FIPS_CODE_SYMBOLS:
        return pbkdf2_hmac("sha256", code.encode(), node.encode(), 200_000)
    return scrypt(code.encode(), salt=node.encode(), n=2**14, r=8, p=1, dklen=32)


def compute_console_proof(key: bytes, console: str) -> str:
    """Return the proof that a console sends in `Pair`. `console` is the fingerprint of its own certificate."""
    return digest(key, f"console {console}".encode(), "sha256").hex()


def compute_node_proof(key: bytes, console: str) -> str:
    """Return the proof that the node sends in `Paired`. The console rejects a node that sends any other value."""
    return digest(key, f"node {console}".encode(), "sha256").hex()


def is_valid_proof(shown: str, expected: str) -> bool:
    """Compare two proofs in constant time."""
    return compare_digest(shown.encode(), expected.encode())
