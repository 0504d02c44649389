"""The one-time pairing code, which `standfast node pair` creates and the agent verifies with a rate limit.

Only the key derived from the code is stored, under /run and readable only by root.
"""

import asyncio
import logging
import secrets
import time
from collections.abc import Callable
from pathlib import Path

from msgspec import Struct, json
from msgspec.structs import replace

from standfast.decoding import UnreadableError
from standfast.linux.file_replacement import remove_file, replace_file
from standfast.linux.files import read_typed_json
from standfast.ricci import rate_limit
from standfast.ricci.connection import Client
from standfast.ricci.consoles import TrustedConsoles
from standfast.wire.control.protocol import Failure
from standfast.wire.management.pairing import (
    CODE_SYMBOLS,
    FIPS_CODE_SYMBOLS,
    SYMBOLS,
    derive_shared_key,
    has_scrypt,
)

CODE_S = 15 * 60  # validity of a code
WRONG_MAX = 20  # failed attempts from any address that invalidate the code
BYTES_MAX = 4096

logger = logging.getLogger(__name__)


class ActivePairingCode(Struct, frozen=True):
    """An active pairing code. `key` is the key that both sides derive from it."""

    key: bytes
    ends_ms: int  # Unix time
    wrong: int = 0


def create_code(path: Path, node: str) -> str:
    """Create and return a pairing code, replacing any other. `node` is this node's fingerprint. Raises OSError."""
    length = CODE_SYMBOLS if has_scrypt() else FIPS_CODE_SYMBOLS
    code = "".join(secrets.choice(SYMBOLS) for _ in range(length))
    path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
    _write(path, ActivePairingCode(derive_shared_key(code, node), _now_ms() + CODE_S * 1000))
    return code


def read_active_code(path: Path) -> ActivePairingCode | None:
    """Return the active pairing code, or None. Raises OSError."""
    try:
        found = read_typed_json(path, ActivePairingCode, BYTES_MAX)
    except FileNotFoundError, UnreadableError:
        return None
    in_time = _now_ms() < found.ends_ms <= _now_ms() + CODE_S * 1000  # the clock may have been set back
    return found if in_time and found.wrong < WRONG_MAX else None


def invalidate_code(path: Path) -> None:
    """Invalidate the active pairing code."""
    remove_file(path)


def record_wrong_attempt(path: Path, code: ActivePairingCode) -> None:
    """Record a failed attempt against the active pairing code. Raises OSError."""
    _write(path, replace(code, wrong=code.wrong + 1))


def _write(path: Path, code: ActivePairingCode) -> None:
    replace_file(path, json.encode(code))


def _now_ms() -> int:
    return time.time_ns() // 1_000_000


class PairingVerifier:
    """Verifies pairing codes and tracks failed attempts across all connections."""

    def __init__(self) -> None:
        self._tries: rate_limit.Tries = {}

    def is_blocked(self, client: Client) -> bool:
        """Whether pairing attempts from the client's address are currently blocked."""
        return rate_limit.get_block_remaining_ms(self._tries, client.address, _read_rate_limit_clock_ms()) > 0

    async def pair(
        self,
        client: Client,
        name: str,
        is_known: Callable[[ActivePairingCode], bool],
        path: Path,
        consoles: TrustedConsoles,
    ) -> ActivePairingCode | Failure:
        """Pair a client that knows the active code stored at `path`. `name` is a display name. Raises OSError."""
        address = client.address
        if left_ms := rate_limit.get_block_remaining_ms(self._tries, address, _read_rate_limit_clock_ms()):
            text = f"too many wrong codes from {address}; try again in {left_ms // 1000 + 1} s"
            return Failure(code="ricci-too-many-tries", text=text)
        code = read_active_code(path)
        if code is None:
            text = "this node has no pairing code, or it has expired; create one on the node: standfast node pair"
            return Failure(code="ricci-no-code", text=text)
        self._tries = rate_limit.record_failure(
            self._tries, address, _read_rate_limit_clock_ms()
        )  # cleared below on success
        if not is_known(code):
            record_wrong_attempt(path, code)
            logger.warning("pair.wrong-code", extra={"address": address})
            await asyncio.sleep(rate_limit.get_failure_delay_ms(self._tries, address) / 1000)
            text = "the code is wrong, or the connection is being intercepted; check the code on the node"
            return Failure(code="ricci-wrong-code", text=text)
        self._tries = rate_limit.clear_failures(self._tries, address)
        if consoles.is_full and not client.is_paired:
            text = "this node has reached its limit of paired consoles; remove one: standfast node pair --remove NAME"
            return Failure(code="ricci-consoles", text=text)
        client.pair(name)
        invalidate_code(path)
        logger.info("console.paired", extra={"console": name, "address": address})
        return code


def _read_rate_limit_clock_ms() -> int:
    return time.monotonic_ns() // 1_000_000
