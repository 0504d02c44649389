"""The agent's key and certificate, created on first start. Consoles identify the node by the fingerprint."""

import os
from datetime import UTC, datetime, timedelta
from pathlib import Path

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from msgspec import Struct

from standfast.errors import RefusedError
from standfast.linux.file_replacement import remove_file, replace_file_durably, sync_directory
from standfast.linux.files import read_file
from standfast.wire.management.pairing import compute_fingerprint

BYTES_MAX = 64 * 1024
FOREVER = datetime(9999, 12, 31, 23, 59, 59, tzinfo=UTC)  # RFC 5280: it does not expire
NAME_MAX = 64  # characters of a name in a certificate


class Identity(Struct, frozen=True):
    """A key, and the certificate that belongs to it."""

    key: ec.EllipticCurvePrivateKey
    certificate: x509.Certificate

    @property
    def fingerprint(self) -> str:
        """The certificate's fingerprint, in the format of `wire.management.pairing`."""
        return compute_fingerprint(self.certificate.public_bytes(serialization.Encoding.DER))


def load_or_create_identity(path: Path, name: str) -> Identity:
    """Load the identity from `path`, first creating one for `name` if the file is missing. Raises RefusedError."""
    try:
        if not path.exists():
            _create_identity(path, name)
        data = read_file(path, BYTES_MAX)
    except OSError as failure:
        raise RefusedError(
            f"{path}: cannot read or create the agent's key: {failure.strerror or failure}; run as root, or "
            "free disk space",
            code="ricci-identity",
        ) from failure
    try:
        key = serialization.load_pem_private_key(data, None)
        certificate = x509.load_pem_x509_certificate(data)
    except (ValueError, TypeError) as failure:
        raise _make_damaged_error(path) from failure
    if not isinstance(key, ec.EllipticCurvePrivateKey) or key.public_key() != certificate.public_key():
        raise _make_damaged_error(path)
    return Identity(key, certificate)


def _make_damaged_error(path: Path) -> RefusedError:
    return RefusedError(
        f"{path}: the agent's key or certificate is damaged; restore the file from a backup, or remove it "
        "and pair every console again",
        code="ricci-identity",
    )


def _create_identity(path: Path, name: str) -> None:
    """Create the key and certificate in one file, so neither exists alone. In a race, the first writer wins."""
    path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
    key = ec.generate_private_key(ec.SECP256R1())
    own = x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, name[:NAME_MAX] or "node")])
    certificate = (
        x509.CertificateBuilder()
        .subject_name(own)
        .issuer_name(own)
        .public_key(key.public_key())
        .serial_number(x509.random_serial_number())
        .not_valid_before(datetime.now(UTC) - timedelta(days=1))
        .not_valid_after(FOREVER)
        .sign(key, hashes.SHA256())
    )
    pem = serialization.Encoding.PEM
    form, secrecy = serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
    beside = path.with_name(f"{path.name}.new.{os.getpid()}")
    replace_file_durably(beside, key.private_bytes(pem, form, secrecy) + certificate.public_bytes(pem))
    try:
        os.link(beside, path)
        sync_directory(path.parent)
    except FileExistsError:
        pass
    finally:
        remove_file(beside)
