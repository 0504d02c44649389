"""standfast cluster and standfast node: declares the command groups."""

from standfast.command_line.declaration import Command

_ACCESS = (
    "Run these commands on one node. They reach the others with your ssh login, as root or as a user who may use sudo, "
    "or through management agents that were paired with --pair."
)

Command("standfast cluster", description=_ACCESS)
Command("standfast node", description=_ACCESS)
