"""Queries the fence devices that a planned configuration adds or changes, so that a mistake shows before it is active."""

import asyncio
import time
from collections.abc import Callable, Iterator

from msgspec import Struct
from msgspec.structs import replace

from standfast.cluster.state import ClusterState, MemberStatus
from standfast.conf.fencing.drill_result import can_be_drilled, list_tested_settings
from standfast.conf.fencing.fence_agent_quirks import WATCHDOG, agent_name
from standfast.conf.fencing.fence_option_names import ADDRESS_KEYS, normalize_option_name
from standfast.conf.fencing.self_fencing import is_self_fencing
from standfast.conf.model import Cluster, ClusterNode, FenceStep
from standfast.fencing.metadata import AgentMetadata
from standfast.ids import NodeId, ServiceName
from standfast.node.fencing.device_checks import query_device
from standfast.node.fencing.devices import FenceDeviceController
from standfast.wire.accepted_loss import Loss
from standfast.wire.control.config_plan import Plan
from standfast.wire.control.fencing import Proof

CHECK_S_MAX = 30.0  # for all devices together; a command waits 60 s for its plan
_POLL_S = 0.1


class DeviceFindings(Struct, frozen=True):
    """What a plan says about its fence devices. `faults` need --force, and `notes` do not."""

    faults: tuple[str, ...] = ()
    notes: tuple[str, ...] = ()

    def add_to(self, plan: Plan) -> Plan:
        """Return the plan with these findings."""
        losses = (Loss(ServiceName(""), text) for text in self.faults)
        return replace(plan, losses=(*plan.losses, *losses), needs=(*plan.needs, *self.notes))


class PlannedDeviceChecker:
    """Checks the changed fence devices of a configuration from this node. Nothing is switched."""

    def __init__(
        self, me: NodeId, devices: FenceDeviceController, get_state: Callable[[], ClusterState | None]
    ) -> None:
        self._me = me
        self._devices = devices
        self._get_state = get_state

    async def check(self, state: ClusterState, new: Cluster) -> DeviceFindings:
        """Return the findings about the devices that `new` adds or changes."""
        changed = list(_iter_changed_devices(state, new))
        if not changed:
            return DeviceFindings()
        results: dict[tuple[NodeId, FenceStep], DeviceFindings] = {}
        cancel: asyncio.Future[None] = asyncio.get_running_loop().create_future()

        async def query_in_turn(address: str) -> None:  # a device may allow only one session
            for node, step in changed:
                if _get_address(step) == address and not cancel.done():
                    found = await self._query(state, new, node, step, cancel)
                    if not cancel.done():
                        results[node.nodeid, step] = found

        deadline_s = time.monotonic() + CHECK_S_MAX
        async with asyncio.TaskGroup() as tasks:
            addresses = set() if self._is_fencing_pending() else {_get_address(step) for _, step in changed}
            running = {tasks.create_task(query_in_turn(address)) for address in addresses}
            while running and time.monotonic() < deadline_s and not self._is_fencing_pending():
                _, running = await asyncio.wait(running, timeout=_POLL_S)
            cancel.set_result(None)
        findings = [results[key] for node, step in changed if (key := (node.nodeid, step)) in results]
        notes = [note for found in findings for note in found.notes]
        if len(results) < len(changed):
            notes.append(
                "not all changed fence devices could be checked now; afterwards run: standfast fence check"
            )
        if names := ", ".join(_iter_nodes_to_drill(state, new)):
            notes.append(
                f"only a drill proves the new fencing of {names}; afterwards run: standfast fence drill NODE"
            )
        return DeviceFindings(tuple(fault for found in findings for fault in found.faults), tuple(notes))

    def _is_fencing_pending(self) -> bool:
        """Return True if a fencing needs the devices. The change may be the repair for which it waits."""
        state = self._get_state()
        if state is None:
            return False
        victims = (state.node(victim.nodeid) for victim in state.fence.victims)
        is_requested = any(cut.until_ms is None for cut in state.fence.cuts)
        return is_requested or any(node is not None and node.methods for node in victims)

    async def _query(
        self,
        state: ClusterState,
        new: Cluster,
        node: ClusterNode,
        step: FenceStep,
        cancel: asyncio.Future[None],
    ) -> DeviceFindings:
        member = state.member(node.nodeid)
        is_online = member is not None and member.status is MemberStatus.ONLINE
        has_answered = False

        async def is_plausible(agent: AgentMetadata, is_off: bool) -> bool:
            nonlocal has_answered
            has_answered = True
            # A fabric device reports every node as off until the active configuration has unfenced it.
            return not is_off or not is_online or agent.is_fabric_fencing

        others = tuple(other.name for other in new.nodes if other is not node)
        proof, cause = await query_device(
            self._devices, node, step, others, cancel, is_plausible=is_plausible
        )
        if proof is not Proof.FAILED:
            return DeviceFindings()
        # Many BMCs cannot be reached from their own server, and none answers without power.
        if has_answered or (is_online and node.nodeid != self._me):
            return DeviceFindings(
                faults=(f'fence device "{step.device}" could not fence {node.name}: {cause}',)
            )
        where = f'fence device "{step.device}" of {node.name}'
        return DeviceFindings(
            notes=(
                f"{where} does not answer {state.name_of(self._me)}; afterwards run: standfast fence check",
            )
        )


def _iter_changed_devices(state: ClusterState, new: Cluster) -> Iterator[tuple[ClusterNode, FenceStep]]:
    """Yield each node's new and changed devices, except watchdogs and fence disks, which the nodes verify themselves."""
    for node in new.nodes:
        old = state.node(node.nodeid)
        known = {step for method in (() if old is None else old.methods) for step in method.steps}
        for step in dict.fromkeys(step for method in node.methods for step in method.steps):
            if step not in known and not is_self_fencing(step) and agent_name(step.agent) != WATCHDOG:
                yield node, step


def _iter_nodes_to_drill(state: ClusterState, new: Cluster) -> Iterator[str]:
    """Yield the nodes with a method whose settings are new."""
    for node in new.nodes if len(new.nodes) > 1 else ():
        old = state.node(node.nodeid)
        known = [list_tested_settings(method) for method in (() if old is None else old.methods)]
        if any(
            can_be_drilled(method) and list_tested_settings(method) not in known for method in node.methods
        ):
            yield node.name


def _get_address(step: FenceStep) -> str:
    """Return the address of a device, or its name if it has none."""
    addresses = (
        value for key, value in reversed(step.arguments) if normalize_option_name(key) in ADDRESS_KEYS
    )
    return next(addresses, step.device)
