"""standfast service create-nfs: creates a service that exports a shared disk."""

from standfast.cli.admin.arguments import EDIT_OPTIONS, SETTINGS, parse_settings, run_edit
from standfast.command_line.declaration import Argument, Command, Invocation, Option, UsageError
from standfast.conf.edit.endpoint_edits import add_tcp_endpoint
from standfast.conf.edit.nfs_edits import PORT, create_nfs_service, index_file_systems
from standfast.conf.syntax.document import Document
from standfast.operations.daemon_client import ANSWER_S_MAX, extract_status, make_daemon_client
from standfast.wire.control.protocol import GetStatus
from standfast.wire.protocol_versions import SAFE_DEFAULTS_SINCE


@Command(
    "standfast service create-nfs",
    Argument("<service>", "A new service, or the one that already mounts the directory"),
    SETTINGS,
    Option(
        "--device <device>",
        "The shared device with a file system: a path, LABEL=... or UUID=... (for a new service)",
    ),
    Option("--mount <directory>", "Where to mount it; this directory is exported (required)"),
    Option("--address <address>", "The virtual IP that clients mount (required)"),
    Option("--clients <list>", "Hosts and networks separated by commas, or * for all (required)"),
    Option("--options <list>", "Export options, as in exports(5) (default: rw)"),
    Option("--fsid <number>", "The file system ID; with 0, NFSv4 clients mount the directory as /"),
    Option("--server <server>", "kernel (default), or ganesha"),
    *EDIT_OPTIONS,
    description='The settings are those of "standfast service create". A node that cannot release the disk resets itself.'
    "\n\n  standfast service create-nfs files --device LABEL=files --mount /srv/files \\\n"
    "      --address 10.1.4.150 --clients 10.1.4.0/24",
)
def _create_nfs_service(args: Invocation) -> int:
    for name in ("mount", "address", "clients"):
        if not (args.values.get(name) or "").strip(", "):
            raise UsageError(f"--{name} is required")
    if args.service.startswith("vm:"):
        raise UsageError('the name of an NFS service cannot begin with "vm:"')
    settings, clients = parse_settings(args, args.setting), args.clients.replace(",", " ").split()
    share = {name: args.values.get(name) or "" for name in ("device", "address", "options", "fsid", "server")}

    def edit(conf: Document) -> Document:
        if not share["device"].strip(", ") and not index_file_systems(conf, args.mount):
            raise UsageError(f"--device is required, because no service mounts {args.mount}")
        conf = create_nfs_service(conf, args.service, settings, {**share, "mountpoint": args.mount}, clients)
        if not _supports_endpoints(args):
            return conf
        return add_tcp_endpoint(conf, args.service.removeprefix("service:"), PORT)

    return run_edit(args, edit)


def _supports_endpoints(args: Invocation) -> bool:
    if args.conf_file is not None:
        return True
    return (
        extract_status(make_daemon_client(args.environ)(GetStatus(), timeout_s=ANSWER_S_MAX)).protocol
        >= SAFE_DEFAULTS_SINCE
    )
