- name: Inspect the hosts
  standfast.ha.node_info:
  register: _standfast_info

- name: Share the results
  ansible.builtin.set_fact:
    _standfast_host:
      host: "{{ inventory_hostname }}"
      name: "{{ standfast_node_name | default(inventory_hostname) }}"
      facts: "{{ _standfast_info.facts }}"
