"""The remedy for a GFS2 withdrawal."""

WITHDRAWAL_REMEDY = "repair the cause that dmesg shows, then reset that node: standfast fence node NODE"
