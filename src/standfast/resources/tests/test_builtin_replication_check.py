"""A new Redis or MariaDB clone gets a replication check that needs no command."""

import pytest

from standfast.conf.edit.resource_edits import ResourceSpec
from standfast.conf.edit.service_edits import create_service
from standfast.conf.load import load
from standfast.conf.syntax.parse import parse
from standfast.resources.endpoint import Endpoint, list_endpoints

EMPTY = b'<cluster name="c" config_version="1"><clusternodes><clusternode name="a" nodeid="1"/></clusternodes></cluster>'
REDIS = ResourceSpec("ocf.heartbeat.redis", {"name": "cache", "port": "7000"})
CHECK = {"name": "own", "replication": "1"}


def create_clone(*resources: ResourceSpec) -> tuple[Endpoint, ...]:
    document = create_service(parse("f", EMPTY), "db", {"primaries": "1"}, resources)
    return list_endpoints(load("f", document.text.encode()).cluster.rm).get("service:db", ())


@pytest.mark.parametrize("agent", ["ocf.heartbeat.redis", "ocf.heartbeat.mariadb"])
def test_new_clone_gets_the_check_of_its_server(agent):
    (endpoint,) = create_clone(ResourceSpec(agent, REDIS.settings))
    assert (endpoint.checks_replication, endpoint.agent, endpoint.error) == (True, agent, "")
    assert dict(endpoint.agent_parameters)["port"] == "7000"


def test_explicit_check_replaces_the_builtin_one():
    (endpoint,) = create_clone(REDIS, ResourceSpec("endpoint", CHECK | {"command": "/bin/check"}))
    assert (endpoint.command, endpoint.agent) == (("/bin/check",), "")


def test_check_of_another_server_needs_a_command():
    galera = ResourceSpec("ocf.heartbeat.galera", {"name": "sql"})
    assert create_clone(galera) == ()
    (endpoint,) = create_clone(galera, ResourceSpec("endpoint", CHECK))
    assert endpoint.error.endswith("set command")
