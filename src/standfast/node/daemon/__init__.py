"""standfastd: the daemon of one node."""

import gc
import sys
from importlib import import_module

NEW_OBJECTS_MAX = 10_000  # between two searches for garbage; Python's 700 slow a long cluster.conf down


def run() -> int:
    """Run the daemon as a program."""
    gc.disable()  # what is loaded now stays, and looking for garbage in it takes a sixth of the start
    _load_without_openssl()
    from standfast.node.daemon import program

    gc.freeze()
    gc.set_threshold(NEW_OBJECTS_MAX)
    gc.enable()
    return program.run()


def _load_without_openssl() -> None:
    """Load those modules that would bring OpenSSL, 5 MB that stay in memory, and do as well without.

    asyncio and hashlib take its absence for a Python that was built without it. The daemon has no TLS, and its digests are
    Python's own.
    """
    absent = ("ssl", "_hashlib")
    sys.modules.update(dict.fromkeys(absent))  # type: ignore[arg-type]  # None: importing it raises ImportError
    for name in ("asyncio", "hashlib", "hmac"):
        import_module(name)
    for name in absent:
        del sys.modules[name]
