"""Creates an NFS service, for the command line and the console."""

from collections.abc import Sequence

from standfast.conf.edit.named_edits import Settings, append_element
from standfast.conf.edit.resource_edits import ResourceSpec, add_resource, list_resources
from standfast.conf.edit.service_edits import create_service, list_services, require_service
from standfast.conf.syntax.document import Document

PORT = "2049"
# A disk that hangs cannot be unmounted, so its node resets itself. The default timeouts would take 14 minutes for that.
_FILE_SYSTEM = {
    "force_unmount": "1",
    "self_fence": "1",
    "monitor.20.interval": "10s",
    "monitor.timeout": "30s",
    "stop.timeout": "2m",
}
_SERVER = {"monitor.interval": "10s", "monitor.timeout": "30s", "stop.timeout": "1m", "recover.timeout": "1m"}


def create_nfs_service(
    document: Document, name: str, settings: Settings, share: Settings, clients: Sequence[str]
) -> Document:
    """Add a service that exports a file system, and keep it apart from the other NFS services.

    `share` has device, mountpoint and address, and optionally server, options and fsid. The virtual IP is outside the
    file system, so that it starts after the exports and stops before them.
    """

    def select(*keys: str) -> dict[str, str]:
        return {key: share[key] for key in keys if share.get(key)}

    name, existing = name.removeprefix("service:"), list_services(document)
    resources = (
        ResourceSpec("fs", {"name": name, **select("device", "mountpoint"), **_FILE_SYSTEM}),
        ResourceSpec("ip", select("address")),
    )
    document = create_service(document, name, settings, resources)
    server = ResourceSpec("nfsserver", {"name": name, **select("server"), **_SERVER})
    document = add_resource(document, require_service(document, name), server, f"fs:{name}")
    for number, target in enumerate(dict.fromkeys(clients), 1):
        values = {"name": f"{name}-{number}", "target": target, "options": "rw", **select("options", "fsid")}
        document = add_resource(
            document, require_service(document, name), ResourceSpec("nfsclient", values), server.id
        )
    for other, service in () if name in existing else existing.items():
        if any(one.element.name == "nfsserver" for one in list_resources(service)):
            document, _ = append_element(
                document, require_service(document, name).place, ("separate",), {"service": other}
            )
    return document
