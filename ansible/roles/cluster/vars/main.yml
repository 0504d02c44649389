_standfast_hosts: "{{ ansible_play_hosts_all | map('extract', hostvars, '_standfast_host') | list }}"
_standfast_nodes: "{{ _standfast_hosts | map(attribute='name') | list }}"
_standfast_new: "{{ _standfast_hosts | rejectattr('facts.has_conf') | list }}"
# The host whose files count: a running one if possible, with the latest configuration.
_standfast_source: "{{ _standfast_hosts | sort(attribute='facts.is_running,facts.config_version', reverse=true) | first }}"
