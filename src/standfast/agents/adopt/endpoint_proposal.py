"""Proposes an endpoint that an adopted server will pass at its virtual IP. In doubt it checks less, or nothing."""

import os
from collections.abc import Iterable
from ipaddress import ip_address

from standfast.agents.adopt.adoption import ConfElement
from standfast.agents.adopt.running_server import RunningServer, ServerProfile, list_listening_sockets
from standfast.conf.edit.address_edits import format_host
from standfast.conf.edit.endpoint_edits import build_endpoint_settings
from standfast.errors import UnreachableError
from standfast.linux.control_client import send_daemon_request
from standfast.resources.endpoint import parse_endpoint
from standfast.this_machine.endpoint_probe import probe_endpoint
from standfast.wire.control.protocol import GetStatus, Status
from standfast.wire.paths import PREFIX_VARIABLE, paths_under
from standfast.wire.protocol_versions import SAFE_DEFAULTS_SINCE

_PREFERRED_PORTS = (80, 443, 445, 8080, 8443)
_DYNAMIC_PORT_MIN = 32768  # such a port may differ after a restart
_WEB_SERVERS = frozenset({"apache", "nginx", "tomcat"})
_PUBLISHING_AGENTS = frozenset(
    {"postgres-8", "redis"}
)  # they replace even a loopback address with the virtual IP
_WILDCARDS = {"*": "127.0.0.1", "0.0.0.0": "127.0.0.1", "::": "::1"}


def propose_endpoint(
    name: str, address: str, server: RunningServer, profile: ServerProfile
) -> tuple[list[ConfElement], list[str]]:
    """Return the endpoint of the service `name`, or a note on why it has none. Without a virtual IP, return neither."""
    if not address:
        return [], []
    if _has_older_member():
        reason = "a node runs an earlier release"
    elif server.program.endswith(("/mariadbd", "/mysqld")):
        reason = "the server would log each check of its port as a refused login"
    elif check := choose_check(address, list_listening_sockets(server), profile):
        return [ConfElement("endpoint", build_endpoint_settings(name, check))], []
    else:
        reason = "the server has no fixed TCP port on the virtual IP"
    return [], [
        f'The service has no endpoint, because {reason}. Add one later with "standfast resource add".'
    ]


def choose_check(
    address: str, sockets: Iterable[tuple[str, str, int]], profile: ServerProfile
) -> dict[str, str]:
    """Return the attributes that check a web server's front page if that works now, or else a TCP port, or nothing."""
    virtual = str(ip_address(address.partition("/")[0]))
    ports = {
        port: _WILDCARDS.get(host, host)
        for protocol, host, port in sorted(sockets)
        if protocol == "tcp" and 0 < port < _DYNAMIC_PORT_MIN and _will_listen_on(virtual, host, profile)
    }
    if not ports:
        return {}
    port = min(ports, key=lambda port: (port not in _PREFERRED_PORTS, port))
    if profile.type in _WEB_SERVERS:
        # A site may forbid its front page, or serve it only under its own name.
        scheme, options = "http", {"status": "200-499"}
        if port in (443, 8443):
            scheme, options["verify"] = "https", "0"
        trial = {
            "url": f"{scheme}://{format_host(ports[port])}:{port}/",
            "server_name": "" if ":" in virtual else virtual,
        }
        if probe_endpoint(parse_endpoint(trial | options)).has_passed:
            return {"url": f"{scheme}://:{port}/", **options}
    return {"tcp": str(port)}


def _will_listen_on(virtual: str, host: str, profile: ServerProfile) -> bool:
    """Return True if a socket that is bound to `host` now will accept connections to the virtual IP."""
    if host in ("*", virtual, "::" if ":" in virtual else "0.0.0.0") or profile.type in _PUBLISHING_AGENTS:
        return True
    return profile.takes_address and (
        host in _WILDCARDS or (profile.type == "named" and not ip_address(host).is_loopback)
    )


def _has_older_member() -> bool:
    """Return True if the running cluster would refuse an endpoint."""
    path = paths_under(os.environ.get(PREFIX_VARIABLE, "")).control_socket
    try:
        status = send_daemon_request(GetStatus(), socket_path=path, timeout_s=4)
    except UnreachableError:
        return False
    return isinstance(status, Status) and status.synced and status.protocol < SAFE_DEFAULTS_SINCE
