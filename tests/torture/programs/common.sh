# Sourced by the test programs, which run from the directory that all nodes share.
shared=${0%/*}

# record EVENT NODE [SERVER [DETAIL]]: one append, so the order of the lines is the order of the events.
record() { echo "$EPOCHREALTIME $*" >>"$shared/journal"; }

has_fault() { [ -e "$shared/faults/$name.$1" ]; }

# Succeeds once for each injection of the fault.
take_fault() { has_fault "$1" && rm "$shared/faults/$name.$1" 2>/dev/null; }
