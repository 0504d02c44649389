"""The documents at /patroni and /cluster. The port has no authentication, so they describe only the cluster's copies.

Source: the Patroni documentation, "Monitoring endpoint" and "Cluster status endpoints".
"""

from msgspec import Struct

from standfast.agents.contract import read_integer_parameter
from standfast.agents.postgresql import sql
from standfast.agents.postgresql.instance import Instance
from standfast.agents.postgresql.observation import LAG_SECONDS, TIMELINE
from standfast.wire.postgresql_names import derive_standby_name

SERVER_QUERY = """
    select pg_postmaster_start_time()::text as postmaster_start_time,
        current_setting('server_version_num')::int as server_version,
        (select system_identifier::text from pg_control_system()) as database_system_identifier,
        case when pg_is_in_recovery() then jsonb_build_object(
            'received_location', pg_last_wal_receive_lsn() - '0/0', 'replayed_location', pg_last_wal_replay_lsn() - '0/0',
            'replayed_timestamp', pg_last_xact_replay_timestamp()::text, 'paused', pg_is_wal_replay_paused())
        else jsonb_build_object('location', pg_current_wal_lsn() - '0/0') end as xlog
"""
_TOPOLOGY = f"""
    select {TIMELINE}, (select coalesce(jsonb_object_agg(application_name, s), '{{}}') from (
        select application_name, state, sync_state, sync_priority, {LAG_SECONDS} as lag_s,
            greatest(0, pg_current_wal_flush_lsn() - replay_lsn) as lag
        from pg_stat_replication where usename = '{sql.ROLE}' and replay_lsn is not null
    ) s) as followers
"""


class Follower(Struct, frozen=True):
    """A row of pg_stat_replication. The lag is what the standby has not replayed, in bytes and in seconds."""

    state: str
    sync_state: str
    sync_priority: int
    lag: int
    lag_s: int


class Topology(Struct):
    """The copies as the primary sees them. The default stands for an unknown primary."""

    primary: str = ""
    timeline: int = 0
    followers: dict[str, Follower] = {}

    def get_follower(self, node: str) -> Follower | None:
        """Return the standby on a node, if it is connected."""
        return self.followers.get(derive_standby_name(node))


def fetch_topology(instance: Instance) -> Topology:
    """Query this copy's source, or the copy itself if it is the primary. Raises OperationError."""
    is_standby = instance.is_standby()
    primary = instance.state.source if is_standby else instance.order.node
    if not primary:
        return Topology()
    topology = sql.query_row(
        instance, _TOPOLOGY, Topology, sql.build_conninfo(instance, primary) if is_standby else ""
    )
    topology.primary = primary
    return topology


def describe_replication(instance: Instance, topology: Topology) -> dict[str, object]:
    """Return the fields of /patroni that come from the primary."""
    if own := topology.followers.get(instance.derive_receiver_name()):
        return {"timeline": topology.timeline, "replication_state": own.state, "lag_seconds": own.lag_s}
    if topology.primary != instance.order.node:
        return {}
    rows = [
        {
            "application_name": node,
            "state": follower.state,
            "sync_state": follower.sync_state,
            "sync_priority": follower.sync_priority,
        }
        for node in instance.order.nodes
        if (follower := topology.get_follower(node))
    ]
    return {"timeline": topology.timeline, "replication": rows}


def describe_member(instance: Instance, topology: Topology, node: str) -> dict[str, object]:
    """Return a copy's entry in /cluster."""
    host, port = f"[{node}]" if ":" in node else node, read_integer_parameter(instance.env, "health_port")
    member = {"name": node, "host": node, "port": instance.port, "api_url": f"http://{host}:{port}/patroni"}
    if node == topology.primary:
        return {**member, "role": "leader", "state": "running", "timeline": topology.timeline}
    if (follower := topology.get_follower(node)) is None:
        return {**member, "role": "replica", "state": "unknown", "lag": "unknown"}
    return {
        **member,
        "role": "sync_standby" if follower.sync_priority else "replica",
        "state": follower.state,
        "timeline": topology.timeline,
        "lag": follower.lag,
        "lag_seconds": follower.lag_s,
    }
