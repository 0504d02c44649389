"""The fence_xvm key, which legacy clients copy between nodes to fence virtual machines through their hosts."""

import secrets
from base64 import b64decode, b64encode
from pathlib import Path

from standfast.linux.file_replacement import replace_file_durably
from standfast.linux.files import read_file
from standfast.ricci.old.call import BadCallError, FunctionError

SIZE_MIN, SIZE_MAX = 128, 4096  # bytes


def read_key(path: Path) -> str:
    """Return the key in base64. Raises OSError."""
    return b64encode(read_file(path, SIZE_MAX)).decode()


def write_key(path: Path, text: str) -> None:
    """Put a key in place of any other. Raises FunctionError, OSError."""
    try:
        key = b64decode(text, validate=True)
    except ValueError:
        key = b""
    if not 0 < len(key) <= SIZE_MAX:
        raise FunctionError(f"invalid key: it must be base64 and at most {SIZE_MAX} bytes long")
    replace_file_durably(path, key)


def make_key(path: Path, size: int) -> None:
    """Make a key where there is none. Raises BadCallError, FunctionError, OSError."""
    if not SIZE_MIN <= size <= SIZE_MAX:
        raise BadCallError(f"a fence_xvm key has {SIZE_MIN} to {SIZE_MAX} bytes, not {size}")
    if path.exists():
        raise FunctionError(f"{path} already exists; delete it first")
    replace_file_durably(path, secrets.token_bytes(size))
