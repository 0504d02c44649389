"""Builds the event log lines for the effects of a new configuration: renames, numbers of copies and removed nodes."""

from collections.abc import Iterator

from msgspec.structs import replace

from standfast.cluster.config.renames import find_renames, rename_instance
from standfast.conf.instances import get_configured_name
from standfast.conf.model import Cluster
from standfast.ids import ServiceName
from standfast.services.instance_index import index_instances
from standfast.wire.ledger import CLONE_RESIZED, NODE_REMOVED, RENAMED, Cause, CauseKind, LedgerLine


def count_wanted_copies(name: ServiceName, config: Cluster) -> int:
    """Return how many copies the clone of this instance should run; 0 if it is not a configured instance of a clone."""
    service = index_instances(config).get(name)
    return 0 if service is None or service.clone is None else min(service.clone.copies, len(config.nodes))


def build_config_lines(old: Cluster, new: Cluster) -> Iterator[LedgerLine]:
    """Yield a line for each renamed instance, resized clone and removed node."""
    line = LedgerLine(
        id="", at_ms=0, event="", subject="", cause=Cause(CauseKind.CONFIG, str(new.config_version))
    )
    renames = find_renames(old, new)
    resized: dict[ServiceName, int] = {}
    for name in index_instances(old):
        service = get_configured_name(name)
        if service in renames:
            yield replace(
                line, event=RENAMED, subject=rename_instance(name, renames), text=f"from {name}", source=name
            )
        elif (wanted := count_wanted_copies(name, new)) not in (0, count_wanted_copies(name, old)):
            resized[service] = wanted
    for service, wanted in resized.items():
        yield replace(line, event=CLONE_RESIZED, subject=service, text=f"copies={wanted}", wanted=wanted)
    kept = {node.name for node in new.nodes}
    yield from (
        replace(line, event=NODE_REMOVED, subject=node.name) for node in old.nodes if node.name not in kept
    )
