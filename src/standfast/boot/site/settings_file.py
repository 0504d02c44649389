"""boot.toml: the boot server's settings and its table of machines, read and changed without losing what a person wrote.

Pure. Source: https://toml.io/en/v1.0.0
"""

from collections.abc import Mapping

import tomlkit
from msgspec import Struct
from tomlkit.items import Table

from standfast.boot.site import settings
from standfast.conf.toml_reader import TomlError, convert_table_to_struct, parse_toml

FILE_BYTES_MAX = 256 * 1024  # 128 nodes take 16 KiB
_HEAD = """\
# Settings of the boot server and its diskless nodes.
# The commands of "standfast boot" write this file. You may edit it, too; then run: standfast boot apply

"""


class _NodeTable(Struct, frozen=True, forbid_unknown_fields=True):
    """One table [nodes.NAME]."""

    mac: str | tuple[str, ...]
    address: str
    group: str = ""
    image: int = 0
    root: settings.RootMode | None = None


class _TopLevelTable(Struct, frozen=True, forbid_unknown_fields=True):
    """The top level of boot.toml."""

    network: str
    address: str
    interface: str
    domain: str
    router: str = ""
    dns: tuple[str, ...] = ()
    http_port: int = 80
    tftp: str = "/tftpboot"
    www: str = "/data/bootserv"
    nfs: str = "/data/bootimage"
    image: int = 0
    root: settings.RootMode = settings.RootMode.RAM
    kernel_options: str = ""
    packages: tuple[str, ...] = ()
    modules: tuple[str, ...] = ()
    trusted_network: bool = False
    mirror_of: str = ""
    nodes: dict[str, object] = {}


def parse_settings(text: str, file: str) -> settings.Site:
    """Parse boot.toml. Raises ConfError, which names the line or the setting."""
    try:
        found = parse_toml(text, _TopLevelTable)
    except TomlError as failure:
        raise settings.make_settings_error(f"{file}: {failure}") from failure
    if len(found.nodes) > settings.NODES_MAX:
        raise settings.make_settings_error(
            f"{file}: {len(found.nodes)} nodes exceed the limit of {settings.NODES_MAX}"
        )
    site = settings.Site(
        **{field: getattr(found, field) for field in _TopLevelTable.__struct_fields__ if field != "nodes"},
        nodes=tuple(_parse_node_table(name, table, file) for name, table in found.nodes.items()),
    )
    settings.check_site(site, file)
    return site


def render_settings(site: settings.Site) -> str:
    """Return a new file for a site."""
    text = _HEAD
    for field in ("network", "address", "interface", "domain"):
        text = set_setting(text, field, getattr(site, field))
    return update_settings_text(text, _NOTHING, site)


def update_settings_text(text: str, before: settings.Site, after: settings.Site) -> str:
    """Apply the difference between two sites to the file's text, preserving comments and layout."""
    for field in _TopLevelTable.__struct_fields__:
        if field != "nodes" and getattr(before, field) != getattr(after, field):
            text = set_setting(text, field, getattr(after, field))
    for node in before.nodes:
        if after.node(node.name) is None:
            text = remove_node_table(text, node.name)
    for node in after.nodes:
        if before.node(node.name) != node:
            text = set_node_table(text, node)
    return text


def set_setting(text: str, key: str, value: object) -> str:
    """Return the text with one setting of the site."""
    document = tomlkit.parse(text)
    plain = list(value) if isinstance(value, tuple) else value
    if key in document or "nodes" not in document:
        document[key] = plain
        return tomlkit.dumps(document)
    line = tomlkit.document()  # it has to stand before the first table
    line[key] = plain
    return _insert_before_tables(text, tomlkit.dumps(line))


def set_node_table(text: str, node: settings.BootNode) -> str:
    """Return the text with this node, new or changed."""
    document = tomlkit.parse(text)
    nodes = document.setdefault("nodes", tomlkit.table(is_super_table=True))
    table: Table = nodes.get(node.name) or tomlkit.table()
    wanted: dict[str, object] = {
        "mac": node.macs[0] if len(node.macs) == 1 else list(node.macs),
        "address": node.address,
        "group": node.group,
        "image": node.image,
        "root": None if node.root is None else str(node.root),
    }
    for key, value in wanted.items():
        if value and table.get(key) != value:
            table[key] = value
        elif not value:
            table.pop(key, None)
    if node.name not in nodes:
        nodes[node.name] = table
    return tomlkit.dumps(document)


def remove_node_table(text: str, name: str) -> str:
    """Return the text without this node."""
    document = tomlkit.parse(text)
    nodes = document.get("nodes", {})
    nodes.pop(name, None)
    if not nodes:
        document.pop("nodes", None)
    return tomlkit.dumps(document)


def _parse_node_table(name: str, table: object, file: str) -> settings.BootNode:
    where = f"{file}: nodes.{name}"
    if not isinstance(table, Mapping):
        raise settings.make_settings_error(
            f"{where}: a node is a table, [nodes.{name}], with mac and address"
        )
    try:
        found = convert_table_to_struct(table, _NodeTable)
    except TomlError as failure:
        raise settings.make_settings_error(f"{where}: {failure}") from failure
    macs = (found.mac,) if isinstance(found.mac, str) else found.mac
    return settings.BootNode(
        name=name,
        macs=tuple(settings.normalize_mac(mac, f"{where}.mac") for mac in macs),
        address=found.address,
        group=found.group,
        image=found.image,
        root=found.root,
    )


def _insert_before_tables(text: str, line: str) -> str:
    """Return the text with a line put before its first table."""
    lines = text.splitlines(keepends=True)
    first = next((i for i, each in enumerate(lines) if each.lstrip().startswith("[")), len(lines))
    while first and (not lines[first - 1].strip() or lines[first - 1].lstrip().startswith("#")):
        first -= 1
    return "".join((*lines[:first], line, *lines[first:]))


_NOTHING = settings.Site(network="", address="", interface="", domain="")
