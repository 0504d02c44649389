"""Records in the event log which starts ended no outage, so that readers need not infer crash loops."""

from collections.abc import Iterator

from standfast.cluster.services.endpoints import judge_endpoints
from standfast.cluster.services.probation_end import is_recovery_unconfirmed
from standfast.cluster.state import ClusterState
from standfast.services.state.record import Goal, Intent, ServiceRecord, ServiceState
from standfast.services.state.sorted_records import find_changed_records
from standfast.wire.ledger import EARLY_EXIT, PROBATION, RECOVERY_CONFIRMED, UNCONFIRMED, LedgerLine


def find_run_outcome(old: ServiceRecord | None, new: ServiceRecord, state: ClusterState) -> str:
    """Return the `outcome` for the event of an instance's start or failure, or ""."""
    if old is None:
        return ""
    if (old.state, new.state) == (ServiceState.STARTED, ServiceState.RECOVERABLE):
        return EARLY_EXIT if old.down_since_s else ""
    if (old.state, new.state) != (ServiceState.STARTING, ServiceState.STARTED):
        return ""
    is_failover = new.intent == Intent(goal=Goal.START) and new.last_owner is not None
    is_unconfirmed = is_recovery_unconfirmed(state, new)
    if (is_failover or is_unconfirmed) and judge_endpoints(state, new):
        return UNCONFIRMED
    return PROBATION if is_unconfirmed else ""


def build_recovery_lines(before: ClusterState, after: ClusterState) -> Iterator[LedgerLine]:
    """Yield a line for each instance without endpoints that has recovered from a crash loop."""
    for new in find_changed_records(before.services, after.services):
        old = before.service(new.name)
        if old is None or not old.early_exits or new.early_exits or judge_endpoints(after, new):
            continue
        if old.down_since_s and new.state is ServiceState.STARTED and new.owner is not None:
            text = "its failures were reset" if new.down_since_s else "it has stayed up"
            node = after.name_of(new.owner)
            yield LedgerLine(id="", at_ms=0, event=RECOVERY_CONFIRMED, subject=new.name, node=node, text=text)
