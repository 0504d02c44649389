"""Translates node steps for the agents of release 2, which have only the calls FoundCluster, ReadFiles and DropCluster.

Such a node gets cluster.conf and the key but no other file, and cannot check its names and ports.
"""

import time
from base64 import b64decode, b64encode

from msgspec.structs import replace

from standfast.conf.load import load
from standfast.console.http_errors import NodeError
from standfast.console.nodes.agent_client import ALL_RIGHTS, AgentClient
from standfast.operations.cluster.transport import NodeCommand
from standfast.wire.control.protocol import Acknowledged
from standfast.wire.management import ricci
from standfast.wire.steps import node_steps
from standfast.wire.steps.node_steps import NodeFacts, NodeFiles, StepResult, compute_key_digest

_WARNINGS_ONLY = 1  # an exit status of "standfast config check"


async def run_legacy_step(agent: AgentClient, step: node_steps.NodeStep) -> StepResult:
    """Return the result that the step would have had. Other steps fail as they do on any release that lacks them."""
    try:
        match step:
            case node_steps.Inspect():
                return StepResult(facts=await _inspect_node(agent, step.conf))
            case node_steps.ExportFiles():
                return StepResult(files=await _export_files(agent))
            case node_steps.InstallFiles():
                return StepResult(changed=await _replace_files(agent, step.files, overwrite=step.overwrite))
            case node_steps.RevertFiles():
                is_installed = compute_key_digest((await _export_files(agent)).key) == step.key_digest
                return StepResult(
                    changed=is_installed and await _replace_files(agent, step.previous, overwrite=True)
                )
            case node_steps.RemoveFiles():
                return StepResult(changed=await _replace_files(agent, NodeFiles(), overwrite=True))
            case _:
                return StepResult(code="call-unreadable", error="its release cannot do this; upgrade it")
    except NodeError as error:
        return StepResult(code=error.code, error=str(error).removeprefix(f"{agent.node.name}: "))


async def _inspect_node(agent: AgentClient, conf: str) -> NodeFacts:
    report = await agent.request(ricci.SubscribeToReports(), ricci.NodeReport)
    files = await _export_files(agent)
    cluster = load("cluster.conf", files.conf.encode()).cluster
    facts = NodeFacts(
        release=(await agent.fetch_greeting()).release,
        time_s=time.time(),  # a report may be two seconds old, so the clock is not compared
        has_conf=bool(files.conf),
        cluster=cluster.name if cluster else "",
        config_version=cluster.config_version if cluster else 0,
        nodes=tuple(node.name for node in cluster.nodes) if cluster else (),
        key_digest=compute_key_digest(files.key),
        is_running=report.daemon is not ricci.Daemon.DOWN,
        status=report.status,
        has_steps=False,
    )
    if (
        conf
        and (output := await agent.run_command(NodeCommand(("config", "check", "-"), conf))).status
        > _WARNINGS_ONLY
    ):
        return replace(facts, problems=tuple((output.stderr + output.stdout).splitlines()))
    return facts


async def _export_files(agent: AgentClient) -> NodeFiles:
    if not (await agent.fetch_greeting()).cluster:
        return NodeFiles()
    files = await agent.read_files()
    return NodeFiles(conf=files.cluster_conf, key=b64decode(files.key))


async def _replace_files(agent: AgentClient, files: NodeFiles, *, overwrite: bool) -> bool:
    """Give the node this cluster.conf and key, or none if they are empty. Return whether it had others."""
    current, user, host = await _export_files(agent), agent.user, agent.host
    if (current.conf, current.key) == (files.conf, files.key):
        return False
    if current.conf and overwrite:
        await agent.request(ricci.DropCluster(user=user, host=host, rights=ALL_RIGHTS), Acknowledged)
    if files.conf:
        key = b64encode(files.key).decode()
        call = ricci.FoundCluster(cluster_conf=files.conf, key=key, user=user, host=host, rights=ALL_RIGHTS)
        await agent.request(call, Acknowledged)
    return True
