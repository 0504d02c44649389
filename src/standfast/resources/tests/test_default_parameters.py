"""The defaults that the daemon adds to an agent's call."""

import pytest
from msgspec.structs import replace

from standfast.resources.default_parameters import add_default_parameters
from standfast.resources.resource import ResourceKey, ResourceNode


def build_node(kind: str, **values: str) -> ResourceNode:
    return ResourceNode(
        key=ResourceKey(kind), type=kind, name="a", parameters=tuple(values.items()), actions=()
    )


@pytest.mark.parametrize(
    ("kind", "given", "recovery", "added"),
    [
        ("ocf.heartbeat.redis", {}, "restart", {"wait_last_known_master": "true"}),
        ("ocf.heartbeat.redis", {"wait_last_known_master": "false"}, "restart", {}),
        ("lvs", {"port": "443"}, "relocate", {"recover": "1"}),
        ("lvs", {"recover": "0"}, "relocate", {}),
        ("lvs", {}, "restart", {}),
    ],
)
def test_only_an_unset_parameter_gets_its_default(kind, given, recovery, added):
    node = add_default_parameters(build_node(kind, **given), build_node("service", recovery=recovery))
    assert dict(node.parameters) == given | added


@pytest.mark.parametrize(("neighbour", "added"), [("systemd", {"has_application": "1"}), ("ip", {})])
def test_redis_learns_of_an_application_in_its_service(neighbour, added):
    redis = build_node("redis")
    service = replace(build_node("service"), children=(redis, build_node(neighbour)))
    assert dict(add_default_parameters(redis, service).parameters) == added
