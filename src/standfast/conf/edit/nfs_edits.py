"""Creates an NFS service, for the command line and the console."""

from collections.abc import Sequence

from standfast.conf.edit.element_paths import LocatedElement
from standfast.conf.edit.named_edits import Settings, append_element
from standfast.conf.edit.refusals import make_edit_error
from standfast.conf.edit.resource_edits import (
    ResourceSpec,
    add_resource,
    find_definition,
    format_resource_id,
    list_resources,
    set_resource,
)
from standfast.conf.edit.service_edits import create_service, list_services, require_service, set_service
from standfast.conf.syntax.document import Document

PORT = "2049"
# A disk that hangs cannot be unmounted, so its node resets itself. Short timeouts limit the pause of the clients.
_FILE_SYSTEM = {
    "self_fence": "1",
    "monitor.20.interval": "10s",
    "monitor.timeout": "30s",
    "stop.timeout": "2m",
}
_SERVER = {"monitor.interval": "10s", "monitor.timeout": "30s", "stop.timeout": "1m", "recover.timeout": "1m"}
_DRBD_DEVICE = "/dev/drbd"
_ON_DRBD = {"monitor.timeout": "1m"}  # DRBD suspends I/O on a healthy primary while it gives up its peer


def create_nfs_service(
    document: Document, name: str, settings: Settings, share: Settings, clients: Sequence[str]
) -> Document:
    """Add a service that exports a file system, and keep it apart from the other NFS services.

    `share` has device, mountpoint and address, and optionally server, options and fsid. The virtual IP is outside the
    file system, so that it starts after the exports and stops before them. If the service already mounts the
    directory, it is extended, and the device is optional.
    """

    def select(*keys: str) -> dict[str, str]:
        return {key: share[key] for key in keys if share.get(key)}

    name, existing = name.removeprefix("service:"), list_services(document)
    is_repeated = name in existing and _has_server(existing[name])
    mounted = _find_file_system(document, name, share)
    device = find_definition(document, mounted).element.get("device") if mounted else share.get("device")
    timeouts = _ON_DRBD if (device or "").startswith(_DRBD_DEVICE) else {}
    address = ResourceSpec("ip", select("address"))
    if mounted is None:
        values = {"name": name, **select("device", "mountpoint"), **_FILE_SYSTEM, **timeouts}
        document = create_service(document, name, settings, (ResourceSpec("fs", values), address))
    elif is_repeated:
        document = create_service(document, name, settings, (address,))
    else:
        document = set_service(set_resource(document, mounted, _FILE_SYSTEM | timeouts), name, settings)
        document = add_resource(document, require_service(document, name), address)
    actions = {} if is_repeated else _SERVER | timeouts
    server = ResourceSpec("nfsserver", {"name": name, **select("server"), **actions})
    parent = format_resource_id(mounted.element) if mounted else f"fs:{name}"
    document = add_resource(document, require_service(document, name), server, parent)
    for number, target in enumerate(dict.fromkeys(clients), 1):
        values = {"name": f"{name}-{number}", "target": target, "options": "rw", **select("options", "fsid")}
        document = add_resource(
            document, require_service(document, name), ResourceSpec("nfsclient", values), server.id
        )
    for other, service in () if is_repeated else existing.items():
        if _has_server(service):
            document, _ = append_element(
                document, require_service(document, name).place, ("separate",), {"service": other}
            )
    return document


def index_file_systems(document: Document, directory: str) -> dict[str, LocatedElement]:
    """Return the `fs` resources with this mount point, by service."""
    return {
        name: resource
        for name, service in list_services(document).items()
        for resource in list_resources(service)
        if resource.element.name == "fs"
        and (find_definition(document, resource).element.get("mountpoint") or "").rstrip("/")
        == directory.rstrip("/")
    }


def _find_file_system(document: Document, name: str, share: Settings) -> LocatedElement | None:
    """Return the service's resource that mounts the share. Raises ConfError if another service must export it."""
    device, directory = share.get("device") or "", share.get("mountpoint") or ""
    found = {
        service: element
        for service, element in index_file_systems(document, directory).items()
        if device in ("", find_definition(document, element).element.get("device"))
    }
    if found and name not in found and (not device or device.startswith(_DRBD_DEVICE)):
        other = min(found)
        raise make_edit_error(
            f'service "{other}" already mounts {directory}; name that service: standfast service create-nfs {other} ...'
        )
    return found.get(name)


def _has_server(service: LocatedElement) -> bool:
    return any(resource.element.name == "nfsserver" for resource in list_resources(service))
