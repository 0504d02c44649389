standfast_allow_interruption: false
standfast_force: false
standfast_wait: true
standfast_timeout: 300
