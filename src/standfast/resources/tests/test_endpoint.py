"""Parsing and validation of endpoints."""

import random

import pytest

from standfast.conf.load import load_cluster
from standfast.resources.endpoint import ENDPOINT, Endpoint, list_endpoints, parse_endpoint


@pytest.mark.parametrize(
    ("values", "target", "observers"),
    [
        ({"url": "HTTPS://me:secret@Web:443/a?token=secret"}, "https://web/a", 2),
        ({"url": "http://{node}:81"}, "http://vapp1:81/", 2),
        ({"url": "http://localhost/"}, "http://localhost/", 0),
        ({"tcp": "[::1]:25"}, "tcp://[::1]:25", 0),
        ({"command": "/bin/client secret", "observers": "1"}, "/bin/client", 1),
    ],
)
def test_target_has_no_secret_and_loopback_no_observer(
    values: dict[str, str], target: str, observers: int
) -> None:
    endpoint = parse_endpoint(values).bind_to_node("vapp1")
    assert (endpoint.error, endpoint.target, endpoint.observers) == ("", target, observers)


@pytest.mark.parametrize(
    "url",
    [
        "web",
        "file:///a",
        "http://",
        "http://a:0",
        "http://:",
        "http:///a",
        "http://a:65536",
        "http://a/\r\nB:c",
        "http://10.1.4.300",
        "http://[:]",
        "http://a..b",
    ],
)
def test_malformed_url_is_refused(url: str) -> None:
    assert parse_endpoint({"url": url}).error.startswith("url is malformed; write it as")


@pytest.mark.parametrize(
    ("values", "error"),
    [
        ({}, "exactly one of"),
        ({"url": "http://a", "tcp": "a:1"}, "exactly one of"),
        ({"tcp": "a"}, "HOST:PORT"),
        ({"tcp": "a:1", "status": "200"}, "only to an endpoint with url"),
        ({"url": "http://a", "status": "300-200"}, "HTTP statuses"),
        ({"url": "http://a", "interval": "0"}, "from 1 to"),
        ({"command": "/a" * 3000}, "too long"),
    ],
)
def test_invalid_attribute_is_named(values: dict[str, str], error: str) -> None:
    assert error in parse_endpoint(values).error


def test_any_attributes_give_a_target_or_an_error() -> None:
    rng, pieces = (
        random.Random(1),
        ["http://a", "/", "a", ":1", "[", "::", "]", "@", "'", " ", "\u0663", "200", "-", "."],
    )
    for _ in range(2000):
        names = rng.choice(["url", "tcp", "command"]), rng.choice(ENDPOINT.parameters).name
        endpoint = parse_endpoint({name: "".join(rng.choices(pieces, k=rng.randrange(4))) for name in names})
        assert bool(endpoint.error) != bool(endpoint.target)


def test_references_and_defaults_are_resolved() -> None:
    text = b"""<cluster name="c" config_version="1"><clusternodes><clusternode name="a" nodeid="1"/></clusternodes><rm>
    <resource-defaults><endpoint timeout="9"/></resource-defaults><resources><endpoint name="e" tcp="a:1"/></resources>
    <service name="s"><ip address="10.0.0.1"><endpoint ref="e"/></ip></service><service name="t"/></rm></cluster>"""
    ((service, (endpoint,)),) = list_endpoints(load_cluster("f", text).rm).items()
    assert (service, endpoint.target, endpoint.timeout_s) == ("service:s", "tcp://a:1", 9)


def read_endpoint(service: str, attributes: str = 'tcp="a:1"') -> Endpoint:
    """Return the endpoint that replaces {} in a service, which may refer to the service "db"."""
    text = f"""<cluster name="c" config_version="1"><clusternodes><clusternode name="a" nodeid="1"/></clusternodes><rm>
    <resources><ip address="10.0.0.9/24"/></resources><service name="db"/>
    {service.format(f'<endpoint name="e" {attributes}/>')}</rm></cluster>"""
    ((endpoint,),) = list_endpoints(load_cluster("f", text.encode()).rm).values()
    return endpoint


@pytest.mark.parametrize(
    ("service", "default"),
    [
        ('<service name="s"><ip address="10.0.0.1"/>{}</service>', None),
        ('<service name="s"><colocate service="db"/><ip address="10.0.0.1"/>{}</service>', False),
        ('<service name="s"><colocate service="db"/><process name="p" command="/a"/>{}</service>', None),
        ('<service name="s"><lvs name="l"/>{}</service>', False),
        ('<service name="s"><vm name="guest"/>{}</service>', False),
        ('<clone><service name="s">{}</service></clone>', None),
        ('<clone primaries="1"><service name="s">{}</service></clone>', False),
    ],
)
def test_recovery_is_the_default_only_where_a_restart_can_help(service: str, default: bool | None) -> None:
    assert read_endpoint(service).recover is default
    assert read_endpoint(service, 'tcp="a:1" recover="1"').recover is True


@pytest.mark.parametrize(
    ("address", "attributes", "target"),
    [
        ('<ip address="10.0.0.1/24"/><ip address="10.0.0.2"/>', 'tcp="80"', "tcp://10.0.0.1:80"),
        ('<ip address="FD00::1/64"/>', 'url="https://me:secret@:8443/a"', "https://[fd00::1]:8443/a"),
        ('<ip ref="10.0.0.9/24"/>', 'url="http://:80"', "http://10.0.0.9/"),
        ("", 'tcp=":80"', "tcp://{node}:80"),
        ('<ip address="10.0.0.1"/>', 'tcp="{node}:80"', "tcp://{node}:80"),
    ],
)
def test_endpoint_without_a_host_checks_the_virtual_ip(address: str, attributes: str, target: str) -> None:
    assert read_endpoint(f'<service name="s">{address}{{}}</service>', attributes).target == target
