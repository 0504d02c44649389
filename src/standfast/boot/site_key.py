"""The boot server's key pair, which signs boot files and decrypts the secrets that machines submit.

Source: openssl-genpkey(1), openssl-dgst(1), openssl-pkeyutl(1); docs/dev/decisions/boot-server.md.
"""

from pathlib import Path

from standfast.boot.program_call import call, call_checked
from standfast.boot.site.paths import BootPaths
from standfast.linux.file_replacement import replace_file_durably

OPENSSL = "openssl"
_OAEP = ("-pkeyopt", "rsa_padding_mode:oaep", "-pkeyopt", "rsa_oaep_md:sha256")


def make_site_key(paths: BootPaths) -> bool:
    """Make the key pair where there is none yet; returns whether it was made. Raises StandfastError, OSError."""
    private, public = Path(paths.site_key), Path(paths.site_public_key)
    private.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
    if made := not private.exists():
        key = _openssl("genpkey", "-quiet", "-algorithm", "RSA", "-pkeyopt", "rsa_keygen_bits:3072")
        replace_file_durably(private, key, mode=0o600)
    if made or not public.exists():
        replace_file_durably(public, _openssl("pkey", "-in", str(private), "-pubout"), mode=0o644)
    return made


def sign(paths: BootPaths, data: bytes) -> bytes:
    """Return the signature: `openssl dgst -sha256 -verify site.pub -signature FILE` checks it. Raises StandfastError."""
    return _openssl("dgst", "-sha256", "-sign", paths.site_key, given=data)


def has_valid_signature(paths: BootPaths, data: bytes, signature: Path) -> bool:
    """Return whether the file has this server's signature of the data. Raises StandfastError, OSError."""
    signature.stat()
    words = ("dgst", "-sha256", "-verify", paths.site_public_key, "-signature", str(signature))
    return call((OPENSSL, *words), OPENSSL, given=data).exit_code == 0


def decrypt(paths: BootPaths, data: bytes) -> bytes:
    """Return what was encrypted with the public key, by RSA-OAEP with SHA-256. Raises StandfastError."""
    return _openssl("pkeyutl", "-decrypt", "-inkey", paths.site_key, *_OAEP, given=data)


def _openssl(*arguments: str, given: bytes = b"") -> bytes:
    """Return what openssl prints. Raises StandfastError."""
    return call_checked((OPENSSL, *arguments), OPENSSL, given=given)
