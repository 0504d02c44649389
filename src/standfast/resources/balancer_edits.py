"""The edits of cluster.conf that create a load balancer and change its real servers. All raise ConfError."""

from collections.abc import Callable, Sequence
from zlib import crc32

from msgspec import Struct
from msgspec.structs import replace

from standfast.conf.edit import resource_edits
from standfast.conf.edit.element_paths import LocatedElement
from standfast.conf.edit.named_edits import Settings
from standfast.conf.edit.refusals import make_edit_error
from standfast.conf.edit.resource_edits import ResourceSpec
from standfast.conf.edit.service_edits import (
    create_service,
    is_service_setting,
    list_services,
    require_service,
)
from standfast.conf.syntax.document import Document
from standfast.resources.builtin_balancer import LVS, LVS_SYNC
from standfast.resources.real_servers import RealServer, parse_servers


class Pool(Struct, frozen=True):
    """The real servers of one virtual server, and the names of those that are drained."""

    port: int
    servers: tuple[RealServer, ...]
    drained: frozenset[str]

    def select(self, word: str) -> set[str]:
        """Return the names of the servers that ADDRESS or ADDRESS:PORT stands for."""
        # Without a port of its own, the word takes that of each server.
        return {
            server.name
            for server in self.servers
            if [server.name] == [s.name for s in _parse(word, server.port)]
        }

    @property
    def takes_clients(self) -> bool:
        """Whether any server is meant to get new clients."""
        return any(server.weight and server.name not in self.drained for server in self.servers)


PoolEdit = Callable[[Pool, set[str]], Pool]
"""Takes a pool and the names of the selected servers."""


def create_balancer(document: Document, service: str, settings: Settings) -> Document:
    """Add a service with a virtual server and its addresses, and with `sync_interface` the synchronizing clone.

    The addresses are nested in the virtual server, because a node that has only the address resets its clients.
    """
    values = {key: value for key, value in settings.items() if value}
    for key, example in (("address", "10.1.4.150"), ("port", "80"), ("servers", '"10.1.4.11 10.1.4.12"')):
        if key not in values:
            raise make_edit_error(f"a load balancer needs {key}; add it, such as {key}={example}")
    address, gateway, interface = (values.pop(key, "") for key in ("address", "gateway", "sync_interface"))
    own = {key: values.pop(key) for key in list(values) if key != "name" and is_service_setting(key)}
    name = service.removeprefix("service:")
    spec = ResourceSpec(LVS.type, {"name": name, "address": address.partition("/")[0], **values})
    document = create_service(document, service, {"recovery": "relocate", **own}, (spec,))
    marks = [element.element.get("fwmark") for element in _list_definitions(document, LVS.type)]
    if marks.count(values.get("fwmark", "-")) > 1:
        raise make_edit_error(f"another load balancer has fwmark {values['fwmark']}; choose another number")
    for address_text in filter(None, (gateway, address)):
        nested = ResourceSpec("ip", {"address": address_text})
        document = resource_edits.add_resource(document, require_service(document, service), nested, spec.id)
    return _add_synchronization(document, interface, own) if interface else document


def add_servers(document: Document, service: str, selector: str, words: Sequence[str]) -> Document:
    """Add real servers, given as ADDRESS[:PORT][*WEIGHT], to one virtual server."""
    definition, *others = _select_balancers(document, service, selector)
    if others:
        raise make_edit_error(f"{service} has several virtual servers; choose one with --name")
    pool = _read_pool(definition)
    servers = {server.name: server for server in pool.servers}
    for word in words:
        for server in _parse(word, pool.port):
            if servers.setdefault(server.name, server) != server and "*" in word:
                raise make_edit_error(
                    f"{server.name} exists with another weight; use: standfast balancer weight"
                )
    return _write_pool(document, definition, replace(pool, servers=tuple(servers.values())))


def change_servers(
    document: Document, service: str, selector: str, words: Sequence[str], edit: PoolEdit, *, force: bool
) -> Document:
    """Change real servers in each selected virtual server that has them. `force` allows that no client is served."""
    pools = [(element, _read_pool(element)) for element in _select_balancers(document, service, selector)]
    for word in words:
        if not any(pool.select(word) for _, pool in pools):
            known = ", ".join(dict.fromkeys(server.name for _, pool in pools for server in pool.servers))
            raise make_edit_error(f'{service} has no real server "{word}"; choose one of {known}')
    for definition, pool in pools:
        changed = edit(pool, {name for word in words for name in pool.select(word)})
        if not changed.servers:
            raise make_edit_error("a load balancer needs a real server; first use: standfast balancer add")
        if pool.takes_clients and not (changed.takes_clients or force or definition.element.get("fallback")):
            raise make_edit_error("no real server would be left for new clients; to accept that, add --force")
        document = _write_pool(document, definition, changed)
    return document


def drain_servers(pool: Pool, names: set[str]) -> Pool:
    """Keep new clients from these servers."""
    return replace(pool, drained=pool.drained | names)


def undrain_servers(pool: Pool, names: set[str]) -> Pool:
    """Send clients to these servers again. A weight of 0 becomes 1."""
    weighted = set_weight(1, pool, {server.name for server in pool.servers if not server.weight} & names)
    return replace(weighted, drained=pool.drained - names)


def remove_servers(pool: Pool, names: set[str]) -> Pool:
    """Remove these servers."""
    return replace(pool, servers=tuple(server for server in pool.servers if server.name not in names))


def set_weight(weight: int, pool: Pool, names: set[str]) -> Pool:
    """Give these servers a weight."""
    return replace(
        pool,
        servers=tuple(
            replace(server, weight=weight) if server.name in names else server for server in pool.servers
        ),
    )


def _add_synchronization(document: Document, interface: str, balancer: Settings) -> Document:
    """Add the clone that all load balancers share, because a kernel has one pair of synchronization daemons."""
    if existing := _list_definitions(document, LVS_SYNC.type):
        if (used := existing[0].element.get("interface")) != interface:
            raise make_edit_error(f"connections are already synchronized over {used}; omit sync_interface")
        return document
    number = crc32((document.root.get("name") or "").encode()) % 255 + 1
    spec = ResourceSpec(
        LVS_SYNC.type, {"name": LVS_SYNC.type, "interface": interface, "sync_id": str(number)}
    )
    inherited = {key: value for key, value in balancer.items() if key == "requires"}
    return create_service(document, LVS_SYNC.type, {"copies": "all", **inherited}, (spec,))


def _list_definitions(document: Document, kind: str) -> list[LocatedElement]:
    found = (
        resource
        for service in list_services(document).values()
        for resource in resource_edits.list_resources(service)
    )
    return [
        resource_edits.find_definition(document, element) for element in found if element.element.name == kind
    ]


def _select_balancers(document: Document, service: str, selector: str) -> list[LocatedElement]:
    found = resource_edits.select_resources(require_service(document, service), selector or LVS.type)
    if not (balancers := [element for element in found if element.element.name == LVS.type]):
        named = f' "{selector}"' if selector else ""
        raise make_edit_error(f"{service} has no virtual server{named}; see: standfast balancer status")
    return [resource_edits.find_definition(document, element) for element in balancers]


def _parse(text: str, port: int) -> tuple[RealServer, ...]:
    try:
        return parse_servers(text, port)
    except ValueError as error:
        raise make_edit_error(str(error)) from None


def _read_pool(definition: LocatedElement) -> Pool:
    text, servers, drained = (
        (definition.element.get(key) or "").strip() for key in ("port", "servers", "drained")
    )
    port = int(text) if text.isdecimal() and len(text) < 10 else 0
    return Pool(port, _parse(servers, port), frozenset(server.name for server in _parse(drained, port)))


def _write_pool(document: Document, definition: LocatedElement, pool: Pool) -> Document:
    if pool == _read_pool(definition):
        return document
    names = {server: server.host if server.port == pool.port else server.name for server in pool.servers}
    settings = {
        "servers": " ".join(
            name if server.weight == 1 else f"{name}*{server.weight}" for server, name in names.items()
        ),
        "drained": " ".join(name for server, name in names.items() if server.name in pool.drained),
    }
    return resource_edits.set_resource(document, definition, settings)
