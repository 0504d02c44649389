"""Signs a node's identity archive and encrypts it so that only that machine can read it.

Source: docs/dev/decisions/boot-server.md; openssl-enc(1).
"""

import gzip
import io
import tarfile
import tempfile
from collections.abc import Mapping
from hashlib import sha512

from msgspec import Struct

from standfast.boot.identity.contents import OverlayFile
from standfast.boot.program_call import call_checked
from standfast.boot.site.paths import BootPaths
from standfast.boot.site_key import OPENSSL, sign
from standfast.wire.kept_files import compute_server_mtime

# Serial numbers are a weak secret, so each guess must be expensive.
CIPHER = ("-aes-256-ctr", "-pbkdf2", "-iter", "100000", "-md", "sha512")


def pack_files(files: Mapping[str, OverlayFile]) -> bytes:
    """Return a tar.gz of the files; the same files give the same bytes.

    Directories are not in it: those of the image keep their permissions.
    """
    return gzip.compress(_build_tar(dict(sorted(files.items()))), mtime=0)


def unpack_files(packed: bytes) -> dict[str, OverlayFile]:
    """Return the regular files in an archive from `pack_files`."""
    with tarfile.open(fileobj=io.BytesIO(packed), mode="r:gz") as archive:
        opened = ((member, archive.extractfile(member)) for member in archive)
        return {member.name: OverlayFile(file.read(), member.mode) for member, file in opened if file}


class IdentityStatement(Struct, frozen=True):
    """The signed description of an identity, which prevents substituting one identity for another."""

    node: str
    number: int  # grows with every change
    image: int


def encrypt_and_sign_identity(
    paths: BootPaths, statement: IdentityStatement, packed: bytes, secret: str
) -> bytes:
    """Return the identity: a tar of `statement`, its signature, and what only this machine can open."""
    sealed = _encrypt(packed, secret)
    said = (
        f"standfast identity 1\nnode {statement.node}\nnumber {statement.number}\nimage {statement.image}\n"
        f"sha512 {sha512(sealed).hexdigest()}\n"
    ).encode()
    parts = {"statement": said, "statement.sig": sign(paths, said), "sealed": sealed}
    return _build_tar({name: OverlayFile(data) for name, data in parts.items()})


def _build_tar(files: Mapping[str, OverlayFile]) -> bytes:
    buffer = io.BytesIO()
    with tarfile.open(fileobj=buffer, mode="w") as archive:
        for path, file in files.items():
            member = tarfile.TarInfo(path)
            member.mode, member.size = file.mode, len(file.data)
            member.uid, member.gid = file.uid, file.gid
            member.mtime = 1 if file.is_kept else compute_server_mtime(path)
            if file.link:
                member.type, member.linkname = tarfile.SYMTYPE, file.link
            archive.addfile(member, io.BytesIO(file.data))
    return buffer.getvalue()


def _encrypt(data: bytes, secret: str) -> bytes:
    with tempfile.NamedTemporaryFile(prefix="standfast-", mode="w") as file:  # a command line would be public
        file.write(secret)
        file.flush()
        return call_checked((OPENSSL, "enc", *CIPHER, "-pass", f"file:{file.name}"), OPENSSL, given=data)
