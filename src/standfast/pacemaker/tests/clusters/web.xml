<cib crm_feature_set="3.16.1" validate-with="pacemaker-3.9" epoch="8" num_updates="0" admin_epoch="0">
  <configuration>
    <crm_config/>
    <nodes>
      <node id="1" uname="node1"/>
      <node id="2" uname="node2"/>
    </nodes>
    <resources>
      <primitive id="bmc1" class="stonith" type="fence_ipmilan">
        <instance_attributes id="bmc1-instance_attributes">
          <nvpair id="bmc1-instance_attributes-ip" name="ip" value="192.0.2.11"/>
          <nvpair id="bmc1-instance_attributes-lanplus" name="lanplus" value="1"/>
          <nvpair id="bmc1-instance_attributes-password" name="password" value="tulip-4711"/>
          <nvpair id="bmc1-instance_attributes-pcmk_delay_base" name="pcmk_delay_base" value="5s"/>
          <nvpair id="bmc1-instance_attributes-pcmk_host_list" name="pcmk_host_list" value="node1"/>
          <nvpair id="bmc1-instance_attributes-username" name="username" value="admin"/>
        </instance_attributes>
        <operations>
          <op name="monitor" interval="60s" id="bmc1-monitor-interval-60s"/>
        </operations>
      </primitive>
      <primitive id="bmc2" class="stonith" type="fence_ipmilan">
        <instance_attributes id="bmc2-instance_attributes">
          <nvpair id="bmc2-instance_attributes-ip" name="ip" value="192.0.2.12"/>
          <nvpair id="bmc2-instance_attributes-lanplus" name="lanplus" value="1"/>
          <nvpair id="bmc2-instance_attributes-password" name="password" value="tulip-4711"/>
          <nvpair id="bmc2-instance_attributes-pcmk_host_list" name="pcmk_host_list" value="node2"/>
          <nvpair id="bmc2-instance_attributes-username" name="username" value="admin"/>
        </instance_attributes>
        <operations>
          <op name="monitor" interval="60s" id="bmc2-monitor-interval-60s"/>
        </operations>
      </primitive>
      <primitive id="vip" class="ocf" type="IPaddr2" provider="heartbeat">
        <instance_attributes id="vip-instance_attributes">
          <nvpair id="vip-instance_attributes-cidr_netmask" name="cidr_netmask" value="24"/>
          <nvpair id="vip-instance_attributes-ip" name="ip" value="192.0.2.100"/>
        </instance_attributes>
        <operations>
          <op name="monitor" interval="30s" id="vip-monitor-interval-30s"/>
          <op name="start" interval="0s" timeout="20s" id="vip-start-interval-0s"/>
          <op name="stop" interval="0s" timeout="20s" id="vip-stop-interval-0s"/>
        </operations>
      </primitive>
      <primitive id="site" class="systemd" type="nginx">
        <operations>
          <op name="monitor" interval="15s" timeout="40s" id="site-monitor-interval-15s"/>
        </operations>
      </primitive>
    </resources>
    <constraints>
      <rsc_colocation rsc="site" with-rsc="vip" score="INFINITY" id="colocation-site-vip-INFINITY"/>
      <rsc_order first="vip" then="site" first-action="start" then-action="start" id="order-vip-site-mandatory"/>
      <rsc_location id="location-vip-node1-50" rsc="vip" node="node1" score="50"/>
    </constraints>
  </configuration>
  <status/>
</cib>
