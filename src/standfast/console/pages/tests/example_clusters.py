"""Clusters as the console may find them, for tests of its pages."""

from msgspec.structs import replace

from standfast.alerting.tests.assessment import assess_status
from standfast.console.cluster_picture import ClusterPicture, NodePicture
from standfast.ids import NodeId, ServiceName
from standfast.wire.control.fencing import FencePath, FenceReport, FenceRow, PathReport, Proof
from standfast.wire.control.protocol import Election, Membership, NodeState, NodeStatus, ServiceStatus, Status
from standfast.wire.health import Cause, CauseKind, FencingPhase, FencingProgress, Place, Problem, Severity
from standfast.wire.management.ricci import Daemon

NOW_MS = 1_798_000_000_000
NOW_S = NOW_MS // 1000
NASTY = """service:a b'"&<;$(x)"""


def service(name: str, state: str, owner: str | None, because: str = "", **more: object) -> ServiceStatus:
    return ServiceStatus(
        name=ServiceName(name),
        state=state,
        owner=owner,
        last_owner=owner or "vapp2",
        restarts=0,
        transition_s=NOW_S - 400,
        because=because,
        **{"cause": Cause(kind=CauseKind.OTHER.value, text=because) if because else None, **more},
    )


def node(name: str, nodeid: int, **more: object) -> NodeStatus:
    values = {
        "online": True,
        "local": nodeid == 1,
        "estranged": False,
        "manager": True,
        "membership": Membership(state=NodeState.MEMBER, votes=1, expected_votes=3, joined_s=NOW_S - 90_000),
        "release": "2026.12.23",
        "fencing": FencingProgress(phase=FencingPhase.PENDING.value, cause="")
        if more.get("victim")
        else None,
        **more,
    }
    return NodeStatus(name=name, nodeid=NodeId(nodeid), **values)


def election(total: int, quorum: int, *, two_node: bool = False) -> Election:
    return Election(
        generation=7,
        joining=False,
        leaving=False,
        expected_votes=3,
        total_votes=total,
        quorum=quorum,
        two_node=two_node,
        dirty=True,
        managing=True,
    )


def cluster(
    name: str,
    nodes: tuple[NodeStatus, ...],
    services: tuple[ServiceStatus, ...],
    problems: tuple[Problem, ...] | None = None,
    fencing: FenceReport | None = None,
    **more: object,
) -> ClusterPicture:
    """A cluster of which all that are online hear each other. `problems` default to those of its status."""
    online = tuple(one.name for one in nodes if one.online)
    votes = election(len(online), len(nodes) // 2 + 1, two_node=len(nodes) == 2)
    status = Status(
        cluster=name,
        cluster_id=1,
        config_version=20261222,
        view_id=7,
        quorate=True,
        synced=True,
        local=NodeId(1),
        nodes=nodes,
        services=services,
        time_s=NOW_S,
        election=votes,
    )
    status = assess_status(status)
    pictures = tuple(
        NodePicture(
            name=one.name,
            nodeid=one.nodeid,
            state="being fenced"
            if one.victim
            else "drained"
            if one.drained
            else "member"
            if one.online
            else "down",
            note=one.note,
            daemon=Daemon.RUNNING if one.online else None,
            services=tuple(s.name for s in services if s.owner == one.name),
            addresses=(f"10.1.4.20{one.nodeid}",),
            release=one.release,
            decides=one.nodeid == 1,
            hears=online if one.online else (),
            heard_ms=NOW_MS - 900 if one.online else NOW_MS - 95_000,
        )
        for one in nodes
    )
    values = {
        "id": name,
        "name": name,
        "problems": status.problems if problems is None else problems,
        "nodes": pictures,
        "services": status.services,
        "quorate": True,
        "config_version": 20261222,
        "spokesman": nodes[0].name,
        "status": status,
        "fencing": fencing,
        "seen_ms": NOW_MS - 900,
        **more,
    }
    return ClusterPicture(**values)


def change_status(picture: ClusterPicture, **fields: object) -> ClusterPicture:
    """Return a cluster with other fields in its status, and with the conditions and problems that follow from them."""
    status = assess_status(replace(picture.status, problems=None, **fields))
    return replace(
        picture,
        status=status,
        services=status.services or (),
        problems=status.problems,
        quorate=status.quorate,
    )


def fencing(*found: tuple[str, int, str, Proof], bare: tuple[str, ...] = ()) -> FenceReport:
    paths = tuple(
        PathReport(
            by="vapp1",
            victim=victim,
            at_s=NOW_S - 600,
            path=FencePath(
                victim=NodeId(nodeid),
                method="power",
                device=device,
                agent="fence_ipmilan",
                proof=proof,
                text="it did not answer within 20 s" if proof is Proof.FAILED else "",
                ms=412,
            ),
        )
        for victim, nodeid, device, proof in found
    )
    names = {victim: nodeid for victim, nodeid, _, _ in found} | dict.fromkeys(bare, 9)
    rows = tuple(
        FenceRow(name=name, nodeid=NodeId(nodeid), member=True, victim=False, has_methods=name not in bare)
        for name, nodeid in names.items()
    )
    return FenceReport(
        members=(NodeId(1), NodeId(2)),
        victims=(),
        victim_now=NodeId(0),
        master=NodeId(1),
        wait_state="none",
        nodes=rows,
        paths=paths,
    )


IN_TROUBLE = cluster(
    "votus",
    (
        node("vapp1", 1, decides=True),
        node("vapp2", 2),
        node(
            "vapp3",
            3,
            online=False,
            manager=False,
            victim=True,
            note="vapp3 could not be fenced in 3 attempts: ipmi3 did not answer within 20 s",
            fencing=FencingProgress(
                phase=FencingPhase.FAILED.value, cause="ipmi3 did not answer within 20 s", failures=3
            ),
            membership=Membership(state=NodeState.DEAD, votes=1),
        ),
    ),
    (
        service("service:web", "started", "vapp1"),
        service("service:mail", "started", "vapp1"),
        service("service:db", "started", "vapp3"),
        service(
            "service:reports",
            "failed",
            None,
            'stop on fs "reports" returned 1 (generic error): /srv/reports is busy (pid 4711, rsync)',
            cause=Cause(
                kind=CauseKind.FAILURE.value,
                text="/srv/reports is busy (pid 4711, rsync)",
                node="vapp2",
                action="stop",
                resource_type="fs",
                resource="reports",
            ),
        ),
        service("vm:guest1", "started", "vapp2"),
        service("service:backup", "started", "vapp2", frozen=True),
        service("service:wiki", "disabled", None, "disabled by root on vapp1: clusvcadm -d wiki"),
        service(NASTY, "starting", "vapp2"),
    ),
    None,
    fencing(
        ("vapp1", 1, "ipmi1", Proof.PROVEN),
        ("vapp2", 2, "ipmi2", Proof.PROVEN),
        ("vapp2", 2, "pdu-a", Proof.UNPROVEN),
        ("vapp3", 3, "ipmi3", Proof.FAILED),
    ),
)
WELL = cluster(
    "billing",
    (node("bill-a", 1), node("bill-b", 2)),
    (service("service:ledger", "started", "bill-a"), service("service:invoices", "started", "bill-b")),
    (),
    fencing(("bill-a", 1, "apc", Proof.PROVEN), ("bill-b", 2, "apc", Proof.PROVEN)),
)
SILENT = cluster(
    "harbour",
    (node("quay1", 1, online=False), node("quay2", 2, online=False)),
    (),
    (
        Problem(
            severity=Severity.DOWN,
            text="no node of this cluster has answered for 12 minutes",
            place=Place("nodes"),
            cure=("standfast", "doctor"),
        ),
    ),
    status=None,
    spokesman="",
    seen_ms=NOW_MS - 720_000,
)
ALL = (IN_TROUBLE, WELL, SILENT)
