"""The built-in resource agents and fence agents.

An agent can also be run without its subpackage, as in `python3 -m standfast.agents.fs status`.
"""

DIRECTORIES = ("guests", "network", "nfs", "postgresql", "servers", "storage")

__path__ += [f"{__path__[0]}/{directory}" for directory in DIRECTORIES]
