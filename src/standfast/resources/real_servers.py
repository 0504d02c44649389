"""The real servers of an lvs resource, and their checks."""

from collections.abc import Mapping
from ipaddress import ip_address

from msgspec import Struct

from standfast.resources.endpoint import Endpoint, parse_endpoint

CHECK_PREFIX = "check_"  # before the name of an endpoint's parameter
CHECK_TIMEOUT_S = 3
WEIGHT_MAX = 65535
SERVERS_MAX = 256


class RealServer(Struct, frozen=True):
    """A backend of an LVS virtual server: its address, port and relative weight."""

    host: str
    port: int
    weight: int

    @property
    def name(self) -> str:
        """The address and the port."""
        return format_server(self.host, self.port)


def format_server(host: str, port: int) -> str:
    """Return ADDRESS:PORT, with brackets around an IPv6 address."""
    return f"[{host}]:{port}" if ":" in host else f"{host}:{port}"


def build_check(values: Mapping[str, str], server: RealServer) -> Endpoint | None:
    """Return the check that a resource's parameters define for a server. UDP has none by default."""
    settings = {"timeout": str(CHECK_TIMEOUT_S), **expand_check_settings(values, server)}
    if settings.keys().isdisjoint(("url", "tcp", "command")):
        if values.get("protocol") == "udp":
            return None
        settings["tcp"] = server.name
    return parse_endpoint(settings)


def expand_check_settings(values: Mapping[str, str], server: RealServer) -> dict[str, str]:
    """Return a resource's `check_` parameters as those of an endpoint, with the placeholders filled in."""
    settings = {}
    for key, text in values.items():
        if text and key.startswith(CHECK_PREFIX):
            host = server.host if key == "check_command" else server.name.rpartition(":")[0]
            expanded = text.replace("{server}", server.name).replace("{host}", host)
            settings[key.removeprefix(CHECK_PREFIX)] = expanded.replace("{port}", str(server.port))
    return settings


def parse_servers(text: str, port: int) -> tuple[RealServer, ...]:
    """Parse real servers separated by spaces or commas; `port` is their default port. Raises ValueError."""
    words = text.replace(",", " ").split()
    if len(words) > SERVERS_MAX:
        raise ValueError(f"too many real servers ({len(words)}); the limit is {SERVERS_MAX}")
    return tuple(_parse_server(word, port) for word in words)


def _parse_server(text: str, port: int) -> RealServer:
    """Parse `ADDRESS[:PORT][*WEIGHT]`, with `port` as the default. IPv6 addresses need brackets before a port."""
    place, _, weight = text.partition("*")
    host, given = place, ""
    if place.startswith("["):
        host, _, given = place[1:].partition("]")
        given = given.removeprefix(":")
    elif place.count(":") == 1:
        host, _, given = place.partition(":")
    try:
        found = RealServer(str(ip_address(host)), int(given or port), int(weight or 1))
    except ValueError:
        found = None
    if found is None or not 0 < found.port < 65536 or not 0 <= found.weight <= WEIGHT_MAX:
        raise ValueError(f'real server "{text}" is invalid; write it as 10.1.4.11:80*2 (port, weight)')
    return found
