"""standfast service copy-files: copies the files of a service's servers from one node to the others."""

import os

from standfast.cli.cluster.operation import OPERATION_OPTIONS, run_operation
from standfast.cli.service_state import qualify_service_name
from standfast.command_line.declaration import Argument, Command, Invocation, Option, UsageError
from standfast.conf.instances import get_configured_name
from standfast.ids import ServiceName
from standfast.operations.cluster.copy_files import CopyFiles
from standfast.text import replace_unprintable


@Command(
    "standfast service copy-files",
    Argument("<service>", "A service or a clone"),
    Argument(
        "[<file>...]",
        "Absolute paths (default: the certificates, and the files that differ between the nodes)",
    ),
    Option(
        "--from <node>", "The node that has the right files (default: this one)", key="source", default=""
    ),
    *OPERATION_OPTIONS,
    description="Copies each file, with its owner and mode, to the other nodes that may run the service. "
    "A certificate is copied together with its key. Nothing is deleted or reloaded. As a deploy hook for certbot:\n\n"
    "  standfast service copy-files web --yes && standfast service reload web",
)
def _copy_files(args: Invocation) -> int:
    for path in args.file:
        if not path.startswith("/") or not path.isprintable():
            raise UsageError(f'"{replace_unprintable(path)}" is not an absolute path')
    service = get_configured_name(ServiceName(qualify_service_name(args.service)))
    paths = tuple(f"/{os.path.normpath(path).lstrip('/')}" for path in args.file)
    return run_operation(args, CopyFiles(service=service, paths=paths, source=args.source))
