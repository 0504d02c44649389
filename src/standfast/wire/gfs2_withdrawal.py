"""The remedy for a GFS2 withdrawal.

It is not in `wire.storage`, which a running daemon of protocol 3 has already loaded in its own version.
"""

WITHDRAWAL_REMEDY = "repair the cause that dmesg shows, then reset that node: standfast fence node NODE"
