_standfast_hosts: "{{ ansible_play_hosts_all | map('extract', hostvars, '_standfast_host') | list }}"
_standfast_nodes: "{{ _standfast_hosts | map(attribute='name') | list }}"
_standfast_new: "{{ _standfast_hosts | rejectattr('facts.has_conf') | list }}"
# The host whose files count: a running one if possible, with the latest configuration.
_standfast_source: "{{ _standfast_hosts | sort(attribute='facts.is_running,facts.config_version', reverse=true) | first }}"
# The node list of an existing cluster changes through its own commands.
_standfast_joining: "{{ _standfast_nodes | reject('in', _standfast_source.facts.nodes) | list if _standfast_source.facts.has_conf else [] }}"
_standfast_leaving: "{{ _standfast_source.facts.nodes | select('in', standfast_removed_nodes) | list }}"
_standfast_changes_nodes: "{{ (_standfast_joining + _standfast_leaving) | length > 0 }}"
