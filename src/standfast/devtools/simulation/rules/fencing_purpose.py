"""S12: of two nodes, one that could serve nothing does not fence one that is serving.

Pure.
"""

from collections.abc import Iterator
from typing import override

from standfast.devtools.simulation import chronicle as steps
from standfast.devtools.simulation.rules.instances import InstanceRule, Instances
from standfast.ids import NodeId

_BEGINNINGS = ("drain", "node maintenance on")
_ENDS = ("undrain", "node maintenance off")


class FencingPurpose(InstanceRule):
    """S12: a node that has stored its standby or maintenance does not fence its only peer while that runs a service."""

    name = "S12"

    def __init__(self, instances: Instances) -> None:
        super().__init__(instances)
        self._beginnings: dict[str, str] = {}  # the node of each request that no other one contradicts
        self._ends: dict[str, str] = {}  # the node of each unanswered request
        self._withdrawn: set[str] = set()  # the nodes in standby or maintenance
        self._condemned: set[NodeId] = (
            set()
        )  # by a policy or a command, until they lose power or the cluster is idle

    @override
    def check_step(self, step: steps.Step) -> Iterator[str]:
        """Follow the operators' decisions, and check each fencing."""
        nodes = [nodeid for nodeid, _ in self.instances.faults.setup.disks]
        match step:
            case steps.OperatorRequestSent() if step.operation in _BEGINNINGS:
                if step.service not in self._ends.values():
                    self._beginnings[step.request] = step.service
            case steps.OperatorRequestSent() if step.operation in _ENDS:
                self._ends[step.request] = step.service
                self._beginnings = {
                    key: node for key, node in self._beginnings.items() if node != step.service
                }
                self._withdrawn.discard(step.service)
            case steps.OperatorRequestAnswered():
                self._ends.pop(step.request, None)
            case steps.DecisionAcknowledged() if step.request in self._beginnings:
                self._withdrawn |= {self._beginnings[step.request]} & {f"node{n}" for n in step.members}
            case steps.DisklessFilesLost():
                self._withdrawn.discard(f"node{step.nodeid}")
            case steps.OperatorRequestSent(operation="full stop" | "kill"):
                self._condemned.update(nodes)
            case steps.NodeExpelled():
                self._condemned.add(step.nodeid)
            case steps.BecameIdle():
                self._condemned.clear()
            case steps.PowerOff():
                self._condemned.discard(step.nodeid)
            case steps.FenceBegan() if len(nodes) == 2 and f"node{step.nodeid}" in self._withdrawn:
                for instance in self.instances.present.values():
                    if (
                        instance.nodeid == step.victim
                        and instance.is_serving
                        and step.victim not in self._condemned
                    ):
                        yield f"node {step.nodeid} can serve nothing, but fences the node of {instance}"
            case _:
                pass
