"""Code that the iSCSI export and import agents share."""

from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path

from standfast.agents.contract import Exit, OperationError
from standfast.agents.programs import run_program, summarize_failure
from standfast.conf.build import build_services
from standfast.conf.model import Cluster
from standfast.conf.syntax.parse import BYTES_MAX, parse
from standfast.errors import ConfError
from standfast.wire.paths import PREFIX_VARIABLE, paths_under


def load_kernel_modules(*names: str) -> None:
    """Load the modules that are not loaded yet. Raises OperationError."""
    for name in names:
        if not Path("/sys/module", name).exists():
            result = run_program(("modprobe", name), package="kmod")
            if result.returncode != 0:
                text = f"cannot load the kernel module {name}: {summarize_failure(result)}"
                raise OperationError(Exit.NOT_INSTALLED, f"{text}; install a kernel that has it")


def read_cluster(env: Mapping[str, str]) -> Cluster:
    """Return the names of the cluster and its nodes from cluster.conf. Raises OperationError."""
    path = paths_under(env.get(PREFIX_VARIABLE, "")).cluster_conf
    try:
        with Path(path).open("rb") as file:
            return build_services(parse(path, file.read(BYTES_MAX + 1)).root)
    except (OSError, ConfError) as error:
        raise OperationError(
            Exit.GENERIC, f"cannot derive initiator names from cluster.conf: {error}"
        ) from None


@contextmanager
def report_os_errors(action: str) -> Iterator[None]:
    """Convert an OSError to an OperationError that says which action failed."""
    try:
        yield
    except OSError as error:
        where = f" ({error.filename})" if error.filename else ""
        raise OperationError(Exit.GENERIC, f"cannot {action}: {error.strerror}{where}; see: dmesg") from None
