<cib crm_feature_set="3.16.1" validate-with="pacemaker-3.9" epoch="17" num_updates="0" admin_epoch="0">
  <configuration>
    <crm_config/>
    <nodes>
      <node id="1" uname="node1"/>
      <node id="2" uname="node2"/>
      <node id="3" uname="node3"/>
    </nodes>
    <resources>
      <primitive id="pdu" class="stonith" type="fence_apc_snmp">
        <instance_attributes id="pdu-instance_attributes">
          <nvpair id="pdu-instance_attributes-community" name="community" value="tulip-4711"/>
          <nvpair id="pdu-instance_attributes-ip" name="ip" value="192.0.2.21"/>
          <nvpair id="pdu-instance_attributes-pcmk_host_map" name="pcmk_host_map" value="node1:1,2;node2:3;node3:4"/>
        </instance_attributes>
        <operations>
          <op name="monitor" interval="60s" id="pdu-monitor-interval-60s"/>
        </operations>
      </primitive>
      <primitive id="kdump" class="stonith" type="fence_kdump">
        <instance_attributes id="kdump-instance_attributes">
          <nvpair id="kdump-instance_attributes-pcmk_host_list" name="pcmk_host_list" value="node1 node2 node3"/>
        </instance_attributes>
        <operations>
          <op name="monitor" interval="60s" id="kdump-monitor-interval-60s"/>
        </operations>
      </primitive>
      <clone id="pg-clone">
        <primitive id="pg" class="ocf" type="pgsqlms" provider="heartbeat">
          <instance_attributes id="pg-instance_attributes">
            <nvpair id="pg-instance_attributes-pgdata" name="pgdata" value="/srv/pg"/>
          </instance_attributes>
          <operations>
            <op name="monitor" interval="15s" timeout="10s" role="Promoted" id="pg-monitor-interval-15s"/>
            <op name="monitor" interval="16s" timeout="10s" role="Unpromoted" id="pg-monitor-interval-16s"/>
            <op name="promote" timeout="30s" interval="0s" id="pg-promote-interval-0s"/>
            <op name="start" timeout="1min" interval="0s" id="pg-start-interval-0s"/>
          </operations>
        </primitive>
        <meta_attributes id="pg-clone-meta_attributes">
          <nvpair id="pg-clone-meta_attributes-notify" name="notify" value="true"/>
          <nvpair id="pg-clone-meta_attributes-promotable" name="promotable" value="true"/>
        </meta_attributes>
      </clone>
      <primitive id="db-ip" class="ocf" type="IPaddr2" provider="heartbeat">
        <instance_attributes id="db-ip-instance_attributes">
          <nvpair id="db-ip-instance_attributes-ip" name="ip" value="192.0.2.101"/>
        </instance_attributes>
        <operations>
          <op name="monitor" interval="10s" timeout="20s" id="db-ip-monitor-interval-10s"/>
          <op name="start" interval="0s" timeout="20s" id="db-ip-start-interval-0s"/>
          <op name="stop" interval="0s" timeout="20s" id="db-ip-stop-interval-0s"/>
        </operations>
      </primitive>
      <clone id="ping-clone">
        <primitive id="ping" class="ocf" type="ping" provider="pacemaker">
          <instance_attributes id="ping-instance_attributes">
            <nvpair id="ping-instance_attributes-host_list" name="host_list" value="192.0.2.1"/>
          </instance_attributes>
          <operations>
            <op name="monitor" interval="10s" timeout="60s" id="ping-monitor-interval-10s"/>
            <op name="reload-agent" interval="0s" timeout="20s" id="ping-reload-agent-interval-0s"/>
            <op name="start" interval="0s" timeout="60s" id="ping-start-interval-0s"/>
            <op name="stop" interval="0s" timeout="20s" id="ping-stop-interval-0s"/>
          </operations>
        </primitive>
      </clone>
      <group id="app">
        <primitive id="files" class="ocf" type="Filesystem" provider="heartbeat">
          <instance_attributes id="files-instance_attributes">
            <nvpair id="files-instance_attributes-device" name="device" value="/dev/sdb"/>
            <nvpair id="files-instance_attributes-directory" name="directory" value="/srv/app"/>
            <nvpair id="files-instance_attributes-fstype" name="fstype" value="xfs"/>
          </instance_attributes>
          <operations>
            <op name="monitor" interval="20s" timeout="40s" id="files-monitor-interval-20s"/>
            <op name="start" interval="0s" timeout="60s" id="files-start-interval-0s"/>
            <op name="stop" interval="0s" timeout="60s" id="files-stop-interval-0s"/>
          </operations>
        </primitive>
        <primitive id="server" class="lsb" type="app">
          <operations>
            <op name="monitor" interval="60s" id="server-monitor-interval-60s"/>
          </operations>
        </primitive>
      </group>
    </resources>
    <constraints>
      <rsc_colocation rsc="db-ip" with-rsc="pg-clone" score="INFINITY" rsc-role="Started" with-rsc-role="Promoted" id="colocation-db-ip-pg-clone-INFINITY"/>
      <rsc_order first="pg-clone" then="db-ip" kind="Mandatory" first-action="promote" then-action="start" symmetrical="false" id="order-pg-clone-db-ip-Mandatory"/>
      <rsc_order first="pg-clone" then="db-ip" kind="Mandatory" first-action="demote" then-action="stop" symmetrical="false" id="order-pg-clone-db-ip-Mandatory-1"/>
      <rsc_location id="location-app" rsc="app">
        <rule id="location-app-rule" boolean-op="or" score="-INFINITY">
          <expression id="location-app-rule-expr" operation="not_defined" attribute="pingd"/>
          <expression id="location-app-rule-expr-1" operation="lt" attribute="pingd" value="1"/>
        </rule>
      </rsc_location>
      <rsc_location id="location-app-node3--INFINITY" rsc="app" node="node3" score="-INFINITY"/>
      <rsc_order id="order_set_dppeap">
        <resource_set sequential="false" id="order_set_dppeap_set">
          <resource_ref id="db-ip"/>
          <resource_ref id="ping-clone"/>
        </resource_set>
        <resource_set id="order_set_dppeap_set-1">
          <resource_ref id="app"/>
        </resource_set>
      </rsc_order>
    </constraints>
    <fencing-topology>
      <fencing-level index="1" devices="kdump" target-pattern="node.*" id="fl-node.-1"/>
      <fencing-level index="2" devices="pdu" target-pattern="node.*" id="fl-node.-2"/>
    </fencing-topology>
    <rsc_defaults>
      <meta_attributes id="rsc_defaults-meta_attributes">
        <nvpair id="rsc_defaults-meta_attributes-resource-stickiness" name="resource-stickiness" value="100"/>
        <nvpair id="rsc_defaults-meta_attributes-migration-threshold" name="migration-threshold" value="3"/>
      </meta_attributes>
    </rsc_defaults>
  </configuration>
  <status/>
</cib>
