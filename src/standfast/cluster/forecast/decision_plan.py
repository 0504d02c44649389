"""Tells which of the operators' decisions a new configuration carries over to a new name, and which it discards."""

from collections.abc import Iterator

from standfast.cluster.config.renames import find_renames
from standfast.cluster.state import ClusterState
from standfast.cluster.store.decision_subjects import describe_service_decision, find_record_service
from standfast.cluster.store.durable_store import ENABLED
from standfast.conf.instances import get_configured_name
from standfast.conf.model import Cluster
from standfast.ids import ServiceName
from standfast.services.state.record import is_guest
from standfast.wire.control.config_plan import DecisionPlan


def plan_decisions(state: ClusterState, new: Cluster) -> Iterator[DecisionPlan]:
    """Yield an entry for each disabled, frozen or banned service that is renamed, or removed while another is added."""
    before, after = (
        {service.name for service in config.rm.services if not is_guest(service.name)}
        for config in (state.config, new)
    )
    if after <= before:
        return
    decisions: dict[ServiceName, dict[str, None]] = {}
    removed = before - after
    for record in state.store:
        name = find_record_service(record)
        if name and record.value not in ("", ENABLED) and (service := get_configured_name(name)) in removed:
            decisions.setdefault(service, {})[describe_service_decision(record)] = None
    renames = find_renames(state.config, new) if decisions else {}
    for service, words in sorted(decisions.items()):
        yield DecisionPlan(service, tuple(sorted(words)), renames.get(service, ""))
