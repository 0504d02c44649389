"""A step of docs/dev/recipes.md that is forgotten fails a test.

Where "nothing" is a valid answer to a step, a table in this file records that it was the intended one.
"""

import re
from pathlib import Path

import pytest
from msgspec import structs

from standfast.cluster.replication.feature_level import find_config_feature_level
from standfast.cluster.state import PROTOCOL_VERSION
from standfast.conf.edit.stored_spelling import normalize_attribute
from standfast.conf.load import load
from standfast.conf.model import Cluster, ResourceElement, ResourceManager, Service
from standfast.conf.resource_identity import identify_resource
from standfast.conf.service_attributes import SERVICE_ATTRIBUTES, ServiceAttribute
from standfast.conf.syntax.grammar import DURATION
from standfast.console.pages.problem_cards import ACTION_KEYS
from standfast.resources.builtin import DECLARATIONS, OVERRIDABLE_TYPES
from standfast.resources.released_agents import list_released_attributes
from standfast.resources.workload_ports import list_workload_ports
from standfast.wire.health import ProblemKind, RemedyOperation
from standfast.wire.protocol_versions import PROTOCOL_VERSION_MIN

ROOT = Path(__file__).resolve().parents[2]
SOURCE = ROOT / "src/standfast"
RELEASED_AGENTS = list_released_attributes()

PROMETHEUS_RULES = {
    ProblemKind.NO_QUORUM: "NoQuorum",
    ProblemKind.QUORUM_AT_RISK: None,
    ProblemKind.MAINTENANCE: "LeftInMaintenance",
    ProblemKind.FULL_STOP: None,
    ProblemKind.SERVICES_LOCKED: "ServicesLeftLocked",
    ProblemKind.NODE_LOST: "FencingStuck",
    ProblemKind.FENCING_FAILED: "FencingStuck",
    ProblemKind.NODE_OFFLINE: "NodeAbsent",
    ProblemKind.NODE_STANDBY: None,
    ProblemKind.NODE_MAINTENANCE: None,
    ProblemKind.FENCE_DEVICE_FAILED: "FenceDeviceFails",
    ProblemKind.FENCE_DEVICE_MISSING: None,
    ProblemKind.FENCE_DEVICE_UNTESTED: None,
    ProblemKind.ENDPOINT_FAILED: "EndpointDown",
    ProblemKind.ENDPOINT_UNCERTAIN: "EndpointAtRisk",
    ProblemKind.RESOURCE_DEGRADED: "ResourceDegraded",
    ProblemKind.SERVICE_FAILED: "ServiceFailed",
    ProblemKind.SERVICE_STOPPED: "ServiceDown",
    ProblemKind.SERVICE_RECOVERING: "ServiceDown",
    ProblemKind.SERVICE_WAITING: "ServiceDown",
    ProblemKind.SERVICE_DEGRADED: "CloneDegraded",
    ProblemKind.SERVICE_DISABLED: "ServiceDisabled",
    ProblemKind.SERVICE_FROZEN: "ServiceLeftFrozen",
    ProblemKind.SERVICE_UNSTABLE: "ServiceFlaps",
    ProblemKind.SERVICE_NOT_READY: "ServiceNotReady",
    ProblemKind.FILE_DIFFERS: None,
    ProblemKind.CERTIFICATE_EXPIRES: None,
    ProblemKind.REPLICATION: "ReplicaCannotFailOver",
    ProblemKind.STORAGE: "StorageDegraded",
    ProblemKind.LINK: "LinkDown",
    ProblemKind.ROLLOUT: None,
    ProblemKind.OVERRIDE: None,
    ProblemKind.WARNING: "NodeDegraded",
}
"""The main rule that fires for each kind of problem, or None if only `standfast_problem` shows it."""

WITHOUT_BUTTON = {
    RemedyOperation.COPY_FILES,
    RemedyOperation.CHECK_READINESS,
    RemedyOperation.FENCE_NODE,
    RemedyOperation.START_CLUSTER,
}

IDENTIFIED_BY_DEFAULT = """
    apache docker drbd-replica endpoint hook lvs-sync mariadb mysql named nfsclient nfsserver openldap podman pointer
    postgres-8 postgresql-replica samba service tomcat tomcat-5 tomcat-6 vm
"""

WITHOUT_PORTS = """
    bind-mount clusterfs cron docker drbd drbd-replica endpoint fs hook ip iscsi-import lvm netfs nfsclient podman pointer
    process route script service systemd
"""
"""The agents whose type implies no port. Those of DRBD and of an endpoint come from their configuration."""

each_attribute = pytest.mark.parametrize(
    "attribute", SERVICE_ATTRIBUTES, ids=lambda attribute: attribute.name
)
each_agent = pytest.mark.parametrize("agent", DECLARATIONS)


def write_conf(service_attributes: str = "") -> bytes:
    return (
        '<cluster name="c" config_version="1"><clusternodes><clusternode name="a" nodeid="1"/></clusternodes>'
        f'<rm><service name="s" {service_attributes}/></rm></cluster>'
    ).encode()


def load_valid_conf(service_attributes: str = "") -> Cluster:
    cluster = load("cluster.conf", write_conf(service_attributes)).cluster
    assert cluster is not None
    return cluster


@each_attribute
def test_attribute_declares_the_protocol_that_added_it(attribute: ServiceAttribute) -> None:
    assert attribute.since == (0 if attribute.name in RELEASED_AGENTS["service"] else PROTOCOL_VERSION)


def test_attribute_that_the_previous_release_lacks_has_a_field() -> None:
    assert [
        attribute.name for attribute in SERVICE_ATTRIBUTES if attribute.since and not attribute.field
    ] == []


def test_field_of_each_attribute_is_in_the_model() -> None:
    assert {attribute.field for attribute in SERVICE_ATTRIBUTES} - {"", *Service.__struct_fields__} == set()


@each_attribute
def test_attribute_for_a_number_refuses_a_word(attribute: ServiceAttribute) -> None:
    types = {field.name: field.type for field in structs.fields(Service)}
    is_refused = load("cluster.conf", write_conf(f'{attribute.name}="soon"')).cluster is None
    assert is_refused or types.get(attribute.field) is not int
    assert (attribute.syntax == DURATION) == attribute.field.endswith("_s")


@pytest.mark.parametrize(
    "attribute",
    [attribute for attribute in SERVICE_ATTRIBUTES if attribute.syntax == DURATION],
    ids=lambda attribute: attribute.name,
)
def test_declaration_of_a_duration_gives_its_spelling_value_and_release(attribute: ServiceAttribute) -> None:
    stored = normalize_attribute("service", attribute.name, "1h30m")
    cluster = load_valid_conf(f'{attribute.name}="{stored}"')
    assert (stored, getattr(cluster.rm.services[0], attribute.field)) == ("5400", 5400)
    assert find_config_feature_level(cluster).level == max(attribute.since, PROTOCOL_VERSION_MIN)


def test_each_kind_of_problem_is_reported() -> None:
    modules = (*SOURCE.glob("alerting/*.py"), *SOURCE.glob("cluster/explanation/*.py"))
    used = {name for module in modules for name in re.findall(r"ProblemKind\.(\w+)", module.read_text())}
    assert ProblemKind.__members__.keys() - used == set()


def test_each_kind_of_problem_has_a_prometheus_rule_or_is_known_to_have_none() -> None:
    rules = re.findall(r"- alert: Standfast(\w+)", (ROOT / "monitoring/standfast.rules.yml").read_text())
    assert PROMETHEUS_RULES.keys() == set(ProblemKind)
    assert set(PROMETHEUS_RULES.values()) - {None, *rules} == set()


def test_each_remedy_has_a_button_in_the_console_or_is_known_to_have_none() -> None:
    assert set(RemedyOperation) - ACTION_KEYS.keys() == WITHOUT_BUTTON


def test_resource_agents_are_exactly_the_declared_modules() -> None:
    implemented = {
        ".".join(module.relative_to(SOURCE / "agents").with_suffix("").parts)
        for module in SOURCE.glob("agents/**/*.py")
        if not module.name.startswith("fence_")
        and re.search(r"^(main = |def main\(operation)", module.read_text(), re.MULTILINE)
    }
    assert implemented == {declaration.module for declaration in DECLARATIONS.values()}


def test_new_agent_yields_to_an_agent_of_the_site() -> None:
    assert DECLARATIONS.keys() - RELEASED_AGENTS.keys() - OVERRIDABLE_TYPES == set()


@each_agent
def test_agent_has_its_own_identity_or_is_known_to_need_none(agent: str) -> None:
    names = (*(parameter.name for parameter in DECLARATIONS[agent].parameters), "datadir")
    attributes = [(name, "x") for name in names if name != "name"]
    is_default = identify_resource(agent, attributes) == identify_resource("unknown", attributes)
    assert is_default == (agent in IDENTIFIED_BY_DEFAULT.split()), "edit conf/resource_identity.py"


@each_agent
def test_agent_has_ports_or_is_known_to_have_none(agent: str) -> None:
    element = ResourceElement(type=agent, attributes=(("port", "80"), ("portal", "10.0.0.1")))
    cluster = structs.replace(load_valid_conf(), rm=ResourceManager(resources=(element,)))
    has_ports = bool(list_workload_ports(cluster, {}))
    assert has_ports != (agent in WITHOUT_PORTS.split()), "edit resources/workload_ports.py"
