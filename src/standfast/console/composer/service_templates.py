"""The templates for new services. They make the same edits as the corresponding commands.

Pure.
"""

from collections.abc import Iterator
from ipaddress import ip_interface

from msgspec.structs import replace

from standfast.conf.edit import nfs_edits, postgresql_edits
from standfast.conf.edit.domain_edits import list_domains
from standfast.conf.edit.element_paths import get_display_name
from standfast.conf.edit.endpoint_edits import add_tcp_endpoint
from standfast.conf.edit.resource_edits import ResourceSpec
from standfast.conf.edit.service_edits import create_service, list_services
from standfast.conf.edit.storage_edits import add_mount, enable_feature
from standfast.conf.fencing.fence_devices import needs_fence_methods
from standfast.conf.messaging_build import list_node_elements
from standfast.conf.model import StorageFeature
from standfast.conf.syntax.document import Document
from standfast.console.composer.fields import FLAG, Control, Field, FieldMessage, FormSubmission
from standfast.console.composer.guided_form import GuidedForm, build_nodes_field
from standfast.resources.balancer_edits import create_balancer
from standfast.resources.builtin_balancer import SCHEDULERS
from standfast.this_machine.parameter_rules import find_invalid_values

_NFS_CLIENTS_MAX = 100
_DATABASE_PARAMETERS = ("directory", "password", "port", "health_port", "config_file")
_BALANCER_PARAMETERS = ("port", "servers", "forwarding", "check_url", "fallback", "scheduler", "persistent")

_NEEDS_FENCING = "Every node has a fence device; a shared disk cannot fail over without one."
_NAME = Field(name="name", label="Service name", example="web", is_required=True)
_ADDRESS = Field(
    name="address",
    label="Virtual IP",
    about="An unused address in one of the nodes' networks; it moves with the service",
    example="192.0.2.50",
    is_required=True,
)
ENDPOINT_PORT = Field(
    name="endpoint_port",
    label="TCP port to check",
    about="The nodes connect to it as clients do. MySQL and MariaDB log each check as a refused login",
    example="80",
    is_number=True,
    least=1,
    most=65535,
)
_RECOVERY = Field(
    name="recovery",
    about="What happens when the service fails",
    choices=(
        ("restart", "restart on the same node"),
        ("relocate", "move to another node"),
        ("disable", "disable"),
    ),
    default="restart",
    is_rare=True,
)
_REQUIRES = Field(
    name="requires",
    about="With quorum, no fence device is needed, but the service can run twice while a node is unreachable",
    choices=(("fencing", "fencing"), ("quorum", "quorum")),
    default="fencing",
)
_DEVICE = Field(
    name="device",
    label="Shared device",
    about="A path, LABEL=... or UUID=... that is the same on every node",
    example="LABEL=data",
    is_required=True,
)
_MOUNT_POINT = Field(
    name="mountpoint", about="Created if it is missing", example="/srv/data", is_required=True
)
_OPTIONAL_STORAGE = (
    replace(
        _DEVICE, about="A file system to mount first, such as LABEL=data", is_required=False, is_rare=True
    ),
    replace(_MOUNT_POINT, about="Where to mount the shared device", is_required=False, is_rare=True),
)


def _build_placement_fields(document: Document) -> tuple[Field, ...]:
    domains = tuple((get_display_name(domain.element),) * 2 for domain in list_domains(document))
    domain = Field(name="domain", about="The nodes that run the service", choices=domains, default="any node")
    return (domain, _RECOVERY) if domains else (_RECOVERY,)


def _build_requires_field(
    document: Document, *, is_overlap_harmless: bool = False, nodes_min: int = 2
) -> Field:
    """Return the field `requires`, with quorum selected if the service could not fail over otherwise.

    A service that may be harmed by running twice gets it only if all existing services have it.
    """
    nodes = list_node_elements(document.root)
    is_unfenced = len(nodes) >= nodes_min and not any(node.find_all("fence", "method") for node in nodes)
    if is_unfenced and (is_overlap_harmless or not needs_fence_methods(document.root)):
        return replace(_REQUIRES, value="quorum")
    return _REQUIRES


def validate_service_name(document: Document, name: str, prefix: str = "") -> Iterator[FieldMessage]:
    """Yield an error if a new service cannot have this name. `prefix` is "vm:" for a virtual machine."""
    if ":" in name or "=" in name:
        yield FieldMessage("name", 'The name cannot contain ":" or "="')
    elif prefix + name in list_services(document):
        yield FieldMessage("name", f'"{name}" already exists; choose another name')


def _validate_addresses(typed: FormSubmission) -> Iterator[FieldMessage]:
    for name, text in typed.select("address", "read_address", "gateway").items():
        try:
            ip_interface(text)
        except ValueError:
            yield FieldMessage(
                name, f'"{text}" is not an IP address; enter one such as 192.0.2.50 or 192.0.2.50/24'
            )


def _validate_parameters(kind: str, typed: FormSubmission, *names: str) -> Iterator[FieldMessage]:
    """Apply an agent's own rules to the fields that are named after its parameters."""
    values = typed.select(*names)
    yield from (
        FieldMessage(value.name, value.text)
        for value in find_invalid_values(kind, values)
        if value.name in values
    )


def _validate_ip_service(document: Document, typed: FormSubmission) -> Iterator[FieldMessage]:
    yield from validate_service_name(document, typed.get("name"))
    yield from _validate_addresses(typed)
    yield from _validate_parameters("fs", typed, "device", "mountpoint")
    yield from _validate_parameters("process", typed, "command", "user", "directory", "environment")
    yield from _validate_parameters("systemd", typed, "unit")
    if bool(typed.get("device")) != bool(typed.get("mountpoint")):
        missing = "mountpoint" if typed.get("device") else "device"
        yield FieldMessage(missing, "A file system needs both a shared device and a mount point")
    if typed.get("device") and typed.get("requires") == "quorum":
        yield FieldMessage("requires", "Two nodes could mount the file system and corrupt it; choose fencing")


def _create_ip_service(document: Document, typed: FormSubmission, *programs: ResourceSpec) -> Document:
    """Add a service with a file system if one is given, a virtual IP and `programs`, which start in this order."""
    name, storage = typed.get("name"), typed.select("device", "mountpoint")
    resources = (
        *([ResourceSpec("fs", {"name": name, **storage})] if storage else []),
        ResourceSpec("ip", typed.select("address")),
        *programs,
    )
    return create_service(document, name, typed.select("domain", "recovery", "requires"), resources)


def _validate_application(document: Document, typed: FormSubmission) -> Iterator[FieldMessage]:
    yield from validate_service_name(document, typed.get("name"))
    yield from _validate_addresses(typed)
    yield from _validate_parameters("systemd", typed, "unit")
    yield from _validate_parameters("directory", typed, "path")
    yield from _validate_parameters("cron", typed, "schedule", "command")
    if bool(typed.get("schedule")) != bool(typed.get("command")):
        missing = "command" if typed.get("schedule") else "schedule"
        yield FieldMessage(missing, "A job needs both a schedule and a command")


def _create_application(document: Document, typed: FormSubmission) -> Document:
    """Add a service whose programs start after their directories, with the proxy and the job last."""
    name, job = typed.get("name"), typed.select("schedule", "command")
    redis = (ResourceSpec("directory", {"path": "/var/lib/redis"}), ResourceSpec("redis", {"name": name}))
    return _create_ip_service(
        document,
        typed,
        ResourceSpec("directory", typed.select("path")),
        *(redis if typed.get("redis") == "1" else ()),
        ResourceSpec("systemd", typed.select("name", "unit")),
        *([ResourceSpec("nginx", {"name": name})] if typed.get("nginx") == "1" else ()),
        *([ResourceSpec("cron", {"name": name, **job})] if job else ()),
    )


def _add_endpoint(document: Document, typed: FormSubmission, port: str = "") -> Document:
    return add_tcp_endpoint(document, typed.get("name"), port or typed.get(ENDPOINT_PORT.name))


def _create_nfs_service(document: Document, typed: FormSubmission) -> Document:
    share = typed.select("device", "mountpoint", "address", "server", "options", "fsid")
    clients = typed.get("clients").replace(",", " ").split()
    return nfs_edits.create_nfs_service(
        document, typed.get("name"), typed.select("domain", "recovery"), share, clients
    )


def _validate_nfs_service(document: Document, typed: FormSubmission) -> Iterator[FieldMessage]:
    yield from _validate_ip_service(document, typed)
    if not 1 <= len(typed.get("clients").replace(",", " ").split()) <= _NFS_CLIENTS_MAX:
        yield FieldMessage("clients", f"Enter 1 to {_NFS_CLIENTS_MAX} clients; a network counts as one")


def _validate_database(document: Document, typed: FormSubmission) -> Iterator[FieldMessage]:
    name = typed.get("name")
    for service in (name, *postgresql_edits.name_address_services(name, *_get_database_addresses(typed))):
        yield from validate_service_name(document, service)
    yield from _validate_addresses(typed)
    yield from _validate_parameters(postgresql_edits.AGENT, typed, *_DATABASE_PARAMETERS)
    if len(typed.ticks.get("nodes", ())) < 2:
        yield FieldMessage("nodes", "Select at least two nodes")


def _create_database(document: Document, typed: FormSubmission) -> Document:
    name, settings = typed.get("name"), typed.select(*_DATABASE_PARAMETERS)
    document = postgresql_edits.add_database(
        document, name, settings, typed.ticks.get("nodes", ()), typed.get("replication")
    )
    document = postgresql_edits.set_requirement(document, name, typed.get("requires"))
    return postgresql_edits.add_addresses(document, name, *_get_database_addresses(typed))


def _get_database_addresses(typed: FormSubmission) -> tuple[str, str]:
    return typed.get("address"), typed.get("read_address")


def _add_gfs2_mount(document: Document, typed: FormSubmission) -> Document:
    feature = StorageFeature.LVM if typed.get("lvm") == "1" else StorageFeature.DLM
    enabled = enable_feature(document, feature)
    return add_mount(enabled, typed.get("device"), typed.get("mountpoint"), typed.get("options"))


def _validate_iscsi_export(document: Document, typed: FormSubmission) -> Iterator[FieldMessage]:
    yield from validate_service_name(document, typed.get("name"))
    yield from _validate_addresses(typed)
    yield from _validate_parameters("lvm", typed, "vg_name")
    yield from _validate_parameters("iscsi-export", typed, "device", "target", "initiators")


def _create_iscsi_export(document: Document, typed: FormSubmission) -> Document:
    export = typed.select("name", "device", "target", "initiators")
    resources = (
        *([ResourceSpec("lvm", typed.select("name", "vg_name"))] if typed.get("vg_name") else []),
        ResourceSpec("ip", typed.select("address")),
        ResourceSpec("iscsi-export", {**export, "portal": typed.get("address").partition("/")[0]}),
    )
    return create_service(document, typed.get("name"), typed.select("domain", "recovery"), resources)


def _validate_virtual_machine(document: Document, typed: FormSubmission) -> Iterator[FieldMessage]:
    yield from validate_service_name(document, typed.get("name"), "vm:")
    yield from _validate_parameters("vm", typed, "name", "xmlfile")


_VIRTUAL_IP = GuidedForm(
    key="address",
    title="Floating IP address",
    about="An address for a server that already runs on every node, as with keepalived",
    requirements=("All nodes are in the network of the address.",),
    step="service {name} added",
    build_fields=lambda document: (
        _NAME,
        _ADDRESS,
        ENDPOINT_PORT,
        _build_requires_field(document, is_overlap_harmless=True),
        *_build_placement_fields(document),
    ),
    validate=_validate_ip_service,
    apply=_create_ip_service,
    add_endpoint=_add_endpoint,
)
_UNIT = GuidedForm(
    key="unit",
    title="Virtual IP with a systemd unit",
    about="A server such as nginx, at an address that moves with it",
    requirements=("The unit is installed on every node.",),
    step="service {name} added",
    build_fields=lambda document: (
        _NAME,
        _ADDRESS,
        Field(name="unit", label="systemd unit", example="nginx.service", is_required=True),
        ENDPOINT_PORT,
        _build_requires_field(document),
        *_build_placement_fields(document),
        *_OPTIONAL_STORAGE,
    ),
    validate=_validate_ip_service,
    apply=lambda document, typed: _create_ip_service(
        document, typed, ResourceSpec("systemd", typed.select("name", "unit"))
    ),
    add_endpoint=_add_endpoint,
)
_APPLICATION = GuidedForm(
    key="application",
    title="Web application",
    about="A unit whose uploads are copied to the other nodes, with nginx, Redis and a job",
    requirements=("The programs and rsync are installed on every node. Add its database separately.",),
    step="service {name} added",
    build_fields=lambda document: (
        replace(_NAME, example="shop"),
        _ADDRESS,
        Field(name="unit", label="systemd unit", example="shop.service", is_required=True),
        Field(
            name="path",
            label="Data directory",
            about="It is copied from the node that has the most data",
            example="/var/lib/shop",
            is_required=True,
        ),
        Field(name="nginx", label="With nginx", choices=FLAG, default="0"),
        Field(
            name="redis", label="With Redis", about="Its snapshot is copied too", choices=FLAG, default="0"
        ),
        Field(name="command", label="Command of a job", example="/usr/local/bin/shop-report"),
        Field(name="schedule", label="Schedule of the job", about="As in crontab(5)", example="0 2 * * *"),
        ENDPOINT_PORT,
        _build_requires_field(document),
        *_build_placement_fields(document),
    ),
    validate=_validate_application,
    apply=_create_application,
    add_endpoint=_add_endpoint,
)
_PROCESS = GuidedForm(
    key="process",
    title="Virtual IP with a process",
    about="A program that the cluster runs and monitors, at an address that moves with it",
    requirements=("The program is installed on every node, and stays in the foreground.",),
    step="service {name} added",
    build_fields=lambda document: (
        _NAME,
        _ADDRESS,
        Field(
            name="command",
            about="Absolute path and arguments; quoting is supported, but no shell is used",
            example="/usr/bin/python3 -m http.server 8080",
            is_required=True,
        ),
        Field(name="user", label="Run as user", default="root"),
        ENDPOINT_PORT,
        _build_requires_field(document),
        *_build_placement_fields(document),
        Field(name="directory", label="Working directory", default="/", is_rare=True),
        *_OPTIONAL_STORAGE,
        Field(name="environment", about="Variables as NAME=VALUE, separated by spaces", is_rare=True),
    ),
    validate=_validate_ip_service,
    apply=lambda document, typed: _create_ip_service(
        document,
        typed,
        ResourceSpec("process", typed.select("name", "command", "user", "directory", "environment")),
    ),
    add_endpoint=_add_endpoint,
)
_NFS = GuidedForm(
    key="nfs",
    title="NFS server",
    about="Exports a file system on a shared disk, at a virtual IP",
    requirements=(
        "The shared device already has a file system such as ext4 or XFS, and is not in /etc/fstab.",
        "The NFS server is installed on every node, and its unit is stopped and disabled.",
        _NEEDS_FENCING,
    ),
    step="NFS service {name} added",
    build_fields=lambda document: (
        replace(_NAME, example="files"),
        _ADDRESS,
        _DEVICE,
        replace(_MOUNT_POINT, about="The exported directory; created if it is missing"),
        Field(
            name="clients",
            label="Allowed clients",
            about="Hosts or networks separated by spaces, or * for all",
            example="192.0.2.0/24",
            is_required=True,
        ),
        Field(name="options", label="Export options", about="As in exports(5)", default="rw"),
        Field(
            name="fsid",
            label="File system ID",
            about="With 0, NFSv4 clients mount the directory as /",
            is_rare=True,
        ),
        Field(
            name="server",
            label="NFS server",
            choices=(("kernel", "kernel"), ("ganesha", "nfs-ganesha, in user space")),
            default="kernel",
        ),
        *_build_placement_fields(document),
    ),
    validate=_validate_nfs_service,
    apply=_create_nfs_service,
    add_endpoint=lambda document, typed: _add_endpoint(document, typed, nfs_edits.PORT),
)
_BALANCER = GuidedForm(
    key="balancer",
    title="Load balancer",
    about="Distributes the clients of a virtual IP over real servers, and checks them",
    requirements=(
        "ipvsadm is installed on every node.",
        "For direct routing, each real server has the virtual IP on its loopback interface, hidden from ARP.",
    ),
    step="load balancer {name} added",
    build_fields=lambda document: (
        replace(_NAME, example="front"),
        _ADDRESS,
        Field(
            name="port", label="TCP port", example="80", is_number=True, least=1, most=65535, is_required=True
        ),
        Field(
            name="servers",
            label="Real servers",
            about="ADDRESS[:PORT][*WEIGHT], separated by spaces",
            example="192.0.2.11 192.0.2.12",
            is_required=True,
        ),
        Field(
            name="forwarding",
            control=Control.RADIO,
            choices=(("gatewaying", "Direct routing"), ("masquerading", "NAT"), ("tunneling", "IP tunnel")),
            value="gatewaying",
            is_required=True,
        ),
        Field(
            name="check_url",
            label="URL to check",
            about="Without it, the check only connects",
            example="http://{server}/health",
        ),
        Field(
            name="sync_interface",
            label="Interface for synchronization",
            about="Lets open connections survive a failover",
            example="eth0",
        ),
        _build_requires_field(document, is_overlap_harmless=True),
        *(field for field in _build_placement_fields(document) if field is not _RECOVERY),
        Field(
            name="gateway", about="For NAT: a second virtual IP, as the real servers' router", is_rare=True
        ),
        Field(
            name="fallback", label="Fallback server", about="Used while no real server is up", is_rare=True
        ),
        Field(
            name="scheduler",
            choices=tuple((scheduler, scheduler) for scheduler in SCHEDULERS.split()),
            default="wlc",
            is_rare=True,
        ),
        Field(name="persistent", about="Seconds for which a client stays with its real server", is_rare=True),
    ),
    validate=lambda document, typed: (
        *_validate_ip_service(document, typed),
        *_validate_parameters("lvs", typed, *_BALANCER_PARAMETERS),
    ),
    apply=lambda document, typed: create_balancer(
        document,
        typed.get("name"),
        typed.select("address", *_BALANCER_PARAMETERS, "gateway", "sync_interface", "domain", "requires"),
    ),
)
_POSTGRESQL = GuidedForm(
    key="postgresql",
    title="Replicated PostgreSQL",
    about="A primary and secondaries on local disks, with a virtual IP on the primary",
    requirements=(
        "The nodes have the same version of PostgreSQL, 15 to 19, and its servers are stopped.",
        "One node has the database. On the others, the data directory is empty or missing.",
    ),
    alternative=("Adopt a running server instead", "do/adopt"),
    step="replicated PostgreSQL {name} added",
    build_fields=lambda document: (
        replace(_NAME, example="db"),
        replace(_ADDRESS, about="An unused address; it follows the primary"),
        Field(
            name="directory", label="Data directory", example="/var/lib/postgresql/15/main", is_required=True
        ),
        build_nodes_field(document, "Each node keeps a copy of the database"),
        Field(
            name="replication",
            control=Control.RADIO,
            choices=(
                ("degrade", "Synchronous; without a secondary, writes continue"),
                ("strict", "Synchronous; without a secondary, writes block"),
                ("async", "Asynchronous; a failover can lose acknowledged writes"),
            ),
            value="degrade",
            is_required=True,
        ),
        replace(
            _build_requires_field(document, nodes_min=3),
            about="Quorum needs three nodes and synchronous replication, but no fence device",
        ),
        Field(name="read_address", label="Virtual IP for reads", about="Prefers a standby", is_rare=True),
        Field(name="port", default="5432", is_number=True, least=1, most=65535, is_rare=True),
        Field(name="health_port", about="For the HTTP health checks of load balancers", is_rare=True),
        Field(
            name="config_file", about="If it is not in Debian's location or the data directory", is_rare=True
        ),
        Field(
            name="password",
            label="Replication password",
            about="A random password is generated if this is empty",
            is_secret=True,
            is_generated=True,
            is_rare=True,
        ),
    ),
    validate=_validate_database,
    apply=_create_database,
    add_endpoint=lambda document, typed: postgresql_edits.add_endpoint(
        document, typed.get("name"), typed.get("port")
    ),
)
_GFS2 = GuidedForm(
    key="gfs2",
    title="GFS2 file system",
    about="A shared file system that all nodes mount at once; enables the lock manager",
    requirements=(
        "The device has a GFS2 file system for this cluster, with a journal for each node.",
        _NEEDS_FENCING,
    ),
    alternative=("Format an empty disk instead", "do/storage-create"),
    step="GFS2 mount {mountpoint} added",
    build_fields=lambda _: (
        replace(_DEVICE, about="A path that is the same on every node", example="/dev/data/web"),
        _MOUNT_POINT,
        Field(
            name="lvm",
            label="Shared logical volume",
            about="Also enables shared LVM",
            choices=FLAG,
            default="0",
        ),
        Field(name="options", label="Mount options", about="Such as noatime"),
    ),
    validate=lambda _, typed: _validate_parameters("clusterfs", typed, "device", "mountpoint"),
    apply=_add_gfs2_mount,
)
_ISCSI = GuidedForm(
    key="iscsi",
    title="iSCSI export",
    about="Exports a shared disk or logical volume as an iSCSI target, at a virtual IP",
    requirements=("Every node reaches the device, and none has it mounted.", _NEEDS_FENCING),
    step="iSCSI export {name} added",
    build_fields=lambda document: (
        replace(_NAME, example="san"),
        _ADDRESS,
        replace(_DEVICE, about="A path that is the same on every node", example="/dev/san/disk1"),
        Field(name="vg_name", label="Volume group", about="If the device is a logical volume", example="san"),
        Field(name="target", label="Target name", example="iqn.2005-03.com.example:data", is_required=True),
        Field(
            name="initiators",
            label="Allowed initiators",
            about="iSCSI names separated by spaces; cluster means all nodes",
            example="iqn.2005-03.com.example:client1",
            is_required=True,
        ),
        *_build_placement_fields(document),
    ),
    validate=_validate_iscsi_export,
    apply=_create_iscsi_export,
)
_VIRTUAL_MACHINE = GuidedForm(
    key="vm",
    title="Virtual machine",
    about="A libvirt guest that migrates live and restarts on another node after a failure",
    requirements=(
        "The guest's disks are on storage that every node can reach, and libvirt does not autostart it.",
        _NEEDS_FENCING,
    ),
    step="virtual machine {name} added",
    build_fields=lambda document: (
        Field(name="name", label="Guest name", about="As in libvirt", example="guest1", is_required=True),
        Field(
            name="xmlfile",
            about="Its path on every node; empty if the guest is defined in libvirt on every node",
        ),
        Field(name="migrate", choices=(("live", "live"), ("pause", "pause the guest")), default="live"),
        *_build_placement_fields(document),
    ),
    validate=_validate_virtual_machine,
    apply=lambda document, typed: create_service(
        document, f"vm:{typed.get('name')}", typed.select("xmlfile", "migrate", "domain", "recovery"), ()
    ),
)

SERVICE_TEMPLATES = (
    _UNIT,
    _PROCESS,
    _APPLICATION,
    _VIRTUAL_IP,
    _BALANCER,
    _NFS,
    _POSTGRESQL,
    _GFS2,
    _ISCSI,
    _VIRTUAL_MACHINE,
)
