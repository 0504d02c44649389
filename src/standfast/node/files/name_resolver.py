"""Name resolution that survives a DNS outage by keeping the last known address of each name.

The rules are documented in docs/operate/clusters.md.
"""

import _thread
import socket
import threading
import time
from collections.abc import Collection, Iterable, Mapping
from contextlib import suppress
from functools import cache
from ipaddress import ip_address
from pathlib import Path

from msgspec import Struct, json
from msgspec.structs import replace

from standfast.conf.host_names import is_host_name
from standfast.decoding import UnreadableError
from standfast.linux.file_replacement import replace_file_durably
from standfast.linux.files import read_typed_json
from standfast.this_machine.host_lookup import LOOKUP_S_MAX, find_names_not_in_hosts_file
from standfast.wire.paths import paths_under

FENCE_WAIT_S = 0.25  # short, so that it does not decide the race between two nodes
SLOW_WAIT_S = 12.0  # lets glibc reach the third name server
RECENT_S = 300
FENCE_AGE_S_MAX = 3 * 86_400  # an older address may have been given to another machine
SAVE_INTERVAL_S = 3600  # when only the confirmation times have changed
FILE_BYTES_MAX = 1024 * 1024


class CachedHostLookup(Struct, frozen=True):
    """The last successful lookup of a name. `is_withdrawn`: DNS has contradicted it since."""

    addresses: tuple[str, ...]
    confirmed_s: int
    is_withdrawn: bool = False


class Resolution(Struct, frozen=True):
    """The addresses of a name, IPv4 first. If `error` is set, they are the last known ones, if any."""

    addresses: tuple[str, ...] = ()
    error: str = ""


class _PendingLookup:
    """One call of the system resolver, shared by all who need the name while it runs."""

    def __init__(self) -> None:
        self.started_at = time.monotonic()
        self.done = threading.Event()
        self.result = Resolution(error="DNS does not answer")

    def wait(self, limit_s: float | None) -> Resolution:
        self.done.wait(None if limit_s is None else max(0.0, self.started_at + limit_s - time.monotonic()))
        return self.result


def read_address_cache(path: Path) -> dict[str, CachedHostLookup]:
    """Return the stored addresses; a missing or damaged file has none."""
    try:
        stored = read_typed_json(path, dict[str, CachedHostLookup], FILE_BYTES_MAX)
        return {
            name: replace(host, addresses=tuple(str(ip_address(a.partition("%")[0])) for a in host.addresses))
            for name, host in stored.items()
            if is_host_name(name) and host.addresses
        }
    except OSError, UnreadableError, ValueError:
        return {}


class NameResolver:
    """The system resolver, with last known addresses for the names that /etc/hosts lacks. Thread-safe."""

    def __init__(self, path: Path) -> None:
        self._path = path
        self._saved = read_address_cache(path)
        self._known = dict(self._saved)
        self._lookups: dict[str, _PendingLookup] = {}
        self._failing: set[str] = set()
        self._lock = threading.Lock()
        self._save_lock = threading.Lock()

    def get_last_known(self, name: str) -> tuple[str, ...]:
        """Return the last known addresses of a name, without a lookup."""
        host = self._known.get(name)
        return () if host is None else host.addresses

    def resolve(
        self, names: Iterable[str], defaults: Mapping[str, str] | None = None, wait_s: float = LOOKUP_S_MAX
    ) -> dict[str, Resolution]:
        """Look names up in parallel, falling back on the last known addresses, then on `defaults`.

        A name with a fallback is awaited for `wait_s`, any other until the system resolver gives up.
        """
        results = {}
        for name, lookup in {name: self._start_lookup(name) for name in names}.items():
            default = (defaults[name],) if defaults and name in defaults else ()
            fallback = self.get_last_known(name) or default
            result = lookup.wait(wait_s if fallback else None)
            results[name] = replace(result, addresses=fallback) if result.error else result
        return results

    def resolve_for_fencing(self, name: str) -> Resolution:
        """Return the addresses that a fence agent may use for a device; none if it must do its own lookup.

        Unlike a node, a fence device may not prove its identity, so an old or withdrawn address is never returned.
        """
        host = self._known.get(name)
        if host is None:
            return Resolution()
        age_s = abs(int(time.time()) - host.confirmed_s)
        lookup = self._start_lookup(name)
        result = lookup.wait(FENCE_WAIT_S if age_s <= RECENT_S or name in self._failing else SLOW_WAIT_S)
        host = self._known.get(name)
        if not result.error or host is None or host.is_withdrawn or age_s > FENCE_AGE_S_MAX:
            return result
        return replace(result, addresses=host.addresses)

    def find_fallback_hosts_entries(self, devices: Iterable[str]) -> dict[str, tuple[str, ...]]:
        """Return the hosts file entries that a fence agent needs because DNS does not answer.

        The agents of fence-agents also resolve this machine's own name when they start (through pycurl and libldap).
        """
        own = {
            name: self._start_lookup(name) for name in find_names_not_in_hosts_file([socket.gethostname()])
        }
        results = {name: self.resolve_for_fencing(name) for name in find_names_not_in_hosts_file(devices)}
        entries = {
            name: result.addresses for name, result in results.items() if result.error and result.addresses
        }
        for name, lookup in own.items():
            lookup.wait(FENCE_WAIT_S)
            if not lookup.done.is_set() and name not in results:
                entries[name] = self.get_last_known(name) or ("127.0.1.1",)
        return entries

    def save(self, names: Collection[str]) -> None:
        """Store the addresses of `names` and drop all others from the file. The next call retries a failed write."""
        with self._save_lock, suppress(OSError):
            with self._lock:
                known = {name: host for name, host in self._known.items() if name in names}
            if _build_cache_comparison_key(known) != _build_cache_comparison_key(self._saved):
                replace_file_durably(self._path, json.encode(known), mode=0o644)
                self._saved = known

    def _start_lookup(self, name: str) -> _PendingLookup:
        with self._lock:
            lookup = self._lookups.get(name)
            if lookup is None or lookup.done.is_set():
                lookup = self._lookups[name] = _PendingLookup()
                try:
                    _thread.start_new_thread(
                        self._run_lookup, (name, lookup)
                    )  # Thread.start can hang without memory
                except RuntimeError as failure:
                    lookup.result = Resolution(error=str(failure))
                    lookup.done.set()
            return lookup

    def _run_lookup(self, name: str, lookup: _PendingLookup) -> None:
        try:
            found = socket.getaddrinfo(name, None, type=socket.SOCK_DGRAM)
        except UnicodeError:
            lookup.result = Resolution(error="invalid host name")
        except OSError as failure:
            with self._lock:
                self._failing.add(name)
                if failure.errno in {socket.EAI_NONAME, socket.EAI_NODATA} and name in self._known:
                    self._known[name] = replace(self._known[name], is_withdrawn=True)
            lookup.result = Resolution(error=failure.strerror or str(failure))
        else:
            found.sort(key=lambda entry: entry[0] != socket.AF_INET)
            addresses = tuple(dict.fromkeys(str(entry[4][0]).partition("%")[0] for entry in found))
            self._record_addresses(name, addresses)
            lookup.result = Resolution(addresses)
        finally:
            lookup.done.set()

    def _record_addresses(self, name: str, addresses: tuple[str, ...]) -> None:
        needs_dns, now_s = bool(find_names_not_in_hosts_file([name])), int(time.time())
        with self._lock:
            self._failing.discard(name)
            previous = self._known.get(name)
            # An address that has moved to this name no longer identifies its former holder.
            gained = set() if previous is None else set(addresses) - set(previous.addresses)
            for other, host in self._known.items():
                if gained.intersection(host.addresses):
                    self._known[other] = replace(host, is_withdrawn=True)
            if needs_dns:
                self._known[name] = CachedHostLookup(addresses, now_s)
            else:
                self._known.pop(name, None)


@cache
def get_resolver(prefix: str) -> NameResolver:
    """Return this process's resolver for the node whose files are below `prefix`."""
    return NameResolver(Path(paths_under(prefix).state_dir, "addresses.json"))


def _build_cache_comparison_key(
    known: Mapping[str, CachedHostLookup],
) -> dict[str, tuple[frozenset[str], int, bool]]:
    return {
        name: (frozenset(host.addresses), host.confirmed_s // SAVE_INTERVAL_S, host.is_withdrawn)
        for name, host in known.items()
    }
