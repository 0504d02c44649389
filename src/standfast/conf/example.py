"""The example cluster.conf that `standfast config example` prints."""

EXAMPLE = """\
<?xml version="1.0"?>
<!-- Two nodes with one BMC each, and three services. Fill in your names, addresses and devices, then validate
     the file: standfast config check FILE -->
<cluster name="example" config_version="1">
  <!-- Either node continues alone when the other fails. With three or more nodes, remove this line. -->
  <cman two_node="1" expected_votes="1"/>
  <clusternodes>
    <clusternode name="vapp1" nodeid="1">
      <fence>
        <method name="power">
          <device name="bmc1"/>
        </method>
      </fence>
    </clusternode>
    <clusternode name="vapp2" nodeid="2">
      <fence>
        <method name="power">
          <device name="bmc2"/>
        </method>
      </fence>
    </clusternode>
  </clusternodes>
  <!-- Devices that power off a failed node. The password file has one line, and only root may read it. -->
  <fencedevices>
    <fencedevice name="bmc1" agent="fence_ipmilan" ipaddr="10.1.4.11" lanplus="1" login="admin"
                 passwd_file="/etc/cluster/bmc"/>
    <fencedevice name="bmc2" agent="fence_ipmilan" ipaddr="10.1.4.12" lanplus="1" login="admin"
                 passwd_file="/etc/cluster/bmc"/>
  </fencedevices>
  <rm>
    <failoverdomains>
      <!-- Prefers vapp1, but does not fail back when vapp1 returns. -->
      <failoverdomain name="first-vapp1" ordered="1" nofailback="1">
        <failoverdomainnode name="vapp1" priority="1"/>
        <failoverdomainnode name="vapp2" priority="2"/>
      </failoverdomain>
    </failoverdomains>
    <!-- A virtual IP and a systemd unit. -->
    <service name="web" domain="first-vapp1" recovery="relocate">
      <ip address="10.1.4.150/24"/>
      <systemd name="web-server" unit="nginx.service"/>
    </service>
    <!-- Nested resources start after their parent: the disk, the address, the server. -->
    <service name="database">
      <fs name="database-disk" device="LABEL=database" mountpoint="/srv/database" fstype="ext4">
        <ip address="10.1.4.151/24"/>
        <systemd name="database-server" unit="mariadb.service"/>
      </fs>
    </service>
    <!-- A foreground program that starts after the database. -->
    <service name="reports" depend="service:database">
      <process name="reports" command="/usr/local/bin/reports --foreground" user="www-data"/>
    </service>
  </rm>
</cluster>
"""
