standfast_removed_nodes: []
standfast_pair_nodes: false
standfast_allow_interruption: false
standfast_force: false
standfast_wait: true
standfast_timeout: 300
