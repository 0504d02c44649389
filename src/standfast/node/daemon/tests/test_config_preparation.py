"""What takes long of a new configuration is done before it comes into force, and not on the daemon's loop."""

import asyncio
import cProfile
from pathlib import Path

import pytest
from msgspec.structs import replace

from standfast.cluster.config.activation import activate_config, describe_handover_conflict
from standfast.cluster.proposal import ActivateConfig
from standfast.cluster.replication.replica import Session
from standfast.cluster.state import ClusterState
from standfast.cluster.tests.cluster_story import ClusterStory
from standfast.node.agents.discovery import AgentDiscovery, format_validator_version
from standfast.node.agents.installed_agents import InstalledAgents
from standfast.node.daemon.effect_executor import (
    compute_staging_deadline_s,
    load_proposed_config,
    warm_config_caches,
)
from standfast.node.ledger.event_log_writer import summarize_config_changes
from standfast.node.services.trees import ServiceDefinitions
from standfast.resources.builtin import BUILTIN_AGENTS

LONG = {
    "build_trees",
    "_resolve_service",
    "find_redefined_services",
    "read_outline",
}  # their time grows with the file


def proposing() -> Session:
    """A node of a cluster in which a configuration is proposed."""
    story = ClusterStory()
    for command in (
        "nodes 1 2",
        "service web",
        "begin",
        "stage 2 by hand",
        "update by=1 version=2 add=mail has=10.0.0.1",
    ):
        story.narrator(command)
    return story.world.machines[1].daemon.session


def staged() -> ClusterState:
    """A cluster whose members all have a proposed configuration."""
    state = proposing().state
    return replace(state, staging=replace(state.staging, waiting=()))


def long_calls(state: ClusterState, trees: ServiceDefinitions) -> set[str]:
    """Do what a daemon does when the configuration comes into force."""
    (request,) = state.requests
    with cProfile.Profile() as profile:
        assert not describe_handover_conflict(state, request.cluster)
        active = activate_config(state, ActivateConfig(request=request.id, because=""))
        trees.activate(active.config)
        summarize_config_changes(state.document, active.document)
    assert sorted(trees.services) == ["mail", "web"]
    return LONG & {getattr(entry.code, "co_name", "") for entry in profile.getstats()}


def test_nothing_long_is_left_for_the_moment_of_the_change() -> None:
    summarize_config_changes.cache_clear()
    assert long_calls(staged(), ServiceDefinitions(BUILTIN_AGENTS)) == LONG
    summarize_config_changes.cache_clear()
    state, trees = staged(), ServiceDefinitions(BUILTIN_AGENTS)

    async def prepare() -> None:
        await warm_config_caches(state, state.requests[0].id, trees, compute_staging_deadline_s(state))

    asyncio.run(prepare())
    assert long_calls(state, trees) == set()


def test_trees_are_rebuilt_where_an_agent_has_come_since() -> None:
    agents = {kind: agent for kind, agent in BUILTIN_AGENTS.items() if kind != "ip"}
    trees, cluster = ServiceDefinitions(agents), staged().requests[0].cluster
    trees.activate(cluster)
    assert list(trees.find_unloadable_definitions()) == ["mail"]
    agents["ip"] = BUILTIN_AGENTS["ip"]
    trees.activate(cluster)
    assert trees.find_unloadable_definitions() == {}


@pytest.mark.parametrize(
    ("own", "checked_by", "is_read"), [("2", "2", False), ("2", "1", True), ("2", "", True), ("", "", True)]
)
def test_file_is_checked_again_unless_this_release_has_checked_all_of_it(
    tmp_path: Path, own: str, checked_by: str, is_read: bool
) -> None:
    session = proposing()
    request = replace(session.state.requests[0], checked_by=format_validator_version(checked_by))
    session = replace(
        session, me=replace(session.me, release=own), state=replace(session.state, requests=(request,))
    )
    agents = AgentDiscovery(InstalledAgents(metadata={}, programs={}), (), tmp_path / "notes", lambda: None)
    found = asyncio.run(load_proposed_config(session, request.id, "no XML", agents))
    assert "it is not valid here" in found if is_read else found is request.cluster
