"""The built-in agents and attributes of the previous release. A downgrade requires that cluster.conf uses no others."""

from collections.abc import Collection, Iterator

from standfast.conf.model import Cluster, walk_resources
from standfast.resources.builtin import BUILTIN_AGENTS

_ATTRIBUTES = """
apache: config_file httpd httpd_options kill name server_root service_name shutdown_wait;
bind-mount: force_unmount kill mountpoint name source;
clusterfs: device force_unmount fsid fstype kill mountpoint name nfslock nfsrestart options self_fence
    use_findmnt;
cron: command interrupted kill name path schedule shutdown_wait timezone user;
docker: image kill monitor_cmd name run_cmd run_opts shutdown_wait;
drbd: name resource;
drbd-replica: name resource;
endpoint: ca_file command interval name observers pattern recover recover_after replication server_name
    startup_wait status tcp timeout url user verify;
fs: device force_fsck force_unmount fsid fstype kill mountpoint name nfslock nfsrestart options quick_status
    self_fence use_findmnt;
hook: after_start before_stop deadline name user;
ip: address arp_probe disable_rdisc family monitor_link nfslock prefer_interface sleeptime;
iscsi-export: chap_password chap_user device initiators name portal target;
iscsi-import: chap_password chap_user initiator lun name portal target timeout;
lvm: activation lv_name name nfslock self_fence vg_name;
lvs: address check_ca_file check_command check_pattern check_retries check_server_name check_status check_tcp
    check_timeout check_url check_user check_verify drained fallback forwarding fwmark name persistent
    persistent_prefix port protocol recover scheduler servers;
lvs-sync: interface name sync_id;
mariadb: config_file kill listen_address mysqld_options name service_name shutdown_wait startup_wait;
mysql: config_file kill listen_address mysqld_options name service_name shutdown_wait startup_wait;
named: config_file kill name named_options named_sdb named_working_dir service_name shutdown_wait
    update_source;
netfs: export force_unmount fstype host kill mountpoint name no_unmount options self_fence use_findmnt;
nfsclient: allow_recover fsid name options path server service_name svcname target use_cache;
nfsexport: device fsid name path server;
nfsserver: krbhost name nfspath path self_fence server statdport;
nginx: config_file kill name nginx_options service_name shutdown_wait unit;
openldap: config_file kill name service_name shutdown_wait slapd_options url_list;
podman: image kill monitor_cmd name run_cmd run_opts shutdown_wait;
pointer: deadline environment_file get_command interval key_file name port server set_command targets ttl;
postgres-8: config_file kill name postmaster_options postmaster_user service_name shutdown_wait startup_wait;
postgresql-replica: bindir config_file directory health_port listen_addresses name password port seed_command
    seed_rate stall_timeout user wal_directory;
process: command directory environment environment_file kill limits name reload_signal shutdown_wait
    startup_wait stop_signal umask user;
redis: config_file directory kill name program redis_options service_name shutdown_wait user;
route: destination device gateway metric name source table;
samba: config_file kill name nmbd_options service_name shutdown_wait smbd_options;
script: file kill name service_name shutdown_wait;
service: autostart depend depend_mode description domain exclusive failback_delay hardrecovery max_restarts
    name nfs_client_cache nfslock on_fail priority recovery requires restart_expire_time;
systemd: kill name shutdown_wait unit;
tomcat: catalina_base catalina_options config_file kill name service_name shutdown_wait tomcat_user;
tomcat-5: catalina_base catalina_options config_file kill name service_name shutdown_wait tomcat_user;
tomcat-6: config_file kill name service_name shutdown_wait;
vm: autostart depend depend_mode description domain exclusive failback_delay hardrecovery hypervisor
    hypervisor_uri max_restarts migrate migrate_options migration_mapping migration_uri name no_kill on_fail
    path recovery restart_expire_time snapshot status_program tunnelled use_virsh xmlfile;
"""


def list_released_attributes() -> dict[str, set[str]]:
    """Return the attributes of each built-in agent in the previous release."""
    known: dict[str, set[str]] = {}
    for row in _ATTRIBUTES.split(";")[:-1]:
        kind, _, names = row.partition(":")
        known.setdefault(kind.strip(), set()).update(names.split())
    return known


def find_unsupported_settings(
    cluster: Cluster, overridden_types: Collection[str]
) -> Iterator[tuple[int, str]]:
    """Yield the line number and name of each configured built-in agent or attribute that the previous release lacks.

    `overridden_types` lists the types for which the site has custom agents.
    """
    known = list_released_attributes()
    rm = cluster.rm
    for element in walk_resources(
        (*rm.resources, *rm.resource_defaults, *(service.element for service in rm.services))
    ):
        kind = element.type.lower()
        if kind in BUILTIN_AGENTS and kind not in known:
            if kind not in overridden_types:
                yield element.line, f"<{kind}>"
        elif kind in BUILTIN_AGENTS:
            later = {parameter.name for parameter in BUILTIN_AGENTS[kind].parameters} - known[kind]
            yield from (
                (element.line, f"{name} of <{kind}>") for name, _ in element.attributes if name in later
            )
