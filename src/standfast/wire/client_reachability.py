"""What passes between the daemon and the program that looks around in the network of the services."""

from msgspec import Struct

BYTES_MAX = 64 * 1024  # of either


class LookAround(Struct, frozen=True, kw_only=True):
    """The request: `services` are the addresses of services whose link counts, `others` those of the other node.

    Without `others`, nobody is asked but the router, which answers at once.
    """

    services: tuple[str, ...] = ()
    others: tuple[str, ...] = ()


class Surroundings(Struct, frozen=True, kw_only=True):
    """The answer. `router` is the address of the default router, "" where there is none or it cannot be asked.

    `other_answers` is None where no address of the other lies in a network
    that this machine could ask.
    """

    has_link: bool = True
    router: str = ""
    router_answers: bool = False
    other_answers: bool | None = None
