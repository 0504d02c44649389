"""The configurations that the explorer searches: each layout of nodes with each workload."""

from functools import cache

from standfast.conf.instances import is_copy, is_primary
from standfast.conf.load import load
from standfast.conf.model import Cluster

LAYOUTS = {
    "two": (2, '<cman two_node="1" expected_votes="1"/>'),
    "three": (3, ""),
    "leases": (3, ""),
    "qdevice": (2, '<quorumd model="net" host="qnetd"/>'),
}
WORKLOADS = {
    "follower": "",
    "clone": '<clone primaries="1" notify="1">',
    "replicated": '<clone primaries="1" replication="degrade">',
}
QUORUM_WORKLOADS = ("mixed", "mixed-no-device", "quorum-no-device", "leader-no-device")
"""Like `follower`, with requires="quorum" for web, for all services, or for web and db."""
DETACH_WORKLOAD = "quorum-replicated-no-device"
"""Like `replicated`, with requires="quorum" for all services. It needs the layout `three`."""
DB, VIP, WEB = SERVICES = ("service:db", "service:vip", "service:web")
PRIMARY = "primary:db"
DIRECTORY = "/srv/web"  # of web, in the workloads of test_directories.py
JOB_WORKLOAD = "job"
"""Like `follower`, and web has a job; see test_jobs.py."""
JOB_NAME = "night"
MOVABLE_ADDRESS = "192.0.2.4"


def explain_mismatch(layout: str, workload: str) -> str:
    """Return why a workload cannot be combined with a layout, or ""."""
    if workload == DETACH_WORKLOAD and layout != "three":
        return f"{DETACH_WORKLOAD} needs --layout three"
    if workload.endswith("no-device") and layout == "leases":
        return f"{workload} has no fence device, and therefore no leases; use --layout three"
    return ""


@cache
def build_config(
    layout: str, workload: str, version: int = 1, *, is_moved: bool = False, is_toggled: bool = False
) -> Cluster:
    """Return a cluster in which vip follows db, and web is unrelated.

    `is_moved`: an address has moved from web to vip. `is_toggled`: web has lost its requires="quorum".
    """
    count, quorum = LAYOUTS[layout]
    fence = '<fence><method name="1"><device name="pdu" port="{}"/></method></fence>'
    device = '<fencedevice name="pdu" agent="fence_story"/>'
    if layout == "leases":
        fence = '<fence><method name="1"><device name="watchdog"/></method></fence>'
        device = '<fencedevice name="watchdog" agent="fence_watchdog" lease="1" lease_margin="auto"/>'
    if workload.endswith("no-device"):
        fence = device = ""
    web = 'requires="quorum"' if workload in (*QUORUM_WORKLOADS, DETACH_WORKLOAD) and not is_toggled else ""
    files = f'<directory path="{DIRECTORY}"/>' if "directory" in workload else ""
    web = 'requires="quorum"' if files and workload.startswith("quorum") else web
    job = f'<cron name="{JOB_NAME}" schedule="0 0 * * *" command="/bin/true"/>' * (workload == JOB_WORKLOAD)
    others = 'requires="quorum"' if workload.startswith("quorum") else ""
    db = 'requires="quorum"' if workload.startswith("leader") else others
    nodes = "".join(
        f'<clusternode name="node{n}" nodeid="{n}">{fence.format(n)}</clusternode>'
        for n in range(1, count + 1)
    )
    clone = WORKLOADS.get(workload, "")
    server = '<ocf.test.server name="server"/>' if clone else '<ip address="192.0.2.1"/>'
    if workload == DETACH_WORKLOAD:
        clone, server = (
            WORKLOADS["replicated"],
            '<postgresql-replica name="server" directory="/srv/db" password="long-enough"/>',
        )
    leader = 'service="db" role="primary"' if clone else 'service="db"'
    movable = f'<ip address="{MOVABLE_ADDRESS}"/>'
    text = f"""<cluster name="story" config_version="{version}">{quorum}<clusternodes>{nodes}</clusternodes>
      <fencedevices>{device}</fencedevices>
      <rm>
        {clone}<service name="db" {db}>{server}</service>{clone and "</clone>"}
        <service name="vip" {others}>
          <colocate {leader}/><after {leader}/><ip address="192.0.2.2"/>{movable if is_moved else ""}
        </service>
        <service name="web" {web}>
          {files}<ip address="192.0.2.3"/>{"" if is_moved else movable}{job}
        </service>
      </rm></cluster>"""
    loaded = load("cluster.conf", text.encode())
    assert loaded.cluster is not None, loaded.lines
    return loaded.cluster


def list_resources(config: Cluster, instance: str) -> frozenset[str]:
    """Return the addresses of a service. A copy or a primary role is one resource with the name of its instance."""
    if is_copy(instance) or is_primary(instance):
        return frozenset({instance})
    service = next(service for service in config.rm.services if service.name == instance)
    return frozenset(child.get("address") for child in service.element.children if child.type == "ip")


def list_quorum_services(config: Cluster) -> set[str]:
    return {service.name for service in config.rm.services if not service.requires_fencing}


def read_edits(config: Cluster) -> dict[str, bool]:
    """Return the keyword arguments of `build_config` that give this configuration."""
    return {
        "is_moved": MOVABLE_ADDRESS in list_resources(config, VIP),
        "is_toggled": WEB not in list_quorum_services(config),
    }


def build_document(config: Cluster) -> str:
    """Return a text that stands for the file of a configuration."""
    edits = (name.removeprefix("is_") for name, is_made in read_edits(config).items() if is_made)
    return ", ".join((f"version {config.config_version}", *edits))


def get_group(instance: str) -> str:
    """Return the leader of the related services to which an instance belongs."""
    return WEB if instance == WEB else DB
