"""The agents and attributes of release 0.1.0. A downgrade to it requires that cluster.conf uses no others."""

from collections.abc import Collection, Iterator

from standfast.conf.model import Cluster, walk_resources
from standfast.resources.builtin import BUILTIN_AGENTS

_AGENTS = """
apache: config_file httpd httpd_options name server_root service_name shutdown_wait;
bind-mount: force_unmount mountpoint name source;
clusterfs: device force_unmount fsid fstype mountpoint name nfslock nfsrestart options self_fence use_findmnt;
docker: image monitor_cmd name run_cmd run_opts shutdown_wait;
fs: device force_fsck force_unmount fsid fstype mountpoint name nfslock nfsrestart options quick_status self_fence
  use_findmnt;
ip: address disable_rdisc family monitor_link nfslock prefer_interface sleeptime;
lvm: lv_name name nfslock self_fence vg_name;
lvs: address forwarding name persistent port protocol scheduler servers;
mariadb: config_file listen_address mysqld_options name service_name shutdown_wait startup_wait;
mysql: config_file listen_address mysqld_options name service_name shutdown_wait startup_wait;
named: config_file name named_options named_sdb named_working_dir service_name shutdown_wait update_source;
netfs: export force_unmount fstype host mountpoint name no_unmount options self_fence use_findmnt;
nfsclient: allow_recover fsid name options path server service_name svcname target use_cache;
nfsexport: device fsid name path server;
nfsserver: krbhost name nfspath path server statdport;
openldap: config_file name service_name shutdown_wait slapd_options url_list;
podman: image monitor_cmd name run_cmd run_opts shutdown_wait;
postgres-8: config_file name postmaster_options postmaster_user service_name shutdown_wait startup_wait;
process: command directory name shutdown_wait startup_wait stop_signal user;
route: destination device gateway metric name source table;
samba: config_file name nmbd_options service_name shutdown_wait smbd_options;
script: file name service_name;
service: autostart depend depend_mode domain exclusive hardrecovery max_restarts name nfs_client_cache nfslock
  priority recovery restart_expire_time;
systemd: name unit;
tomcat: catalina_base catalina_options config_file name service_name shutdown_wait tomcat_user;
tomcat-5: catalina_base catalina_options config_file name service_name shutdown_wait tomcat_user;
tomcat-6: config_file name service_name shutdown_wait;
vm: autostart depend depend_mode domain exclusive hypervisor hypervisor_uri max_restarts migrate migrate_options
  migration_mapping migration_uri name no_kill path recovery restart_expire_time snapshot status_program tunnelled
  use_virsh xmlfile;
"""


def find_unsupported_settings(
    cluster: Cluster, overridden_types: Collection[str]
) -> Iterator[tuple[int, str]]:
    """Yield the line number and name of each configured built-in agent or attribute that release 0.1.0 lacks.

    `overridden_types` lists the types for which the site has custom agents.
    """
    rows = (row.partition(":") for row in _AGENTS.split(";"))
    known = {kind.strip(): frozenset(names.split()) for kind, _, names in rows}
    rm = cluster.rm
    for element in walk_resources(
        (*rm.resources, *rm.resource_defaults, *(one.element for one in rm.services))
    ):
        kind = element.type.lower()
        if kind in BUILTIN_AGENTS and kind not in known:
            if kind not in overridden_types:
                yield element.line, f"<{kind}>"
        elif kind in BUILTIN_AGENTS:
            later = {one.name for one in BUILTIN_AGENTS[kind].parameters} - known[kind]
            yield from (
                (element.line, f"{name} of <{kind}>") for name, _ in element.attributes if name in later
            )
