"""Asks this node's resources whether it can be shut down (`can-spare`), or whether one of its copies can be promoted."""

import asyncio
from collections.abc import Iterator
from functools import partial

from standfast.cluster.state import ClusterState
from standfast.conf.instances import make_copy_name
from standfast.engine.corosync.blocking import call_in_thread_with_timeout
from standfast.ids import NodeId, ServiceName
from standfast.node.agents.output import extract_last_line
from standfast.node.services.all_services import LocalServiceManager
from standfast.node.services.walker import WalkContext
from standfast.resources import agent_call
from standfast.resources.builtin_storage import DRBD
from standfast.resources.drbd_config import LINBIT_AGENT, RESOURCE_PARAMETERS
from standfast.resources.resource import ResourceNode, iter_subtree
from standfast.resources.walk import RunAgent
from standfast.services.instance_index import index_endpoints
from standfast.this_machine.endpoint_probe import probe_endpoint
from standfast.wire.control.objections import AGENTS_S_MAX, Objection

OBJECTIONS_MAX = 100  # the answer has to fit into one log entry
_ACTION = agent_call.AgentOperation.CAN_SPARE


async def collect_shutdown_blockers(service_manager: LocalServiceManager) -> tuple[Objection, ...]:
    """Return why this node must stay up. An agent that fails or does not answer in time counts as an objection."""
    loop = asyncio.get_running_loop()
    cancel: asyncio.Future[None] = loop.create_future()

    async def ask_resource(service: ServiceName, root: ResourceNode, node: ResourceNode) -> Objection | None:
        context = WalkContext(
            service=service, root=root, running=service_manager.iter_running_trees, cancel=cancel
        )
        limit_s = min(agent_call.get_action_timeout_s(node, _ACTION), int(AGENTS_S_MAX))
        call = RunAgent(key=node.key, agent=node.type, name=node.name, operation=_ACTION, timeout_s=limit_s)
        outcome = await service_manager.walker.query(context, call)
        describe_exit = partial(agent_call.describe_exit, _ACTION, node.type, node.name)
        if outcome is None or outcome.cancelled or outcome.timed_out:
            return Objection(service, describe_exit(None, timed_out_after_s=limit_s))
        if outcome.exit_code in (0, agent_call.UNIMPLEMENTED, agent_call.NOT_INSTALLED):
            return None
        text = extract_last_line(outcome.output) or describe_exit(outcome.exit_code)
        return Objection(service, text, is_sole_copy=True)  # an agent that fails cannot rule it out

    questions = [
        ask_resource(tree.service, root, node)
        for tree in map(service_manager.definitions.get_tree, service_manager.definitions.services)
        if tree is not None and tree.root is not None
        for root, node in _list_resources_to_ask(tree.root)
    ]
    timer = loop.call_later(AGENTS_S_MAX, cancel.set_result, None)
    try:
        return tuple(filter(None, await asyncio.gather(*questions)))[:OBJECTIONS_MAX]
    finally:
        timer.cancel()


async def collect_promotion_blockers(
    state: ClusterState | None, nodeid: NodeId, clone: str
) -> tuple[Objection, ...]:
    """Run the replication checks of this node's copy of a clone, and return the first failure."""
    if state is None or (node := state.node(nodeid)) is None:
        return (Objection(clone, "the node is not an active member"),)
    endpoints = index_endpoints(state.config).get(make_copy_name(ServiceName(clone), node.name), ())
    for endpoint in (endpoint for endpoint in endpoints if endpoint.checks_replication):
        probe = partial(probe_endpoint, endpoint.bind_to_node(node.address or node.name))
        try:
            result = await call_in_thread_with_timeout(probe, AGENTS_S_MAX)
        except TimeoutError:
            return (Objection(clone, f"endpoint {endpoint.name} timed out"),)
        if not result.has_passed:
            return (Objection(clone, f"endpoint {endpoint.name} fails: {result.text}"),)
    return ()


def _list_resources_to_ask(root: ResourceNode) -> Iterator[tuple[ResourceNode, ResourceNode]]:
    """Yield (root, resource) for each call. The built-in DRBD agent answers for LINBIT's, which lacks the action."""
    for node in iter_subtree(root):
        if agent_call.find_action(node, _ACTION) is not None:
            yield root, node
        elif node.type == LINBIT_AGENT and (name := node.get(RESOURCE_PARAMETERS[LINBIT_AGENT])):
            parameters = ((RESOURCE_PARAMETERS[DRBD.type], name),)
            builtin = ResourceNode(
                key=node.key, type=DRBD.type, name=node.name, parameters=parameters, actions=DRBD.actions
            )
            yield builtin, builtin
