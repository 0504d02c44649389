"""The built-in resource agents by type, for the fork server.

Agents are imported on demand: a node uses only a few, and importing all takes half of the server's startup time.
"""

from importlib import import_module
from typing import cast

from standfast.agents.contract import Main
from standfast.resources.builtin import DECLARATIONS

RESOURCE_AGENTS = tuple(DECLARATIONS)


def load_agent(kind: str) -> Main:
    """Import a resource agent and return its entry point. Raises ImportError or OSError."""
    return cast(Main, import_module(f"standfast.agents.{DECLARATIONS[kind].module}").main)
