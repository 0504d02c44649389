"""The conditions that every replicated state satisfies, whichever entries have led to it.

Stories, the simulator and the explorer check them after each step. The daemon checks them too, but only reports a
violation: an exception in `apply` would end every daemon of the cluster at the same log position.
"""

from collections.abc import Sequence

from standfast.cluster.state import OUTCOMES_MAX, ClusterState
from standfast.services.state.record import RUNNING_STATES, ServiceRecord
from standfast.services.state.sorted_records import find_incremental_changes


def check_invariants(state: ClusterState, checked: ClusterState | None = None) -> None:
    """Raise AssertionError, naming the violated condition, if the state is inconsistent in itself.

    The services and stored records that it shares with the `checked` state are skipped, as there can be thousands.
    """
    members = [member.nodeid for member in state.members]
    victims = [victim.nodeid for victim in state.fence.victims]
    _check_order("members", members)
    _check_order("victims", victims)
    _check_order("nodes in standby", [standby.nodeid for standby in state.drained])
    changed = None
    if checked is not None and len(checked.services) == len(state.services):
        changed = find_incremental_changes(checked.services, state.services)
    if changed is None:
        _check_order("services", [record.name for record in state.services])
    if checked is None or checked.store is not state.store:
        _check_order("stored records", [(record.kind, record.name) for record in state.store])
    pending = {request.id for request in state.requests}
    assert len(pending) == len(state.requests), "a request is pending twice"
    assert len(state.outcomes) <= OUTCOMES_MAX, "too many outcomes are remembered"
    assert state.store_index <= state.index, "the store is ahead of the log"
    for record in state.services if changed is None else changed:
        _check_service(record)


def _check_service(record: ServiceRecord) -> None:
    name, hosts = record.name, record.may_run_on
    if record.state in RUNNING_STATES:
        assert record.owner is not None, f"{name} is {record.state} without an owner"
        assert record.owner in hosts, f"the owner of {name} is not among its possible hosts"
    assert all(map(record.is_allowed_on, hosts)), f"{name} may run on the node of another copy"
    if len(hosts) > 1:
        _check_order(f"possible hosts of {name}", hosts)


def _check_order(subject: str, keys: Sequence[int | str | tuple[str, str]]) -> None:
    """Require ascending, unique keys. Binary searches and equal digests on all nodes depend on them."""
    assert list(keys) == sorted(dict.fromkeys(keys)), f"the {subject} are not sorted and unique: {keys}"
