<?xml version="1.0" encoding="utf-8"?>
<!-- Default ports. "standfast cluster ports FILE" lists the ports of a specific cluster.conf. -->
<service>
  <short>Standfast</short>
  <description>Standfast cluster node: corosync, daemon-to-daemon traffic and the management agent.</description>
  <port protocol="udp" port="5405"/>
  <port protocol="tcp" port="5405"/>
  <port protocol="tcp" port="11111"/>
</service>
