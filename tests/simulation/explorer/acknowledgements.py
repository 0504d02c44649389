"""Remembers the changes that the cluster has acknowledged, and finds those that are no longer in effect."""

from collections.abc import Iterator

from standfast.cluster.maintenance.node_marks import list_active_marks
from standfast.cluster.state import (
    ClusterState,
    ConfigRequest,
    DrainRequest,
    NodeMaintenanceRequest,
    OperatorRequest,
    Outcome,
)
from standfast.services.state.proposal import ServiceRequest
from standfast.services.state.record import ServiceState
from standfast.wire.operations import Code

_OPPOSITES = {"enable": "disable", "freeze": "unfreeze", "standby": "unstandby"}
_OPPOSITES |= {second: first for first, second in _OPPOSITES.items()}


class Acknowledgements:
    """What an operator who has read each answer expects of the cluster."""

    def __init__(self) -> None:
        self.documents: set[str] = set()  # the configurations that no later acknowledged one is based on
        self.decisions: set[tuple[str, str]] = set()  # the verb, and the service or node
        self._bases: set[tuple[str, str]] = set()  # each proposed document, with the one that was edited
        self._unanswered: dict[str, OperatorRequest] = {}

    def record_request(self, request: OperatorRequest, state: ClusterState | None) -> None:
        """Expect neither result of a decision until it is answered, since it may take effect without an answer."""
        self._unanswered[request.id] = request
        if isinstance(request, ConfigRequest):
            self._bases.add((request.document, state.document))
        self._forget_overruled(request)

    def record_outcome(self, outcome: Outcome, *, has_warning: bool) -> None:
        """Expect a successful change to last. A decision is exempt if the answer warns that it may not hold."""
        request = self._unanswered.pop(outcome.request, None)
        decision = _read_decision(request)
        self._forget_overruled(request)
        if outcome.code is not Code.SUCCESS:
            return
        if isinstance(request, ConfigRequest):
            self.documents = self.documents - self._list_history(request.document) | {request.document}
        elif decision and not has_warning:
            self.decisions.add(decision)

    def list_lost_documents(self, state: ClusterState) -> set[str]:
        """Return the acknowledged configurations on which the active one is not based."""
        return self.documents - self._list_history(state.document)

    def list_lost_decisions(self, state: ClusterState, leader: str) -> Iterator[tuple[str, str]]:
        """Yield the acknowledged decisions that are not in effect. `leader` is the instance that stands for db."""
        for verb, subject in sorted(self.decisions):
            if verb in ("standby", "unstandby"):
                is_set = _is_standby_decided(state, int(subject.removeprefix("node")))
            else:
                record = state.service(subject) or state.service(leader)
                is_set = record.frozen if "freeze" in verb else record.state is ServiceState.DISABLED
            if bool(is_set) != (verb in ("standby", "freeze", "disable")):
                yield verb, subject

    def _forget_overruled(self, request: OperatorRequest | None) -> None:
        """Forget the opposite decision. Node maintenance freezes and unfreezes whatever runs on its node by then."""
        if decision := _read_decision(request):
            verb, subject = decision
            self.decisions.discard((_OPPOSITES[verb], subject))
        elif isinstance(request, NodeMaintenanceRequest):
            overruled = "unfreeze" if request.is_on else "freeze"
            self.decisions = {(verb, subject) for verb, subject in self.decisions if verb != overruled}

    def _list_history(self, document: str) -> set[str]:
        bases = (base for edited, base in self._bases if edited == document)
        return {document}.union(*map(self._list_history, bases))


def _is_standby_decided(state: ClusterState, nodeid: int) -> bool:
    """Return True if a node is in standby, or will be after its maintenance."""
    if mark := list_active_marks(state).get(nodeid):
        return mark.keeps_standby
    return any(standby.nodeid == nodeid for standby in state.drained)


def _read_decision(request: OperatorRequest | None) -> tuple[str, str] | None:
    if isinstance(request, ServiceRequest) and request.permanent:
        return request.operation.value, request.service
    if isinstance(request, DrainRequest):
        return "standby" if request.drained else "unstandby", f"node{request.nodeid}"
    return None
