"""standfastd: the daemon of one node."""

import gc
import sys
from contextlib import suppress
from importlib import import_module
from importlib.util import find_spec

from standfast.linux.security_modes import is_fips_enabled

# Allocations between garbage collections; Python's 700 slow down a large cluster.conf.
NEW_OBJECTS_MAX = 10_000


def run() -> int:
    """Run the daemon as a program."""
    gc.disable()  # imported objects are permanent, and collecting here would take a sixth of the startup time
    _load_without_openssl()
    from standfast.node.daemon import program

    gc.freeze()
    gc.set_threshold(NEW_OBJECTS_MAX)
    gc.enable()
    return program.run()


def _load_without_openssl() -> None:
    """Import asyncio, hashlib and hmac without OpenSSL, which would occupy 5 MB of memory.

    The modules behave as in a Python built without OpenSSL. Python's built-in digests suffice, and only endpoint
    checks use TLS, which load it on demand.

    The digests do come from OpenSSL in FIPS mode, and with a Python that has no built-in SHA-256, such as RHEL's.
    """
    if find_spec("_sha2") and not is_fips_enabled():
        with suppress(ImportError):  # a distribution's hashlib may require OpenSSL
            _import_without("hashlib", absent="_hashlib")
            _import_without("hmac", absent="_hashlib")
    _import_without("asyncio", absent="ssl")


def _import_without(name: str, absent: str) -> None:
    sys.modules[absent] = None  # type: ignore[assignment]  # importing it raises ImportError
    try:
        import_module(name)
    finally:
        del sys.modules[absent]
