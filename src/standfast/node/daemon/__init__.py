"""standfastd: the daemon of one node."""

import gc
import sys
from importlib import import_module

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
    """
    absent = ("ssl", "_hashlib")
    sys.modules.update(dict.fromkeys(absent))  # type: ignore[arg-type]  # None: importing it raises ImportError
    for name in ("asyncio", "hashlib", "hmac"):
        import_module(name)
    for name in absent:
        del sys.modules[name]
