- name: Issue pairing codes
  ansible.builtin.command: standfast node pair --json
  environment: {PATH: "/opt/standfast/bin:/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"}
  register: _standfast_pairing
  no_log: true
  when: standfast_pair_nodes and inventory_hostname != _standfast_source.host

- name: Share the codes
  ansible.builtin.set_fact:
    _standfast_code: "{{ (_standfast_pairing.stdout | default('{}', true) | from_json).code | default('') }}"
  no_log: true

- name: Add and remove nodes
  standfast.ha.member:
    name: "{{ item }}"
    state: "{{ 'present' if item in _standfast_joining else 'absent' }}"
    links: "{{ standfast_links | default([]) | map(attribute=item) | list if item in _standfast_joining else [] }}"
    pairing_codes: "{{ dict(_standfast_nodes | zip(ansible_play_hosts_all | map('extract', hostvars, '_standfast_code'))) }}"
    allow_interruption: "{{ standfast_allow_interruption }}"
    wait: false
    timeout: "{{ standfast_timeout }}"
  loop: "{{ _standfast_joining + _standfast_leaving }}"
  when: inventory_hostname == _standfast_source.host and not (ansible_check_mode and standfast_pair_nodes)

- name: Report the nodes that check mode cannot reach without pairing
  ansible.builtin.debug:
    msg: "{{ 'add' if item in _standfast_joining else 'remove' }} {{ item }}"
  changed_when: true
  loop: "{{ _standfast_joining + _standfast_leaving }}"
  when: inventory_hostname == _standfast_source.host and ansible_check_mode and standfast_pair_nodes

- name: Inspect the hosts again
  ansible.builtin.import_tasks: inspect.yml
