- name: Declare services, fencing and settings
  standfast.ha.config:
    cluster_name: "{{ standfast_cluster_name }}"
    nodes: "{{ _standfast_nodes }}"
    # Unlike default(omit), these fail if a variable inside the value is undefined.
    settings: "{{ standfast_settings if query('varnames', '^standfast_settings$') else omit }}"
    links: "{{ standfast_links if query('varnames', '^standfast_links$') else omit }}"
    fence_devices: "{{ standfast_fence_devices if query('varnames', '^standfast_fence_devices$') else omit }}"
    domains: "{{ standfast_domains if query('varnames', '^standfast_domains$') else omit }}"
    services: "{{ standfast_services if query('varnames', '^standfast_services$') else omit }}"
    health_checks: "{{ standfast_health_checks if query('varnames', '^standfast_health_checks$') else omit }}"
    allow_interruption: "{{ standfast_allow_interruption }}"
    force: "{{ standfast_force }}"
    wait: "{{ standfast_wait }}"
    timeout: "{{ standfast_timeout }}"
  when: inventory_hostname == _standfast_source.host
