argument_specs:
  main:
    short_description: Make all hosts of the play one Standfast cluster
    description:
      - Checks the hosts, installs a key, starts the nodes and applies the configuration. The package must be installed.
      - The documentation of M(standfast.ha.config) describes the structure of the lists.
    options:
      standfast_cluster_name: {type: str, required: true, description: The name of the cluster.}
      standfast_node_name: {type: str, description: The node name of a host. The default is its inventory name.}
      standfast_removed_nodes: {type: list, elements: str, default: [], description: Nodes to remove. They must not be in the play.}
      standfast_pair_nodes: {type: bool, default: false, description: Add and remove nodes through management agents instead of ssh.}
      standfast_settings: {type: dict, description: Cluster-wide settings.}
      standfast_links: {type: list, description: All additional links.}
      standfast_domains: {type: list, description: All failover domains.}
      # These are raw because a type error here could quote a password.
      standfast_fence_devices: {type: raw, description: A list of all fence devices.}
      standfast_services: {type: raw, description: A list of all services.}
      standfast_health_checks: {type: raw, description: A list of all health checks.}
      standfast_allow_interruption: {type: bool, default: false, description: Apply changes that interrupt a service.}
      standfast_force: {type: bool, default: false, description: Accept a predicted loss and likely mistakes.}
      standfast_wait: {type: bool, default: true, description: Fail unless every enabled service runs.}
      standfast_timeout: {type: raw, default: 300, description: "How long to wait for nodes and for services, in seconds or as a duration such as 5m."}
