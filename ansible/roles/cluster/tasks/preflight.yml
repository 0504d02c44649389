- name: Check names and ports
  standfast.ha.node_info:
    name: "{{ _standfast_host.name }}"
    cluster_name: "{{ standfast_cluster_name }}"
    nodes: "{{ _standfast_nodes }}"
    probe_links: "{{ not _standfast_source.facts.has_conf and _standfast_nodes | length <= ansible_forks }}"
  register: _standfast_checked

- name: Compare releases and addresses
  ansible.builtin.assert:
    that: own.release == other.release and own.addresses == other.addresses
    fail_msg: >-
      This host has {{ own.release }} and resolves {{ own.addresses }}, but {{ _standfast_source.name }} has
      {{ other.release }} and resolves {{ other.addresses }}; use the same package and /etc/hosts entries.
    quiet: true
  vars:
    own: "{{ _standfast_checked.facts }}"
    other: "{{ hostvars[_standfast_source.host]['_standfast_checked'].facts }}"
  when: not _standfast_source.facts.has_conf

- name: Refuse to replace a machine that may still run services
  ansible.builtin.assert:
    that: not predecessor.online and (not predecessor.victim or _standfast_source.facts.status.services == [])
    fail_msg: >-
      The previous {{ _standfast_host.name }} is online or has not been fenced; power it off, and run
      "standfast fence confirm {{ _standfast_host.name }}" on another node.
    quiet: true
  vars:
    predecessor: "{{ _standfast_source.facts.status.nodes | selectattr('name', '==', _standfast_host.name) | first }}"
  when: not _standfast_info.facts.has_conf and _standfast_source.facts.status is mapping

- name: Validate the configuration before anything is installed
  ansible.builtin.import_tasks: config.yml
  check_mode: true
  diff: false
  when: not ansible_check_mode

- name: Read or generate the configuration and key
  standfast.ha.node_files:
    cluster_name: "{{ standfast_cluster_name }}"
    nodes: "{{ _standfast_nodes }}"
  delegate_to: "{{ _standfast_source.host }}"
  register: _standfast_files
  run_once: true
  no_log: true
