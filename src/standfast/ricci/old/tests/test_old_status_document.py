"""The cluster in modclusterd's words."""

from standfast.ricci.old.document import serialize_document
from standfast.ricci.old.status_document import status_document
from standfast.ricci.old.xml_reader import parse
from standfast.wire.control.protocol import Election, Membership, NodeState, NodeStatus, ServiceStatus, Status

CONF = parse(
    b"""<cluster name="votus" config_version="7"><clusternodes>
    <clusternode name="vapp2" nodeid="2" votes="2"/><clusternode name="vapp1" nodeid="1"/></clusternodes>
    <rm><resources><ip address="10.1.4.150"/></resources>
    <service name="web"/><service name="mail" autostart="0"/><vm name="guest"/><service name="old"/></rm></cluster>"""
)


def node(name, nodeid, *, online=True, joined_s=0):
    membership = Membership(state=NodeState.MEMBER, joined_s=joined_s, votes=nodeid)
    return NodeStatus(
        name=name,
        nodeid=nodeid,
        online=online,
        local=nodeid == 1,
        estranged=False,
        manager=online,
        membership=membership,
    )


def service(name, state, owner=None, transition_s=0):
    return ServiceStatus(
        name=name, state=state, owner=owner, last_owner=None, restarts=0, transition_s=transition_s
    )


STATUS = Status(
    cluster="votus",
    cluster_id=1,
    config_version=7,
    view_id=3,
    quorate=True,
    synced=True,
    local=1,
    nodes=(node("vapp1", 1), node("vapp2", 2, joined_s=900)),
    services=(
        service("service:web", "started", "vapp1", 688),
        service("service:mail", "disabled"),
        service("vm:guest", "migrating", "vapp2", 999),
        service("service:old", "failed"),
    ),
    time_s=1000,
    election=Election(
        generation=3,
        joining=False,
        leaving=False,
        expected_votes=3,
        total_votes=3,
        quorum=2,
        two_node=False,
        dirty=False,
        managing=True,
    ),
)


SERVICE = (
    '\t<service autostart="{}" failed="{}" name="{}" nodename="{}" running="{}" '
    'time_since_transition="{}" vm="{}"/>\n'
)


def test_a_cluster_that_runs() -> None:
    assert serialize_document(status_document(CONF, STATUS, 4711)).decode() == (
        '<?xml version="1.0"?>\n<cluster alias="votus" cluster_version="6" config_version="7" '
        'minQuorum="2" name="votus" quorate="true" votes="3">\n'
        '\t<node clustered="true" name="vapp1" online="true" uptime="4711" votes="1"/>\n'
        '\t<node clustered="true" name="vapp2" online="true" uptime="100" votes="2"/>\n'
        + SERVICE.format("true", "false", "guest", "vapp2", "true", "1", "true")
        + SERVICE.format("false", "false", "mail", "", "false", "", "false")
        + SERVICE.format("true", "true", "old", "", "false", "", "false")
        + SERVICE.format("true", "false", "web", "vapp1", "true", "312", "false")
        + "</cluster>\n"
    )


def test_a_cluster_that_does_not_run_here() -> None:
    told = status_document(CONF, None, 4711)
    assert (told.get("quorate"), told.get("votes"), told.get("config_version")) == ("false", "0", "7")
    assert [tag.get("online") for tag in told.all("node")] == ["false", "false"]
    assert {tag.get("running") for tag in told.all("service")} == {"false"}


def test_no_cluster() -> None:
    assert (
        serialize_document(status_document(None, None, 1))
        == b'<?xml version="1.0"?>\n<cluster cluster_version="6"/>\n'
    )
