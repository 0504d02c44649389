<?xml version="1.0"?>
<cluster name="shop" config_version="1">
  <clusternodes>
    <clusternode name="n1" nodeid="1">
      <attribute name="site" value="a"/>
      <capacity cpu="8" memory="32G"/>
      <fence><method name="1"><device name="power"/></method></fence>
    </clusternode>
    <clusternode name="n2" nodeid="2">
      <attribute name="site" value="a"/>
      <capacity cpu="8" memory="32G"/>
      <fence><method name="1"><device name="power"/></method></fence>
    </clusternode>
    <clusternode name="n3" nodeid="3">
      <attribute name="site" value="b"/>
      <capacity cpu="8" memory="32G"/>
      <fence><method name="1"><device name="power"/></method></fence>
    </clusternode>
  </clusternodes>
  <fencedevices>
    <fencedevice name="power" agent="fence_lab"/>
  </fencedevices>
  <rm>
    <healthchecks>
      <healthcheck attribute="uplink" link="lo" damping="0"/>
    </healthchecks>
    <clone copies="all" primaries="1">
      <service name="db">
        <require attribute="uplink" min="1" for="primary"/>
        <ocf.heartbeat.Stateful name="db"/>
      </service>
    </clone>
    <clone copies="2" ordered="1">
      <service name="web">
        <after service="db" local="1"/>
        <systemd name="nginx" unit="nginx.service"/>
      </service>
    </clone>
    <service name="vip" on_fail="block">
      <colocate service="db" role="primary"/>
      <after service="db" role="primary"/>
      <ip address="10.1.4.150"/>
    </service>
    <service name="reports">
      <separate service="db" role="primary" required="0"/>
      <prefer attribute="site" equals="b"/>
      <demand cpu="2" memory="4G"/>
      <systemd name="reports" unit="reports.service"/>
    </service>
  </rm>
</cluster>
