"""Node attributes in the daemon: writes, health checks and the emulated Pacemaker commands."""
