"""Messages between the daemon and the program that probes the client network."""

from msgspec import Struct

BYTES_MAX = 64 * 1024  # of a request or a result


class LookAround(Struct, frozen=True, kw_only=True):
    """A probe request: `services` are the service addresses whose link is checked, `others` the peer's addresses.

    If `others` is empty, only the router is probed, which responds immediately. With `listen_ms`, the probe also waits
    that long for a packet of another machine on the links of the services. `others` are probed on the link to the
    router, or with `on_all_links` on every link.
    """

    services: tuple[str, ...] = ()
    others: tuple[str, ...] = ()
    listen_ms: int = 0
    on_all_links: bool = False


class Surroundings(Struct, frozen=True, kw_only=True):
    """A probe result. `router` is the default router's address, or "" if there is none or it cannot be probed.

    `other_answers` is None if the peer has no address in a network that this machine can probe.
    """

    has_link: bool = True
    router: str = ""
    router_answers: bool = False
    other_answers: bool | None = None


class NetworkProbe(Surroundings, frozen=True, kw_only=True):
    """A probe result with the networks in which this machine has an address of its own; None if they are unknown.

    `is_silent` means that the probe has listened on the links of the services, and heard no other machine.
    """

    networks: tuple[str, ...] | None = None
    is_silent: bool = False
